package mappedfile

import (
	"rmq/internal/base/vfs"
)

// Writer puts bytes into one file and makes them durable. It is used by one goroutine at a time,
// except Sync and StartWriteback, which may run beside WritevAt.
type Writer interface {
	// WritevAt writes the buffers one after the other from pos. When it returns nil the bytes
	// are in the page cache or with the drive: they survive the end of the process.
	WritevAt(bufs [][]byte, pos int64) error
	// Sync makes all bytes written before the call durable.
	Sync() error
	// StartWriteback starts the write-back of [pos, pos+n). It does not make the bytes durable.
	StartWriteback(pos, n int64) error
	Close() error
}

// WriterFunc makes the writer of a file of size bytes.
type WriterFunc func(f vfs.File, size int64) (Writer, error)

// Pwrite writes by pwrite and pwritev and syncs by fdatasync.
func Pwrite(f vfs.File, _ int64) (Writer, error) {
	return pwriter{f}, nil
}

// pwriter is the Writer of [Pwrite]. Its Close leaves the file open.
type pwriter struct{ f vfs.File }

func (w pwriter) WritevAt(bufs [][]byte, pos int64) error {
	_, err := w.f.WritevAt(bufs, pos)
	return err
}

func (w pwriter) Sync() error {
	return w.f.SyncData()
}

func (w pwriter) StartWriteback(pos, n int64) error {
	return w.f.StartWriteback(pos, n)
}

func (w pwriter) Close() error { return nil }

func bytesOf(bufs [][]byte) (n int64) {
	for _, b := range bufs {
		n += int64(len(b))
	}
	return n
}

// copyAll copies the buffers to dst, one after the other, and returns the number of bytes.
func copyAll(dst []byte, bufs [][]byte) (n int) {
	for _, b := range bufs {
		n += vfs.CopyInOrder(dst[n:], b)
	}
	return n
}

func alignUp(n, step int64) int64 {
	return (n + step - 1) / step * step
}
