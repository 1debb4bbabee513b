package vfstest

import (
	"os"

	"rmq/internal/base/vfs"
)

// heapView has only the bytes that were loaded, so a reader that skips Load finds zeros.
type heapView struct {
	f     *heapFile
	off   int64
	bytes []byte
	free  func() error
}

func (f *heapFile) View(off, n int64) (vfs.View, error) {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if err := f.use("read", false); err != nil {
		return nil, err
	}
	// As with a real view, the memory costs nothing before its use, and faults after Close.
	b, free, err := vfs.Anonymous(int(n))
	if err != nil {
		return nil, &os.PathError{Op: "mmap", Path: f.name, Err: err}
	}
	return &heapView{f: f, off: off, bytes: b, free: free}, nil
}

func (v *heapView) Bytes() []byte       { return v.bytes }
func (v *heapView) Resident(int64) bool { return false }

func (v *heapView) Request([]vfs.Extent) {}
func (v *heapView) Unload(vfs.Extent)    {}
func (v *heapView) Close() error         { return v.free() }

func (v *heapView) Load(extents []vfs.Extent) error {
	for _, e := range extents {
		if _, err := v.f.ReadAt(v.bytes[e.From:e.To], v.off+e.From); err != nil {
			return err
		}
	}
	return nil
}

// faultyView counts each extent that is loaded as a read.
type faultyView struct {
	vfs.View
	x   *faultyFile
	off int64
}

func (x *faultyFile) View(off, n int64) (vfs.View, error) {
	var v vfs.View
	err := x.on(vfs.OpMap, off, n, func() (err error) {
		v, err = x.File.View(off, n)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &faultyView{View: v, x: x, off: off}, nil
}

func (v *faultyView) Stream() bool { return vfs.Stream(v.View) }

func (v *faultyView) Load(extents []vfs.Extent) error {
	for _, e := range extents {
		if _, err := v.x.f.check(v.x.call(vfs.OpRead, v.off+e.From, e.To-e.From)); err != nil {
			return pathErr("read", v.x.Name(), err)
		}
	}
	return v.View.Load(extents)
}
