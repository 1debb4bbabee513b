package storetool

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"rmq/internal/base/vfs"
)

// lockHolder returns the process that holds the fcntl lock of a store, or 0. It reads the kernel's list and does not
// open the file: if this process held the lock, closing any descriptor of the file would release it.
func lockHolder(fsys vfs.FS, name string) int {
	st, err := fsys.Stat(name)
	if err != nil {
		return 0
	}
	ino, ok := inode(st)
	if !ok {
		return 0
	}
	locks, err := os.ReadFile("/proc/locks")
	if err != nil {
		return 0
	}

	// "1: POSIX  ADVISORY  WRITE 4711 08:01:1234 0 0"
	for line := range bytes.Lines(locks) {
		f := strings.Fields(string(line))
		writeLock := len(f) >= 6 && f[1] == "POSIX" && f[3] == "WRITE"
		if writeLock && strings.HasSuffix(f[5], ino) {
			if pid, err := strconv.Atoi(f[4]); err == nil && mayHaveOpen(pid, st) {
				return pid
			}
		}
	}
	return 0
}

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
