package storetool

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"rmq/internal/vfs"
)

// pageBytes is the unit in which a disk fails to deliver bytes.
const pageBytes = 4096

// badDisk is a file system whose unreadable pages read as zeros, so that one bad sector does not hide the rest of a
// store. Every result that rests on it must report bad.
type badDisk struct {
	vfs.FS
	bad map[string]int64 // by file, the offset of the first unreadable page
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

// ReadAt implements [io.ReaderAt].
func (f badFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	if !errors.Is(err, vfs.ErrIO) {
		return n, err
	}
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}

	end := min(off+int64(len(b)), st.Size())
	for at := off; at < end; {
		page := b[at-off : min(end, at-at%pageBytes+pageBytes)-off]
		_, err := f.File.ReadAt(page, at)
		switch {
		case errors.Is(err, vfs.ErrIO):
			clear(page)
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
