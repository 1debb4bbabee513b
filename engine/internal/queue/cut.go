package queue

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"rmq/engine/internal/disk"
	"rmq/internal/disk/format"
)

// Truncate drops every entry whose record begins at or after pos, from memory, journal and files,
// where it leaves zeros. The dispatcher must not run.
func (t *Table) Truncate(ctx context.Context, pos int64) error {
	t.maint.Lock()
	defer t.maint.Unlock()
	if err := t.truncateSome(ctx, t.All(), pos); err != nil {
		return fmt.Errorf("truncate consume queues to %d: %w", pos, err)
	}
	return nil
}

// queueCut is the place of a truncation in a queue, with the state of the queue before it.
type queueCut struct {
	q        *ConsumeQueue
	n        int64 // offset of the first entry that is removed
	end      int64 // log position after the last record that stays
	oldBase  int64
	oldLimit int64
	unsure   bool
}

// truncateSome removes the entries of records from pos on. It changes memory first, so that readers stop seeing them,
// then the journal, then the files. After a crash the journal then shows which entries to remove from the files.
func (t *Table) truncateSome(ctx context.Context, queues []*ConsumeQueue, pos int64) error {
	var cuts []queueCut
	for _, q := range queues {
		if q.Unnamed || q.EndPos() <= pos {
			continue
		}
		// All cut points are found before anything changes: a file that cannot be read leaves the queues as they are.
		n, end, err := q.cutPoint(pos)
		if err != nil {
			return err
		}
		cuts = append(cuts, queueCut{
			q:   q,
			n:   n,
			end: end,
		})
	}

	if err := t.reopen(); err != nil {
		return err
	}
	rows := make([]*ConsumeQueue, len(cuts))
	for i := range cuts {
		c := &cuts[i]
		rows[i] = c.q
		t.cutMemory(c)
	}
	t.covered = min(t.covered, pos)
	t.trusted = min(t.trusted, pos)
	if err := t.journalRows(rows); err != nil {
		return err
	}

	for i := range cuts {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if cuts[i].oldBase > cuts[i].n {
			if err := t.zeroFrom(&cuts[i]); err != nil {
				return err
			}
		}
	}
	return t.syncClassic()
}

// cutMemory takes the cut-off entries from readers and from memory.
func (t *Table) cutMemory(c *queueCut) {
	q := c.q
	q.mu.Lock()
	defer q.mu.Unlock()
	c.oldBase = q.base
	c.oldLimit = q.limit
	c.unsure = q.unsure

	q.end = c.end
	q.cuts++
	if c.n <= q.low.Load() {
		q.minPos = unknownPos
	}
	q.cutPending(c.n)
	if q.base >= c.n {
		// The cut reaches into the files. Those after it no longer belong to the queue.
		if q.base > c.n {
			q.sums.dropFrom(t.blockAt(c.n).number)
		}
		q.base = c.n
		for q.limit > q.first && q.limit-t.o.FileBytes >= c.n*format.CQEntryBytes {
			q.limit -= t.o.FileBytes
		}
	}
	q.kept = min(q.kept, c.n)
	q.unsure = q.unsure || c.oldBase > c.n // until the zeros are there
	q.moved = true
	q.setMax(c.n)
}

// zeroFrom takes the cut-off entries out of the files: whole files go, the rest becomes zeros.
func (t *Table) zeroFrom(c *queueCut) error {
	q := c.q
	now := q.snapshot()
	for start := now.limit; start < c.oldLimit; start += t.o.FileBytes {
		if err := t.removeFile(q, start); err != nil {
			return err
		}
	}

	// Of the files that stay, only the last can have cut-off entries.
	at := c.n * format.CQEntryBytes
	stop := min(now.limit, c.oldBase*format.CQEntryBytes)
	if now.first < now.limit && at < stop {
		start := now.limit - t.o.FileBytes
		x, err := t.openToWrite(q, start)
		if err != nil {
			return err
		}
		// The file keeps its size, which Apache demands. For Apache the queue ends at the first zeros.
		zeros := make([]byte, min(stop-at, 1<<20))
		for err == nil && at < stop {
			b := zeros[:min(int64(len(zeros)), stop-at)]
			_, err = x.f.WriteAt(b, at-start)
			at += int64(len(b))
		}
		t.noteWritten(q, start)
		if err = errors.Join(err, t.files.release(x)); err != nil {
			return err
		}
	}

	q.mu.Lock()
	q.moved = true
	q.unsure = c.unsure
	q.mu.Unlock()
	return nil
}

