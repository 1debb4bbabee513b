package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"rmq/internal/evidence"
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
	s.log.wakeWriter()
	return s.log.ackable.Wait(ctx, pos+int64(len(b)))
}

// WriteRaw is AppendRaw that returns when the bytes are in the page cache, whatever the flush mode, and
// leaves it to the caller to wait for more ([Store.WaitRaw]).
func (s *Store) WriteRaw(ctx context.Context, pos int64, b []byte) error {
	if err := s.putRaw(ctx, pos, b); err != nil {
		return err
	}
	return s.log.waitWritten(ctx, pos+int64(len(b)))
}

// putRaw copies b to the tail, which must be pos.
func (s *Store) putRaw(ctx context.Context, pos int64, b []byte) error {
	l := s.log
	if pos > 0 && l.tail.Load() == 0 {
		if err := s.ResetTo(pos); err != nil {
			return err
		}
	}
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
	tail := l.tail.Load()
	seg := l.o.SegmentBytes
	switch {
	case pos < tail:
		return 0, 0, 0, fmt.Errorf("append at %d, the log ends at %d: %w", pos, tail, ErrOffsetTooSmall)
	case pos > tail:
		return 0, 0, 0, fmt.Errorf("append at %d, the log ends at %d: %w", pos, tail, ErrOffsetTooLarge)
	}

	// Stop at the end of the segment, and at the end of the current chunk if that has room left.
	n := min(int64(len(b)), seg-tail%seg, int64(l.chunks.pool.size))
	if c := l.cur; c != nil && c.end() == tail {
		if left := int64(len(c.buf)) - c.filled.Load(); left > 0 {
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
	copy(c.buf[c.filled.Load():], b[:n])
	c.filled.Add(n)
	l.tail.Store(tail + n)
	l.pace.hurry()
	l.rawBytes.Add(n)

	// The queue offsets are in the bytes. Before the next append of its own, this node must read them.
	l.verbatim = true
	return int(n), roomOK, 0, nil
}

// RawResult is a run of log bytes for a replica.
type RawResult struct {
	Range Range // the place of the bytes on disk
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
	end := s.mark(upto)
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
	if c := s.log.chunks.find(pos); c != nil {
		r.read.chunks = append(r.read.chunks, c)
		n = min(n, c.end()-pos)
		r.Bytes = c.buf[pos-c.start : pos-c.start+n]
	} else {
		buf := getReadBuffer(int(n))
		r.Cold = true
		s.log.pages.reading(pos)
		r.read.pooled = append(r.read.pooled, buf)
		r.Bytes = (*buf)[:n]
		readSlots <- struct{}{}
		_, err := m.ReadAt(r.Bytes, pos)
		<-readSlots
		if err != nil {
			r.Release()
			return nil, err
		}
	}
	r.Range = Range{m, pos, int(n)}
	return r, nil
}

// mark returns the position that upto selects.
func (s *Store) mark(upto Upto) int64 {
	switch upto {
	case UptoWritten:
		return s.log.written.Load()
	case UptoFlushed:
		return s.log.flushed.Load()
	}
	return s.log.visible.Load()
}

// WaitRaw returns when ReadRaw has something at pos. Appends wake it; it never polls.
func (s *Store) WaitRaw(ctx context.Context, pos int64, upto Upto) error {
	switch upto {
	case UptoWritten:
		return s.log.written.Wait(ctx, pos+1)
	case UptoFlushed:
		return s.log.flushed.Wait(ctx, pos+1)
	}
	return s.log.visible.Wait(ctx, pos+1)
}

// TruncateTo removes the log from pos on while readers go on. It never removes what is visible. A copy of the bytes
// is kept in broken/ unless the disk is full; their range is zeroed and synced before the next append. Appends after
// pos that wait for their ack fail with ErrIndeterminate.
func (s *Store) TruncateTo(pos int64) error {
	return s.truncate(pos, s.keepIfRoom)
}

// truncate is TruncateTo; keep makes the copy of what is cut.
func (s *Store) truncate(pos int64, keep func([]segmentTail) error) error {
	l := s.log
	// No write, checkpoint, sync or append may run while the end moves. The locks are taken in the order of
	// DESIGN.md, each of them before its holder could wait for the next one.
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.writeAll()       // records with an offset go to the file first, so that keep can copy them
	s.keeper.mu.Lock() // before syncing: a checkpoint flushes the log
	defer s.keeper.mu.Unlock()
	l.syncing.Lock()
	defer l.syncing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	if err := l.ended(); err != nil {
		return err
	}
	tail := l.tail.Load()
	visible := l.visible.Load()
	switch {
	case pos < visible:
		return fmt.Errorf("truncate to %d, readers have seen up to %d: %w", pos, visible, ErrOffsetTooSmall)
	case pos > tail:
		return fmt.Errorf("truncate to %d, the log ends at %d: %w", pos, tail, ErrOffsetTooLarge)
	case pos == tail && l.written.Load() == tail:
		return nil
	}

	// The copy comes first: if it must be made and the disk is full, nothing has changed yet.
	tails, err := s.tailsAfter(pos, tail)
	if err == nil {
		err = keep(tails)
	}
	if IsFull(err) {
		return fmt.Errorf("truncate to %d: %w", pos, err)
	}
	if err == nil {
		// The state file must not promise more than is left, or the next start would take the cut for damage. So it is
		// saved before the files change.
		l.flushed.Rewind(pos)
		l.ackable.Rewind(pos)
		if err := s.keeper.saveState(false); err != nil {
			return err
		}
	}

	l.written.Rewind(pos)
	l.tail.Store(pos)
	lost := l.dropAfter(pos)
	l.forgetChunks()
	l.verbatim = true
	if err == nil {
		s.report.CutBytes = 0
		s.report.CutRecords = 0
		s.report.Broken = nil
		err = s.zeroTails(pos, tails, errors.New("other nodes do not have it"))
	}

	// After an error the positions have moved and the files have not. Only a recovery can find out what they contain.
	if err != nil {
		err = fmt.Errorf("%w: truncate to %d: %w", ErrPoisoned, pos, err)
		l.failed = err
	}
	s.failAppends("truncated", lost, err)
	return err
}

// dropAfter takes the appends that end after pos out of the ring, and all pending ones. It returns them for
// failAppends. The caller holds mu.
func (l *CommitLog) dropAfter(pos int64) []ackBatch {
	lost := append(l.acks.cut(pos), l.pending)
	l.pending = ackBatch{}
	return lost
}

// forgetChunks invalidates the cached chunks after a truncation. It drops them before it counts the cut: a reader that
// sees the new count must find none of them, or it would take removed bytes for their replacement.
// The caller holds mu.
func (l *CommitLog) forgetChunks() {
	l.chunks.clear()
	l.Coverage.Wanted.Clear()
	l.Cuts.Add(1)
	l.cur = nil
}

// failAppends fails the appends that a truncation removed, and all others if err has poisoned the store. Completions
// must not run under the caller's locks, so they run on a new goroutine with the given name.
func (s *Store) failAppends(name string, lost []ackBatch, err error) {
	s.group.Go(name, func(context.Context) error {
		for _, b := range lost {
			complete(b.head, ErrIndeterminate)
		}
		if err != nil {
			s.log.failWaiters(err, ackBatch{})
		}
		return nil
	})
}

// ResetTo makes an empty store begin at pos. Queues whose messages have expired keep their place.
func (s *Store) ResetTo(pos int64) error {
	l := s.log
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	s.keeper.mu.Lock()
	defer s.keeper.mu.Unlock()
	if err := s.expireQueues(); err != nil {
		return err
	}
	s.disp.turn.Lock()
	defer s.disp.turn.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	if err := l.ended(); err != nil {
		return err
	}
	tail := l.tail.Load()
	if tail != s.Min() || s.queues.MaxPos() > 0 {
		return fmt.Errorf("reset to %d: the log holds %d to %d, only an empty one can begin elsewhere",
			pos, s.Min(), tail)
	}
	if err := s.keeper.rewind(pos); err != nil {
		return err
	}

	// The first file begins at a multiple of the segment size, also when the log begins inside it.
	seg := l.o.SegmentBytes
	if err := s.files.Restart(pos - pos%seg); err != nil {
		return err
	}
	l.forgetChunks()
	s.keeper.saved.Start = pos
	s.keeper.saved.IndexEnd = -1
	l.tail.Store(pos)
	// pos may be below or above the present marks.
	for _, m := range l.marks() {
		m.Rewind(pos)
		m.Advance(pos)
	}
	if s.disp.again != nil {
		s.disp.again()
	}
	l.kickedTo.Store(pos)
	l.alloc.Restart(pos)
	return s.keeper.saveState(false)
}

// Restart empties the store of a replica and lets its log continue at pos. It is needed when the leader has already
// removed the bytes that this log needs next. Messages that readers have seen are dropped, as by retention; a copy of
// the others is kept in broken/. Readers may then see the log up to pos. The caller appends nothing meanwhile.
//
// A crash in the middle leaves the beginning of the old log, and a state file that promises none of it.
func (s *Store) Restart(ctx context.Context, pos int64) error {
	l, k := s.log, s.keeper

	// Take the locks of a truncation, and stop the dispatcher: it must not read files that are about to be removed.
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.writeAll()
	k.mu.Lock()
	defer k.mu.Unlock()
	l.syncing.Lock()
	defer l.syncing.Unlock()
	s.disp.turn.Lock()
	defer s.disp.turn.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	if err := l.ended(); err != nil {
		return err
	}
	// A cancellation halfway through would poison the store.
	ctx = context.WithoutCancel(ctx)
	tail := l.tail.Load()
	visible := l.visible.Load()

	// Readers find an empty log from here on, whatever the files still contain.
	l.confirm.Store(pos)
	lost := l.dropAfter(0)
	for _, m := range l.marks() {
		m.Rewind(min(s.Min(), pos))
	}
	l.forgetChunks()
	l.verbatim = true
	if s.disp.again != nil {
		s.disp.again()
	}

	err := s.drop(ctx, visible, tail, pos)
	if err != nil {
		err = fmt.Errorf("%w: restart at %d: %w", ErrPoisoned, pos, err)
		l.failed = err
	}
	s.failAppends("restarted", lost, err)
	return err
}

// drop does the part of Restart that changes files and positions. The caller holds all locks.
func (s *Store) drop(ctx context.Context, visible, tail, pos int64) error {
	l, k := s.log, s.keeper

	// First withdraw the promises of the state file, or a start after a crash would take the missing log for damage.
	if err := k.rewind(s.Min()); err != nil {
		return err
	}

	// No reader has seen the part after visible. The new log may lack it, so a copy is kept.
	if tail > visible {
		tails, err := s.tailsAfter(visible, tail)
		if err != nil {
			return err
		}
		if err := s.keepIfRoom(tails); err != nil {
			return err
		}
		if err := s.zeroTails(visible, tails, errors.New("the log begins elsewhere")); err != nil {
			return err
		}
	}

	if err := s.o.FS.RemoveAll(s.sums.dir()); err != nil {
		return err
	}

	// Expire all entries before the rebuild, so that each queue continues at its end.
	if err := s.queues.DeleteBefore(visible); err != nil && !IsFull(err) {
		return err
	}
	if err := s.rebuildDerived(ctx); err != nil {
		return err
	}
	s.queues.Rebuilt()

	if low := s.Min(); visible > low {
		evidence.DeleteSegment.Record(s.o.Logger, (visible-low-1)/l.o.SegmentBytes+1).Info("segments deleted",
			"from", low, "to", visible, "why", "the log begins elsewhere", "begin", pos)
	}
	if err := s.files.Restart(pos - pos%l.o.SegmentBytes); err != nil {
		return err
	}
	l.startAt(pos, pos, pos, pos)
	l.alloc.Restart(pos)
	k.saved.Start = pos
	k.saved.Dispatched = pos
	k.saved.IndexEnd = -1
	k.last = pos
	return k.saveState(false)
}

// holds are the positions that pin the log: retention removes nothing from the lowest of them on.
type holds struct {
	mu  sync.Mutex
	set map[*Hold]int64
}

// Hold pins the log from a position on, for a replica or a reader that will come back.
type Hold struct{ h *holds }

// Hold stops retention at pos until it is moved or released.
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
func (s *Store) NewVerifier(ctx context.Context) (*Verifier, error) {
	pos, err := s.WholeEnd(ctx)
	if err != nil {
		return nil, err
	}
	v := s.log.NewVerifier(pos)
	file := s.log.fileCopy()
	return v, errors.Join(v.Feed(file.Bytes(pos, int(s.Written()-pos), s.Written())), file.Err)
}

// WholeEnd verifies the records that are not dispatched yet, and returns the end of the last whole one. The stream of
// another log may have ended inside a record.
//
// Errors: those of [Store.Repair], or a [CorruptionError] without Options.Replicas.
func (s *Store) WholeEnd(ctx context.Context) (int64, error) {
	r := s.log.reader()
	defer r.close()
	visit := func(int64, *message.Record) bool { return true }
	end, err := s.walkSound(ctx, r, s.Dispatched(), s.Written(), visit)
	switch {
	case err == nil || errors.Is(err, message.ErrShort):
		return r.Unit.Whole(end), nil
	case errors.Is(err, ErrRepairing) || IsDamage(err):
		return end, err
	}
	return end, &CorruptionError{Path: s.segmentPath(end), Offset: end, What: "record unreadable", Err: err}
}

// ReadVerified is [Store.ReadRaw] for bytes that go to a replica: those from a file are verified first, and repaired
// if they are corrupt.
//
// Errors: those of ReadRaw and [Store.Repair].
func (s *Store) ReadVerified(ctx context.Context, pos int64, limit int, upto Upto) (*RawResult, error) {
	if c := s.log.chunks.find(pos); c != nil {
		defer c.release()
		r, err := s.ReadRaw(pos, limit, upto)
		if err != nil || !r.Cold {
			return r, err
		}
		r.Release() // the chunk has just left the cache
	}
	limit = int(min(int64(limit), s.mark(upto)-pos))
	if err := s.Repair(ctx, pos, limit); err != nil {
		return nil, fmt.Errorf("read at %d: %w", pos, err)
	}
	return s.ReadRaw(pos, limit, upto)
}
