package queue

import (
	"bytes"
	"container/list"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"

	"rmq/engine/internal/disk"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

const maxQueueFiles = 512 // open at once

// queueFileKey names one file of one queue.
type queueFileKey struct {
	q     *ConsumeQueue
	start int64
}

// queueFile is an open file of the cache.
type queueFile struct {
	key     queueFileKey
	f       vfs.File
	refs    int           // users that have acquired it; guarded by queueFiles.mu
	dropped bool          // no longer in the cache: the last release closes it
	place   *list.Element // in queueFiles.used
}

// queueFiles keeps the most recently used queue files open.
type queueFiles struct {
	max int

	mu   sync.Mutex // leaf
	open map[queueFileKey]*queueFile
	used list.List // of *queueFile; the front was used last

	closed bool // no file stays open after its use
}

// acquire returns the open file, or nil if it is not in the cache.
func (c *queueFiles) acquire(k queueFileKey) *queueFile {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.open[k]
	if x == nil {
		return nil
	}
	x.refs++
	c.used.MoveToFront(x.place)
	return x
}

// add puts f into the cache, acquired, and closes the files that fall out of it. If the file is
// there already, f is closed.
func (c *queueFiles) add(k queueFileKey, f vfs.File) (*queueFile, error) {
	var out []vfs.File
	c.mu.Lock()
	x := c.open[k]
	switch {
	case x != nil:
		out = append(out, f)
	case c.closed:
		x = &queueFile{key: k, f: f, dropped: true}
	default:
		x = &queueFile{key: k, f: f}
		c.open[k] = x
		x.place = c.used.PushFront(x)
	}
	x.refs++

	// Evict the least recently used files, except those in use.
	for e := c.used.Back(); e != nil && len(c.open) > c.max; {
		old := e.Value.(*queueFile)
		e = e.Prev()
		if old.refs == 0 {
			c.used.Remove(old.place)
			delete(c.open, old.key)
			out = append(out, old.f)
		}
	}
	c.mu.Unlock()

	// Closing is I/O, so it runs without the lock.
	var errs []error
	for _, f := range out {
		errs = append(errs, f.Close())
	}
	return x, errors.Join(errs...)
}

// release undoes an acquire or an add. It closes a dropped file after its last use.
func (c *queueFiles) release(x *queueFile) error {
	c.mu.Lock()
	x.refs--
	last := x.refs == 0 && x.dropped
	c.mu.Unlock()
	if last {
		return x.f.Close()
	}
	return nil
}

// drop forgets a file that is removed; it is closed once its last reader is done.
func (c *queueFiles) drop(k queueFileKey) error {
	c.mu.Lock()
	x := c.open[k]
	idle := false
	if x != nil {
		c.used.Remove(x.place)
		delete(c.open, k)
		x.dropped = true
		idle = x.refs == 0
	}
	c.mu.Unlock()
	if idle {
		return x.f.Close()
	}
	return nil
}

// close is closeAll for good: a reader that is still under way may open a file afterwards.
func (c *queueFiles) close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	return c.closeAll()
}

// closeAll drops everything.
func (c *queueFiles) closeAll() error {
	c.mu.Lock()
	keys := slices.Collect(maps.Keys(c.open))
	c.mu.Unlock()
	var errs []error
	for _, k := range keys {
		errs = append(errs, c.drop(k))
	}
	return errors.Join(errs...)
}

// topicDir and queueDir name the directories of a queue.
func (t *Table) topicDir(topic string) string {
	return t.o.Dir + "/" + t.o.TopicDirs.Name(topic)
}

func (t *Table) queueDir(q *ConsumeQueue) string {
	return t.topicDir(q.topic) + "/" + strconv.Itoa(int(q.id))
}

// filePath returns the path of the file of q that begins at byte start.
func (t *Table) filePath(q *ConsumeQueue, start int64) string {
	return t.queueDir(q) + "/" + format.FileName(start)
}

// readFiles reads entries from offset on out of the classic files, and returns the number of bytes. It stops at the end
// of the file that has offset.
func (t *Table) readFiles(q *ConsumeQueue, offset int64, b []byte) (int, error) {
	at := offset * format.CQEntryBytes
	start := at - at%t.o.FileBytes
	b = b[:min(int64(len(b)), start+t.o.FileBytes-at)]
	x, err := t.openFile(q, start)
	if err != nil {
		return 0, err
	}
	_, err = x.f.ReadAt(b, at-start)
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("read %s: %w", x.f.Name(), io.ErrUnexpectedEOF)
	}
	return len(b), errors.Join(err, t.files.release(x))
}

