package engine

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"rmq/engine/format"
	"rmq/internal/vfs"
)

// scrubDerived reads all files of queues and index past the page cache, and repairs what is corrupt or missing. Entries
// without a checksum are compared with the log and get one. It returns the number of repairs.
//
// pace is called with the number of bytes that were read, while no lock is held; its error ends the scrub. After an
// error of one queue the others are still checked. It is safe beside everything but Close.
func (s *Store) scrubDerived(ctx context.Context, pace func(bytes int) error) (repaired int, err error) {
	sc := &derivedScrub{s: s, pace: pace, buf: vfs.AlignedBuffer(derivedChunk + 2*pageBytes)}
	for _, q := range s.queues.all() {
		if sc.ended(ctx) != nil {
			break
		}
		if qerr := sc.queue(ctx, q); err == nil {
			err = qerr
		}
	}
	if sc.ended(ctx) == nil {
		err = errors.Join(err, sc.offsets())
	}
	if sc.ended(ctx) == nil && s.index != nil {
		err = errors.Join(err, sc.index(ctx))
	}
	if end := sc.ended(ctx); end != nil {
		err = end
	}
	return sc.repaired, err
}

// derivedChunk is the most that a derivedScrub reads at once, in bytes.
const derivedChunk = 256 << 10

// derivedScrub is one pass of scrubDerived.
type derivedScrub struct {
	s        *Store
	pace     func(bytes int) error
	buf      []byte
	repaired int
	stopped  error // of pace
}

// ended returns the reason for which the pass must end, or nil.
func (sc *derivedScrub) ended(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return sc.stopped
}

// paced counts bytes that were read.
func (sc *derivedScrub) paced(n int) error {
	if sc.stopped == nil {
		sc.stopped = sc.pace(n)
	}
	return sc.stopped
}

// read is readNow at the pace of the scrubber.
func (sc *derivedScrub) read(name string, size, off int64, n int) ([]byte, error) {
	b, err := sc.readNow(name, size, off, n)
	if err != nil {
		return nil, err
	}
	return b, sc.paced(n)
}

