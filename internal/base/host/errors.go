package host

import (
	"errors"
	"runtime"
	"syscall"
)

// Winsock's numbers. The constants of package syscall with the Unix names never match an error of Windows.
const (
	wsaAccess      syscall.Errno = 10013
	wsaAddrInUse   syscall.Errno = 10048
	wsaConnAborted syscall.Errno = 10053
	wsaConnReset   syscall.Errno = 10054
	wsaConnRefused syscall.Errno = 10061
)

// IsAddrInUse reports whether listening failed because another socket has the port.
func IsAddrInUse(err error) bool {
	return errors.Is(err, syscall.EADDRINUSE) || isWinsock(err, wsaAddrInUse)
}

// IsPortForbidden reports whether listening failed because this user may not open the port.
func IsPortForbidden(err error) bool {
	return errors.Is(err, syscall.EACCES) || isWinsock(err, wsaAccess)
}

// IsRefused reports whether a dial failed because nothing listens at the address.
func IsRefused(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || isWinsock(err, wsaConnRefused)
}

// IsReset reports whether the peer has reset the connection.
func IsReset(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || isWinsock(err, wsaConnReset) || isWinsock(err, wsaConnAborted)
}

func isWinsock(err error, code syscall.Errno) bool {
	return runtime.GOOS == "windows" && errors.Is(err, code)
}
