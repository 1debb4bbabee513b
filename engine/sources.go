package engine

import (
	"errors"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/internal/vfs"
)

// fileCopy returns the copy that readers get: the segments, through the page cache.
func (l *CommitLog) fileCopy() *frame.Scanner {
	c := l.Scan(frame.Source{Name: "file"})
	c.Read = func(pos int64, b []byte) (int, error) {
		m := l.files.Acquire(pos)
		if m == nil {
			if low, ok := l.files.Min(); ok && pos < low {
				return 0, ErrOffsetTooSmall
			}
			clear(b)
			return 0, nil
		}
		defer m.Release()
		bad, err := disk.ReadAround(m.File(), b, pos-m.Start())
		if c.BadPage == nil {
			c.BadPage = bad
		}
		return 0, err
	}
	return c
}

// diskCopy returns the copy on the device, past the page cache where the file system allows that.
func (l *CommitLog) diskCopy() *frame.Scanner {
	c := l.Scan(frame.Source{Name: "disk"})
	var aligned []byte
	c.Read = func(pos int64, b []byte) (_ int, err error) {
		m := l.files.Acquire(pos)
		if m == nil {
			return 0, ErrOffsetTooSmall
		}
		defer m.Release()
		aligned, err = disk.ReadDirect(l.o.FS, m.Path(), b, pos-m.Start(), aligned)
		return 0, err
	}
	return c
}

// memoryCopy returns the copy in the tail cache.
func (l *CommitLog) memoryCopy() *frame.Scanner {
	read := func(pos int64, b []byte) (int, error) {
		clear(b)
		end := pos + int64(len(b))
		for _, listed := range *l.chunks.list.Load() {
			from := max(pos, listed.start)
			if from >= end {
				break
			}
			if c := l.chunks.find(from); c != nil {
				copy(b[from-pos:], c.buf[from-c.start:c.end()-c.start])
				c.release()
			}
		}
		return 0, nil
	}
	return l.Scan(frame.Source{Name: "memory", Read: read})
}

// logReader scans the log from the tail cache while the bytes are there, else from the files. A page that cannot be read is an
// error. It must not read beyond the written position.
type logReader struct {
	*frame.Scanner
	c *chunk // lent to the scanner
}

// reader returns a logReader, which the caller closes.
func (l *CommitLog) reader() *logReader {
	r := &logReader{}
	r.Scanner = l.Scan(frame.Source{Read: l.readFile, Ahead: frame.MaxRead, Lend: func(pos int64) []byte {
		r.close()
		if r.c = l.chunks.find(pos); r.c == nil {
			return nil
		}
		return r.c.buf[pos-r.c.start : r.c.filled.Load()]
	}})
	return r
}

// close releases the chunk in hand. The reader stays usable.
func (r *logReader) close() {
	if r.c != nil {
		r.Borrow(0, nil)
		r.c.release()
		r.c = nil
	}
}

func (l *CommitLog) readFile(pos int64, b []byte) (int, error) {
	m := l.files.Acquire(pos)
	if m == nil {
		return 0, ErrOffsetTooSmall
	}
	defer m.Release()
	n, err := m.ReadAt(b, pos)
	if errors.Is(err, vfs.ErrIO) {
		// The error belongs to the frame that needs the bad page, which may be far ahead.
		n = disk.ReadUntilBad(m, b, pos)
	}
	return n, err
}

// inMemory reports whether reads at pos need no file.
func (l *CommitLog) inMemory(pos int64) bool {
	c := l.chunks.find(pos)
	if c != nil {
		c.release()
	}
	return c != nil
}