// DeleteBefore removes the entries of records that are no longer in the log, which now begins at minPos.
// It deletes whole files and moves min to the first record that is left. A queue without records keeps its
// next offset but no file, unless it belongs to a system topic. The removed part of the log should be
// below the last checkpoint: the next offset of a queue that no checkpoint has is lost with it.
//
// Readers and the journal get the new state before a file is removed.
func (t *Table) DeleteBefore(minPos int64) error {
	t.maint.Lock()
	defer t.maint.Unlock()
	if err := t.deleteBeforeLocked(minPos); err != nil {
		return fmt.Errorf("expire consume queues below %d: %w", minPos, err)
	}
	return nil
}

// queueExpiry is the part of a queue that expires: the files from first to limit, or all with the directory.
type queueExpiry struct {
	q            *ConsumeQueue
	first, limit int64
	dead         bool // the whole directory is removed
}

// deleteBeforeLocked is DeleteBefore with maint held.
func (t *Table) deleteBeforeLocked(minPos int64) error {
	var gone []queueExpiry
	for _, q := range t.All() {
		if err := t.expireStrays(q, minPos); err != nil {
			return err
		}
		hadEntries := q.Min() < q.Max()
		x, err := t.expire(q, minPos)
		if err != nil {
			return err
		}
		if !t.emptied && hadEntries {
			t.emptied = q.Min() == q.Max()
		}
		if x.dead || x.first < x.limit {
			gone = append(gone, x)
		}
	}
	return t.removeGone(gone)
}

// removeGone writes the new state of the queues to the journal, then removes their files. Readers see that state
// already. Called with maint held.
func (t *Table) removeGone(gone []queueExpiry) error {
	if err := t.saveOffsets(); err != nil {
		return err
	}
	if len(gone) == 0 {
		return nil
	}

	if err := t.reopen(); err != nil {
		return err
	}
	if t.journal.f != nil {
		rows := make([]*ConsumeQueue, len(gone))
		for i := range gone {
			rows[i] = gone[i].q
		}
		if err := t.journalRows(rows); err != nil {
			return err
		}
	}

	for _, x := range gone {
		if err := t.removeExpired(x); err != nil {
			return err
		}
	}
	return nil
}

