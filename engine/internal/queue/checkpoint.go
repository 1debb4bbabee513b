package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"rmq/internal/disk/format"
)

// noteWritten records that the next sync must include the file of q that begins at start.
func (t *Table) noteWritten(q *ConsumeQueue, start int64) {
	if !t.syncAll {
		t.touched[queueFileKey{q, start}] = struct{}{}
		t.syncAll = len(t.touched) > maxTouchedFiles
	}
}

// noteCreated records that the next sync must include the directory of q. The first file of a queue may have new
// directories above it, too.
func (t *Table) noteCreated(q *ConsumeQueue, first bool) {
	if t.syncAll {
		return
	}
	t.newDirs[t.queueDir(q)] = struct{}{}
	if first {
		t.newDirs[t.topicDir(q.topic)] = struct{}{}
		t.newDirs[t.o.Dir] = struct{}{}
	}
}

// noteRemoved records that the next sync must include the directory of q, which has lost a file.
func (t *Table) noteRemoved(q *ConsumeQueue) {
	if !t.syncAll {
		t.newDirs[t.queueDir(q)] = struct{}{}
		t.syncAll = len(t.newDirs) > maxTouchedFiles
	}
}

// clearSyncs empties the record of what the next sync must include.
func (t *Table) clearSyncs() {
	t.touched = map[queueFileKey]struct{}{}
	t.newDirs = map[string]struct{}{}
	t.syncAll = false
}

// syncClassic makes the writes to the classic files durable, and frees the memory of their entries.
//
// After a failed sync the kernel may count pages as written that are not on the disk, so a second sync would prove
// nothing. All writes and truncations since the last good sync are therefore repeated.
func (t *Table) syncClassic() error {
	err := t.syncTouched()
	t.settle(err == nil)
	if err != nil {
		for _, q := range t.All() {
			q.mu.Lock()
			q.unsure = true
			q.mu.Unlock()
		}
	}
	return err
}

// syncTouched syncs the classic files that were written: a few one by one, many by one sync of the file system.
func (t *Table) syncTouched() error {
	if t.syncAll {
		if err := t.o.FS.SyncFS(t.o.Dir); err != nil {
			return err
		}
		t.clearSyncs()
		return nil
	}

	for k := range t.touched {
		x, err := t.openFile(k.q, k.start)
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed since
		}
		if err != nil {
			return err
		}
		if err := errors.Join(x.f.SyncData(), t.files.release(x)); err != nil {
			return err
		}
	}
	for dir := range t.newDirs {
		err := t.o.FS.SyncDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	t.clearSyncs()
	return nil
}

// Checkpoint makes durable every entry that was put before the call.
//
// The entries of a queue go into its classic files when
// DirectEntries wait, or when entries of all queues take more than PendingBytes: then the queues that
// have waited longest go, until a quarter of that memory is free. All other new entries are appended to the
// journal in one piece, so that the cost does not depend on the number of queues.
//
// The order is: classic files, sync, journal, sync. A readable journal therefore never claims more than the
// classic files have.
func (t *Table) Checkpoint(ctx context.Context) error {
	t.maint.Lock()
	defer t.maint.Unlock()
	if err := t.checkpointLocked(ctx, t.o.PendingBytes, overflowTime); err != nil {
		return fmt.Errorf("checkpoint of consume queues: %w", err)
	}
	return nil
}

// relieve writes entries out on the caller's goroutine when checkpoints fall behind, or when there are none yet, as in
// recovery. It waits for a checkpoint that is running.
func (t *Table) relieve() {
	t.maint.Lock()
	defer t.maint.Unlock()
	ceiling := PendingCeiling * t.o.PendingBytes
	if t.PendingBytes() < t.relieveAt.Load() {
		return
	}
	if err := t.checkpointLocked(context.Background(), ceiling, time.Hour); err != nil {
		// The checkpoints meet the same error and report it; here it costs memory.
		t.o.Logger.Warn("consume queues cannot be written: their entries stay in memory",
			"err", err, "bytes", t.PendingBytes())
	}

	// If that freed too little, raise the threshold, or the very next put would try again.
	if left := t.PendingBytes(); left >= ceiling {
		ceiling = left + t.o.PendingBytes
	}
	t.relieveAt.Store(ceiling)
}

