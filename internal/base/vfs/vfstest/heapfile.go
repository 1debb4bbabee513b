package vfstest

import (
	"cmp"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"syscall"

	"rmq/internal/base/vfs"
)

// heapFile is one handle. Its fields are fixed, but for closed, which h.mu guards.
type heapFile struct {
	h        *Heap
	n        *node
	name     string
	readable bool
	writable bool
	direct   bool // opened with vfs.ODirect
	closed   bool
}

func (f *heapFile) Name() string        { return f.name }
func (f *heapFile) Fd() (uintptr, bool) { return 0, false }

// use checks the handle for an operation; write is set if the operation changes the file.
func (f *heapFile) use(op string, write bool) error {
	switch {
	case f.closed:
		return pathErr(op, f.name, os.ErrClosed)
	case write && !f.writable, op == "read" && !f.readable:
		return pathErr(op, f.name, syscall.EBADF)
	}
	return nil
}

// aligned reports whether the handle allows an access of n bytes at off. Direct I/O needs whole sectors.
func (f *heapFile) aligned(off int64, n int) bool {
	if !f.direct {
		return true
	}
	return off%SectorBytes == 0 && n%SectorBytes == 0
}

func (f *heapFile) Close() error {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if f.closed {
		return pathErr("close", f.name, os.ErrClosed)
	}
	f.closed = true
	delete(f.h.handles, f)
	f.n.opens--
	f.h.reap(f.n)
	return nil
}

