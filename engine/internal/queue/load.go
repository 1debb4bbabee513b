package queue

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/internal/disk/format"
)

// Load finds the queues: through the journal when there is a valid one, else by listing the
// directories. In the second case [Table.RecoverEnds] must find where they end; load does so
// itself when the journal of a directory of ours is missing or damaged.
func (t *Table) Load(ctx context.Context) error {
	t.maint.Lock()
	defer t.maint.Unlock()

	// After another broker has written the files, the journal is out of date.
	if !t.o.Foreign {
		err := t.loadJournal(ctx)
		if err == nil {
			return nil
		}
		if !errors.Is(err, errJournal) {
			return err
		}
		if !errors.Is(err, fs.ErrNotExist) {
			// The manifest beside it was sound a moment ago. If it is not now, the disk fails and the journal may be intact.
			if _, failing := layout.LoadManifest(t.o.FS, t.root()); failing != nil {
				return fmt.Errorf("%s: %w, then start again", t.o.JournalDir, disk.ErrUnsteady)
			}
			t.o.Logger.Warn("queue journal unreadable: the queues are found by their files and the log", "err", err)
		}
	}
	if err := t.journal.destroy(); err != nil {
		return err
	}

	t.FromScan = true
	if err := t.list(ctx); err != nil {
		return fmt.Errorf("load consume queues: %w", err)
	}
	if !t.o.Foreign {
		return t.scanEnds(ctx, true)
	}
	return nil
}

// list finds the queues and files by their directories and checks the sizes.
func (t *Table) list(ctx context.Context) error {
	topics, err := disk.ReadDirOrNone(t.o.FS, t.o.Dir)
	if err != nil {
		return err
	}

	for _, topic := range topics {
		if !topic.IsDir() {
			t.o.Logger.Warn("not a topic directory: left alone", "path", t.o.Dir+"/"+topic.Name())
			continue
		}
		name := t.o.TopicDirs.Topic(topic.Name())
		dir := t.topicDir(name)
		queues, err := t.o.FS.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, e := range queues {
			// There may be 80,000 queues: a stop must not wait until all are listed.
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			id, err := strconv.ParseInt(e.Name(), 10, 32)
			if err != nil || id < 0 || !e.IsDir() {
				t.o.Logger.Warn("not a queue directory: left alone", "path", dir+"/"+e.Name())
				continue
			}
			q := t.Get([]byte(name), int32(id))
			if err := t.listQueue(q); err != nil {
				return err
			}
		}
	}
	return nil
}

// listQueue finds the files of q and checks their sizes.
func (t *Table) listQueue(q *ConsumeQueue) error {
	dir := t.queueDir(q)
	starts, err := t.listFiles(dir)
	if err != nil || len(starts) == 0 {
		return err
	}

	for i, start := range starts {
		name := t.filePath(q, start)
		st, err := t.o.FS.Stat(name)
		if err != nil {
			return err
		}
		if st.Size() == t.o.FileBytes {
			continue
		}
		if i == len(starts)-1 && st.Size() == 0 {
			// A crash came between the creation of this file and its sizing.
			f, err := t.createFile(q, start, 0, false)
			if err != nil {
				return err
			}
			if err := f.Close(); err != nil {
				return err
			}
			continue
		}
		return &SizeError{
			Path: name,
			Have: st.Size(),
			Want: t.o.FileBytes,
		}
	}

	// Only an unbroken run of files can be read by offset.
	run := len(starts) - 1
	for run > 0 && starts[run-1] == starts[run]-t.o.FileBytes {
		run--
	}
	if run > 0 {
		t.o.Logger.Warn("consume queue file missing: what is before the gap is not read",
			"path", dir, "after", format.FileName(starts[run-1]))
		t.strays[q] = starts[:run]
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.first = starts[run]
	q.limit = starts[len(starts)-1] + t.o.FileBytes
	q.base = q.limit / format.CQEntryBytes // lowered by the scan
	return nil
}

// SizeError is returned for a file whose size does not match the option.
type SizeError struct {
	Path       string
	Have, Want int64
}

func (e *SizeError) Error() string {
	dir := path.Dir(path.Dir(path.Dir(e.Path)))
	return fmt.Sprintf("%s has %d bytes, but mappedFileSizeConsumeQueue is %d: use the size the store was made with; "+
		"or, if this file is corrupt, 'mv %s %s.damaged', and the next start makes all queues from the log",
		e.Path, e.Have, e.Want, dir, dir)
}

// RecoverEnds finds where the queues of another broker's directory end, by reading the last three
// files of each. It does nothing when load has used the journal.
func (t *Table) RecoverEnds(ctx context.Context) error {
	t.maint.Lock()
	defer t.maint.Unlock()
	if !t.FromScan {
		return nil
	}
	return t.scanEnds(ctx, false)
}

// scanEnds finds the end of every queue. whole reads all files, else the last three.
func (t *Table) scanEnds(ctx context.Context, whole bool) error {
	for _, q := range t.All() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := t.scanEnd(q, whole); err != nil {
			return fmt.Errorf("recover queue %s/%d: %w", q.topic, q.id, err)
		}
	}
	t.trusted = 0
	return nil
}

