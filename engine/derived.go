package engine

import (
	"cmp"
	"context"
	"errors"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/keyindex"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/queue"
	"rmq/internal/disk/format"
	"rmq/internal/disk/topicdirs"
	"rmq/message"
)

// derivedFrom is the log as queues and index see it.
type derivedFrom struct{ s *Store }

func (d derivedFrom) Scan() *frame.Cursor {
	s := d.s
	c := &frame.Cursor{Scanner: s.log.FileCopy(), Min: s.Min, First: s.log.First, Limit: s.files.Next}
	if s.o.heals() && s.group != nil {
		c.Mend = func(pos int64) error { return s.heal.RepairBriefly(pos, 1) }
	}
	return c
}

func (d derivedFrom) RecordAt(pos int64, size int32, visit func(*message.Record)) error {
	r := &ReadResult{}
	defer r.Release()
	err := d.s.addDoubted(r, queue.Slot{}, format.CQEntry{Offset: pos, Size: size}, fromFile)
	switch {
	case err == nil:
		visit(&r.rec)
	case pos < d.s.Min():
		return ErrOffsetTooSmall
	case errors.Is(err, ErrOffsetTooSmall): // no segment has pos, but it has not expired
		err = queue.ErrNotInLog
		fallthrough
	case !errors.As(err, new(*FileError)) || disk.IsUnreadable(err):
		return &CorruptionError{Path: d.s.log.SegmentPath(pos), Offset: pos, What: "the record of a queue entry", Err: err}
	}
	return err
}

// scrubDerived verifies and repairs queues and index, and returns the number of repairs.
func (s *Store) scrubDerived(ctx context.Context, pace func(bytes int) error) (int, error) {
	sc := disk.NewScrub(s.o.FS, pace)
	err := s.queues.Scrub(ctx, sc)
	if sc.Ended(ctx) == nil && s.index != nil {
		err = errors.Join(err, s.index.Scrub(ctx, sc))
	}
	return sc.Repaired, cmp.Or(sc.Ended(ctx), err)
}

// loadQueues loads the queues of the store, or notes in ld that they must be rebuilt from the log.
func (s *Store) loadQueues(ctx context.Context, ld *loaded, foreign, hasManifest bool) error {
	dirs, err := topicdirs.Read(s.o.FS, s.o.QueueDir)
	if err != nil {
		return err
	}
	delays, _ := message.ParseDelayLevels(s.o.MessageDelay) // Validate has checked it
	o := queue.Options{
		Log:           derivedFrom{s},
		Delays:        delays,
		Dispatched:    s.Dispatched,
		Plain:         s.o.Format == "",
		TopicDirs:     dirs,
		FS:            s.o.FS,
		Dir:           s.o.QueueDir,
		FileBytes:     s.o.QueueFileBytes,
		Logger:        s.o.Logger,
		JournalDir:    layout.OwnDir(s.o.Dir),
		Foreign:       foreign,
		PendingBytes:  s.o.QueueCache / queue.PendingCeiling,
		DirectEntries: s.o.directEntries,
	}
	if ld.State != nil {
		o.Commit = ld.State.QueueCommit
	}
	t := queue.NewTable(o)
	s.queues = t

	// Corruption does not stop a start. A wrong file size does if no manifest has confirmed the options: they may not fit
	// the store. That the store looks foreign is not enough, because a corrupt checkpoint has that effect too.
	err = t.Load(ctx)
	wrongSize := hasManifest && errors.As(err, new(*queue.SizeError))
	switch {
	case wrongSize || disk.IsUnreadable(err):
		s.o.Logger.Warn("consume queue file damaged", "err", err)
		ld.queuesLost = true
		s.report.QueuesRebuilt = true
	case err != nil:
		return err
	case t.FromScan && ld.State != nil && t.Count() > 0:
		// Without the journal nothing shows that a queue has lost its first or last entries, and the whole log is read
		// anyway. The files count only for the next offsets of queues whose records have all expired.
		ld.queuesLost = true
		low, _ := s.files.Min()
		t.EmptyBefore(low)
	}
	return nil
}

// runIndexRebuilds rebuilds the index whenever it has met corruption, until ctx ends.
func (s *Store) runIndexRebuilds(ctx context.Context) error {
	return s.index.Run(ctx, s.indexFeed(), func() {
		// Until a checkpoint a crash would cost another rebuild. If this one fails, the keeper's does too, and reports it.
		if ctx.Err() == nil && !s.log.Poisoned() {
			_ = s.Checkpoint(ctx)
		}
	})
}

func (s *Store) indexFeed() keyindex.Feed {
	return keyindex.Feed{Log: derivedFrom{s}, Turn: &s.disp.turn, Dispatched: s.log.Dispatched.Load}
}
