package vfs

import (
	"os"
	"strconv"
	"time"
)

// LockText is the content of a lock file.
const LockText = "lock"

func (e *LockedError) Error() string {
	if e.PID == 0 {
		return "lock " + e.Path + ": held by another process"
	}
	if e.PID == os.Getpid() {
		return "lock " + e.Path + ": held by this process (pid " + strconv.Itoa(e.PID) + ")"
	}
	return "lock " + e.Path + ": held by process " + strconv.Itoa(e.PID)
}

// NewFileInfo describes a file of an [FS] that cannot get the description from package os.
func NewFileInfo(name string, size int64, mode os.FileMode, mtime time.Time) os.FileInfo {
	return &fileInfo{
		name:  name,
		size:  size,
		mode:  mode,
		mtime: mtime,
	}
}

type fileInfo struct {
	name  string
	size  int64
	mode  os.FileMode
	mtime time.Time
	sys   any
}

func (i *fileInfo) Name() string       { return i.name }
func (i *fileInfo) Size() int64        { return i.size }
func (i *fileInfo) Mode() os.FileMode  { return i.mode }
func (i *fileInfo) ModTime() time.Time { return i.mtime }
func (i *fileInfo) IsDir() bool {
	return i.mode.IsDir()
}
func (i *fileInfo) Sys() any { return i.sys }
