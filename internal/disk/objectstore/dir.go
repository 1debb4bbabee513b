package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"strings"

	"rmq/internal/base/vfs"
)

// Dir is a [Bucket] with a file for each object.
type Dir struct {
	FS   vfs.FS
	Root string
}

func (d Dir) String() string { return d.Root }

// Put implements [Bucket]. A crash may leave KEY.tmp, which is listed like any object.
func (d Dir) Put(ctx context.Context, key string, body Body) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	name := path.Join(d.Root, key)
	if err := d.makeDir(path.Dir(name)); err != nil {
		return err
	}
	tmp := name + ".tmp"
	f, err := d.FS.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(io.NewOffsetWriter(f, 0), body.Open(), make([]byte, 256<<10))
	if err == nil {
		err = f.Sync()
	}
	_ = f.DropCache(0, 0) // only advice: the page cache is better spent on the log
	if err = errors.Join(err, f.Close()); err != nil {
		_ = d.FS.Remove(tmp) // the first error tells more
		return err
	}
	if err := d.FS.Rename(tmp, name); err != nil {
		return err
	}
	return d.FS.SyncDir(path.Dir(name))
}

// makeDir creates a directory and its parents so that they survive a power cut.
func (d Dir) makeDir(dir string) error {
	parent := path.Dir(dir)
	if _, err := d.FS.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := d.makeDir(parent); err != nil {
		return err
	}
	if err := d.FS.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return d.FS.SyncDir(parent)
}

// Get implements [Bucket].
func (d Dir) Get(_ context.Context, key string, off, n int64) (io.ReadCloser, error) {
	name := path.Join(d.Root, key)
	f, err := d.FS.OpenFile(name, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, cmp.Or(d.checkMounted(key), fmt.Errorf("%s: %w", name, ErrNotFound))
	}
	if err != nil {
		return nil, err
	}
	if n == 0 {
		st, err := f.Stat()
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		n = st.Size()
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, off, n), f}, nil
}

// checkMounted fails unless the top directory of key exists. Delete never removes a directory.
func (d Dir) checkMounted(key string) error {
	top, _, _ := strings.Cut(path.Dir(key), "/")
	dir := path.Join(d.Root, top)
	_, err := d.FS.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w", dir, ErrNoDirectory)
	}
	return err
}

// List implements [Bucket].
func (d Dir) List(_ context.Context, dir string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		d.walk(path.Clean(dir), yield)
	}
}

// walk yields the files below dir, and reports whether the listing goes on.
func (d Dir) walk(dir string, yield func(Object, error) bool) bool {
	entries, err := d.FS.ReadDir(path.Join(d.Root, dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		yield(Object{}, err)
		return false
	}
	for _, e := range entries {
		key := path.Join(dir, e.Name())
		if e.IsDir() {
			if !d.walk(key, yield) {
				return false
			}
			continue
		}
		switch info, err := e.Info(); {
		case errors.Is(err, fs.ErrNotExist): // deleted meanwhile
		case err != nil:
			yield(Object{}, err)
			return false
		case !yield(Object{Key: key, Size: info.Size(), Modified: info.ModTime()}, nil):
			return false
		}
	}
	return true
}

// Delete implements [Bucket].
func (d Dir) Delete(_ context.Context, key string) error {
	name := path.Join(d.Root, key)
	err := d.FS.Remove(name)
	if errors.Is(err, fs.ErrNotExist) {
		return d.checkMounted(key)
	}
	if err != nil {
		return err
	}
	return d.FS.SyncDir(path.Dir(name))
}
