package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/keyindex"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/logmap"
	"rmq/engine/internal/mappedfile"
	"rmq/engine/internal/queue"
	"rmq/engine/internal/repair"
	"rmq/internal/base/run"
	"rmq/internal/disk/evidence"
)

// Store is one open store directory. All methods are safe for concurrent use.
type Store struct {
	o      Options
	tuned  atomic.Pointer[Options] // o with the changes of Tune
	lock   io.Closer
	files  *mappedfile.MappedFileQueue
	log    *commitlog.CommitLog
	mapped logmap.Cache
	queues *queue.Table
	index  *keyindex.Index // nil when disabled
	disp   *dispatcher
	keeper *keeper
	heal   *repair.Healer
	report RecoveryReport
	noting sync.Mutex // for the report once the store is open, when a truncation changes it
	mended bool       // recovery has made or cut queues or index

	group *run.Group // everything but the writer
	holds holds

	consumers consumers
	batches   innerBatches

	cleaner *cleaner
	removed atomic.Int64 // bytes that retention has removed
	forced  atomic.Int64 // the part of removed that had not expired yet
	refused refusals
	asked   chan struct{} // capacity 1: Refusal was called; see touchDisk

	closing sync.Mutex // held over all of Close; guards err
	closed  atomic.Bool
	err     error // of the first Close

	changing sync.RWMutex // see beginChange; Close keeps it
}

// Open opens the store in o.Dir, creating it if there is none, adopting it if Apache RocketMQ
// wrote it, and recovering it if it was not closed cleanly. [Store.Recovery] reports what Open
// found and did.
//
// Errors: a wrong option; [LockedError] for a store in use; a directory of another
// cluster, of other file sizes, of a newer format, or with parts the engine does not support;
// [CorruptionError] for damage below the flushed position; [SpaceError].
func Open(ctx context.Context, o Options) (*Store, error) {
	began := time.Now()
	s, err := openQuiet(ctx, o)
	if err != nil {
		return nil, err
	}
	s.report.Took = time.Since(began)

	s.start()
	if s.o.Events.Recover != nil {
		s.o.Events.Recover(s.report)
	}
	if s.o.Events.Opened != nil {
		s.o.Events.Opened(s)
	}
	s.group.TryGo("cleaner", s.runCleaner) // only now, so that Opened can hold the log first

	what := "store open"
	if !s.report.New && !s.report.Clean {
		what = "store open after an unclean stop"
	}
	s.o.Logger.Info(what,
		"dir", s.o.Dir, "flush", s.o.Flush, "min", s.Min(), "max", s.Max(),
		"clean", s.report.Clean, "hidden", s.report.Hidden,
		"replayed", s.report.Replayed, "took", s.report.Took,
		"maxUnflushedBytes", s.maxUnflushed())
	return s, nil
}

// Derive makes consume queues, index and checkpoint from the log, as Open does where they are missing, and leaves a
// closed store. Unlike Open followed by Close it prepares no segment and removes no old ones.
func Derive(ctx context.Context, o Options) (RecoveryReport, error) {
	s, err := openQuiet(ctx, o)
	if err != nil {
		return RecoveryReport{}, err
	}
	err = s.keeper.closeClean(ctx)
	return s.report, errors.Join(err, s.release())
}

// openQuiet recovers a store and starts no goroutine.
func openQuiet(ctx context.Context, o Options) (*Store, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	for _, dir := range []string{o.Dir, o.QueueDir, o.IndexDir, layout.OwnDir(o.Dir)} {
		if err := o.FS.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
	}

	s := &Store{o: o, asked: make(chan struct{}, 1)}
	s.tuned.Store(&s.o)
	s.mapped.Acquire = s.acquireSegment
	lock, err := layout.AcquireLocks(o.FS, o.Dir, o.CommitLogDir, o.QueueDir)
	if err != nil {
		return nil, err
	}
	s.lock = lock

	if err := s.recoverAll(ctx); err != nil {
		return nil, fmt.Errorf("open %s: %w", o.Dir, errors.Join(err, s.release()))
	}
	return s, nil
}

// recoverAll loads the files and recovers the log. Its error includes advice for the operator.
func (s *Store) recoverAll(ctx context.Context) error {
	ld, err := s.load(ctx)
	if err == nil && s.o.Recovering != nil {
		err = s.o.Recovering(s.report)
	}
	if err == nil {
		err = s.recover(ctx, ld)
	}
	if err == nil {
		err = s.recoverConsumers()
	}
	if IsFull(err) {
		return s.o.NoRoom(err)
	}
	return s.o.wayOut(err)
}

