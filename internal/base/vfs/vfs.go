// Package vfs is the file system that everything which stores bytes goes through.
//
// [OS] is the real one. [Watched] wraps it and reports calls that do not return.
// On Linux, OS uses the calls that only Linux has (os_linux.go). Other systems, and Linux with the build tag plain, get
// one that is built on package os (plain.go).
// Package vfstest has the kinds for tests, and tests all kinds side by side.
package vfs

import (
	"io"
	"os"
	"path"
	"syscall"
	"time"
)

// ErrIO is the error of an operation when the disk itself has failed.
var ErrIO error = syscall.EIO

// The modes of new files and directories. Other users of the host get no rights, since a directory that somebody else has made may
// let them in. The group reads, for backups and Kubernetes' fsGroup.
const (
	FileMode = 0o640
	DirMode  = 0o750
)

// FS opens, names and removes files. Paths are slash-separated and used as given.
// Errors are [*os.PathError] or [*os.LinkError] wrapping a syscall.Errno, so that
// errors.Is(err, os.ErrNotExist) and errors.Is(err, syscall.ENOSPC) work on every kind.
// Safe for concurrent use.
type FS interface {
	// OpenFile opens name with the os.O_* flags and, where the kind offers it, [ODirect].
	OpenFile(name string, flag int, perm os.FileMode) (File, error)
	Stat(name string) (os.FileInfo, error)
	ReadDir(name string) ([]os.DirEntry, error)
	MkdirAll(name string, perm os.FileMode) error
	Remove(name string) error
	RemoveAll(name string) error
	Rename(from, to string) error
	Chtimes(name string, mtime time.Time) error
	// SyncDir makes the entries of directory name durable.
	SyncDir(name string) error
	// SyncFS makes directory name and everything below it on its file system durable. On Linux that is one syncfs.
	SyncFS(name string) error
	// Usage reports the space of the file system that holds name.
	Usage(name string) (Usage, error)
	// Lock takes an exclusive lock on name without waiting. A lock held elsewhere, in this process or
	// another, is a [*LockedError]. Closing the result gives it back.
	//
	// A directory is locked with flock, which leaves no file in it. Anything else is a lock
	// file, created if needed: an fcntl record lock on byte 0, as Java takes it, and the four bytes
	// "lock" as content, as Apache leaves them. The kernel drops that lock when any other descriptor
	// of the file is closed in this process, so no other code may open it.
	Lock(name string) (io.Closer, error)
}

// File is one open file. Concurrent ReadAt and WriteAt calls are safe.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// WritevAt writes the buffers one after the other, beginning at off, as a single call where
	// the system allows it, and returns the bytes written. A short count comes with an error.
	WritevAt(bufs [][]byte, off int64) (int, error)
	Name() string
	Stat() (os.FileInfo, error)
	Truncate(size int64) error
	// Allocate reserves blocks for [off, off+n) and grows the file to cover them; the bytes read as zeros.
	Allocate(off, n int64) error
	// Sync is fsync: contents and metadata.
	Sync() error
	// SyncData is fdatasync: contents, and only the metadata needed to read them back.
	SyncData() error
	// StartWriteback starts write-back of [off, off+n). It promises nothing about durability.
	StartWriteback(off, n int64) error
	// DropCache advises that [off, off+n) will not be read soon.
	DropCache(off, n int64) error
	// Map maps [0, n) shared, read-only or writable. Kinds without mappings return errors.ErrUnsupported.
	Map(n int64, writable bool) (Mapping, error)
	// View maps [off, off+n) for reading; off is a multiple of the page size. Its errors are those of Map.
	View(off, n int64) (View, error)
	// Direct opens the file once more, for writes past the page cache.
	Direct() (DirectFile, error)
	// Fd is the descriptor, and whether there is one.
	Fd() (uintptr, bool)
}

// DirectFile writes past the page cache.
type DirectFile interface {
	// WritePages writes whole pages from an [AlignedBuffer]. With durable these pages, and no others, survive a power
	// cut when it returns. Otherwise they need a sync of the file.
	WritePages(p []byte, off int64, durable bool) error
	io.Closer
}

// Advice describes the use of a part of a mapping. It changes no byte, and may be ignored.
type Advice int

// The kinds of advice.
const (
	SmallPages Advice = iota // a fault brings one page
	HugePages                // a fault brings a huge page
	WillRead                 // start to read the pages
	WillWrite                // make them writable now, and so dirty
	Unused                   // remove them from the page tables
)

// Mapping is a shared mapping of a file. Bytes must not be touched after Close.
type Mapping interface {
	Bytes() []byte
	// Sync flushes the page-aligned range that covers [off, off+n) with msync.
	Sync(off, n int64) error
	Advise(e Extent, a Advice)
	io.Closer
}

// Usage is the space of a file system, in bytes.
type Usage struct {
	Total int64
	Free  int64
	Avail int64 // the part of Free that an ordinary user may take
	// Type is the statfs magic, 0 where unknown; [Tmpfs] is the one that matters.
	Type int64
	// NoInodes is set if no file can be created, whatever Avail is.
	NoInodes bool
}

// UsageNear returns the usage of the disk of name, which need not exist, or zeros. It is for the text of an error.
func UsageNear(fsys FS, name string) Usage {
	for {
		u, err := fsys.Usage(name)
		if !os.IsNotExist(err) || path.Dir(name) == name {
			return u
		}
		name = path.Dir(name)
	}
}

// Tmpfs is the statfs type of a file system that lives in memory.
const Tmpfs = 0x01021994

// LockedError means that another owner holds a lock file.
type LockedError struct {
	Path string
	PID  int // of the holder, 0 where unknown
}
