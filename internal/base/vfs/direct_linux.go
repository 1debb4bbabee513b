//go:build !plain

package vfs

import (
	"fmt"
	"io"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

type osDirect struct{ *osFile }

// openFd is open(2). It rejects [ODirect] with EINVAL where whole pages are not aligned, because each read and write would fail.
func openFd(name string, flag int, perm uint32) (int, error) {
	fd, err := unix.Open(name, flag|unix.O_CLOEXEC, perm)
	if err != nil || flag&ODirect == 0 {
		return fd, err
	}
	var st unix.Statx_t
	_ = unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st) // before Linux 6.1 the figures stay 0
	if need := max(st.Dio_offset_align, st.Dio_mem_align); need > pageBytes {
		_ = unix.Close(fd) // nothing was written
		return -1, fmt.Errorf("its sectors have %d bytes, the limit is %d: %w", need, pageBytes, unix.EINVAL)
	}
	return fd, nil
}

// Direct opens the descriptor again, because the name may belong to another file by now.
func (f *osFile) Direct() (DirectFile, error) {
	d := &osFile{name: f.name}
	err := f.call("open", func(fd int) (err error) {
		d.fd, err = openFd("/proc/self/fd/"+strconv.Itoa(fd), os.O_WRONLY|ODirect, 0)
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
