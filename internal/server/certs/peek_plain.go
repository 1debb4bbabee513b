//go:build !linux || plain

package certs

import (
	"io"
	"net"
)

// peek waits for the first byte of a connection. The connection that it returns begins with that byte.
func peek(conn net.Conn) (byte, net.Conn, error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return 0, nil, err
	}
	return first[0], Unread(conn, first), nil
}

// Unread returns a connection whose reads return head before the bytes of conn.
func Unread(conn net.Conn, head []byte) net.Conn {
	return &unread{conn, head}
}

type unread struct {
	net.Conn
	head []byte
}

func (u *unread) Read(b []byte) (int, error) {
	if len(u.head) == 0 {
		return u.Conn.Read(b)
	}
	n := copy(b, u.head)
	u.head = u.head[n:]
	return n, nil
}
