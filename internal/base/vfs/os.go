package vfs

import (
	"os"
	"path/filepath"
	"time"
	"unsafe"

	"rmq/internal/base/host"
)

// pageBytes is the alignment of direct I/O.
const pageBytes = 4096

// OS is the real file system.
var OS FS = osFS{}

// AlignedBuffer returns n zero bytes whose address is a multiple of 4096, as [ODirect] needs.
func AlignedBuffer(n int) []byte {
	b := make([]byte, n+pageBytes)
	skip := 0
	addr := uintptr(unsafe.Pointer(&b[0]))
	if r := int(addr % pageBytes); r != 0 {
		skip = pageBytes - r
	}
	return b[skip : skip+n : skip+n]
}

type osFS struct{}

func (osFS) Stat(name string) (os.FileInfo, error) {
	return os.Stat(name)
}

func (osFS) ReadDir(name string) ([]os.DirEntry, error) {
	return os.ReadDir(name)
}

func (osFS) MkdirAll(name string, perm os.FileMode) error {
	return os.MkdirAll(name, perm)
}

func (osFS) Remove(name string) error {
	return os.Remove(name)
}

func (osFS) RemoveAll(name string) error {
	return host.RemoveAll(name)
}

func (osFS) Chtimes(name string, mtime time.Time) error {
	return os.Chtimes(name, mtime, mtime)
}

// ToSlash gives paths of this system the slashes that an [FS] takes.
func ToSlash(paths ...*string) {
	for _, p := range paths {
		*p = filepath.ToSlash(*p)
	}
}
