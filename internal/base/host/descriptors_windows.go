package host

import "net"

// CheckDescriptor returns nil: sockets and files share no limit on Windows.
func CheckDescriptor(net.Conn) error { return nil }

// SpareDescriptors returns no error, like CheckDescriptor.
func SpareDescriptors(net.Conn) (spare int, err error) { return 0, nil }

// DescriptorsUsed returns 0.
func DescriptorsUsed(int) (percent, of int) { return 0, 0 }
