//go:build !plain

package vfs

import (
	"io"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

type osDirect struct{ *osFile }

// Direct opens the descriptor again, because the name may belong to another file by now.
func (f *osFile) Direct() (DirectFile, error) {
	d := &osFile{name: f.name}
	err := f.call("open", func(fd int) (err error) {
		d.fd, err = unix.Open("/proc/self/fd/"+strconv.Itoa(fd), os.O_WRONLY|ODirect|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return nil, err
	}
	d.refs.Store(1)
	return osDirect{d}, nil
}

func (d osDirect) WritePages(p []byte, off int64, durable bool) error {
	if !durable {
		_, err := d.WriteAt(p, off)
		return err
	}
	return d.call("write", func(fd int) error {
		for len(p) > 0 {
			n, err := unix.Pwritev2(fd, [][]byte{p}, off, unix.RWF_DSYNC)
			switch {
			case err != nil:
				return err
			case n == 0:
				return io.ErrShortWrite
			}
			p = p[n:]
			off += int64(n)
		}
		return nil
	})
}