// scanEnd finds where the entries of q begin and end. With whole it reads all files of q. Otherwise, for a queue that
// Apache wrote, it reads the last three, as Apache does.
func (t *Table) scanEnd(q *ConsumeQueue, whole bool) error {
	q.mu.Lock()
	first, limit := q.first, q.limit
	q.unsure = true
	q.mu.Unlock()
	if first == limit || q.Unnamed {
		return nil
	}

	start := first
	if !whole {
		start = max(first, limit-3*t.o.FileBytes)
	}
	n, end, _, err := t.scanUnits(q, start, limit, false)
	if err != nil {
		return err
	}

	// The first file may begin with fillers. The queue begins at the first real record.
	low := first / format.CQEntryBytes
	lowPos := int64(unknownPos)
	firstFileEnd := min(n*format.CQEntryBytes, first+t.o.FileBytes)
	at, _, pos, err := t.scanUnits(q, first, firstFileEnd, true)
	if err != nil {
		return err
	}
	if pos >= 0 {
		low = at
		lowPos = pos
	} else if start == first {
		low = n
	}

	// Files after the last entry contain nothing.
	last := limit
	for last-t.o.FileBytes > first && last-t.o.FileBytes > n*format.CQEntryBytes {
		last -= t.o.FileBytes
		if err := t.removeFile(q, last); err != nil {
			return err
		}
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.limit = last
	q.minPos = lowPos
	q.end = end
	q.setEntriesInFiles(low, n)
	return nil
}

// setEntriesInFiles gives q the entries [low, n), all of which are in its files. Called with mu held.
func (q *ConsumeQueue) setEntriesInFiles(low, n int64) {
	q.base = n
	q.kept = n
	q.low.Store(low)
	q.setMax(n)
}

// scanUnits reads entries from byte at to byte limit of the queue. It stops at the first invalid entry, or, with
// firstRecord, at the first that is not a filler. n is the offset at which it stopped, and end is the end in the log of
// the last record before it. pos is the log position of the entry at n, or -1 if that is not a record.
func (t *Table) scanUnits(
	q *ConsumeQueue,
	at, limit int64,
	firstRecord bool,
) (n, end, pos int64, err error) {
	step := 4 << 10 / format.CQEntryBytes * format.CQEntryBytes

	// The reads start small and grow, because a file may have only a few entries at its start.
	for at < limit {
		b := t.buf[:min(int64(step), limit-at)]
		got, err := t.readFiles(q, at/format.CQEntryBytes, b)
		if err != nil {
			return 0, 0, 0, err
		}
		for b := b[:got]; len(b) > 0; b = b[format.CQEntryBytes:] {
			e := entryOf(b, 0)
			if !e.Valid() {
				return at / format.CQEntryBytes, end, -1, nil
			}
			if !e.IsFiller() {
				if firstRecord {
					return at / format.CQEntryBytes, end, e.Offset, nil
				}
				end = e.Offset + int64(e.Size)
			}
			at += format.CQEntryBytes
		}
		step = min(step*4, len(t.buf))
	}
	return at / format.CQEntryBytes, end, -1, nil
}

// removeOrphans removes the directories of queues that are not in the table. They were made between the last checkpoint
// and a crash, for records that the log has lost.
func (t *Table) removeOrphans() error {
	topics, err := t.o.FS.ReadDir(t.o.Dir)
	if err != nil {
		return err
	}

	for _, topic := range topics {
		if !topic.IsDir() {
			continue
		}
		name := t.o.TopicDirs.Topic(topic.Name())
		dir := t.topicDir(name)
		queues, err := t.o.FS.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, e := range queues {
			id, err := strconv.ParseInt(e.Name(), 10, 32)
			if err != nil || !e.IsDir() {
				continue
			}
			if t.Lookup(name, int32(id)) != nil {
				continue
			}
			if err := t.o.FS.RemoveAll(dir + "/" + e.Name()); err != nil {
				return err
			}
			t.syncAll = true
		}
	}
	t.orphans = false
	return nil
}

// EmptyBefore marks the queues that end at or before pos in the log as empty.
func (t *Table) EmptyBefore(pos int64) {
	for _, q := range t.All() {
		if q.end <= pos {
			q.low.Store(q.Max())
		}
	}
}
