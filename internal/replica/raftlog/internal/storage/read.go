package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sort"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/control"
)

// Raft reads frames as bytes, which the engine does not verify. So they are verified here, and the engine repairs them.

// The waits for a repair.
const (
	repairWait  = 2 * time.Second        // of one read; the repair goes on in the background
	RepairPause = 100 * time.Millisecond // before a read that cannot do without the frame tries again
)

// IsCorrupt reports whether a read of the log failed in a way that another copy can repair.
func IsCorrupt(err error) bool {
	return engine.IsDamage(err) || errors.Is(err, vfs.ErrIO)
}

// corrupt returns the error for corruption at pos of the log.
func (s *LogStore) corrupt(pos int64, what string, err error) error {
	return &engine.CorruptionError{
		Path:   s.o.Engine.CommitLogDir,
		Offset: pos,
		What:   what,
		Err:    err,
	}
}

// repair has the engine repair n bytes at pos. While the log store opens it waits for the other members: they may just
// be starting too.
func (s *LogStore) repair(pos int64, n int) error {
	var waiting run.Seldom
	for {
		ctx, cancel := context.WithTimeout(context.Background(), repairWait)
		err := s.engine.Repair(ctx, pos, n)
		cancel()
		opening := s.opening.Load()
		if opening == nil || !errors.Is(err, engine.ErrRepairing) {
			return err
		}

		if waiting.Due("") {
			s.o.Logger.Warn("the start waits for a copy of a corrupt entry: start the other members", "error", err)
		}
		if !run.Sleep(*opening, RepairPause, nil) {
			return err
		}
	}
}

// read returns the bytes of the frame of e, repaired if they were corrupt.
func (s *LogStore) read(index uint64, e Entry) (*engine.RawResult, error) {
	r, err := ReadOnce(s, index, e)
	if !IsCorrupt(err) {
		return r, err
	}
	if err := s.repair(e.Pos, int(e.Len)); err != nil {
		return nil, fmt.Errorf("entry %d: %w", index, err)
	}
	r, err = ReadOnce(s, index, e)
	if !IsCorrupt(err) || s.o.Engine.Replicas == nil {
		return r, err
	}

	// The log is sound, so the index is wrong: fillers have replaced frames whose bounds were lost.
	if err := s.reindex(e.Pos); err != nil {
		return nil, err
	}
	if e, err = EntryOfTerm(s, index, e.Term); err != nil {
		return nil, err
	}
	return ReadOnce(s, index, e)
}

// ReadOnce returns the bytes of the frame of e, without a repair.
func ReadOnce(s *LogStore, index uint64, e Entry) (*engine.RawResult, error) {
	r, err := s.engine.ReadRaw(e.Pos, int(e.Len), engine.UptoWritten)
	switch {
	case errors.Is(err, engine.ErrOffsetTooSmall), errors.Is(err, engine.ErrOffsetTooLarge):
		return nil, raft.ErrLogNotFound // retention or a cut was quicker
	case errors.Is(err, io.EOF): // the segment has been truncated
	case err != nil:
		return nil, err
	case len(r.Bytes) == 0:
		return nil, raft.ErrLogNotFound // the log was cut here just now
	default:
		if err = e.verify(index, r); err == nil {
			return r, nil
		}
		r.Release()
	}

	// The bytes are corrupt only if the index still has the same entry. Otherwise the log has changed under the read.
	if now, _, indexErr := s.side.at(index); indexErr != nil || now != e {
		return nil, raft.ErrLogNotFound
	}
	return nil, s.corrupt(e.Pos, fmt.Sprintf("the frame of entry %d", index), err)
}

// verify returns an error unless r has the frame of e. Bytes from memory were verified when they were stored.
func (e Entry) verify(index uint64, r *engine.RawResult) error {
	h, err := ParseHeader(r.Bytes)
	switch {
	case err != nil:
		return err
	case h.Index != index || h.entry() != e || h.Len() != len(r.Bytes):
		return fmt.Errorf("%w: it is entry %d of term %d, from %d", ErrFrameDamage, h.Index, h.Term, h.Pos)
	case r.Cold:
		return h.checkBody(r.Bytes)
	}
	return nil
}

// headerAt returns the header of the frame at pos, repaired if it was corrupt; nil for a blank and for the end of the
// log.
func (s *LogStore) headerAt(pos, end int64) (*Header, error) {
	h, err := s.headerOnce(pos, end)
	if !IsCorrupt(err) {
		return h, err
	}
	if err := s.repair(pos, 1); err != nil {
		return nil, err
	}
	return s.headerOnce(pos, end)
}

// headerOnce is headerAt without the repair.
func (s *LogStore) headerOnce(pos, end int64) (*Header, error) {
	if pos >= end {
		return nil, nil
	}
	r, err := s.engine.ReadRaw(pos, HeaderBytes, engine.UptoWritten)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}

	if err == nil {
		defer r.Release()
		if isBlank(r.Bytes, pos, s.o.Engine.SegmentBytes) {
			return nil, nil
		}
		var h Header
		if h, err = ParseHeader(r.Bytes); err == nil && h.Pos == pos {
			return &h, nil
		}
	}
	return nil, s.corrupt(pos, "a frame is due", cmp.Or(err, errFramePos))
}

// isFilled reports whether the frame of index has fillers in place of its content.
func (s *LogStore) isFilled(index uint64) (bool, error) {
	var r *engine.RawResult
	e, err := EntryAt(s, index)
	if err == nil {
		r, err = s.read(index, e)
	}
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return false, nil
	case err != nil:
		return false, err
	}
	defer r.Release()
	return Filled(r.Bytes), nil
}

// reindex takes the entries of the segment with pos from its frames again.
func (s *LogStore) reindex(pos int64) error {
	if err := s.side.refresh(pos); err != nil {
		return err
	}
	// If the first frames of the log were lost, so was their number.
	old := s.start.Load()
	if first, _ := s.side.bounds(); first > old.Index+1 {
		s.moveStart(old)
	}
	return nil
}

// Reigns returns the position at which each term of the log begins.
func Reigns(s *LogStore) ([]control.Reign, error) {
	next, err := s.FirstIndex()
	if err != nil || next == 0 {
		return nil, err
	}

	last, err := s.LastIndex()
	var rs []control.Reign
	for err == nil && next <= last {
		var e Entry
		if e, err = EntryAt(s, next); err != nil {
			break
		}
		rs = append(rs, control.Reign{Epoch: int64(e.Term), Start: e.Pos})

		inTerm := sort.Search(int(last+1-next), func(i int) bool {
			other, failed := EntryAt(s, next+uint64(i))
			err = errors.Join(err, failed)
			return failed != nil || other.Term > e.Term
		})
		next += uint64(inTerm)
	}
	return rs, err
}
