package engine

import (
	"context"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/repair"
)

// MaxReplicaRead is the most that one read of a [Replica] asks for, in bytes.
const MaxReplicaRead = repair.MaxReplicaRead

// NoReplicas is the [Options.Replicas] of a store that is the only copy of its log.
func NoReplicas() []Replica { return nil }

// ReadSegments returns the n bytes at pos of the log of o, unverified, with zeros for bytes that the files lack. It reads
// the files by name, so it works whether the store is closed, opening or open. A corrupt end that the start has
// truncated is included until the log grows again.
//
// A page that cannot be read is an I/O error. The result then still has the other pages.
func ReadSegments(o Options, pos int64, n int) ([]byte, error) {
	o.EnsureDefaults()
	return repair.Serve(o.forLog(), pos, n)
}

// Repair makes the log sound in [pos, pos+n): it fetches corrupt frames from a replica, or replaces them by fillers if
// no replica has them. It costs one read of the range if that is sound. Without Options.Replicas it does nothing.
//
// Errors: [ErrRepairing] if a replica is unreachable or ctx ends first; the repair then goes on in the background. A
// [CorruptionError] if the disk cannot read bytes that no replica has.
func (s *Store) Repair(ctx context.Context, pos int64, n int) (err error) {
	defer s.endRead(&err)
	return s.heal.Repair(ctx, pos, n)
}

// Unrepaired returns the oldest corruption that waits for its repair, if there is any.
func (s *Store) Unrepaired() (Corruption, bool) {
	return s.heal.Unrepaired()
}

// AcceptLoss ends the wait for unreachable replicas: corruption that waits for one now is replaced by fillers.
func (s *Store) AcceptLoss(ctx context.Context) (err error) {
	defer s.endRead(&err)
	return s.heal.AcceptLoss(ctx)
}

// Refetch requests the records that were lost recently from replicas and archive again. The store does that by itself
// from time to time. Call it when an [Archive] has become readable, so that no reader skips them first.
func (s *Store) Refetch(ctx context.Context) (err error) {
	if err := s.beginChange(); err != nil {
		return err
	}
	defer s.endChange()
	defer s.endRead(&err)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.group.Context(), cancel)()
	return s.heal.Refetch(ctx)
}

// EndsFilled reports whether a frame ends at to, and fillers overlap [from, to), which is within one segment. Another
// copy of the log may still have the records there.
func (s *Store) EndsFilled(from, to int64) (filled bool) {
	c := s.log.FileCopy()
	end, _ := c.EachFrame(c.FrameBefore(from, s.log.First(), to), to, to, func(at int64, f frame.Sound) {
		filled = filled || f.End > from && s.log.HasFiller(f.B, at)
	})
	return filled && end == to // corruption ends the walk earlier
}

// Scrub starts a cycle now. If one is under way, another follows it. It does not wait; see [Store.ScrubStatus]. With
// acceptLoss that cycle gives up records that wait for an unreachable replica, or that the disk cannot read.
func (s *Store) Scrub(acceptLoss bool) error {
	if s.closed.Load() {
		return ErrClosed
	}
	s.heal.Scrub(acceptLoss)
	return nil
}

// ScrubStatus returns the progress and the last result of the scrubber.
func (s *Store) ScrubStatus() ScrubStatus {
	return s.heal.ScrubStatus()
}

// retireLost removes the oldest segments while they have nothing but a blank: all their records were lost. Readers then
// begin after them, as after retention.
func (s *Store) retireLost() {
	t := storeTarget{s}
	for {
		start := s.Min()
		f, err := s.log.FileCopy().FrameAt(start, s.Written())
		if err != nil || !f.Blank || t.retire(segmentAge{Start: start, End: f.End}) != nil {
			return
		}
		if err := t.forget(f.End); err != nil {
			s.o.Logger.Error("retention", "err", err)
		}
	}
}

// newHealer returns the healer of s, which has its log later.
func (s *Store) newHealer(log *commitlog.Options) *repair.Healer {
	o := &s.o
	return repair.New(repair.Options{
		Options:      log,
		Replicas:     o.Replicas,
		Archive:      o.Archive,
		Unreachable:  o.Unreachable,
		Dropping:     o.Dropping,
		Command:      o.repairCommand(),
		Checkpoints:  &s.keeper.mu,
		Healed:       s.retireLost,
		Scrub:        s.scrubOptions,
		CheckFiles:   s.keeper.checkFiles,
		ScrubDerived: s.scrubDerived,
	})
}

// scrubOptions also returns the time within which each byte is to be read: a third of its life, and a day at most.
func (s *Store) scrubOptions() (ScrubOptions, time.Duration) {
	o := s.tuned.Load()
	if o.Retention.Disabled {
		return o.Scrub, 24 * time.Hour
	}
	return o.Scrub, min(24*time.Hour, max(time.Duration(o.Retention.reservedHours())*time.Hour/3, time.Minute))
}
