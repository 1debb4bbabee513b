//go:build race && !plain

package remoting

import "golang.org/x/sys/unix"

// These calls tell the race detector that a read follows a write.
var (
	sysRead   = unix.Read
	sysWrite  = unix.Write
	sysWritev = unix.Writev
)