func (f *heapFile) ReadAt(p []byte, off int64) (int, error) {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if err := f.use("read", false); err != nil {
		return 0, err
	}
	if off < 0 || !f.aligned(off, len(p)) {
		return 0, pathErr("read", f.name, syscall.EINVAL)
	}

	n := 0
	for n < len(p) && off+int64(n) < f.n.size {
		pos := off + int64(n)
		i := pos / pageBytes
		at := int(pos % pageBytes)
		end := min(int64(pageBytes), f.n.size-i*pageBytes)
		n += moveBytes(p[n:], f.n.bytes(i)[at:end])
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// isMapped reports whether page i is in buf.
func (n *node) isMapped(i int64) bool {
	return i*pageBytes < int64(len(n.buf))
}

// mappedPage returns page i of buf.
func (n *node) mappedPage(i int64) []byte {
	return n.buf[i*pageBytes : (i+1)*pageBytes]
}

// bytes gives the present content of page i for reading.
func (n *node) bytes(i int64) []byte {
	if n.isMapped(i) {
		return n.mappedPage(i)
	}
	if p := n.cur[i]; p != nil {
		return p[:]
	}
	return zeroPage[:]
}

// dirty gives page i for writing. It first copies a page that may be shared.
func (n *node) dirty(i int64) []byte {
	if n.isMapped(i) {
		delete(n.lost, i)
		return n.mappedPage(i)
	}
	if _, own := n.own[i]; !own || n.cur[i] == nil {
		p := new(page)
		if old := n.cur[i]; old != nil {
			*p = *old
		}
		n.cur[i] = p
		n.own[i] = struct{}{}
	}
	return n.cur[i][:]
}

func (f *heapFile) WriteAt(p []byte, off int64) (int, error) {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	return f.write(p, off)
}

func (f *heapFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	done := 0
	for _, b := range bufs {
		n, err := f.write(b, off+int64(done))
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// write writes p at off, page by page. h.mu is held.
func (f *heapFile) write(p []byte, off int64) (int, error) {
	if err := f.use("write", true); err != nil {
		return 0, err
	}
	if off < 0 || !f.aligned(off, len(p)) {
		return 0, pathErr("write", f.name, syscall.EINVAL)
	}

	n := f.n
	h := f.h
	done := 0
	for done < len(p) {
		at := off + int64(done)
		i := at / pageBytes
		// Only a new page costs space. Allocate and Map have charged for theirs.
		reserved := at < n.allocated || at < int64(len(n.buf))
		if n.cur[i] == nil && !reserved {
			if h.used+pageBytes > h.capacity {
				return done, pathErr("write", f.name, syscall.ENOSPC)
			}
			h.used += pageBytes
		}
		dst := n.dirty(i)[at%pageBytes:]
		done += moveBytes(dst, p[done:])
		if end := off + int64(done); end > n.size {
			n.size = end
			n.grown = true
		}
	}
	n.mtime = h.clock()
	return done, nil
}

func (f *heapFile) Stat() (os.FileInfo, error) {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if err := f.use("stat", false); err != nil {
		return nil, err
	}
	return f.n.info(path.Base(f.name)), nil
}

func (f *heapFile) Truncate(size int64) error {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if err := f.use("truncate", true); err != nil {
		return err
	}
	if size < 0 {
		return pathErr("truncate", f.name, syscall.EINVAL)
	}
	f.h.truncate(f.n, size)
	return nil
}

// truncate sets the length. What is cut off reads as zeros if the file grows again.
func (h *Heap) truncate(n *node, size int64) {
	if size < n.size {
		before := n.charge()
		n.allocated = min(n.allocated, alignUp(size))
		for _, i := range n.pages() {
			switch {
			case (i+1)*pageBytes <= size:
				// The whole page stays.
			case i*pageBytes < size:
				clear(n.dirty(i)[size%pageBytes:])
			case n.isMapped(i):
				clear(n.dirty(i))
			default:
				delete(n.cur, i)
				n.own[i] = struct{}{}
			}
		}
		h.used += n.charge() - before
	}
	n.size = size
	n.mtime = h.clock()
}

// pages lists the pages that may hold something, in order.
func (n *node) pages() []int64 {
	seen := map[int64]struct{}{}
	for i := range n.cur {
		seen[i] = struct{}{}
	}
	for i := range n.dur {
		seen[i] = struct{}{}
	}
	for i := int64(0); i < int64(len(n.buf))/pageBytes; i++ {
		seen[i] = struct{}{}
	}
	return slices.Sorted(maps.Keys(seen))
}

// alignUp rounds n up to whole pages.
func alignUp(n int64) int64 {
	return (n + pageBytes - 1) &^ (pageBytes - 1)
}

func (f *heapFile) Allocate(off, n int64) error {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if err := f.use("allocate", true); err != nil {
		return err
	}
	if off < 0 || n <= 0 {
		return pathErr("allocate", f.name, syscall.EINVAL)
	}
	before := f.n.charge()
	old := f.n.allocated
	f.n.allocated = max(old, alignUp(off+n)) // a hole before off counts as reserved: close enough
	more := f.n.charge() - before
	if f.h.used+more > f.h.capacity {
		f.n.allocated = old
		return pathErr("allocate", f.name, syscall.ENOSPC)
	}
	f.h.used += more
	f.n.size = max(f.n.size, off+n)
	f.n.mtime = f.h.clock()
	return nil
}

func (f *heapFile) Sync() error {
	return f.syncAll()
}

func (f *heapFile) SyncData() error {
	return f.syncAll()
}

// ForgetDirty implements [Forgetter].
func (f *heapFile) ForgetDirty() error {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	f.n.forget()
	return nil
}

func (f *heapFile) syncAll() error {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if err := f.use("sync", false); err != nil {
		return err
	}
	f.n.sync()
	return nil
}

// sync makes the present content and length durable.
func (n *node) sync() {
	for i := range n.own {
		n.keep(i)
	}
	clear(n.own)
	n.syncBuf(0, int64(len(n.buf)))
	n.durableSize = n.size
	n.grown = false
}

// keep makes page i durable. It leaves a mapped page to syncBuf.
func (n *node) keep(i int64) {
	if n.isMapped(i) {
		return
	}
	if p := n.cur[i]; p != nil {
		n.dur[i] = p
	} else {
		delete(n.dur, i)
	}
}

// forget drops what a failed sync has lost: see [Forgetter].
func (n *node) forget() {
	clear(n.own)
	n.durableSize = n.size
	n.grown = false
	for i := range int64(len(n.buf)) / pageBytes {
		n.keepLost(i)
	}
}

// keepLost records the present bytes of mapped page i as lost, if they differ from the durable ones.
func (n *node) keepLost(i int64) {
	old := cmp.Or(n.dur[i], &zeroPage)
	now := n.mappedPage(i)
	if !sameBytes(now, old[:]) {
		p := new(page)
		moveBytes(p[:], now)
		n.lost[i] = p
	}
}

// isLost reports whether mapped page i is unchanged since a sync failed. The heap cannot see stores into a mapping,
// so storing the same bytes again does not make the page dirty, although it would in Linux.
func (n *node) isLost(i int64) bool {
	p := n.lost[i]
	return p != nil && sameBytes(n.mappedPage(i), p[:])
}

// syncBuf makes the pages of the mapped part that touch [from, to) durable.
func (n *node) syncBuf(from, to int64) {
	for i := from / pageBytes; i*pageBytes < to; i++ {
		if n.isLost(i) {
			continue
		}
		delete(n.lost, i)
		now := n.mappedPage(i)
		old := cmp.Or(n.dur[i], &zeroPage)
		if !sameBytes(now, old[:]) {
			p := new(page)
			moveBytes(p[:], now)
			n.dur[i] = p
		}
	}
}

func (f *heapFile) StartWriteback(_, _ int64) error {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	return f.use("writeback", false)
}

func (f *heapFile) DropCache(_, _ int64) error {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	return f.use("fadvise", false)
}

// Map moves the file's content into one buffer, where it stays. All mappings of a file share that buffer, so
// while one is open, a mapping longer than the buffer fails with ENOMEM.
func (f *heapFile) Map(size int64, writable bool) (vfs.Mapping, error) {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if err := f.use("mmap", writable); err != nil {
		return nil, err
	}
	if size <= 0 {
		return nil, pathErr("mmap", f.name, syscall.EINVAL)
	}

	n := f.n
	if size > int64(len(n.buf)) {
		// An open mapping points into the present buffer, which therefore cannot move.
		for m := range f.h.mappings {
			if m.n == n {
				return nil, pathErr("mmap", f.name, syscall.ENOMEM)
			}
		}

		buf := make([]byte, alignUp(max(size, n.size)))
		before := n.charge()
		var clean []int64
		for _, i := range n.pages() {
			if i*pageBytes < int64(len(buf)) {
				moveBytes(buf[i*pageBytes:(i+1)*pageBytes], n.bytes(i))
				_, dirty := n.own[i]
				if n.isMapped(i) {
					dirty = !n.isLost(i)
				}
				if !dirty {
					clean = append(clean, i)
				}
				delete(n.cur, i)
				delete(n.own, i)
			}
		}

		// A clean page that differs from the disk was lost by a failed sync, and stays lost in the new buffer.
		n.buf = buf
		clear(n.lost)
		for _, i := range clean {
			n.keepLost(i)
		}
		n.allocated = max(n.allocated, int64(len(buf)))
		f.h.used += n.charge() - before
	}
	m := &heapMapping{
		h:     f.h,
		n:     n,
		name:  f.name,
		bytes: n.buf[:size:size],
	}
	n.opens++
	f.h.mappings[m] = struct{}{}
	return m, nil
}

type heapMapping struct {
	h     *Heap
	n     *node
	name  string
	bytes []byte
}

func (m *heapMapping) Bytes() []byte { return m.bytes }

func (m *heapMapping) Advise(vfs.Extent, vfs.Advice) {}

func (m *heapMapping) Sync(off, n int64) error {
	m.h.mu.Lock()
	defer m.h.mu.Unlock()
	if m.bytes == nil {
		return pathErr("msync", m.name, os.ErrClosed)
	}
	from := off &^ (pageBytes - 1)
	to := min(alignUp(off+n), int64(len(m.n.buf)))
	m.n.syncBuf(from, to)
	return nil
}

func (m *heapMapping) Close() error {
	m.h.mu.Lock()
	defer m.h.mu.Unlock()
	if m.bytes == nil {
		return nil
	}
	m.bytes = nil
	delete(m.h.mappings, m)
	m.n.opens--
	m.h.reap(m.n)
	return nil
}

// crash returns what a power cut could leave of the file.
func (n *node) crash(cut *Cut) *node {
	step := int64(0)
	if n.grown {
		step = pageBytes
	}
	size := cut.Length(unnumbered, n.durableSize, n.size, step)
	dup := newFile(n.mode)
	dup.mtime = n.mtime
	dup.size = size
	dup.durableSize = size
	dup.allocated = min(n.allocated, alignUp(size))

	for _, i := range n.pages() {
		if i*pageBytes >= size {
			continue
		}
		old := n.dur[i]
		_, dirty := n.own[i]
		if n.isMapped(i) {
			// Stores into a mapping leave no trace, so every mapped page that is not lost may be dirty.
			dirty = !n.isLost(i)
		}
		p := old
		if dirty {
			p = n.mix(cut, i, old)
		}
		if p == nil {
			continue
		}
		// Zero the last page past the end of the file, on a copy: p may be shared with n.
		if end := size - i*pageBytes; end < pageBytes {
			short := new(page)
			copy(short[:end], p[:end])
			p = short
		}
		dup.cur[i] = p
		dup.dur[i] = p
	}
	return dup
}

// mix draws page i sector by sector from its durable and its present bytes. Beyond the present
// length there is nothing new to draw from.
func (n *node) mix(cut *Cut, i int64, old *page) *page {
	now := n.bytes(i)
	old = cmp.Or(old, &zeroPage)
	p := new(page)
	*p = *old
	keeps := cut.Page(unnumbered)
	for s := 0; s < pageBytes; s += SectorBytes {
		if i*pageBytes+int64(s) < n.size && keeps(unnumbered) {
			moveBytes(p[s:s+SectorBytes], now[s:s+SectorBytes])
		}
	}
	return p
}

// clone copies the file with its present and its durable side.
func (n *node) clone() *node {
	dup := newFile(n.mode)
	dup.mtime = n.mtime
	dup.size = n.size
	dup.durableSize = n.durableSize
	dup.grown = n.grown
	dup.allocated = n.allocated

	// Pages in own are written in place, so the clone needs copies of them. It shares all others.
	maps.Copy(dup.dur, n.dur)
	for i, p := range n.cur {
		if _, own := n.own[i]; own {
			c := *p
			p = &c
		}
		dup.cur[i] = p
	}
	for i := range n.own {
		dup.own[i] = struct{}{}
	}

	// The clone is not mapped, so the pages of buf become ordinary ones.
	for i := int64(0); i < int64(len(n.buf))/pageBytes; i++ {
		now := n.bytes(i)
		if !sameBytes(now, zeroPage[:]) || n.dur[i] != nil {
			p := new(page)
			moveBytes(p[:], now)
			dup.cur[i] = p
			if !n.isLost(i) {
				dup.own[i] = struct{}{}
			}
		}
	}
	return dup
}