// openFile acquires an existing file.
func (t *Table) openFile(q *ConsumeQueue, start int64) (*queueFile, error) {
	k := queueFileKey{q, start}
	if x := t.files.acquire(k); x != nil {
		return x, nil
	}
	f, err := t.o.FS.OpenFile(t.filePath(q, start), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return t.files.add(k, f)
}

// openToWrite acquires a file that the queue should have. It creates a lost one, whose entries readers then rebuild.
// Called with maint held.
func (t *Table) openToWrite(q *ConsumeQueue, start int64) (*queueFile, error) {
	x, err := t.openFile(q, start)
	if !errors.Is(err, fs.ErrNotExist) {
		return x, err
	}
	f, err := t.createFile(q, start, 0, false)
	if err != nil {
		return nil, err
	}
	t.noteCreated(q, true)
	return t.files.add(queueFileKey{q, start}, f)
}

// createFile makes the next file of a queue at its exact size, without blocks. With empty it is the first file of the
// queue, and fillers take the places of the entries below base.
func (t *Table) createFile(q *ConsumeQueue, start, base int64, empty bool) (f vfs.File, err error) {
	const flags = os.O_RDWR | os.O_CREATE | os.O_TRUNC
	name := t.filePath(q, start)
	f, err = t.o.FS.OpenFile(name, flags, vfs.FileMode)
	if errors.Is(err, fs.ErrNotExist) {
		if err = t.o.FS.MkdirAll(t.queueDir(q), vfs.DirMode); err == nil {
			f, err = t.o.FS.OpenFile(name, flags, vfs.FileMode)
		}
	}
	if err != nil {
		return nil, disk.SpaceErr(t.o.FS, name, t.o.FileBytes, err)
	}

	err = f.Truncate(t.o.FileBytes)
	if err == nil && empty {
		err = writeFillers(f, base*format.CQEntryBytes-start)
	}
	if err != nil {
		err = disk.SpaceErr(t.o.FS, name, t.o.FileBytes, err)
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// writeFillers writes n bytes of filler entries at the start of f.
func writeFillers(f vfs.File, n int64) error {
	if n == 0 {
		return nil
	}
	unit := format.AppendCQEntry(nil, format.CQFiller)
	count := min(n, 64<<10) / format.CQEntryBytes
	b := bytes.Repeat(unit, int(count))
	for at := int64(0); at < n; {
		b := b[:min(int64(len(b)), n-at)]
		if _, err := f.WriteAt(b, at); err != nil {
			return err
		}
		at += int64(len(b))
	}
	return nil
}

// queueWrite records the writes to the files of a queue since the last sync. After the sync, settle gives the queue
// its new base, first and limit.
type queueWrite struct {
	q            *ConsumeQueue
	base         int64 // the entries below it are written
	first, limit int64 // the bytes that the files span
	cuts         int32 // of the queue when it was written
	firstBlock   int64
	sums         []uint32 // from firstBlock on
}

// writeOut writes the pending entries of q, those there at the call, into its files. They stay in memory until
// [Table.syncClassic] has made them durable. With cache the files stay open. Called with maint held.
func (t *Table) writeOut(q *ConsumeQueue, cache bool) error {
	// Stale entries must go first, or they would follow the new ones in the file.
	if q.snapshot().unsure {
		if err := t.cleanTail(q); err != nil {
			return err
		}
	}

	q.mu.Lock()
	w := queueWrite{
		q:     q,
		base:  q.base,
		first: q.first,
		limit: q.limit,
		cuts:  q.cuts,
	}
	until := q.mark.Load()
	q.unsure = q.unsure || w.base < until // until it is synced
	t.beginSums(&w)
	q.mu.Unlock()
	if w.base == until {
		return nil
	}

	// Each round copies entries of one file under the lock, and writes them without it.
	for w.base < until {
		at := w.base * format.CQEntryBytes
		start := at - at%t.o.FileBytes
		leftInFile := start + t.o.FileBytes - at
		leftToWrite := (until - w.base) * format.CQEntryBytes
		room := min(int64(len(t.buf)), leftInFile, leftToWrite)

		q.mu.Lock()
		if q.cuts != w.cuts { // the queue has begun at another offset meanwhile
			q.mu.Unlock()
			return nil
		}
		copied := q.pending.copyOut(&t.arena, w.base, until, t.buf[:room])
		b := t.buf[:copied]
		q.mu.Unlock()

		if err := t.writeEntries(q, b, start, at, w.first, w.limit, cache); err != nil {
			return err
		}
		t.addSums(&w, b)
		w.base += int64(len(b) / format.CQEntryBytes)
		if w.first == w.limit {
			w.first = start
		}
		w.limit = max(w.limit, start+t.o.FileBytes)
	}
	t.written = append(t.written, w)
	return nil
}

// settle completes the work of writeOut. After a sync, entries that are in the files leave memory. After an error they
// stay, to be written again. Called with maint held.
func (t *Table) settle(synced bool) {
	for _, w := range t.written {
		q := w.q
		q.mu.Lock()
		if synced && q.cuts == w.cuts {
			q.markSynced(w)
		}
		q.mu.Unlock()
	}
	t.written = t.written[:0]
}

// markSynced records that the entries of w are durable in the files of q, and frees their memory. Called with mu held.
func (q *ConsumeQueue) markSynced(w queueWrite) {
	q.base = w.base
	q.first = w.first
	q.limit = w.limit
	q.moved = true
	q.unsure = false
	q.kept = max(q.kept, w.base)
	for i, sum := range w.sums {
		q.sums.set(w.firstBlock+int64(i), sum)
	}
	q.dropPending()
}

// writeEntries writes b at byte at of the queue, into the file that begins at start. It creates that file if it is not
// among those from first to limit. With cache the file stays open.
func (t *Table) writeEntries(
	q *ConsumeQueue,
	b []byte,
	start, at int64,
	first, limit int64,
	cache bool,
) error {
	var (
		k   = queueFileKey{q, start}
		x   = t.files.acquire(k)
		f   vfs.File
		err error
	)
	switch {
	case x != nil:
		f = x.f
	case start >= limit || first == limit:
		isFirst := first == limit
		f, err = t.createFile(q, start, at/format.CQEntryBytes, isFirst)
		if err != nil {
			return err
		}
		t.noteCreated(q, isFirst)
	default:
		f, err = t.o.FS.OpenFile(t.filePath(q, start), os.O_RDWR, 0)
		if errors.Is(err, fs.ErrNotExist) {
			f, err = t.createFile(q, start, 0, false) // see openToWrite
			t.noteCreated(q, true)
		}
		if err != nil {
			return err
		}
	}

	if x == nil && cache {
		if x, err = t.files.add(k, f); err != nil {
			return err
		}
		f = x.f // a reader may have opened it meanwhile
	}

	if _, err = f.WriteAt(b, at-start); err != nil {
		err = disk.SpaceErr(t.o.FS, f.Name(), int64(len(b)), err)
	} else {
		t.noteWritten(q, start)
	}

	// The cache closes its own files.
	if x != nil {
		return errors.Join(err, t.files.release(x))
	}
	return errors.Join(err, f.Close())
}

// cleanTail removes the entries at or above base that a crash or another broker left in the files of q. It also removes
// files whose removal a power cut has undone.
func (t *Table) cleanTail(q *ConsumeQueue) error {
	was := q.snapshot()
	dir := t.queueDir(q)
	starts, err := t.listFiles(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, start := range starts {
		// After a scan, files before first are strays before a gap. expireStrays removes those.
		leftover := start < was.first && !t.FromScan
		if start >= was.limit || was.first == was.limit || leftover {
			if err := t.removeFile(q, start); err != nil {
				return err
			}
		}
	}

	// Shorten the last file and extend it again, which leaves zeros after base.
	if was.first < was.limit && was.base*format.CQEntryBytes < was.limit {
		last := was.limit - t.o.FileBytes
		x, err := t.openToWrite(q, last)
		if err != nil {
			return err
		}
		err = x.f.Truncate(max(0, was.base*format.CQEntryBytes-last))
		err = errors.Join(err, x.f.Truncate(t.o.FileBytes))
		if err == nil {
			t.noteWritten(q, last)
		}
		if err = errors.Join(err, t.files.release(x)); err != nil {
			return disk.SpaceErr(t.o.FS, dir, t.o.FileBytes, err)
		}
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	// If the queue was cut or has begun at another offset meanwhile, its files must be checked again.
	if q.cuts == was.cuts {
		q.unsure = false
		q.moved = true
	}
	return nil
}

// removeFile removes one file of a queue; one that is not there is fine.
func (t *Table) removeFile(q *ConsumeQueue, start int64) error {
	err := t.files.drop(queueFileKey{q, start})
	err = errors.Join(err, disk.RemoveIfThere(t.o.FS, t.filePath(q, start)))
	t.noteRemoved(q)
	return err
}

// listFiles returns the starts of the files in a queue's directory, sorted. It skips other files, with a warning.
func (t *Table) listFiles(dir string) ([]int64, error) {
	entries, err := t.o.FS.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var starts []int64
	for _, e := range entries {
		start, err := format.ParseFileName(e.Name())
		if err != nil || e.IsDir() || start%t.o.FileBytes != 0 {
			t.o.Logger.Warn("not a consume queue file: left alone", "path", dir+"/"+e.Name())
			continue
		}
		starts = append(starts, start)
	}
	return starts, nil
}

// CloseFiles empties the cache of open files. For tests.
func (t *Table) CloseFiles() error { return t.files.closeAll() }
