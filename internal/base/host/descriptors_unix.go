//go:build unix

package host

import (
	"fmt"
	"math"
	"net"

	"golang.org/x/sys/unix"
)

// A quarter of the descriptors of the process, up to maxReserved, are not given to the connections of clients.
const maxReserved = 4096

// maxSpare bounds the connections that a server accepts from the reserve.
const maxSpare = 64

// descriptorLimit returns the number of files that the process may open, and the reserve. Both are 0 if unknown.
func descriptorLimit() (limit, reserved int) {
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil {
		return 0, 0
	}
	limit = int(min(files.Cur, math.MaxInt32))
	return limit, min(limit/4, maxReserved)
}

// CheckDescriptor returns an error if an accepted connection has a descriptor that is reserved for files and for other
// nodes. The kernel hands out the lowest free number, so the reserve is the highest ones, and nothing needs counting.
func CheckDescriptor(conn net.Conn) error {
	_, err := SpareDescriptors(conn)
	return err
}

// SpareDescriptors is CheckDescriptor, and with an error also returns how many such connections a server may keep for
// nodes and tools. That is 0 in the upper half of the reserve.
func SpareDescriptors(conn net.Conn) (spare int, err error) {
	tcp, ok := conn.(*net.TCPConn)
	limit, reserved := descriptorLimit()
	if !ok || limit == 0 {
		return 0, nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0, err
	}
	_ = raw.Control(func(fd uintptr) { // a closed connection needs no check
		if int(fd) < limit-reserved {
			return
		}
		err = fmt.Errorf("the process may open %d files, and keeps the last %d for its store and other nodes: "+
			"close connections, or raise LimitNOFILE or ulimit -n", limit, reserved)
		if int(fd) < limit-reserved/2 {
			spare = min(reserved/8, maxSpare)
		}
	})
	return spare, err
}

// DescriptorsUsed returns the number of descriptors below the reserve, and the percentage of them in use, or 0 if that
// is below least. It tests 100 evenly spaced ones: a listing would need a descriptor, and time for each connection.
func DescriptorsUsed(least int) (percent, of int) {
	limit, reserved := descriptorLimit()
	of = limit - reserved
	percent = 100
	for i := int64(100); i > 0; i-- {
		fd := i*int64(of)/100 - 1
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err != nil {
			percent--
		}
		if percent < least {
			return 0, of
		}
	}
	return percent, of
}
