package mappedfile

import (
	"sync"
	"sync/atomic"

	"rmq/internal/base/vfs"
)

const pageBytes = 4096

// Direct writes whole pages past the page cache (O_DIRECT), and syncs by fdatasync or with the write itself. The size
// of the file must be a multiple of 4096.
func Direct(f vfs.File, _ int64) (Writer, error) {
	w := &directWriter{f: f}
	w.unsynced.Store(true) // by an earlier writer or process
	return w, nil
}

// directWriter is the Writer of [Direct]. Its Close leaves the file open.
type directWriter struct {
	f        vfs.File
	unsynced atomic.Bool // the file has bytes that are not durable

	// mu is held over every write. A page that became dirty in the page cache during a direct write would later replace
	// that write on the disk.
	mu     sync.Mutex
	direct vfs.DirectFile // nil before the first write
	pages  []byte         // of the last write, aligned in memory; the next one begins in one of them
	pos    int64          // of pages
}

func (w *directWriter) WritevAt(bufs [][]byte, pos int64) error {
	return w.write(bufs, pos, false)
}

// write writes the buffers, durably if a sync follows that has nothing else to do.
func (w *directWriter) write(bufs [][]byte, pos int64, syncFollows bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.prepare(bufs, pos) != nil {
		// The process has no descriptor left, or a read has failed. Neither is a reason to fail the log.
		return w.writeBuffered(bufs, pos)
	}
	durable := syncFollows && !w.unsynced.Load()
	err := w.direct.WritePages(w.pages, w.pos, durable)
	if !durable || err != nil {
		w.unsynced.Store(true)
	}
	return err
}

// prepare fills w.pages with the buffers, and with the present bytes of the file up to the page boundaries.
func (w *directWriter) prepare(bufs [][]byte, pos int64) (err error) {
	if w.direct == nil {
		if w.direct, err = w.f.Direct(); err != nil {
			return err
		}
	}
	head := pos % pageBytes
	size := alignUp(head+bytesOf(bufs), pageBytes)
	pages := w.pages
	if int64(cap(pages)) < size {
		pages = vfs.AlignedBuffer(int(size + size/4))
	}
	pages = pages[:size]

	start := pos - head
	if at := start - w.pos; at >= 0 && at < int64(len(w.pages)) {
		copy(pages[:head], w.pages[at:])
	} else if head > 0 {
		_, err = w.f.ReadAt(pages[:head], start)
	}
	end := head + int64(copyAll(pages[head:], bufs))
	if err == nil && end < size { // never for the log, which pads its writes
		_, err = w.f.ReadAt(pages[end:], start+end)
	}
	w.pages = pages
	w.pos = start
	return err
}

// rewrite is [MappedFile.Rewrite].
func (w *directWriter) rewrite(p []byte, pos int64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writeBuffered([][]byte{p}, pos)
}

// writeBuffered writes through the page cache. Called with mu held.
func (w *directWriter) writeBuffered(bufs [][]byte, pos int64) error {
	w.pages = w.pages[:0]
	_, err := w.f.WritevAt(bufs, pos)
	w.unsynced.Store(true)
	return err
}

func (w *directWriter) Sync() error {
	if !w.unsynced.Swap(false) {
		return nil
	}
	return w.f.SyncData()
}

func (w *directWriter) StartWriteback(_, _ int64) error { return nil }

func (w *directWriter) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.direct == nil {
		return nil
	}
	return w.direct.Close()
}
