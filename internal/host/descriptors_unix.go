//go:build unix

package host

import (
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// A quarter of the descriptors of the process, up to maxReserved, are not given to the connections of clients.
const maxReserved = 4096

// CheckDescriptor returns an error if an accepted connection has a descriptor that is reserved for files and for other
// nodes. The kernel hands out the lowest free number, so the reserve is the highest ones, and nothing needs counting.
func CheckDescriptor(conn net.Conn) (err error) {
	tcp, ok := conn.(*net.TCPConn)
	var files unix.Rlimit
	if !ok || unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil {
		return nil // without a known limit there is no reserve
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	reserved := min(files.Cur/4, maxReserved)
	_ = raw.Control(func(fd uintptr) { // a closed connection needs no check
		if uint64(fd) >= files.Cur-reserved {
			err = fmt.Errorf("the process may open %d files, and keeps the last %d for its store and other nodes: "+
				"close connections, or raise LimitNOFILE or ulimit -n", files.Cur, reserved)
		}
	})
	return err
}
