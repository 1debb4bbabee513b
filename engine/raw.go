package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"rmq/engine/internal/disk"
	"rmq/message"
)

// AppendRaw puts bytes verbatim at the tail of the log, which must be pos: the stream of another
// log, cut anywhere, blanks and the filling after them included. It returns when the bytes may
// be acked. Into an empty store they may go at any pos. Records in them become visible as they
// become whole. Not for concurrent use with other appends.
//
// Errors: [ErrOffsetTooSmall] or [ErrOffsetTooLarge] when pos is not the tail, else as Append.
func (s *Store) AppendRaw(ctx context.Context, pos int64, b []byte) error {
	if err := s.putRaw(ctx, pos, b); err != nil {
		return err
	}
	s.log.WakeWriter()
	if err := s.log.Ackable.Wait(ctx, pos+int64(len(b))); err != nil {
		return err
	}
	s.log.PublishVisible() // the writer does so only after it has woken this call
	return nil
}

// WriteRaw is AppendRaw that returns when the bytes are in the page cache, whatever the flush mode, and
// leaves it to the caller to wait for more ([Store.WaitRaw]).
func (s *Store) WriteRaw(ctx context.Context, pos int64, b []byte) error {
	if err := s.putRaw(ctx, pos, b); err != nil {
		return err
	}
	return s.log.WaitWritten(ctx, pos+int64(len(b)))
}

// putRaw copies b to the tail, which must be pos.
func (s *Store) putRaw(ctx context.Context, pos int64, b []byte) error {
	l := s.log
	if pos > 0 && l.Tail.Load() == 0 {
		if err := s.ResetTo(pos); err != nil {
			return err
		}
	}
	return l.PutRaw(ctx, pos, b)
}

// RawResult is a run of log bytes for a replica.
type RawResult struct {
	Bytes []byte
	Cold  bool // read from the file just now: not verified yet
	read  ReadResult
}

// Release gives the bytes and the file back.
func (r *RawResult) Release() {
	r.read.Release()
}

// Upto is the position up to which ReadRaw may read.
type Upto int

// The limits of ReadRaw.
const (
	UptoVisible Upto = iota
	UptoFlushed
	UptoWritten
)

// ReadRaw returns at most limit bytes of the log from pos on, inside one segment and below the
// chosen mark. If there is nothing to read, the result has no bytes. Release the result.
func (s *Store) ReadRaw(pos int64, limit int, upto Upto) (*RawResult, error) {
	r, err := s.readRaw(pos, limit, upto)
	if err != nil {
		s.endRead(&err)
	}
	return r, err
}

func (s *Store) readRaw(pos int64, limit int, upto Upto) (*RawResult, error) {
	end := s.mark(upto).Load()
	switch {
	case s.closed.Load():
		return nil, ErrClosed
	case pos < s.Min():
		return nil, fmt.Errorf("read at %d, the log begins at %d: %w", pos, s.Min(), ErrOffsetTooSmall)
	case pos > end:
		return nil, fmt.Errorf("read at %d, the log may be read to %d: %w", pos, end, ErrOffsetTooLarge)
	case pos == end || limit <= 0:
		return &RawResult{}, nil
	}

	m := s.files.Acquire(pos)
	if m == nil {
		return nil, ErrOffsetTooSmall
	}
	r := &RawResult{}
	r.read.files = append(r.read.files, m)
	n := min(int64(limit), end-pos, m.End()-pos)

	// The newest bytes are still in memory. A chunk may have fewer than limit; the caller then reads again.
	if c := s.log.Chunks.Find(pos); c != nil {
		r.read.chunks = append(r.read.chunks, c)
		n = min(n, c.End()-pos)
		r.Bytes = c.Buf[pos-c.Start : pos-c.Start+n]
	} else {
		buf := getReadBuffer(int(n))
		r.Cold = true
		if n >= disk.PageBytes { // a look at a frame's header is not followed by the rest
			s.log.Pages.Reading(pos)
		}
		r.read.pooled = append(r.read.pooled, buf)
		r.Bytes = (*buf)[:n]
		if err := readSegment(m, r.Bytes, pos); err != nil {
			r.Release()
			return nil, err
		}
	}
	return r, nil
}