// expire moves the minimum of q and returns the files that are no longer needed.
func (t *Table) expire(q *ConsumeQueue, minPos int64) (queueExpiry, error) {
	// Work from a snapshot: the files are searched without the lock, and entries keep arriving.
	was := q.snapshot()
	low, n := was.low, was.n

	x := queueExpiry{q: q}
	switch {
	case q.Unnamed || was.minPos >= minPos || minPos == 0:
		return x, nil
	case low == n && was.first == was.limit && was.base == n: // it is empty
		return x, nil
	case was.end <= minPos: // all its records are gone
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.mark.Load() != n { // a record has come meanwhile
			return x, nil
		}
		if systemTopic(q.topic) {
			if low < n {
				q.emptyKeepingFiles()
			}
			return x, nil
		}
		return q.empty(), nil
	}

	// Some records are gone: find the first that is left.
	found, err := q.seekPos(q.readLocked, low, n, minPos)
	if err != nil {
		return x, err
	}
	newMin := int64(unknownPos)
	if found < n {
		var e [1]format.CQEntry
		if _, err := q.readLocked(found, e[:]); err != nil {
			return x, err
		}
		newMin = e[0].Offset
	}

	// Whole files before the first entry that is left can go. The last file stays for the next entries.
	keep := was.first
	for keep+t.o.FileBytes < was.limit && keep+t.o.FileBytes <= found*format.CQEntryBytes {
		keep += t.o.FileBytes
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.low.Store(found)
	q.minPos = newMin
	q.moved = true
	q.first = max(q.first, keep)
	q.sums.dropBelow(t.blockAt(q.first / format.CQEntryBytes).number)
	return queueExpiry{
		q:     q,
		first: was.first,
		limit: keep,
	}, nil
}

// empty takes all entries out of q, which keeps its place: the next record gets the offset that it
// would have got. Called with mu held.
func (q *ConsumeQueue) empty() queueExpiry {
	x := queueExpiry{
		q:     q,
		first: q.first,
		limit: q.limit,
		dead:  true,
	}
	q.restart(q.mark.Load())
	q.end = 0
	q.cuts++
	return x
}

// emptyKeepingFiles makes all entries of q unreadable, but leaves it its files. Called with mu held.
func (q *ConsumeQueue) emptyKeepingFiles() {
	q.low.Store(q.mark.Load())
	q.end = 0
	q.minPos = unknownPos
	q.moved = true
}

// removeExpired removes the files that x names.
func (t *Table) removeExpired(x queueExpiry) error {
	q := x.q
	if !x.dead {
		// List the directory instead of starting at x.first: a power cut may have undone the removal of older files.
		starts, err := t.listFiles(t.queueDir(q))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, start := range starts {
			if start >= x.limit {
				break
			}
			if err := t.removeFile(q, start); err != nil {
				return err
			}
		}
		return nil
	}

	if x.first == x.limit {
		return nil // it never had a file
	}
	var errs []error
	for start := x.first; start < x.limit; start += t.o.FileBytes {
		errs = append(errs, t.files.drop(queueFileKey{q, start}))
	}
	errs = append(errs, t.o.FS.RemoveAll(t.queueDir(q)))

	// The directory of a topic is removed with its last queue.
	topicDir := t.topicDir(q.topic)
	t.newDirs[topicDir] = struct{}{}
	left, err := t.o.FS.ReadDir(topicDir)
	if err == nil && len(left) == 0 {
		errs = append(errs, t.o.FS.Remove(topicDir))
		t.newDirs[t.o.Dir] = struct{}{}
	}
	t.syncAll = t.syncAll || len(t.newDirs) > maxTouchedFiles
	return errors.Join(errs...)
}

// expireStrays removes files before a gap once their last record has left the log. Such files appear when a power cut
// undoes the removal of some files but not of later ones.
func (t *Table) expireStrays(q *ConsumeQueue, minPos int64) error {
	for len(t.strays[q]) > 0 {
		start := t.strays[q][0]
		var unit [format.CQEntryBytes]byte
		lastOffset := (start+t.o.FileBytes)/format.CQEntryBytes - 1
		if _, err := t.readFiles(q, lastOffset, unit[:]); err != nil && !disk.IsUnreadable(err) {
			return err
		}
		if entryOf(unit[:], 0).Offset >= minPos {
			return nil
		}
		if err := t.removeFile(q, start); err != nil {
			return err
		}
		t.strays[q] = t.strays[q][1:]
	}
	return nil
}

// systemTopic reports whether a topic's queues stay when they are empty
// (org.apache.rocketmq.common.topic.TopicValidator).
func systemTopic(topic string) bool {
	switch topic {
	case "TBW102",
		"SCHEDULE_TOPIC_XXXX",
		"BenchmarkTest",
		"RMQ_SYS_TRANS_HALF_TOPIC",
		"RMQ_SYS_TRACE_TOPIC",
		"RMQ_SYS_TRANS_OP_HALF_TOPIC",
		"TRANS_CHECK_MAX_TIME_TOPIC",
		"SELF_TEST_TOPIC",
		"OFFSET_MOVED_EVENT":
		return true
	}
	return strings.HasPrefix(topic, "rmq_sys_")
}

// Reset takes all entries out of the queues and destroys their files, so that they can be rebuilt from the log. Each
// queue continues at its minimum if the log has none of its messages. Until Rebuilt is called, a gap in queue offsets
// counts as a gap in the log itself.
func (t *Table) Reset(ctx context.Context) error {
	t.maint.Lock()
	defer t.maint.Unlock()

	// The journal goes first, so that it never describes files that are gone.
	errs := []error{t.files.closeAll(), t.journal.destroy()}
	entries, err := disk.ReadDirOrNone(t.o.FS, t.o.Dir)
	errs = append(errs, err)
	for _, e := range entries {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if e.IsDir() {
			errs = append(errs, t.o.FS.RemoveAll(t.o.Dir+"/"+e.Name()))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("reset consume queues: %w", err)
	}

	t.syncAll = true
	for _, q := range t.All() {
		q.mu.Lock()
		if !q.Unnamed {
			q.end = 0
		}
		q.beginAt(q.low.Load())
		q.unsure = false
		q.num = -1
		q.mu.Unlock()
	}

	clear(t.strays)
	t.covered = 0
	t.trusted = 0
	t.FromScan = false
	t.orphans = false
	t.rebuilding.Store(true)

	// Readers may have opened files again meanwhile.
	return t.files.closeAll()
}

// Rebuilt is called when the log has been read after a reset. From now on a gap is an error.
func (t *Table) Rebuilt() {
	t.rebuilding.Store(false)
}
