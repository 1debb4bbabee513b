package host

import (
	"net"

	"golang.org/x/sys/unix"
)

// LimitUnsent makes a socket take no more while it has so many bytes that it could not send yet. Bytes in flight do not count.
func LimitUnsent(conn *net.TCPConn, bytes int) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return
	}
	// Both fail only if it is closed.
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
}

// Acknowledged returns the bytes that the peer's kernel has received so far, 0 if that is not known.
func Acknowledged(conn *net.TCPConn) (bytes int64) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // fails only if it is closed
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			bytes = int64(info.Bytes_acked)
		}
	})
	return bytes
}