// mark returns the position that upto selects.
func (s *Store) mark(upto Upto) *Mark {
	switch upto {
	case UptoWritten:
		return &s.log.Written
	case UptoFlushed:
		return &s.log.Flushed
	}
	return &s.log.Visible
}

// WaitRaw returns when ReadRaw has something at pos. Appends wake it; it never polls.
func (s *Store) WaitRaw(ctx context.Context, pos int64, upto Upto) error {
	return s.mark(upto).Wait(ctx, pos+1)
}

// holds are the positions that pin the log: retention removes nothing from the lowest of them on.
type holds struct {
	mu  sync.Mutex
	set map[*Hold]int64
}

// Hold pins the log from a position on, for a replica or a reader that will come back.
type Hold struct{ h *holds }

// Hold stops retention at pos until it is moved or released. Retention starts with [Open]: to come before it, call Hold in
// [EventListener].Opened.
func (s *Store) Hold(pos int64) *Hold {
	h := &Hold{&s.holds}
	h.Move(pos)
	return h
}

// Move sets another position.
func (h *Hold) Move(pos int64) {
	h.h.mu.Lock()
	defer h.h.mu.Unlock()
	if h.h.set == nil {
		h.h.set = map[*Hold]int64{}
	}
	h.h.set[h] = pos
}

// Release lets retention go on.
func (h *Hold) Release() {
	h.h.mu.Lock()
	defer h.h.mu.Unlock()
	delete(h.h.set, h)
}

// lowest returns the lowest pinned position, but no more than limit.
func (h *holds) lowest(limit int64) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, pos := range h.set {
		limit = min(limit, pos)
	}
	return limit
}

// NewVerifier returns a verifier for the bytes that continue the log. Nothing may be appended meanwhile.
//
// Errors: those of [Store.WholeEnd].
func (s *Store) NewVerifier(ctx context.Context) (_ *Verifier, err error) {
	defer s.endRead(&err)
	pos, err := s.WholeEnd(ctx)
	if err != nil {
		return nil, err
	}
	v := s.log.NewVerifier(pos)
	file := s.log.FileCopy()
	return v, errors.Join(v.Feed(file.Bytes(pos, int(s.Written()-pos), s.Written())), file.Err)
}

// WholeEnd verifies the records that are not dispatched yet, and returns the end of the last whole one. The stream of
// another log may have ended inside a record.
//
// Errors: those of [Store.Repair], or a [CorruptionError] without Options.Replicas.
func (s *Store) WholeEnd(ctx context.Context) (_ int64, err error) {
	defer s.endRead(&err)
	r := s.log.Reader()
	defer r.Close()
	visit := func(pos int64, rec *message.Record) bool {
		s.log.Coverage.Note(pos, rec)
		return true
	}
	end, err := s.heal.WalkSound(ctx, r, s.Dispatched(), s.Written(), visit)
	switch {
	case err == nil || errors.Is(err, message.ErrShort):
		s.log.Coverage.Noted.Store(end) // a verifier may have been ahead of a write that failed
		return r.Unit.Whole(end), nil
	case errors.Is(err, ErrRepairing) || IsDamage(err):
		return end, err
	}
	return end, &CorruptionError{Path: s.log.SegmentPath(end), Offset: end, What: "record unreadable", Err: err}
}

// ReadVerified is [Store.ReadRaw] for bytes that go to a replica: those from a file are verified first, and repaired
// if they are corrupt.
//
// Errors: those of ReadRaw and [Store.Repair].
func (s *Store) ReadVerified(ctx context.Context, pos int64, limit int, upto Upto) (*RawResult, error) {
	if c := s.log.Chunks.Find(pos); c != nil {
		defer c.Release()
		r, err := s.ReadRaw(pos, limit, upto)
		if err != nil || !r.Cold {
			return r, err
		}
		r.Release() // the chunk has just left the cache
	}
	limit = int(min(int64(limit), s.mark(upto).Load()-pos))
	if err := s.Repair(ctx, pos, limit); err != nil {
		return nil, fmt.Errorf("read at %d: %w", pos, err)
	}
	return s.ReadRaw(pos, limit, upto)
}
