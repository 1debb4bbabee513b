package vfs

import (
	"errors"
	"io"
	"runtime/debug"
)

// Extent is the bytes [From, To) of a [View] or a [Mapping].
type Extent struct{ From, To int64 }

// View is a read-only mapping of a part of a file. Safe for concurrent use, except for Close.
//
// Go's scheduler does not notice a page fault, so a goroutine that touches a page on the disk blocks its processor.
// Call Load first, and touch the bytes only inside [CatchFault].
type View interface {
	Bytes() []byte
	// Resident reports whether the page at off is known to be in memory.
	Resident(off int64) bool
	// Request starts to read the pages of all extents, and no others.
	Request(extents []Extent)
	// Load waits, in a system call, until the pages of all extents are in memory.
	Load(extents []Extent) error
	// Unload removes pages from the page tables, so that [File.DropCache] can release them.
	Unload(e Extent)
	io.Closer
}

// Stream has each Load of v read ahead by itself, for a reader that needs most of the bytes. The kernel then takes large folios, which
// cost a sixth of the CPU time of Request. It reports whether v can.
func Stream(v View) bool {
	s, ok := v.(interface{ Stream() bool })
	return ok && s.Stream()
}

// ErrFault means that a mapped page has a bad sector, or is beyond the end of its file.
var ErrFault = errors.New("a mapped page is unreadable")

// CatchFault calls f. If f touches an unreadable page, it ends there as in a panic, and the result is [ErrFault].
func CatchFault(f func()) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch p := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }: // the error of a nil pointer has no address
			err = ErrFault
		default:
			panic(p)
		}
	}()
	f()
	return nil
}

// CopyInOrder is copy for a mapping of a file: a kill leaves a prefix of src there. On some processors copy stores the
// first bytes last, and recovery would take that hole before sound records for corruption.
func CopyInOrder(dst, src []byte) int {
	copy(dst, src[:min(len(src), 64)])
	return copy(dst, src)
}
