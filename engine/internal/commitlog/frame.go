package commitlog

import (
	"context"
	"errors"
	"fmt"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
)

// Frame is a unit on its way into a framed log: a header, followed by records or other bytes. Like a record, it never
// spans two segments, so its position depends only on the end of the log, its length and the segment size. A Frame can
// be reused.
type Frame struct {
	Header int       // bytes that Seal fills
	Body   []byte    // copied after the header
	As     []*Append // stamped after Body, in this order; each has been through [Store.Check]
	// Seal fills the header once the rest of the frame is complete. frame has the bytes of the log at pos.
	// It runs inside the append lock and must not block.
	Seal func(frame []byte, pos int64)

	Pos, End int64 // its place in the log; End is 0 as long as it has none
}

// placeUnit calls place, under the append lock, until there is room.
func (l *CommitLog) placeUnit(
	ctx context.Context,
	need int64,
	place func(millis int64) (room, int64, error),
) error {
	if limit := l.o.SegmentBytes - frame.BlankBytes; need > limit {
		return &TooLargeError{need, limit}
	}
	for {
		millis := l.now().UnixMilli()
		l.mu.Lock()
		why, at, err := place(millis)
		l.mu.Unlock()
		if err != nil || why == roomOK {
			return err
		}
		if err := l.waitRoom(ctx, why, at, false); err != nil {
			return err
		}
	}
}

// placeFrame puts f, need bytes, at the tail. Called with mu held.
func (l *CommitLog) placeFrame(f *Frame, need, millis int64) (room, int64, error) {
	if err := l.refusal(); err != nil {
		return 0, 0, err
	}
	// After raw bytes the next queue offsets must be read from them first. A frame without records needs none.
	if l.verbatim && len(f.As) > 0 {
		return roomAdopt, l.Tail.Load(), nil
	}
	if why, at := l.makeRoom(need); why != roomOK {
		return why, at, nil
	}

	f.Pos = l.Tail.Load()
	f.End = f.Pos + need
	c := l.chunkFor(f.Pos, need)
	from := c.filled.Load()
	b := c.Buf[from : from+need]
	n := f.Header + copy(b[f.Header:], f.Body)
	if len(f.As) > 0 {
		l.lastTime = max(l.lastTime, millis)
	}
	for _, a := range f.As {
		rec := b[n : n+len(a.Record)]
		l.put(a, rec, f.Pos+int64(n))
		n += len(rec)
	}

	// Seal before extend: the bytes of a chunk must not change once they are published.
	f.Seal(b, f.Pos)
	l.extend(c, need)
	for _, a := range f.As {
		l.Pace.placed(a.hash)
		end := a.Result.Pos + int64(len(a.Record))
		l.queueAck(a, end)
	}
	return roomOK, 0, nil
}

// placeVerbatim puts b at the tail, if pos is the tail. Called with mu held.
func (l *CommitLog) placeVerbatim(pos int64, b []byte) (room, int64, error) {
	if err := l.refusal(); err != nil {
		return 0, 0, err
	}
	need := int64(len(b))
	switch start := l.startOf(need); {
	case pos < start:
		return 0, 0, fmt.Errorf("frame of %d bytes at %d, the log puts it at %d: %w", need, pos, start, disk.ErrOffsetTooSmall)
	case pos > start:
		return 0, 0, fmt.Errorf("frame of %d bytes at %d, the log puts it at %d: %w", need, pos, start, disk.ErrOffsetTooLarge)
	}
	if why, at := l.makeRoom(need); why != roomOK {
		return why, at, nil
	}

	c := l.chunkFor(pos, need)
	copy(c.Buf[c.filled.Load():], b)
	l.extend(c, need)
	l.RawBytes.Add(need)
	l.verbatim = true
	return roomOK, 0, nil
}

// WaitWritten returns when everything below end is in the page cache, and writes it here if no other goroutine
// is writing.
func (l *CommitLog) WaitWritten(ctx context.Context, end int64) error {
	l.pipeline.Write()
	if l.Written.Load() >= end {
		return nil
	}
	err := l.Written.Wait(ctx, end)
	if err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return fmt.Errorf("%w: %w", disk.ErrIndeterminate, err)
	}
	return err
}

// CheckForFrame validates a record of a frame.
func (l *CommitLog) CheckForFrame(a *Append) error {
	a.Err = nil
	if a.Batch != nil {
		return fmt.Errorf("a frame takes encoded records, not Append.Batch: %w", disk.ErrUnsupported)
	}
	return l.prepare(a)
}

// AppendFrame returns when f is written.
func (l *CommitLog) AppendFrame(ctx context.Context, f *Frame) error {
	f.Pos, f.End = 0, 0
	need := int64(f.Header + len(f.Body))
	for _, a := range f.As {
		need += int64(len(a.Record))
	}

	place := func(millis int64) (room, int64, error) {
		return l.placeFrame(f, need, millis)
	}
	if err := l.placeUnit(ctx, need, place); err != nil {
		return closedErr(err)
	}
	return l.WaitWritten(ctx, f.End)
}

// WriteFrame is AppendFrame for a unit of another log.
func (l *CommitLog) WriteFrame(ctx context.Context, pos int64, b []byte) error {
	need := int64(len(b))
	place := func(int64) (room, int64, error) {
		return l.placeVerbatim(pos, b)
	}
	if err := l.placeUnit(ctx, need, place); err != nil {
		return closedErr(err)
	}
	return l.WaitWritten(ctx, pos+need)
}

// PutRaw copies b, bytes of another log, to the tail, which must be pos.
func (l *CommitLog) PutRaw(ctx context.Context, pos int64, b []byte) error {
	for len(b) > 0 {
		n, why, at, err := l.placeRaw(pos, b)
		switch {
		case err != nil:
			return err
		case why != roomOK:
			if err := l.waitRoom(ctx, why, at, false); err != nil {
				return err
			}
		default:
			b = b[n:]
			pos += int64(n)
		}
	}
	return nil
}

// placeRaw copies the front of b to the tail, up to the end of a segment or chunk, and returns the number of bytes.
// If there is no room, it returns the reason and the position to wait for. It takes mu.
func (l *CommitLog) placeRaw(pos int64, b []byte) (int, room, int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.refusal(); err != nil {
		return 0, 0, 0, err
	}
	tail := l.Tail.Load()
	seg := l.o.SegmentBytes
	switch {
	case pos < tail:
		return 0, 0, 0, fmt.Errorf("append at %d, the log ends at %d: %w", pos, tail, disk.ErrOffsetTooSmall)
	case pos > tail:
		return 0, 0, 0, fmt.Errorf("append at %d, the log ends at %d: %w", pos, tail, disk.ErrOffsetTooLarge)
	}

	// Stop at the end of the segment, and at the end of the current chunk if that has room left.
	n := min(int64(len(b)), seg-tail%seg, int64(l.Chunks.pool.size))
	if c := l.cur; c != nil && c.End() == tail {
		if left := int64(len(c.Buf)) - c.filled.Load(); left > 0 {
			n = min(n, left)
		}
	}
	if why, at := l.bounds(tail, tail+n); why != roomOK {
		return 0, why, at, nil
	}

	if tail%seg == 0 {
		l.cur = nil
		l.rolled(tail)
	}
	c := l.chunkFor(tail, n)
	copy(c.Buf[c.filled.Load():], b[:n])
	c.filled.Add(n)
	l.Tail.Store(tail + n)
	l.RawBytes.Add(n)

	// The queue offsets are in the bytes. Before the next append of its own, this node must read them.
	l.verbatim = true
	return int(n), roomOK, 0, nil
}
