package lite

import (
	"errors"
	"os"

	"rmq/internal/base/vfs"
)

// Verify checks the snapshot in dir, the directory of an index that is not open, and the links that it leads to. It
// changes nothing.
func Verify(fsys vfs.FS, dir string) error {
	x := &Index{o: Options{FS: fsys, Dir: dir}}
	t, p, err := x.readSnapshot()
	if errors.Is(err, os.ErrNotExist) {
		return nil // a start makes the index from the log
	}
	if err != nil {
		return err
	}

	files := newLinks(fsys, dir, defaultLinksPerFile, p.next)
	files.readOnly = true
	defer func() {
		_ = files.close() // they were only read
	}()
	for i := range t.n {
		e := t.at(i)
		for at := e.last; at != none; {
			l, err := files.at(e.id, at)
			// Retention removes the files that are full.
			if errors.Is(err, os.ErrNotExist) && at < p.next-p.next%files.perFile {
				break
			}
			if err != nil {
				return err
			}
			at = l.prev
		}
	}
	return nil
}
