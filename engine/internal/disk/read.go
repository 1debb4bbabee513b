package disk

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"

	"rmq/internal/base/binenc"
	"rmq/internal/base/vfs"
)

// The units in which a disk fails, and in which a write is torn.
const (
	PageBytes   = 4096
	SectorBytes = 512
)

// ReadAround fills b from f at off, with zeros beyond the end of the file and for each page that gives an I/O error.
// It returns the first such error as badPage.
func ReadAround(f io.ReaderAt, b []byte, off int64) (badPage, err error) {
	n, err := f.ReadAt(b, off)
	switch {
	case err == nil || errors.Is(err, io.EOF):
		return nil, clearAfterEnd(f, b[n:], off+int64(n))
	case !errors.Is(err, vfs.ErrIO):
		return nil, err
	}
	for len(b) > 0 {
		page := b[:min(int64(len(b)), PageBytes-off%PageBytes)]
		n, err := f.ReadAt(page, off)
		switch {
		case err == nil || errors.Is(err, io.EOF):
			if err := clearAfterEnd(f, page[n:], off+int64(n)); err != nil {
				return nil, err
			}
		case errors.Is(err, vfs.ErrIO):
			clear(page)
			badPage = cmp.Or(badPage, err)
		default:
			return nil, err
		}
		b = b[len(page):]
		off += int64(len(page))
	}
	return badPage, nil
}

// clearAfterEnd zeroes the rest of a read that has ended at off. That is an error unless f ends there.
func clearAfterEnd(f io.ReaderAt, rest []byte, off int64) error {
	clear(rest)
	file, ok := f.(vfs.File)
	if len(rest) == 0 || !ok {
		return nil
	}
	info, err := file.Stat()
	if err == nil && info.Size() > off {
		err = fmt.Errorf("%s has %d bytes, but a read ends at %d: %w", file.Name(), info.Size(), off, ErrRepairing)
	}
	return err
}

// ReadUntilBad fills b from pos on, page by page, and returns the number of bytes before the first that fails.
func ReadUntilBad(f io.ReaderAt, b []byte, pos int64) (n int) {
	for n < len(b) {
		at := pos + int64(n)
		page := b[n:min(len(b), n+int(PageBytes-at%PageBytes))]
		if got, _ := f.ReadAt(page, at); got < len(page) { // the caller has the error
			break
		}
		n += len(page)
	}
	return n
}

// ReadDirect is ReadAround on the named file, past the page cache where the file system allows that. It returns its
// buffer for the next call.
func ReadDirect(fsys vfs.FS, name string, b []byte, off int64, buf []byte) ([]byte, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY|vfs.ODirect, 0)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f, err = fsys.OpenFile(name, os.O_RDONLY, 0)
	}
	if err != nil {
		return buf, err
	}
	defer func() {
		_ = f.Close() // it was only read
	}()

	skip := int(off % PageBytes)
	n := (skip + len(b) + PageBytes - 1) / PageBytes * PageBytes
	if cap(buf) < n {
		buf = vfs.AlignedBuffer(n)
	}
	_, err = ReadAround(f, buf[:n], off-int64(skip))
	copy(b, buf[skip:n])
	return buf, err
}

// ReadDirOrNone lists a directory. A missing one counts as empty.
func ReadDirOrNone(fsys vfs.FS, dir string) ([]os.DirEntry, error) {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries, err
}

// EachEntry calls f with each entry of a directory and its path, up to the first error. A missing directory counts as empty.
func EachEntry(fsys vfs.FS, dir string, f func(e fs.DirEntry, name string) error) error {
	entries, err := ReadDirOrNone(fsys, dir)
	for i := 0; i < len(entries) && err == nil; i++ {
		err = f(entries[i], path.Join(dir, entries[i].Name()))
	}
	return err
}

// ReadFileOrNone reads a whole small file; nil without error when there is none.
func ReadFileOrNone(fsys vfs.FS, name string) ([]byte, error) {
	b, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// RemoveIfThere removes a file. One that is gone already is fine.
func RemoveIfThere(fsys vfs.FS, name string) error {
	if err := fsys.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// ZeroPage is for comparisons.
var ZeroPage [PageBytes]byte

// TrimZeros returns b without the zeros at its end.
func TrimZeros(b []byte) []byte {
	for len(b) >= PageBytes && bytes.Equal(b[len(b)-PageBytes:], ZeroPage[:]) {
		b = b[:len(b)-PageBytes]
	}
	return bytes.TrimRight(b, "\x00")
}

// Sum is the checksum that the engine keeps beside records, queue entries and the index.
func Sum(b []byte) uint32 {
	return crc32.Checksum(b, binenc.Castagnoli)
}
