package ha

import (
	"errors"
	"io/fs"

	"rmq/internal/base/vfs"
)

// VerifyFiles checks the epoch file and its copy in a directory that no node has open. It changes nothing, and returns
// the reason for each one that is corrupt, missing or old, by path.
func VerifyFiles(fsys vfs.FS, root string) map[string]error {
	bad := map[string]error{}
	name := recordPath(root)
	r, err := readRecord(fsys, name)
	spare, spareErr := readRecord(fsys, name+copySuffix)
	switch {
	case err == nil && r.Seq > 0 && r.Seq < spare.Seq:
		bad[name] = errors.New("it is older than its copy")
	case err != nil && (!errors.Is(err, fs.ErrNotExist) || !errors.Is(spareErr, fs.ErrNotExist)):
		bad[name] = err
	}
	// An earlier release writes no copy, and a crash may come between the two files of one save.
	switch {
	case spareErr == nil && spare.Seq < r.Seq-1:
		bad[name+copySuffix] = errors.New("it is out of date")
	case spareErr != nil && (r.Seq > 1 || !errors.Is(spareErr, fs.ErrNotExist)):
		bad[name+copySuffix] = spareErr
	}
	return bad
}
