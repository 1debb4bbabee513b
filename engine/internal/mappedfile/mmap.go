package mappedfile

import (
	"runtime"

	"rmq/internal/base/vfs"
)

const (
	// populateBytes are prepared at once. It is the size of a huge page.
	populateBytes = 2 << 20
	// For a write of fewer than manyPages, write-back costs less than a call that unmaps them.
	manyPages = 4
)

// Mmap copies into a shared writable mapping and syncs by fdatasync, as the original broker does. It is tuned for rare
// syncs: huge pages are made writable ahead of the copy, so a sync writes up to 2 MiB more than it must.
func Mmap(f vfs.File, size int64) (Writer, error) {
	return newMapWriter(f, size, false)
}

// MmapSynced is [Mmap] for a sync after each write. It keeps pages small, because the kernel writes a dirty one whole.
func MmapSynced(f vfs.File, size int64) (Writer, error) {
	return newMapWriter(f, size, true)
}

// MmapTouched is [MmapSynced] with every page of the mapping made resident first.
func MmapTouched(f vfs.File, size int64) (Writer, error) {
	w, err := MmapSynced(f, size)
	if err == nil {
		w.(*mapWriter).touch()
	}
	return w, err
}

// mapWriter is the Writer of [Mmap]. Its Close ends the mapping and leaves the file open.
type mapWriter struct {
	pwriter
	m     vfs.Mapping
	small bool       // see MmapSynced
	ready vfs.Extent // prepared for writes, in steps of populateBytes
}

func newMapWriter(f vfs.File, size int64, small bool) (Writer, error) {
	m, err := f.Map(size, true)
	if err != nil {
		return nil, err
	}
	pages := vfs.HugePages
	if small {
		pages = vfs.SmallPages
	}
	m.Advise(vfs.Extent{To: size}, pages)
	return &mapWriter{pwriter: pwriter{f}, m: m, small: small}, nil
}

// touch reads one byte of every page.
func (w *mapWriter) touch() {
	b := w.m.Bytes()
	w.m.Advise(vfs.Extent{To: int64(len(b))}, vfs.WillRead)
	_ = vfs.CatchFault(func() { // the write to that page deals with it
		sum := byte(0)
		for i := 0; i < len(b); i += pageBytes {
			sum += b[i]
		}
		runtime.KeepAlive(sum)
	})
}

func (w *mapWriter) WritevAt(bufs [][]byte, pos int64) error {
	e := vfs.Extent{From: pos, To: pos + bytesOf(bufs)}
	if e.From < w.ready.From || e.To > w.ready.To {
		w.moveTo(e)
	}
	// A wait for the disk belongs in a system call. Go cannot stop a goroutine in a page fault, so the next garbage collection
	// would stop the whole process.
	w.m.Advise(e, vfs.WillWrite)
	if w.small && e.To-e.From >= manyPages*pageBytes {
		defer w.m.Advise(e, vfs.Unused)
	}
	if vfs.CatchFault(func() { copyAll(w.m.Bytes()[pos:], bufs) }) != nil {
		// The file is truncated, or its disk is full or bad. A call either succeeds, or names the cause.
		return w.pwriter.WritevAt(bufs, pos)
	}
	return nil
}

// moveTo prepares the steps that contain e, and unmaps those before it. Write-back would have to protect each page that
// is still mapped, with an interrupt of the other processors.
func (w *mapWriter) moveTo(e vfs.Extent) {
	old := w.ready
	w.ready.From = e.From - e.From%populateBytes
	w.ready.To = min(alignUp(e.To, populateBytes), int64(len(w.m.Bytes())))
	fresh := w.ready
	if old.From <= fresh.From {
		w.m.Advise(vfs.Extent{From: old.From, To: fresh.From}, vfs.Unused)
		fresh.From = max(fresh.From, old.To)
	}
	if w.small {
		// One step further, because the zeros of a filled file come from the disk.
		fresh.To = min(fresh.To+populateBytes, int64(len(w.m.Bytes())))
		w.m.Advise(fresh, vfs.WillRead)
	} else {
		w.m.Advise(fresh, vfs.WillWrite)
	}
}

func (w *mapWriter) Close() error {
	return w.m.Close()
}
