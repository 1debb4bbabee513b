package engine

import (
	"context"
	"errors"
	"fmt"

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

// Check validates a as Submit would, so that a frame cannot fail because of one of its records. Its errors
// are those of Append for bytes that the engine does not store. It sets the size and count of
// the result, and clears the rest.
func (s *Store) Check(a *Append) error {
	a.Err = nil
	if a.Batch != nil {
		return fmt.Errorf("a frame takes encoded records, not Append.Batch: %w", ErrUnsupported)
	}
	return s.log.prepare(a)
}

// AppendFrame places f at the end of the log and returns when it is in the page cache. The caller's goroutine writes it
// if no other one is writing; it never waits for a sync. The appends in f get their results now, and their Done runs
// when they may be acked, as if they had been submitted. After an error with f.End 0 the frame has no place, and the
// appends belong to the caller again. After any other error their Done runs as usual.
//
// Errors: [TooLargeError], and those of Append. ctx bounds the wait for room.
func (s *Store) AppendFrame(ctx context.Context, f *Frame) error {
	f.Pos, f.End = 0, 0
	need := int64(f.Header + len(f.Body))
	for _, a := range f.As {
		need += int64(len(a.Record))
	}

	place := func(millis int64) (room, int64, error) {
		return s.log.placeFrame(f, need, millis)
	}
	if err := s.log.placeUnit(ctx, need, place); err != nil {
		return s.closedErr(err)
	}
	return s.log.waitWritten(ctx, f.End)
}

// WriteFrame writes b, a whole unit of another log, verbatim at pos, its position in that log. The next unit of its
// length must go to pos in this log, too. WriteFrame returns when b is in the page cache, as AppendFrame does.
//
// Errors: [ErrOffsetTooSmall] or [ErrOffsetTooLarge] when this log would put it elsewhere than at pos,
// else those of AppendFrame.
func (s *Store) WriteFrame(ctx context.Context, pos int64, b []byte) error {
	need := int64(len(b))
	place := func(int64) (room, int64, error) {
		return s.log.placeVerbatim(pos, b)
	}
	if err := s.log.placeUnit(ctx, need, place); err != nil {
		return s.closedErr(err)
	}
	return s.log.waitWritten(ctx, pos+need)
}

// Abandon ends the wait of all appends that are not acked yet, with err. They stay in the log.
func (s *Store) Abandon(err error) {
	l := s.log
	// Without writeMu a group on its way from pending to the ring would be missed.
	l.writeMu.Lock()
	defer l.writeMu.Unlock()

	l.mu.Lock()
	batch := l.pending
	l.pending = ackBatch{}
	l.mu.Unlock()

	l.acks.fail(err)
	complete(batch.head, err)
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
		return roomAdopt, l.tail.Load(), nil
	}
	if why, at := l.makeRoom(need); why != roomOK {
		return why, at, nil
	}

	f.Pos = l.tail.Load()
	f.End = f.Pos + need
	c := l.chunkFor(f.Pos, need)
	from := c.filled.Load()
	b := c.buf[from : from+need]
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
	l.pace.hurry()
	for _, a := range f.As {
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
		return 0, 0, fmt.Errorf("frame of %d bytes at %d, the log puts it at %d: %w", need, pos, start, ErrOffsetTooSmall)
	case pos > start:
		return 0, 0, fmt.Errorf("frame of %d bytes at %d, the log puts it at %d: %w", need, pos, start, ErrOffsetTooLarge)
	}
	if why, at := l.makeRoom(need); why != roomOK {
		return why, at, nil
	}

	c := l.chunkFor(pos, need)
	copy(c.buf[c.filled.Load():], b)
	l.extend(c, need)
	l.pace.hurry()
	l.rawBytes.Add(need)
	l.verbatim = true
	return roomOK, 0, nil
}

// waitWritten returns when everything below end is in the page cache, and writes it here if no other goroutine
// is writing.
func (l *CommitLog) waitWritten(ctx context.Context, end int64) error {
	l.writeInline(end)
	if l.written.Load() >= end {
		return nil
	}
	err := l.written.Wait(ctx, end)
	if err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return fmt.Errorf("%w: %w", ErrIndeterminate, err)
	}
	return err
}
