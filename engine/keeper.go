package engine

import (
	"context"
	"errors"
	"math"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/keyindex"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/queue"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// keeper records the progress of the store. It writes the state file every second or 64 MiB of
// flushed log, and a checkpoint of the derived files every CheckpointBytes, CheckpointPeriod or checkpointEntries.
type keeper struct {
	s          *Store
	boot       string
	checkpoint *layout.CheckpointFile
	state      *layout.StateFile
	acked      *ackedFile

	mu      sync.Mutex // guards the fields below, and is held over their I/O
	saved   layout.StoreState
	page    format.CheckpointPage // the stock checkpoint on disk
	sum     uint32                // checksum of page
	next    uint32                // checksum of the page that is being written
	lastRun time.Time             // of the last checkpoint
	last    int64                 // dispatched position of the last checkpoint
	held    int64                 // the fewest bytes of queue entries in memory since then
	// times are the store times of dispatched positions, for the conservative stamps of the
	// stock checkpoint file.
	times []timeAt

	retiring int64 // end of the segment that retention is about to remove; else 0

	suspect bool // a sync of the index has failed
	closed  bool // everything is on disk and nothing more comes

	checkpoints atomic.Int64
}

// timeAt is a dispatched position with the store time of a record below it.
type timeAt struct{ pos, millis int64 }

const (
	stateEvery      = time.Second            // a changed state is saved after this time,
	stateEveryBytes = layout.StateEveryBytes // or after this many flushed bytes
	keeperTick      = 100 * time.Millisecond // between two checks of what is due
	retryTrouble    = time.Second            // pause after a derived file could not be written
)

// checkpointEntries is the bytes of new queue entries in memory that make a checkpoint due. Small messages get there long before
// CheckpointBytes.
const checkpointEntries = 24 << 20

func newKeeper(s *Store) *keeper {
	return &keeper{
		s:          s,
		boot:       s.o.bootID(),
		checkpoint: layout.NewCheckpointFile(s.o.FS, s.o.Dir),
	}
}

// begin marks the store as running on disk: it writes the abort mark and a state that is not clean.
func (k *keeper) begin(ctx context.Context, ld *loaded) error {
	s := k.s
	var err error
	if k.state, err = layout.OpenState(s.o.FS, layout.OwnDir(s.o.Dir), ld.State); err != nil {
		return err
	}

	if k.acked, err = openAcked(&s.o, s.log); err != nil {
		return err
	}

	start, ok := s.files.Min()
	if !ok {
		start = s.report.End
	}
	k.saved.Start = start
	k.saved.Confirm = s.log.Visible.Load()
	if ld.State != nil {
		k.saved.Start = max(start, ld.State.Start)
		k.saved.LastTime = ld.State.LastTime
		k.saved.IndexEnd = ld.State.IndexEnd
		k.saved.Setback = ld.State.Setback
		s.log.Setback.CompareAndSwap(nil, ld.State.Setback)
		s.log.DispatchedTime.Store(max(s.log.DispatchedTime.Load(), ld.State.LastTime))
	}
	s.log.ResumeTime(s.log.DispatchedTime.Load())
	if r := s.o.Retention; !r.Disabled {
		s.log.WarnOfLongStop(float64(r.reservedHours()))
	}

	abortPath := path.Join(s.o.Dir, abortName)
	if err := vfs.ReplaceFile(s.o.FS, abortPath, abortText()); err != nil {
		return err
	}
	if err := s.o.FS.SyncDir(layout.OwnDir(s.o.Dir)); err != nil {
		return err
	}

	k.page, k.sum, err = k.checkpoint.Load()
	if err != nil {
		return err
	}
	k.next = k.sum
	ownCrash := !s.report.Clean && ld.State != nil
	if ownCrash && k.checkpoint.Sum(k.page) == k.sum {
		// The state is about to name this page alone. If a sync has failed, the disk may have the one before it.
		if err := k.checkpoint.Save(k.page); err != nil {
			return err
		}
	}

	// The last owner's writes to queues and index may still be in the page cache only.
	if s.report.Adopted {
		for _, dir := range []string{s.o.QueueDir, s.o.IndexDir} {
			if err := s.o.FS.SyncFS(dir); err != nil {
				return err
			}
		}
	}
	if ld.State == nil || s.mended || s.queues.JournalMissing() {
		return k.s.Checkpoint(ctx)
	}

	// The checkpoint on disk is valid, and only old if there was something to replay. In that case the keeper writes a
	// new one at its first tick, beside the first appends.
	// A blank may separate the two positions, and retention must not take it.
	k.last = min(ld.State.Dispatched, s.log.Dispatched.Load())
	if s.report.Replayed == 0 {
		k.lastRun = time.Now()
	}
	k.saved.Dispatched = ld.State.Dispatched
	return k.saveState(false)
}

// run writes the state file and checkpoints until ctx ends.
func (k *keeper) run(ctx context.Context) error {
	lastState := time.Now()
	k.mu.Lock()
	k.held = k.s.queues.PendingBytes()
	k.mu.Unlock()
	var retryAt time.Time // zero unless the last attempt has failed
	for range run.Ticks(ctx, keeperTick) {
		l := k.s.log
		// After a failed write the content of the disk is unknown. Record nothing, and leave it to recovery.
		if l.Poisoned() {
			return nil
		}
		if time.Now().Before(retryAt) {
			continue
		}
		failed := !retryAt.IsZero()

		k.mu.Lock()
		flushed := l.Flushed.Load()
		changed := flushed != k.saved.Flushed ||
			k.s.queues.LastCommit() != k.saved.QueueCommit ||
			k.s.o.Hidden && l.Visible.Load() != k.saved.Confirm
		stateDue := changed && (time.Since(lastState) >= stateEvery || flushed-k.saved.Flushed >= stateEveryBytes)
		var err error
		if stateDue {
			lastState = time.Now()
			err = k.saveState(false)
		}
		lag := l.Dispatched.Load() - k.last
		held := k.s.queues.PendingBytes()
		k.held = min(k.held, held)
		checkpointDue := lag >= k.s.o.CheckpointBytes || held-k.held >= min(checkpointEntries, k.s.o.QueueCache/queue.PendingCeiling) ||
			lag > 0 && time.Since(k.lastRun) >= k.s.tuned.Load().CheckpointPeriod
		k.mu.Unlock()

		// After a failure only a successful checkpoint lets appends in again, so one is written even if none is due.
		if err == nil && (checkpointDue || failed) {
			err = k.s.Checkpoint(ctx)
		}
		switch {
		case err == nil && failed:
			retryAt = time.Time{}
			k.s.refuseAppends(refusedDerived, nil)
		case err != nil && ctx.Err() == nil:
			retryAt = time.Now().Add(retryTrouble)
			k.trouble(err)
		}

		if err := k.s.queues.Sweep(queue.SweepTime); err != nil {
			k.s.o.Logger.Warn("files of a deleted topic cannot be removed: they take room, and nobody reads them",
				"err", err)
		}
	}
	return nil
}

// trouble reports a derived file that could not be written. The log has everything, so nothing is
// lost. But if the disk is full, appends are refused until a try succeeds.
func (k *keeper) trouble(err error) {
	if IsFull(err) {
		k.s.refuseAppends(refusedDerived, k.s.o.spaceFor(err))
		return
	}
	k.s.o.Logger.Error("checkpoint failed: it will be tried again", "err", err)
}

// derivedSpace estimates the bytes that queues and index need at once, for the text of an error.
const derivedSpace = 64 << 20

// spaceFor returns the [SpaceError] for a derived file that could not be written because the disk is full.
func (o *Options) spaceFor(err error) error {
	if !IsFull(err) || errors.As(err, new(*SpaceError)) {
		return err
	}
	u, _ := o.FS.Usage(o.Dir) // the figure is only for the text
	return &SpaceError{Path: o.Dir, Need: derivedSpace, Have: u.Avail, Err: err, NoInodes: u.NoInodes}
}

// saveState writes the state file. Called with mu held, or before anything runs.
func (k *keeper) saveState(clean bool) error {
	l := k.s.log
	st := k.saved
	// Confirm first: it must not be ahead of what is flushed and visible at the same moment.
	st.Confirm = l.Visible.Load()
	st.Closed = k.closed
	st.QueueCommit = k.s.queues.LastCommit()
	st.Flushed = l.Flushed.Load()
	st.Clean = clean
	st.CheckpointSum = k.sum
	st.NextSum = k.next
	st.BootID = k.boot
	st.Bare = new(l.Coverage.Bare.Load())
	st.Logics = new(k.page.Logics)
	st.Format = k.s.o.Format
	st.SegmentBytes = k.s.o.SegmentBytes
	st.QueueFileBytes = k.s.o.QueueFileBytes
	st.Batches = k.s.HasInnerBatches()
	st.First = nil
	if first, ok := k.s.files.Min(); ok {
		st.Start = max(st.Start, first)
		st.First = new(max(first, k.retiring))
	}
	k.s.log.Begins.Store(st.Start)
	if k.s.index != nil {
		st.IndexFiles = k.s.index.Count()
	}

	if err := k.state.Save(st); err != nil {
		return err
	}
	k.saved = st
	k.acked.record(k.state.Seq)
	return nil
}

// stopKind is the state in which a checkpoint leaves the store.
type stopKind int

const (
	stopNone  stopKind = iota // the store keeps running
	stopClean                 // the store closes: the next open has nothing to repair
	stopWhole                 // stopClean, and queues and index have the whole log: Apache has nothing to repair either
)

// checkpointLocked writes and syncs queues, index and the log below them, then the stock checkpoint, then the state file.
// Called with mu held. With a stop it also writes the files in Apache's layout.
func (k *keeper) checkpointLocked(ctx context.Context, stop stopKind) error {
	s, l := k.s, k.s.log
	began := time.Now()

	// Load the time before the position: an older time is always safe.
	millis := s.log.DispatchedTime.Load()
	pos := l.Dispatched.Load()
	if err := s.queues.Checkpoint(ctx); err != nil {
		return err
	}
	k.held = s.queues.PendingBytes()

	if s.index != nil {
		// After a clean stop, or while the clock does not advance, the index time of the stock page covers files that
		// this checkpoint is about to change. Lower it first.
		if safe := s.index.SafeIndexTime(); safe < k.page.Index {
			page := k.page
			page.Index = safe
			if err := k.savePage(page); err != nil {
				return err
			}
		}
		if err := s.index.Checkpoint(ctx); err != nil {
			if IsFull(err) && !errors.Is(err, keyindex.ErrNotSynced) {
				return err
			}
			// A second sync that succeeds would prove nothing, but the index can be rebuilt from the log.
			k.suspect = true
			s.o.Logger.Error("index could not be synced: the next start rebuilds it", "err", err)
		}
	}

	if stop == stopWhole {
		if err := s.queues.FlushClassic(ctx); err != nil {
			return err
		}
	}
	if stop >= stopClean && s.index != nil {
		if err := s.index.FlushClassic(ctx); err != nil {
			return err
		}
	}

	// The checkpoint must not name a position that the log on disk has not reached.
	if err := l.EnsureFlushed(pos); err != nil {
		return err
	}
	if stop >= stopClean {
		if err := s.o.FS.SyncFS(s.o.Dir); err != nil {
			return err
		}
	}

	// Apache does not read the journal, so its time for the queues covers only the entries in the classic files.
	k.times = append(k.times, timeAt{pos, millis})
	page := format.CheckpointPage{
		Physic:  k.timeBelow(pos),
		Logics:  k.timeBelow(s.queues.ClassicPos(pos)),
		Confirm: pos,
	}
	if s.index != nil {
		page.Index = s.index.SafeIndexTime()
		k.saved.IndexEnd = s.index.DurableEnd()
		if k.suspect {
			k.saved.IndexEnd = math.MaxInt64 // the next open rebuilds the index
		}
	}
	if stop == stopWhole {
		page.Physic = millis
		page.Logics = millis
		if s.index != nil {
			page.Index = s.index.EndTime()
		}
	}

	if err := k.savePage(page); err != nil {
		return err
	}
	k.saved.Dispatched = pos
	k.saved.LastTime = millis
	k.saved.Setback = l.Setback.Load()
	if err := k.saveState(stop >= stopClean); err != nil {
		return err
	}
	k.last = pos
	k.lastRun = time.Now()
	k.checkpoints.Add(1)
	if s.o.Events.Checkpoint != nil {
		s.o.Events.Checkpoint(CheckpointEvent{
			Dispatched: pos,
			Took:       time.Since(began),
		})
	}
	return nil
}

// savePage writes the stock checkpoint. Meanwhile the state file has the checksums of the old and the new page,
// so that neither counts as another broker's. Called with mu held.
func (k *keeper) savePage(page format.CheckpointPage) error {
	k.next = k.checkpoint.Sum(page)
	if err := k.saveState(false); err != nil {
		return err
	}
	if err := k.checkpoint.Save(page); err != nil {
		return err
	}
	k.sum = k.next
	k.page = page
	return nil
}

// timeBelow returns the store time of the newest recorded position at or below pos, 0 if there is none. It also trims
// the list when that has grown long.
func (k *keeper) timeBelow(pos int64) int64 {
	millis := int64(0)
	for _, t := range k.times {
		if t.pos <= pos {
			millis = t.millis
		}
	}
	if n := len(k.times); n > 1024 {
		k.times = append(k.times[:0], k.times[n-512:]...)
	}
	return millis
}

// closeClean leaves the directory so that this engine opens it without recovery. So does Apache, unless a part of the
// log is hidden.
func (k *keeper) closeClean(ctx context.Context) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	l := k.s.log
	k.closed = true
	if l.Dispatched.Load() < l.Written.Load() {
		// The queues lack the hidden records. The abort mark stays, for an owner who shows them.
		return k.checkpointLocked(ctx, stopClean)
	}
	if err := k.checkpointLocked(ctx, stopWhole); err != nil {
		return err
	}
	abortPath := path.Join(k.s.o.Dir, abortName)
	if err := disk.RemoveIfThere(k.s.o.FS, abortPath); err != nil {
		return err
	}
	return k.s.o.FS.SyncDir(k.s.o.Dir)
}

