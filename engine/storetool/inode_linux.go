package storetool

import (
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// inode returns the end of a file's name in /proc/locks: ":<inode>".
func inode(st os.FileInfo) (string, bool) {
	sys, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		return "", false
	}
	return ":" + strconv.FormatUint(sys.Ino, 10), true
}

// mayHaveOpen reports whether a process has a file open, or hides its files from this one. Another file system may use
// the same inode number. The device in /proc/locks cannot settle that: on btrfs and overlayfs it is not that of stat.
func mayHaveOpen(pid int, file os.FileInfo) bool {
	dir := filepath.Join("/proc", strconv.Itoa(pid), "fd")
	descriptors, err := os.ReadDir(dir)
	if err != nil {
		return true
	}
	for _, d := range descriptors {
		st, err := os.Stat(filepath.Join(dir, d.Name()))
		if os.IsPermission(err) || err == nil && os.SameFile(st, file) {
			return true
		}
	}
	return false
}
