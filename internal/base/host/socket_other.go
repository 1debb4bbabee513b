//go:build !linux

package host

import "net"

// LimitUnsent does nothing: only Linux charges the buffers of sockets to a process.
func LimitUnsent(*net.TCPConn, int) {}

// Acknowledged returns 0: it is not known.
func Acknowledged(*net.TCPConn) int64 { return 0 }

// Unread returns 0: it is not known.
func Unread(*net.TCPConn) int64 { return 0 }

// FixReceiveBuffer does nothing: only Linux charges sockets to a limit.
func FixReceiveBuffer(*net.TCPConn, int) {}

// FreeReceiveBuffer does nothing.
func FreeReceiveBuffer(*net.TCPConn, int) {}
