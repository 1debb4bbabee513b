//go:build sweep

package sweep

import (
	"bytes"
	"io"
	"os"
	"strings"

	"rmq/internal/base/vfs"
)

// bucketDir is where every node mounts the bucket. A directory stands in for S3, whose sockets would stop the virtual clock.
const bucketDir = "/bucket"

// disk is the file system of a node, with the bucket mounted. Every read passes the injector.
type disk struct {
	vfs.FS
	bucket vfs.FS
	node   string
	in     *injector
}

func (d *disk) at(name string) vfs.FS {
	if strings.HasPrefix(name, bucketDir) {
		return d.bucket
	}
	return d.FS
}

func (d *disk) MkdirAll(name string, perm os.FileMode) error { return d.at(name).MkdirAll(name, perm) }
func (d *disk) Remove(name string) error                     { return d.at(name).Remove(name) }
func (d *disk) Rename(from, to string) error                 { return d.at(from).Rename(from, to) }
func (d *disk) SyncDir(name string) error                    { return d.at(name).SyncDir(name) }

// check returns the fault of a call that returns no bytes.
func (d *disk) check(call, name string) error {
	_, err := d.in.inject(d.node, call, name, false)
	return err
}

func (d *disk) Stat(name string) (os.FileInfo, error) {
	if err := d.check("stat", name); err != nil {
		return nil, err
	}
	return d.at(name).Stat(name)
}

func (d *disk) ReadDir(name string) ([]os.DirEntry, error) {
	if err := d.check("list", name); err != nil {
		return nil, err
	}
	return d.at(name).ReadDir(name)
}

func (d *disk) Usage(name string) (vfs.Usage, error) {
	if err := d.check("usage", name); err != nil {
		return vfs.Usage{}, err
	}
	return d.FS.Usage(name)
}

func (d *disk) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	if flag&(os.O_WRONLY|os.O_TRUNC|os.O_EXCL) == 0 {
		if err := d.check("open", name); err != nil {
			return nil, err
		}
	}
	f, err := d.at(name).OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &file{f, d}, nil
}

// spoil applies the fault of a read to its bytes, and returns how many of them the read delivers.
func (d *disk) spoil(call, name string, b []byte) (n int, err error) {
	k, err := d.in.inject(d.node, call, name, bytes.Count(b, []byte{0}) < len(b))
	switch k {
	case short:
		n = len(bytes.TrimRight(b, "\x00")) / 2
		clear(b[n:])
		return n, io.EOF
	case zeros:
		clear(b)
	case ioError, timeout:
		return 0, err
	}
	return len(b), nil
}

type file struct {
	vfs.File
	d *disk
}

func (f *file) Stat() (os.FileInfo, error) {
	if err := f.d.check("stat", f.Name()); err != nil {
		return nil, err
	}
	return f.File.Stat()
}

func (f *file) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	if delivered, err := f.d.spoil("read", f.Name(), b[:n]); err != nil {
		clear(b[delivered:n])
		return delivered, err
	}
	return n, err
}
