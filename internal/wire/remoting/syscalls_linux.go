//go:build !race && !plain

package remoting

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// A socket never blocks, so its calls go past the scheduler. Announced to it, each would wake the runtime's monitor thread, which
// takes the processor from a call that lasts 20 µs and wakes another thread for it.

func sysRead(fd int, b []byte) (int, error) {
	return transferred(unix.RawSyscall(unix.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b))))
}

func sysWrite(fd int, b []byte) (int, error) {
	return transferred(unix.RawSyscall(unix.SYS_WRITE, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b))))
}

// sysWritev writes up to maxGather buffers.
func sysWritev(fd int, bufs [][]byte) (int, error) {
	var iov [maxGather]unix.Iovec
	for i, b := range bufs {
		iov[i].Base = unsafe.SliceData(b)
		iov[i].SetLen(len(b))
	}
	return transferred(unix.RawSyscall(unix.SYS_WRITEV, uintptr(fd), uintptr(unsafe.Pointer(&iov)), uintptr(len(bufs))))
}

func transferred(n, _ uintptr, errno unix.Errno) (int, error) {
	if errno != 0 {
		return -1, errno
	}
	return int(n), nil
}
