//go:build !plain

package borrow

import (
	"cmp"
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// maxVector is IOV_MAX.
const maxVector = 1024

// write gathers bufs straight into a TCP socket, whenever that has room.
func write(conn net.Conn, bufs *net.Buffers, use func(func()) error) error {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return writeCopies(conn, bufs, use)
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var useErr, writeErr error
	err = raw.Write(func(fd uintptr) (done bool) {
		useErr = use(func() { writeErr = writeReady(int(fd), bufs) })
		return useErr != nil || !errors.Is(writeErr, unix.EAGAIN)
	})
	return cmp.Or(err, useErr, os.NewSyscallError("writev", writeErr))
}

// writeReady writes and removes the front of bufs until nothing is left, or the socket is full.
func writeReady(fd int, bufs *net.Buffers) error {
	for len(*bufs) > 0 {
		n, err := unix.Writev(fd, (*bufs)[:min(len(*bufs), maxVector)])
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return err
		}
		for len(*bufs) > 0 && n >= len((*bufs)[0]) {
			n -= len((*bufs)[0])
			*bufs = (*bufs)[1:]
		}
		if n > 0 {
			(*bufs)[0] = (*bufs)[0][n:]
		}
	}
	return nil
}