// NoRoom words err, of which [IsFull] is true, for a start that has failed: it says how much to free. The owner of a store
// calls it for the files that it writes after [Open].
func (o *Options) NoRoom(err error) error {
	err = o.spaceFor(err)
	space, ok := errors.AsType[*SpaceError](err)
	if !ok {
		return err
	}
	// The text differs from that of an open store, whose writes resume by themselves.
	need := max(space.Need, derivedSpace)
	needMiB := (need + 1<<20 - 1) >> 20
	return &adviceError{err, fmt.Sprintf("the disk of %s is full, %d MiB are free: free %d MiB, then start again; no message is lost",
		space.Path, space.Have>>20, needMiB)}
}

// adviceError replaces the text of err, for which a store does not open, by advice for the operator.
type adviceError struct {
	err  error
	text string
}

func (e *adviceError) Error() string { return e.text }

func (e *adviceError) Unwrap() error { return e.err }

// wayOut adds advice to an error of damage: the command that replaces the corrupt records.
// A framed log gets its advice from its owner, who knows of the other copies.
func (o *Options) wayOut(err error) error {
	var (
		damage *CorruptionError
		gap    *mappedfile.GapError
		size   *mappedfile.SizeError
	)
	manifestPath := path.Join(layout.OwnDir(o.Dir), layout.Manifest)
	switch {
	case o.Format != "":
		return err
	case errors.Is(err, errNoSegment):
		// The log has no file at all. A changed path is likelier than corruption.
		return &adviceError{err, "the store has had messages, and " + o.CommitLogDir + " has no segment: " +
			"if storePathCommitLog has changed, move the files of the log there or name their directory; " +
			"else mount its disk, or restore it from a backup"}
	case errors.As(err, &damage) && damage.Path == manifestPath:
		return fmt.Errorf("%w: no message is lost by going on without it: "+
			"'mv %s %s.damaged', and the next start makes it again", err, damage.Path, damage.Path)
	case damage != nil:
	case errors.As(err, &gap) && gap.Dir == o.CommitLogDir:
	case errors.As(err, &size) && path.Dir(size.Path) == o.CommitLogDir:
	default:
		return err
	}

	// Without a manifest nothing has checked the segment size yet: the option may be wrong, and the file good.
	_, statErr := o.FS.Stat(manifestPath)
	if size != nil && errors.Is(statErr, fs.ErrNotExist) {
		err = fmt.Errorf("%w: set mappedFileSizeCommitLog to the size that the store was written with; "+
			"or, if this file is corrupt", err)
	}

	return fmt.Errorf("%w: restore it from a backup, or continue without the corrupt messages: "+
		"'%s' names them and copies all others, with their offsets, to %s-repaired; "+
		"start on that copy, or add --in-place", err, o.repairCommand(), o.Dir)
}

// repairCommand returns the command that repairs this store.
func (o *Options) repairCommand() string {
	command := "mqadmin store repair " + o.Dir
	if o.CommitLogDir != path.Join(o.Dir, "commitlog") {
		command += " --store-path-commit-log " + o.CommitLogDir
	}
	return command
}

// maxUnflushed returns W, the number of acknowledged bytes that a power cut may take under async flush.
func (s *Store) maxUnflushed() int64 {
	if s.o.Flush == SyncFlush {
		return 0
	}
	return s.o.MaxUnflushed
}

// start starts the goroutines of the store, except the cleaner.
func (s *Store) start() {
	s.group = run.New(context.Background(), "engine")
	s.queues.Group = s.group
	s.mapped.Group = s.group
	s.cleaner = newCleaner(storeTarget{s}, s.o.Retention, s.o.Clock, s.cleaned)
	s.cleaner.log = s.o.Logger
	s.cleaner.archived = s.o.Archive != nil
	s.log.Start(s.group, func(err error) { s.refuseAppends(refusedAllocator, err) })
	s.group.Go("unmapper", s.mapped.Run)

	s.disp.arrive = s.o.Events.Arrive
	s.disp.trouble = func(err error) {
		s.refuseAppends(refusedDispatch, s.o.spaceFor(err))
	}
	if s.o.heals() {
		s.disp.repair = s.heal.Repair
	}
	s.heal.Start(s.group)
	s.group.Go("acked", s.keeper.acked.run)
	if !s.o.DispatchDisabled {
		s.group.Go("dispatcher", s.disp.run)
	}

	if s.index != nil {
		s.group.Go("index", s.runIndexRebuilds)
	}
	s.group.Go("keeper", s.keeper.run)
	s.group.Go("standstill", s.watchDisk)
	s.group.Go("touch", s.touchDisk)
}