// close closes the state file, if begin has opened it. It saves nothing.
func (k *keeper) close() error {
	var err error
	if k.acked != nil {
		err = k.acked.f.Close()
	}
	if k.state != nil {
		err = errors.Join(err, k.state.Close())
	}
	return err
}

// Checkpoint writes queues and index so that a recovery from now on begins here.
func (s *Store) Checkpoint(ctx context.Context) error {
	if err := s.beginChange(); err != nil {
		return err
	}
	defer s.endChange()
	s.keeper.mu.Lock()
	defer s.keeper.mu.Unlock()
	return s.keeper.checkpointLocked(ctx, stopNone)
}

// rewind lowers the positions and times in the state file and the stock checkpoint to pos. Called with mu held.
func (k *keeper) rewind(pos int64) error {
	if err := k.s.queues.RewindOffsets(); err != nil {
		return err
	}

	n := 0
	for n < len(k.times) && k.times[n].pos <= pos {
		n++
	}
	k.times = k.times[:n]

	millis := k.timeBelow(pos)
	k.s.log.DispatchedTime.Store(millis)
	k.last = min(k.last, pos)
	k.saved.Dispatched = min(k.saved.Dispatched, pos)
	k.saved.LastTime = min(k.saved.LastTime, millis)

	page := k.page
	page.Physic = min(page.Physic, millis)
	page.Logics = min(page.Logics, millis)
	page.Index = min(page.Index, millis)
	page.Confirm = min(page.Confirm, pos)
	return k.savePage(page)
}
