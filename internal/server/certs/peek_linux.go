//go:build !plain

package certs

import (
	"errors"
	"fmt"
	"io"
	"net"

	"golang.org/x/sys/unix"
)

// peek waits for the first byte of a connection and leaves it there. It returns conn itself, which loses no speed.
func peek(conn net.Conn) (byte, net.Conn, error) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0, nil, fmt.Errorf("%T is no TCP connection", conn)
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0, nil, err
	}

	// raw.Read waits for the socket and calls the function again for as long as that returns false.
	var b [1]byte
	var n int
	var readErr error
	err = raw.Read(func(fd uintptr) bool {
		for {
			n, _, readErr = unix.Recvfrom(int(fd), b[:], unix.MSG_PEEK)
			if !errors.Is(readErr, unix.EINTR) {
				return !errors.Is(readErr, unix.EAGAIN)
			}
		}
	})
	switch {
	case err != nil:
		return 0, nil, err
	case readErr != nil:
		return 0, nil, readErr
	case n == 0:
		return 0, nil, io.EOF
	}
	return b[0], conn, nil
}