// Close refuses further appends, waits until all records are on disk and dispatched, writes
// everything derived, and leaves a clean store. A poisoned store is left as after a crash.
// It returns the first error; a second call does nothing and returns the same.
//
// Reads and waits that are under way end with [ErrClosed]. An append that has its offset completes.
func (s *Store) Close() error {
	s.closing.Lock()
	defer s.closing.Unlock()
	if s.closed.Swap(true) {
		return s.err
	}

	// The clean mark comes last. If anything before it fails, the next start recovers as after a crash.
	s.err = s.log.Drain()
	s.group.Cancel()
	s.err = errors.Join(s.err, s.group.Wait())
	s.changing.Lock()
	s.closeConsumers()
	if s.err == nil && !s.o.DispatchDisabled {
		s.err = s.disp.finish()
	}
	if s.err == nil {
		s.heal.RestoreNames(0)
		s.err = s.keeper.closeClean(context.Background())
	}

	s.err = errors.Join(s.err, s.release())
	return s.err
}

// release closes what is open, in any state of opening.
func (s *Store) release() error {
	var errs []error
	if s.keeper != nil {
		errs = append(errs, s.keeper.close())
	}
	if s.queues != nil {
		errs = append(errs, s.queues.Close())
	}
	if s.index != nil {
		errs = append(errs, s.index.Close())
	}
	if s.log != nil {
		s.log.Close()
	}
	if s.files != nil {
		errs = append(errs, s.files.Close())
		// This directory exists only if the log is on another disk; see makingDir.
		_ = s.o.FS.Remove(path.Join(s.o.CommitLogDir, making))
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	return errors.Join(errs...)
}

// Recovery returns what Open found and did.
func (s *Store) Recovery() RecoveryReport {
	s.noting.Lock()
	defer s.noting.Unlock()
	return s.report
}

// Options returns the options in effect.
func (s *Store) Options() Options {
	return *s.tuned.Load()
}

// Tune applies the retention, the flush intervals, the checkpoint period and the pace of the scrubber of o to a running
// store. It ignores the other options.
func (s *Store) Tune(o Options) error {
	if s.closed.Load() {
		return ErrClosed
	}
	next := s.Options()
	next.FlushInterval = o.FlushInterval
	next.FlushLeastPages = o.FlushLeastPages
	next.FlushThorough = o.FlushThorough
	next.CheckpointPeriod = o.CheckpointPeriod
	next.Retention = o.Retention
	next.Scrub.Enabled = o.Scrub.Enabled
	next.Scrub.BytesPerSecond = o.Scrub.BytesPerSecond
	next.EnsureDefaults()
	next.Retention.Disabled = s.o.Retention.Disabled
	if err := next.Validate(); err != nil {
		return err
	}

	s.tuned.Store(&next)
	s.log.Tune(next.forLog())
	s.cleaner.tune(next.Retention)
	return nil
}

// Min is the position of the first byte the log still holds.
func (s *Store) Min() int64 {
	return s.log.Min()
}

// Begin is the position of the first frame. It is above Min if the log of a replica begins inside its first segment.
func (s *Store) Begin() int64 {
	return s.log.First()
}

// Max is the end of the visible log.
func (s *Store) Max() int64 {
	return s.log.Visible.Load()
}

// Appended is the end of the records that have an offset.
func (s *Store) Appended() int64 {
	return s.log.Tail.Load()
}

// Written is the end of the log in the page cache.
func (s *Store) Written() int64 {
	return s.log.Written.Load()
}

// Flushed is the end of the log on disk.
func (s *Store) Flushed() int64 {
	return s.log.Flushed.Load()
}

// Ackable is the end of the records that may be acked as far as this node is concerned.
func (s *Store) Ackable() int64 {
	return s.log.Ackable.Load()
}

// Visible is the end of the records that readers may see.
func (s *Store) Visible() int64 {
	return s.log.Visible.Load()
}

// Dispatched returns the position up to which consume queues and index have the log.
func (s *Store) Dispatched() int64 {
	return s.log.Dispatched.Load()
}

// Flush returns when everything appended before the call is on disk.
func (s *Store) Flush(ctx context.Context) error {
	return s.log.Flush(ctx)
}

// WaitVisible returns when readers may see everything below pos.
func (s *Store) WaitVisible(ctx context.Context, pos int64) error {
	return s.log.Visible.Wait(ctx, pos)
}

// WaitDispatched returns when the queue holds n entries.
func (s *Store) WaitDispatched(ctx context.Context, topic string, queueID int32, n int64) error {
	q := s.queues.Get([]byte(topic), queueID)
	return s.log.Pace.During(func() error { return q.WaitMax(ctx, n) })
}

// WaitDispatchedPos returns when queues and index have every record below pos.
func (s *Store) WaitDispatchedPos(ctx context.Context, pos int64) error {
	return s.log.Pace.During(func() error { return s.log.Dispatched.Wait(ctx, pos) })
}

// WaitPrepared returns when the allocator has finished with the segment in use and with the next one.
func (s *Store) WaitPrepared(ctx context.Context) error {
	tail := s.log.Tail.Load()
	seg := s.o.SegmentBytes
	if err := s.log.Alloc.Await(ctx, tail, false); err != nil {
		return err
	}
	return s.log.Alloc.Await(ctx, tail-tail%seg+seg, false)
}

// SetConfirm sets the position up to which readers may see the log. It starts unlimited, or, with Options.Hidden,
// at the last confirmed position. Lowering it hides nothing that was visible.
func (s *Store) SetConfirm(pos int64) {
	s.log.Confirm.Store(pos)
	s.log.PublishVisible()
}

// Refusal returns the error with which a producer's message would be refused now: the store is closed or poisoned, or
// a disk is full or nearly so. It returns nil if the message would be taken, though it may have to wait. Frames and
// the bytes of another log are taken until there is no room at all.
func (s *Store) Refusal() error {
	run.Wake(s.asked)
	return s.log.Rejection(true)
}

// cleaned reports a segment that retention has removed. Its messages can no longer be read.
func (s *Store) cleaned(e CleanEvent) {
	s.removed.Add(e.End - e.Segment)
	level := slog.LevelInfo
	if e.Forced {
		s.forced.Add(e.End - e.Segment)
		level = slog.LevelWarn
	}
	evidence.DeleteSegment.Record(s.o.Logger, 1).Log(context.Background(), level, "messages removed",
		"segment", s.log.SegmentPath(e.Segment), "from", e.Segment, "to", e.End,
		"age", e.Age.Round(time.Second), "used%", e.Percent, "forced", e.Forced, "why", e.Reason)
	if s.o.Events.Clean != nil {
		s.o.Events.Clean(e)
	}
}

// Stats is a snapshot of counters and positions.
func (s *Store) Stats() Stats {
	l := s.log
	// Load the marks from dispatched up to appended, so that concurrent appends cannot put them out of order.
	st := Stats{
		Dispatched:         l.Dispatched.Load(),
		Visible:            l.Visible.Load(),
		Confirm:            l.Confirm.Load(),
		Ackable:            l.Ackable.Load(),
		Flushed:            l.Flushed.Load(),
		Written:            l.Written.Load(),
		Appended:           l.Tail.Load(),
		Min:                s.Min(),
		Records:            l.Records.Load(),
		RecordBytes:        l.RecordBytes.Load(),
		RawBytes:           l.RawBytes.Load(),
		Writes:             l.Writes.Load(),
		WriteBytes:         l.WriteBytes.Load(),
		Flushes:            l.Flushes.Load(),
		FlushNanos:         l.FlushNanos.Load(),
		LastStoreTime:      s.log.DispatchedTime.Load(),
		Rolls:              l.Rolls.Load(),
		UnpreparedSegments: l.Alloc.Unprepared(),
		PreparedBytes:      l.Alloc.FilledBytes(),
		Stalls:             l.Stalls.Load(),
		Checkpoints:        s.keeper.checkpoints.Load(),
		OrderViolations:    l.Violations.Load(),
		MaxUnflushed:       s.maxUnflushed(),
		Queues:             s.queues.Count(),
		Fillers:            s.disp.fillers.Load(),
		RemovedBytes:       s.removed.Load(),
		ForcedBytes:        s.forced.Load(),
		ForcedStopped:      s.cleaner.early.stopped.Load(),
		HeldBy:             s.cleaner.heldBy(),
		QueueRebuilds:      s.queues.Rebuilds.Load(),
		RecycledBytes:      l.Pages.Released.Load(),
		MappedBytes:        s.mapped.Bytes(),
		QueueCacheBytes:    s.queues.ArenaBytes(),
		TailCacheBytes:     l.Chunks.Bytes(),
	}
	h := s.heal
	st.Repairs, st.RepairedBytes = h.Repairs.Load(), h.RepairedBytes.Load()
	st.Losses, st.LostBytes = h.Losses.Load(), h.LostBytes.Load()
	if s.index != nil {
		st.IndexRebuilds = s.index.Rebuilds.Load()
		st.ScrubMemoryBytes = s.index.ScrubBytes.Load()
	}
	st.PendingBytes = st.Appended - st.Written
	return st
}
