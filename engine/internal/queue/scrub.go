package queue

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/internal/disk/format"
)

// Scrub reads all files of the queues, and repairs what is corrupt or missing. Entries without a checksum are compared with the log
// and get one. After an error of one queue the others are still checked. It is safe beside everything but close.
func (t *Table) Scrub(ctx context.Context, pass *disk.Scrub) (err error) {
	sc := queueScrub{pass}
	for _, q := range t.All() {
		err = cmp.Or(err, sc.queue(ctx, q))
	}
	if sc.Ended(ctx) != nil {
		return err
	}
	return errors.Join(err, sc.offsets(t))
}

type queueScrub struct{ *disk.Scrub }

// queue checks the files of q.
func (sc queueScrub) queue(ctx context.Context, q *ConsumeQueue) error {
	t := q.t
	blocks := disk.ScrubBytes / len(fillerBlock)
	for at := int64(0); sc.Ended(ctx) == nil; {
		// A chunk is some blocks of one file. The last one has the entry after the end too, which must be zeros.
		q.mu.Lock()
		was := q.row()
		cuts := q.cuts
		at = max(at, was.first/format.CQEntryBytes)
		start := t.fileStart(at)
		fileEnd := (start + t.o.FileBytes) / format.CQEntryBytes
		to := min(at+int64(blocks*SumEntries), fileEnd, was.base+1)
		var sums []uint32
		for i := at; i < to; i += SumEntries {
			sums = append(sums, q.sums.get(t.blockAt(i).number))
		}
		q.mu.Unlock()
		if start >= was.limit || at >= was.base {
			return nil
		}

		inFile := at*format.CQEntryBytes - start
		b, readErr := sc.Read(t.filePath(q, start), t.o.FileBytes, inFile, int(to-at)*format.CQEntryBytes)
		if readErr != nil && !disk.IsMissingData(readErr) {
			return readErr
		}
		if readErr != nil {
			// Check the first block alone, since the others may be sound, and under maint: cleanTail shortens a file
			// for a moment.
			block := t.blockAt(at).below(was.base)
			t.maint.Lock()
			b, readErr = sc.ReadNow(t.filePath(q, start), t.o.FileBytes, inFile, block.bytes())
			t.maint.Unlock()
			if readErr != nil && !disk.IsMissingData(readErr) {
				return readErr
			}
			to = block.to
		}

		for i := 0; at < min(to, was.base); i++ {
			block := t.blockAt(at).below(was.base)
			at = block.to
			cause := readErr
			if cause == nil {
				cause = checkBlock(b[:block.bytes()], sums[i])
				b = b[block.bytes():]
			}
			if cause == nil {
				continue
			}
			repaired, err := sc.rebuild(ctx, q, cuts, block, cause)
			if err != nil {
				return err
			}
			if repaired {
				b = nil // the rebuild may have changed the next blocks too
				break
			}
		}
		if !was.unsure && slices.ContainsFunc(b, func(c byte) bool { return c != 0 }) {
			return sc.clearEnd(q, was.base)
		}
		if at >= was.base {
			return nil // later entries wait for the next pass
		}
	}
	return nil
}

var errNoSum = errors.New("the entries differ from the log")

func checkBlock(entries []byte, sum uint32) error {
	switch sum {
	case noSum:
		return errNoSum
	case disk.Sum(entries):
		return nil
	}
	return errQueueSum
}

// rebuild rebuilds a block that has failed its check, and reports whether the file has changed.
func (sc queueScrub) rebuild(
	ctx context.Context,
	q *ConsumeQueue,
	cuts int32,
	block queueBlock,
	cause error,
) (bool, error) {
	if err := sc.Ended(ctx); err != nil {
		return false, err
	}
	select {
	case q.t.turn <- struct{}{}:
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	b := &queueRebuild{
		log:    q.t.o.Log.Scan(),
		q:      q,
		cause:  q.Damaged(block.from, cause),
		onDisk: !errors.Is(cause, errNoSum),
	}
	var err error
	if q.snapshot().cuts == cuts {
		err = b.run(ctx)
	}
	<-q.t.turn

	if b.to > 0 {
		sc.Repaired++
	}
	return b.to > 0, errors.Join(err, b.unsaved, sc.Paced(b.log.BytesRead))
}

// clearEnd removes the bytes after the last entry in the files of q, which Apache would take for more entries.
func (sc queueScrub) clearEnd(q *ConsumeQueue, base int64) error {
	t := q.t
	t.maint.Lock()
	defer t.maint.Unlock()
	if now := q.snapshot(); now.base != base || now.unsure {
		return nil // they are new entries
	}
	sc.Repaired++
	t.Rebuilds.Add(1)
	t.o.Logger.Warn("corrupt bytes after the end of a consume queue were removed: check the disk",
		"topic", q.topic, "queue", q.id)
	if err := t.files.drop(queueFileKey{q, t.fileStart(base)}); err != nil {
		return err
	}
	return t.cleanTail(q)
}

// offsets checks the journal and the file of offsets. Memory has all that they have, so a corrupt one is written again.
func (sc queueScrub) offsets(t *Table) error {
	t.maint.Lock()
	read, cause := t.checkOwnFiles()
	var err error
	if cause != nil {
		sc.Repaired++
		t.Rebuilds.Add(1)
		t.o.Logger.Warn("a corrupt file of the consume queues is written again: check the disk", "cause", cause)
		err = t.rotateJournal(false)
	}
	t.maint.Unlock()
	return errors.Join(err, sc.Paced(read))
}

// checkOwnFiles returns the size of the journal, and what is wrong with it or with the file of offsets. Called with
// maint held.
func (t *Table) checkOwnFiles() (size int, cause error) {
	j := t.journal
	if j.f == nil || j.broken {
		return 0, nil // the next checkpoint writes both
	}
	if t.hasOffsets && !t.emptied {
		file, err := loadOffsetsFile(t.o.FS, t.root())
		if err == nil && (file.Version == 0 || file.Pos != t.offsetsPos && t.offsetsPos > 0) {
			err = &disk.CorruptionError{Path: offsetsPath(t.root()), What: "the file is missing, or an older version"}
		}
		if disk.IsDamage(err) {
			return 0, err
		}
	}

	f, err := t.o.FS.OpenFile(j.path, os.O_RDONLY, 0)
	if err == nil {
		defer func() { _ = f.Close() }() // it is only read
		_ = f.DropCache(0, j.size)       // all of it is synced, so the next read goes to the disk
		onDisk := &queueJournal{f: f, path: j.path, fileBytes: j.fileBytes}
		var end int64
		end, _, _, err = onDisk.lastCommit(context.Background(), j.size)
		if err == nil && (end != j.size || onDisk.commits != j.commits) {
			err = errJournal
		}
	}
	if errors.Is(err, errJournal) || disk.IsUnreadable(err) {
		return int(j.size), &disk.CorruptionError{Path: j.path, What: "the journal cannot be read to its end", Err: err}
	}
	return int(j.size), nil
}
