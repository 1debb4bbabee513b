package storetool

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/evidence"
)

// badDisk is a file system whose unreadable pages read as zeros, so that one bad sector does not hide the rest of a
// store. Every result that rests on it must report bad, and call confirm before it becomes final.
type badDisk struct {
	vfs.FS
	bad map[string]int64 // by file, the offset of the first unreadable page

	doubted  map[extent]uint32 // checksums of the reads that gave zeros or corrupt records
	unsteady error             // set once two reads of an extent have differed
}

// extent is a range of a file.
type extent struct {
	name string
	off  int64
	n    int
}

func newBadDisk(fsys vfs.FS) *badDisk {
	return &badDisk{FS: cmp.Or(fsys, vfs.OS), bad: map[string]int64{}, doubted: map[extent]uint32{}}
}

// confirm repeats the doubted reads past the page cache, and forgets them. It returns an error if one gives other bytes
// now: the data was not gone, only unreadable for a while.
func (d *badDisk) confirm() error {
	inOrder := func(a, b extent) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.off, b.off))
	}
	for _, x := range slices.Repeat(slices.SortedFunc(maps.Keys(d.doubted), inOrder), evidence.Reads-1) {
		b, err := d.readRange(x, true)
		if err != nil {
			return err
		}
		d.note(x, b)
	}
	clear(d.doubted)
	return d.unsteady
}

// showsData returns an error if a directory has files, and all of them read as zeros or not at all. That is a disk which
// fails as a whole, so reads that agree with each other prove nothing. The holes of sparse files do not count: no
// disk has their bytes.
func (d *badDisk) showsData(dir string) error {
	entries, err := disk.ReadDirOrNone(d, dir)
	probe := newBadDisk(d.FS)
	for _, e := range entries {
		for x := (extent{name: path.Join(dir, e.Name()), n: readAhead}); !e.IsDir(); x.off += readAhead {
			x.off = d.afterHole(x.name, x.off)
			b, failed := probe.readRange(x, true)
			if failed != nil || !allZero(b) {
				return failed
			}
			if len(b) == 0 {
				break
			}
			err = fmt.Errorf("%s: %w", dir, errOnlyZeros)
		}
	}
	if len(probe.bad) > 0 {
		return fmt.Errorf("no file in %s can be read: %w: check the disk, and run the command again", dir, vfs.ErrIO)
	}
	return err
}

// afterHole is [nextData] for a file that is not open. It returns off after an error, which the next read reports.
func (d *badDisk) afterHole(name string, off int64) int64 {
	f, err := d.FS.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return off
	}
	defer func() { _ = f.Close() }() // read only
	info, err := f.Stat()
	if err != nil {
		return off
	}
	return nextData(f, off, info.Size())
}

var errOnlyZeros = errors.New("all files read as zeros")

// note records that a read of x gave b.
func (d *badDisk) note(x extent, b []byte) {
	sum := disk.Sum(b)
	if was, seen := d.doubted[x]; seen && was != sum {
		d.unsteady = fmt.Errorf("two reads of %s at %d gave different bytes: check the disk, and run the command again", x.name, x.off)
	}
	d.doubted[x] = sum
}

// readRange returns the bytes of x that its file has.
func (d *badDisk) readRange(x extent, uncached bool) ([]byte, error) {
	f, err := d.OpenFile(x.name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	if uncached {
		_ = f.DropCache(x.off, int64(x.n)) // at worst the cache responds
	}
	b := make([]byte, x.n)
	n, err := f.ReadAt(b, x.off)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], errors.Join(err, f.Close())
}

// OpenFile implements [vfs.FS].
func (d *badDisk) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return badFile{f, d, name}, nil
}

// files returns the names of the files with unreadable pages so far.
func (d *badDisk) files() []string {
	return slices.Sorted(maps.Keys(d.bad))
}

// err returns an error if a page was unreadable.
func (d *badDisk) err() error {
	if len(d.bad) == 0 {
		return nil
	}
	name := d.files()[0]
	return fmt.Errorf("read %s at %d: %w: 'mqadmin store repair' copies the readable part", name, d.bad[name], vfs.ErrIO)
}

type badFile struct {
	vfs.File
	disk *badDisk
	name string
}

// ReadAt implements [io.ReaderAt]. Its errors are [io.EOF] at the true end of the file, or an [*os.PathError].
func (f badFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.readAround(b, off)
	if err != nil && !errors.Is(err, io.EOF) {
		if !errors.As(err, new(*os.PathError)) {
			err = &os.PathError{Op: "read", Path: f.name, Err: err}
		}
		return n, err
	}
	for page := range slices.Chunk(b[:n], disk.PageBytes) {
		if allZero(page) {
			f.doubt(b[:n], off)
			break
		}
	}
	return n, err
}

// doubt marks the bytes b, which were read at off, for [badDisk.confirm].
func (f badFile) doubt(b []byte, off int64) {
	if len(b) > 0 {
		f.disk.note(extent{f.name, off, len(b)}, b)
	}
}

// readFull continues a read that ends before the file does.
func (f badFile) readFull(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	if n == len(b) || err != nil && !errors.Is(err, io.EOF) {
		return n, err
	}
	st, err := f.Stat()
	switch {
	case err != nil:
		return n, err
	case off+int64(n) >= st.Size():
		return n, io.EOF
	case n == 0:
		return 0, io.ErrUnexpectedEOF
	}
	more, err := f.readFull(b[n:], off+int64(n))
	return n + more, err
}

// readAround reads zeros in place of unreadable pages.
func (f badFile) readAround(b []byte, off int64) (int, error) {
	n, err := f.readFull(b, off)
	if !errors.Is(err, vfs.ErrIO) {
		return n, err
	}
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}

	end := min(off+int64(len(b)), st.Size())
	for at := off; at < end; {
		page := b[at-off : min(end, at-at%disk.PageBytes+disk.PageBytes)-off]
		_, err := f.readFull(page, at)
		switch {
		case errors.Is(err, vfs.ErrIO):
			clear(page)
			f.doubt(page, at)
			if first, known := f.disk.bad[f.name]; !known || at < first {
				f.disk.bad[f.name] = at
			}
		case err != nil && !errors.Is(err, io.EOF):
			return int(at - off), err
		}
		at += int64(len(page))
	}
	if n = int(max(end-off, 0)); n < len(b) {
		return n, io.EOF
	}
	return n, nil
}
