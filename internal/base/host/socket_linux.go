package host

import (
	"net"

	"golang.org/x/sys/unix"
)

// control calls f with the descriptor of conn, unless that is closed. Socket options fail only then.
func control(conn *net.TCPConn, f func(fd int)) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}

// LimitUnsent makes a socket take no more while it has so many bytes that it could not send yet. Bytes in flight do not count.
func LimitUnsent(conn *net.TCPConn, bytes int) {
	control(conn, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) })
}

// Acknowledged returns the bytes that the peer's kernel has received so far, 0 if that is not known.
func Acknowledged(conn *net.TCPConn) (bytes int64) {
	control(conn, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			bytes = int64(info.Bytes_acked)
		}
	})
	return bytes
}

// Unread returns the memory of the bytes that have arrived and are not read yet, 0 if that is not known.
func Unread(conn *net.TCPConn) (bytes int64) {
	control(conn, func(fd int) {
		n, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MEMINFO) // its first member
		bytes = int64(n)
	})
	return bytes
}

// FixReceiveBuffer sets the memory for bytes that are not read yet. It is at least that of two segments, or the sender would stall.
func FixReceiveBuffer(conn *net.TCPConn, bytes int) {
	control(conn, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			bytes = max(bytes, 2*int(info.Advmss))
		}
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, bytes/2) // the kernel doubles it
	})
}

// FreeReceiveBuffer lets the kernel size the buffer again, from bytes on. Before Linux 5.14 it gets as large as net.core.rmem_max allows.
func FreeReceiveBuffer(conn *net.TCPConn, bytes int) {
	control(conn, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, bytes/2)
		if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK, 0) != nil {
			_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 4<<20)
		}
	})
}