// readNow returns n bytes at off of the file with this name and size, from the disk if the file system allows it. They are
// valid until the next call. It opens the file by name, because an open file outlives its deletion.
func (sc *derivedScrub) readNow(name string, size, off int64, n int) ([]byte, error) {
	fsys := sc.s.o.FS
	f, err := fsys.OpenFile(name, os.O_RDONLY|vfs.ODirect, 0)
	if err != nil && !isUnreadable(err) {
		f, err = fsys.OpenFile(name, os.O_RDONLY, 0)
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it is only read
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if st.Size() != size {
		return nil, errFileSize
	}

	skip := int(off % pageBytes)
	b := sc.buf[:(skip+n+pageBytes-1)/pageBytes*pageBytes]
	got, err := f.ReadAt(b, off-int64(skip))
	if got < skip+n {
		return nil, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	return b[skip : skip+n], nil
}

var errFileSize = errors.New("the file has the wrong size")

// isMissingData reports whether an error of readNow is corruption.
func isMissingData(err error) bool {
	return isUnreadable(err) || errors.Is(err, errFileSize)
}

// queue checks the files of q.
func (sc *derivedScrub) queue(ctx context.Context, q *ConsumeQueue) error {
	t := q.t
	blocks := derivedChunk / len(fillerBlock)
	for at := int64(0); sc.ended(ctx) == nil; {
		// A chunk is some blocks of one file. The last one has the entry after the end too, which must be zeros.
		q.mu.Lock()
		was := q.row()
		cuts := q.cuts
		at = max(at, was.first/format.CQEntryBytes)
		start := t.fileStart(at)
		fileEnd := (start + t.o.FileBytes) / format.CQEntryBytes
		to := min(at+int64(blocks*sumEntries), fileEnd, was.base+1)
		var sums []uint32
		for i := at; i < to; i += sumEntries {
			sums = append(sums, q.sums.get(t.blockAt(i).number))
		}
		q.mu.Unlock()
		if start >= was.limit || at >= was.base {
			return nil
		}

		inFile := at*format.CQEntryBytes - start
		b, readErr := sc.read(t.filePath(q, start), t.o.FileBytes, inFile, int(to-at)*format.CQEntryBytes)
		if readErr != nil && !isMissingData(readErr) {
			return readErr
		}
		if readErr != nil {
			// Check the first block alone, since the others may be sound, and under maint: cleanTail shortens a file
			// for a moment.
			block := t.blockAt(at).below(was.base)
			t.maint.Lock()
			b, readErr = sc.readNow(t.filePath(q, start), t.o.FileBytes, inFile, block.bytes())
			t.maint.Unlock()
			if readErr != nil && !isMissingData(readErr) {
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
	case sumOf(entries):
		return nil
	}
	return errQueueSum
}

// rebuild rebuilds a block that has failed its check, and reports whether the file has changed.
func (sc *derivedScrub) rebuild(
	ctx context.Context,
	q *ConsumeQueue,
	cuts int32,
	block queueBlock,
	cause error,
) (bool, error) {
	if err := sc.ended(ctx); err != nil {
		return false, err
	}
	select {
	case q.t.turn <- struct{}{}:
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	b := &queueRebuild{
		s: sc.s, log: sc.s.cursor(),
		q:      q,
		cause:  q.damaged(block.from, cause),
		onDisk: !errors.Is(cause, errNoSum),
	}
	q.mu.Lock()
	same := q.cuts == cuts
	q.mu.Unlock()
	var err error
	if same {
		err = b.run(ctx)
	}
	<-q.t.turn

	if b.to > 0 {
		sc.repaired++
	}
	return b.to > 0, errors.Join(err, b.unsaved, sc.paced(b.log.bytesRead))
}

// clearEnd removes the bytes after the last entry in the files of q, which Apache would take for more entries.
func (sc *derivedScrub) clearEnd(q *ConsumeQueue, base int64) error {
	t := q.t
	t.maint.Lock()
	defer t.maint.Unlock()
	q.mu.Lock()
	same := q.base == base && !q.unsure
	q.mu.Unlock()
	if !same {
		return nil // they are new entries
	}
	sc.repaired++
	t.rebuilds.Add(1)
	t.o.Logger.Warn("corrupt bytes after the end of a consume queue were removed: check the disk",
		"topic", q.topic, "queue", q.id)
	if err := t.files.drop(queueFileKey{q, t.fileStart(base)}); err != nil {
		return err
	}
	return t.cleanTail(q)
}

// offsets checks the journal and the file of offsets. Memory has all that they have, so a corrupt one is written again.
func (sc *derivedScrub) offsets() error {
	t := sc.s.queues
	t.maint.Lock()
	read, cause := t.checkOwnFiles()
	var err error
	if cause != nil {
		sc.repaired++
		t.rebuilds.Add(1)
		t.o.Logger.Warn("a corrupt file of the consume queues is written again: check the disk", "cause", cause)
		err = t.rotateJournal(false)
	}
	t.maint.Unlock()
	return errors.Join(err, sc.paced(read))
}

// checkOwnFiles returns the size of the journal, and what is wrong with it or with the file of offsets. Called with
// maint held.
func (t *queueTable) checkOwnFiles() (size int, cause error) {
	j := t.journal
	if j.f == nil || j.broken {
		return 0, nil // the next checkpoint writes both
	}
	if t.hasOffsets && !t.emptied {
		file, err := loadOffsetsFile(t.o.FS, t.root())
		if err == nil && (file.Version == 0 || file.Pos != t.offsetsPos && t.offsetsPos > 0) {
			err = &CorruptionError{Path: offsetsPath(t.root()), What: "the file is missing, or an older version"}
		}
		if IsDamage(err) {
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
	if errors.Is(err, errJournal) || isUnreadable(err) {
		return int(j.size), &CorruptionError{Path: j.path, What: "the journal cannot be read to its end", Err: err}
	}
	return int(j.size), nil
}
