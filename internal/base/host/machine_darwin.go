package host

import "golang.org/x/sys/unix"

// Memory returns the bytes of memory of this machine, 0 if they are not known.
func Memory() int64 {
	n, _ := unix.SysctlUint64("hw.memsize") // 0 after an error
	return int64(n)
}

// BootID identifies the current boot of this machine, or is "" if the system has no such id.
func BootID() string {
	id, _ := unix.Sysctl("kern.bootsessionuuid") // empty after an error
	return id
}