// checkpointLocked makes the entries in memory durable. It leaves at most limit bytes of them in memory, unless that
// takes longer than patience.
func (t *Table) checkpointLocked(ctx context.Context, limit int64, patience time.Duration) error {
	if err := t.reopen(); err != nil {
		return err
	}

	// Take the position before the queues are examined, so that the checkpoint includes every entry below it.
	covered := t.MaxPos()
	direct, overflow := t.chooseOut(limit)
	err := t.writeOutAll(ctx, direct, time.Time{})
	if err == nil {
		err = t.writeOutAll(ctx, overflow, time.Now().Add(patience))
	}
	if err != nil {
		t.settle(false)
		return err
	}
	if err := t.syncClassic(); err != nil {
		return err
	}

	t.covered = max(t.covered, covered)
	return t.writeJournal()
}

// writeOutAll writes the pending entries of queues into their files, up to a deadline unless it is
// zero.
func (t *Table) writeOutAll(ctx context.Context, queues []*ConsumeQueue, deadline time.Time) error {
	// More files than fit into the cache would only evict each other.
	cache := len(queues) <= maxQueueFiles/2
	for i, q := range queues {
		if i%64 == 0 {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if !deadline.IsZero() && time.Now().After(deadline) {
				return nil
			}
		}
		if err := t.writeOut(q, cache); err != nil {
			return err
		}
	}
	return nil
}

// chooseOut picks the queues whose entries go into their files now. out has those with many entries. overflow has those
// that must go because more than limit bytes wait, oldest first.
func (t *Table) chooseOut(limit int64) (out, overflow []*ConsumeQueue) {
	type waiting struct {
		q      *ConsumeQueue
		oldest int64 // log position of its first entry in memory
		bytes  int64
	}
	var (
		list  []waiting
		bytes int64
		unit  [format.CQEntryBytes]byte
		full  = t.PendingBytes() >= limit
	)
	for _, q := range t.All() {
		q.mu.Lock()
		n := q.mark.Load() - q.base
		switch {
		case n == 0:
		case n >= int64(t.o.DirectEntries):
			out = append(out, q)
			bytes += n * format.CQEntryBytes
		case full:
			q.pending.copyOut(&t.arena, q.base, q.base+n, unit[:])
			list = append(list, waiting{
				q:      q,
				oldest: entryOf(unit[:], 0).Offset,
				bytes:  n * format.CQEntryBytes,
			})
		}
		q.mu.Unlock()
	}

	// Blocks are a little larger than the entries in them, so this frees more than it counts.
	excess := t.PendingBytes() - bytes - limit*3/4
	if !full || excess < limit/4 {
		return out, nil
	}

	slices.SortFunc(list, func(a, b waiting) int {
		return cmp.Compare(a.oldest, b.oldest)
	})
	for _, w := range list {
		if excess <= 0 {
			break
		}
		overflow = append(overflow, w.q)
		excess -= w.bytes
	}
	return out, overflow
}

// FlushClassic writes everything put before the call into the classic files, durably, and leaves
// them as a clean exit of Apache would.
func (t *Table) FlushClassic(ctx context.Context) error {
	t.maint.Lock()
	defer t.maint.Unlock()
	if err := t.flushClassicLocked(ctx); err != nil {
		return fmt.Errorf("write consume queues: %w", err)
	}
	return nil
}

// flushClassicLocked is FlushClassic with maint held.
func (t *Table) flushClassicLocked(ctx context.Context) error {
	if err := t.reopen(); err != nil {
		return err
	}
	if err := t.sweepAll(); err != nil {
		return err
	}

	// Apache reads only the classic files, so they must lack no entry and contain no stale one.
	covered := t.MaxPos()
	var out []*ConsumeQueue
	for _, q := range t.All() {
		switch now := q.snapshot(); {
		case now.base < now.n:
			out = append(out, q)
		case now.unsure && !q.Unnamed:
			if err := t.cleanTail(q); err != nil {
				return err
			}
		}
	}

	// A killed process may have removed files without a sync. Sync everything, so that they stay removed.
	t.syncAll = t.syncAll || t.FromScan || t.orphans
	if t.orphans {
		if err := t.removeOrphans(); err != nil {
			return err
		}
	}
	if err := t.writeOutAll(ctx, out, time.Time{}); err != nil {
		t.settle(false)
		return err
	}
	if err := t.syncClassic(); err != nil {
		return err
	}

	t.covered = max(t.covered, covered)
	return t.rotateJournal(true)
}
