package host

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Memory returns the bytes of memory of this machine, 0 if they are not known.
func Memory() int64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return int64(info.Totalram * uint64(info.Unit))
}

// BootID identifies the current boot of this machine, or is "" if the system has no such id.
// A new id means that the page cache may have been lost.
func BootID() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}
