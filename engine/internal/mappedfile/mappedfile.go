package mappedfile

import (
	"errors"
	"fmt"
	"path"
	"sync"
	"sync/atomic"

	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// FileError records which operation failed on which file. It wraps the cause.
type FileError struct {
	Op, Path string
	Err      error
}

func (e *FileError) Error() string {
	return fmt.Sprintf("%s %s: %v", e.Op, e.Path, e.Err)
}

func (e *FileError) Unwrap() error { return e.Err }

// fileErr wraps err in a [*FileError]. nil stays nil.
func fileErr(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &FileError{
		Op:   op,
		Path: name,
		Err:  err,
	}
}

// MappedFile is one file of a queue: size bytes that begin at absolute offset Start.
//
// It starts with one reference, which belongs to the queue. The file stays open between [MappedFile.Acquire] and
// [MappedFile.Release]. Reads are safe for concurrent use.
type MappedFile struct {
	start, size int64
	path        string
	f           vfs.File
	o           *Options
	prepared    bool  // zeros were written to all of it
	filled      int64 // the end of the zeros, from the start of the file

	mu    sync.Mutex // guards w and ended
	w     Writer     // nil until the first use
	ended bool       // see EndWrites

	syncing  sync.Mutex // one sync at a time
	unsynced error      // of the first sync that failed

	refs    atomic.Int32
	retired func() // set once before the queue's own reference is dropped; runs at count zero
}

// newFile takes over the open file f. The result has the one reference that belongs to the queue.
func newFile(o *Options, f vfs.File, name string, start int64) *MappedFile {
	m := &MappedFile{
		start: start,
		size:  o.FileBytes,
		path:  name,
		f:     f,
		o:     o,
	}
	m.refs.Store(1)
	return m
}

// Start is the absolute offset of the first byte.
func (m *MappedFile) Start() int64 { return m.start }

// End is the absolute offset after the last byte.
func (m *MappedFile) End() int64 {
	return m.start + m.size
}

// Path returns the path of the file.
func (m *MappedFile) Path() string { return m.path }

// Prepared reports whether zeros were written to the whole file, so that a sync of new bytes
// never waits for the file system's journal.
func (m *MappedFile) Prepared() bool { return m.prepared }

// Acquire takes a reference. False means the file is gone.
func (m *MappedFile) Acquire() bool {
	for {
		n := m.refs.Load()
		if n <= 0 {
			return false
		}
		if m.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Release gives a reference back.
func (m *MappedFile) Release() {
	switch n := m.refs.Add(-1); {
	case n == 0:
		_ = m.close() // no caller is left to get the error
		if m.retired != nil {
			m.retired()
		}
	case n < 0:
		panic("BUG: mapped file " + m.path + " released more often than acquired")
	}
}

func (m *MappedFile) close() error {
	defer m.o.Changing(m, m.start, m.End())()
	return errors.Join(m.EndWrites(), m.f.Close())
}

// EndWrites frees the Writer of a file that is full and synced, and with it any mapping, descriptor and buffer. A later
// write makes a new one. It must not run beside a write.
func (m *MappedFile) EndWrites() (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ended = true
	if m.w != nil {
		err = m.w.Close()
		m.w = nil
	}
	return fileErr("close", m.path, err)
}

// syncer returns the Writer for a sync. After EndWrites it makes none.
func (m *MappedFile) syncer() (Writer, error) {
	m.mu.Lock()
	ended := m.ended && m.w == nil
	m.mu.Unlock()
	if ended {
		return pwriter{m.f}, nil
	}
	return m.writer()
}

// writer returns the file's Writer, and creates it on first use.
func (m *MappedFile) writer() (Writer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.w == nil {
		w, err := m.o.Writer(m.f, m.size)
		if err != nil {
			return nil, fileErr("map", m.path, err)
		}
		m.w = w
	}
	return m.w, nil
}

// WritevAt writes the buffers one after the other, beginning at absolute offset off. All bytes
// must be inside the file. One writer at a time.
func (m *MappedFile) WritevAt(bufs [][]byte, off int64) error {
	w, err := m.writer()
	if err != nil {
		return err
	}
	return fileErr("write", m.path, w.WritevAt(bufs, off-m.start))
}

// WritevBeforeSync is WritevAt for the last write before a Sync. A [Direct] writer then needs only one call for both.
func (m *MappedFile) WritevBeforeSync(bufs [][]byte, off int64) error {
	w, err := m.writer()
	if err != nil {
		return err
	}
	if direct, ok := w.(*directWriter); ok {
		return fileErr("write", m.path, direct.write(bufs, off-m.start, true))
	}
	return fileErr("write", m.path, w.WritevAt(bufs, off-m.start))
}

// Sync makes everything written so far durable. After one failure it always fails: the kernel may have marked pages
// clean that are not on the disk, so a later sync would prove nothing.
func (m *MappedFile) Sync() error {
	w, err := m.syncer()
	if err != nil {
		return err
	}
	m.syncing.Lock()
	defer m.syncing.Unlock()
	if m.unsynced == nil {
		m.unsynced = fileErr("sync", m.path, w.Sync())
	}
	return m.unsynced
}

// StartWriteback starts the write-back of [from, to).
func (m *MappedFile) StartWriteback(from, to int64) error {
	w, err := m.syncer()
	if err != nil {
		return err
	}
	return fileErr("write back", m.path, w.StartWriteback(from-m.start, to-from))
}

// ReadAt reads len(p) bytes at absolute offset off, all of them inside the file.
func (m *MappedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := m.f.ReadAt(p, off-m.start)
	return n, fileErr("read", m.path, err)
}

// File is the open file, for callers that move bytes by descriptor. Valid while a reference is held.
func (m *MappedFile) File() vfs.File { return m.f }

// Rewrite writes p at absolute offset off through the file itself, bypassing the Writer. The next sync writes these
// pages even if their content has not changed.
func (m *MappedFile) Rewrite(p []byte, off int64) error {
	defer m.o.Changing(m, off, off+int64(len(p)))()
	m.mu.Lock() // no Writer begins meanwhile
	defer m.mu.Unlock()
	if direct, ok := m.w.(*directWriter); ok {
		return fileErr("write", m.path, direct.rewrite(p, off-m.start))
	}
	_, err := m.f.WriteAt(p, off-m.start)
	return fileErr("write", m.path, err)
}

// Zero writes zeros over [from, to) and syncs.
func (m *MappedFile) Zero(from, to int64) error {
	if err := m.zero(from, to); err != nil {
		return err
	}
	err := m.Sync()
	if err != nil {
		// The pages now read as zeros and count as clean, but the disk may have the old bytes. Dirty them again, so
		// that the next sync, by any process, writes them.
		err = errors.Join(err, m.zero(from, to))
	}
	return err
}

// zero writes zeros over [from, to), without a sync.
func (m *MappedFile) zero(from, to int64) error {
	zeros := make([]byte, min(1<<20, max(to-from, 0)))
	for off := from; off < to; {
		n := min(int64(len(zeros)), to-off)
		if err := m.Rewrite(zeros[:n], off); err != nil {
			return err
		}
		off += n
	}
	return nil
}

// pathOf returns the path in dir of the file that begins at off.
func pathOf(dir string, off int64) string {
	return path.Join(dir, format.FileName(off))
}
