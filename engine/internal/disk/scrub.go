package disk

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"rmq/internal/base/vfs"
)

// ScrubBytes is the most that a Scrub reads at once, in bytes.
const ScrubBytes = 256 << 10

// Scrub is one pass over the files of queues and index, past the page cache.
type Scrub struct {
	fs       vfs.FS
	pace     func(bytes int) error
	Buf      []byte
	Repaired int
	stopped  error // of pace
}

// Ended returns the reason for which the pass must end, or nil.
func (sc *Scrub) Ended(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return sc.stopped
}

// Paced counts bytes that were read.
func (sc *Scrub) Paced(n int) error {
	if sc.stopped == nil {
		sc.stopped = sc.pace(n)
	}
	return sc.stopped
}

// Read is ReadNow at the pace of the scrubber.
func (sc *Scrub) Read(name string, size, off int64, n int) ([]byte, error) {
	b, err := sc.ReadNow(name, size, off, n)
	if err != nil {
		return nil, err
	}
	return b, sc.Paced(n)
}

// ReadNow returns n bytes at off of the file with this name and size, from the disk if the file system allows it. They are
// valid until the next call. It opens the file by name, because an open file outlives its deletion.
func (sc *Scrub) ReadNow(name string, size, off int64, n int) ([]byte, error) {
	f, err := sc.fs.OpenFile(name, os.O_RDONLY|vfs.ODirect, 0)
	if err != nil && !IsUnreadable(err) {
		f, err = sc.fs.OpenFile(name, os.O_RDONLY, 0)
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it is only read
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if st.Size() != size {
		return nil, errFileSize
	}

	skip := int(off % PageBytes)
	b := sc.Buf[:(skip+n+PageBytes-1)/PageBytes*PageBytes]
	got, err := f.ReadAt(b, off-int64(skip))
	if got < skip+n {
		return nil, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	return b[skip : skip+n], nil
}

var errFileSize = errors.New("the file has the wrong size")

// IsMissingData reports whether an error of ReadNow is corruption.
func IsMissingData(err error) bool {
	return IsUnreadable(err) || errors.Is(err, errFileSize)
}

// NewScrub begins a pass. pace is called with the bytes that were read, while no lock is held; its error ends the pass.
func NewScrub(fsys vfs.FS, pace func(bytes int) error) *Scrub {
	return &Scrub{fs: fsys, pace: pace, Buf: vfs.AlignedBuffer(ScrubBytes + 2*PageBytes)}
}
