package host

import "net"

// CheckDescriptor returns nil: sockets and files share no limit on Windows.
func CheckDescriptor(net.Conn) error { return nil }
