//go:build !linux || plain

package borrow

import "net"

func write(conn net.Conn, bufs *net.Buffers, use func(func()) error) error {
	return writeCopies(conn, bufs, use)
}
