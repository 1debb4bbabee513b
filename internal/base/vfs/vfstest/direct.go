package vfstest

import (
	"errors"
	"syscall"

	"rmq/internal/base/vfs"
)

// heapDirect writes into the drive's cache, which a power cut treats like the page cache.
type heapDirect struct{ *heapFile }

func (f *heapFile) Direct() (vfs.DirectFile, error) {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if err := f.use("open", true); err != nil {
		return nil, err
	}
	d := &heapFile{h: f.h, n: f.n, name: f.name, writable: true, direct: true}
	f.n.opens++
	f.h.handles[d] = struct{}{}
	return heapDirect{d}, nil
}

// WritePages makes only its own pages durable, as a drive with forced unit access does.
func (d heapDirect) WritePages(p []byte, off int64, durable bool) error {
	d.h.mu.Lock()
	defer d.h.mu.Unlock()
	if off%pageBytes != 0 || len(p)%pageBytes != 0 {
		return pathErr("write", d.name, syscall.EINVAL)
	}
	if _, err := d.write(p, off); err != nil || !durable {
		return err
	}
	end := off + int64(len(p))
	for i := off / pageBytes; i*pageBytes < end; i++ {
		d.n.keep(i)
		delete(d.n.own, i)
	}
	d.n.syncBuf(off, min(end, int64(len(d.n.buf))))
	return nil
}

// faultyDirect counts a durable write as a write and a sync.
type faultyDirect struct {
	vfs.DirectFile
	x *faultyFile
}

func (x *faultyFile) Direct() (vfs.DirectFile, error) {
	var d vfs.DirectFile
	err := x.on(vfs.OpOpen, 0, 0, func() (err error) {
		d, err = x.File.Direct()
		return err
	})
	if err != nil {
		return nil, err
	}
	return faultyDirect{d, x}, nil
}

func (d faultyDirect) WritePages(p []byte, off int64, durable bool) error {
	n := int64(len(p))
	if short, err := d.x.f.check(d.x.call(vfs.OpWrite, off, n)); err != nil {
		_, inner := d.x.File.WriteAt(p[:min(short, len(p))], off)
		return errors.Join(pathErr("write", d.x.Name(), err), inner)
	}
	// The bytes are on their way before they are durable, so that a power cut at the sync can tear them.
	if err := d.DirectFile.WritePages(p, off, false); err != nil || !durable {
		return err
	}
	return d.x.sync(off, n, func() error { return d.DirectFile.WritePages(p, off, true) })
}
