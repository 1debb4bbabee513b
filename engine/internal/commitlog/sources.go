package commitlog

import (
	"cmp"
	"errors"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/internal/base/vfs"
)

// FileCopy returns the copy that readers get: the segments, through the page cache.
func (l *CommitLog) FileCopy() *frame.Scanner {
	c := l.Scan(frame.Source{Name: "file"})
	c.Read = func(pos int64, b []byte) (int, error) {
		m := l.Files.Acquire(pos)
		if m == nil {
			if low, ok := l.Files.Min(); ok && pos < low {
				return 0, disk.ErrOffsetTooSmall
			}
			clear(b)
			return 0, nil
		}
		defer m.Release()
		bad, err := disk.ReadAround(m.File(), b, pos-m.Start())
		c.BadPage = cmp.Or(c.BadPage, bad)
		return 0, err
	}
	return c
}

// DiskCopy returns the copy on the device, past the page cache where the file system allows that.
func (l *CommitLog) DiskCopy() *frame.Scanner {
	c := l.Scan(frame.Source{Name: "disk"})
	var aligned []byte
	c.Read = func(pos int64, b []byte) (_ int, err error) {
		m := l.Files.Acquire(pos)
		if m == nil {
			return 0, disk.ErrOffsetTooSmall
		}
		defer m.Release()
		aligned, err = disk.ReadDirect(l.o.FS, m.Path(), b, pos-m.Start(), aligned)
		return 0, err
	}
	return c
}

// MemoryCopy returns the copy in the tail cache.
func (l *CommitLog) MemoryCopy() *frame.Scanner {
	read := func(pos int64, b []byte) (int, error) {
		clear(b)
		end := pos + int64(len(b))
		for _, listed := range *l.Chunks.list.Load() {
			from := max(pos, listed.Start)
			if from >= end {
				break
			}
			if c := l.Chunks.Find(from); c != nil {
				copy(b[from-pos:], c.Buf[from-c.Start:c.End()-c.Start])
				c.Release()
			}
		}
		return 0, nil
	}
	return l.Scan(frame.Source{Name: "memory", Read: read})
}

// Reader scans the log from the tail cache while the bytes are there, else from the files. A page that cannot be read is an
// error. It must not read beyond the written position.
type Reader struct {
	*frame.Scanner
	Chunk *Chunk // lent to the scanner
}

// Reader returns a Reader, which the caller closes.
func (l *CommitLog) Reader() *Reader {
	r := &Reader{}
	r.Scanner = l.Scan(frame.Source{Read: l.readFile, Ahead: frame.MaxRead, Lend: func(pos int64) []byte {
		r.Close()
		if r.Chunk = l.Chunks.Find(pos); r.Chunk == nil {
			return nil
		}
		return r.Chunk.Buf[pos-r.Chunk.Start : r.Chunk.filled.Load()]
	}})
	return r
}

// Close releases the chunk in hand. The reader stays usable.
func (r *Reader) Close() {
	if r.Chunk != nil {
		r.Borrow(0, nil)
		r.Chunk.Release()
		r.Chunk = nil
	}
}

func (l *CommitLog) readFile(pos int64, b []byte) (int, error) {
	m := l.Files.Acquire(pos)
	if m == nil {
		return 0, disk.ErrOffsetTooSmall
	}
	defer m.Release()
	n, err := m.ReadAt(b, pos)
	if errors.Is(err, vfs.ErrIO) {
		// The error belongs to the frame that needs the bad page, which may be far ahead.
		n = disk.ReadUntilBad(m, b, pos)
	}
	return n, err
}

// InMemory reports whether reads at pos need no file.
func (l *CommitLog) InMemory(pos int64) bool {
	c := l.Chunks.Find(pos)
	if c != nil {
		c.Release()
	}
	return c != nil
}
