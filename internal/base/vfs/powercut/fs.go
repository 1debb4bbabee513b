package powercut

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"rmq/internal/base/host"
	"rmq/internal/base/vfs"
)

// FS is a file system whose changes can be taken back. Safe for concurrent use.
type FS struct {
	vfs.FS // reading goes to the real one
	side   string
	log    *journal
	names  sync.Mutex // held while a name changes, so that journal and disk agree on the order

	mu     sync.Mutex
	inodes map[uint64]*inode
	lost   int // directories that were removed
}

// New wraps [vfs.OS]; side is made if needed.
func New(side string) (*FS, error) {
	if err := os.MkdirAll(side, 0o755); err != nil {
		return nil, err
	}
	if err := vfs.OS.SyncFS(side); err != nil {
		return nil, err
	}
	fsys := &FS{
		FS:     vfs.OS,
		side:   side,
		inodes: map[uint64]*inode{},
	}
	if err := fsys.inherit(); err != nil {
		return nil, err
	}
	if err := clear(side, fsys.inodes); err != nil {
		return nil, err
	}

	name := filepath.Join(side, journalName)
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	fsys.log = &journal{f: f}
	return fsys, fsys.log.add(fsys.stillLost()...)
}

// inherit takes over what failed syncs of an earlier process have left unwritten.
func (f *FS) inherit() error {
	rs, err := readJournal(f.side)
	if err != nil {
		return err
	}
	lostRecords := lost(pending(rs))
	for ino, sectors := range unwritten(lostRecords) {
		info, err := os.Lstat(sideName(f.side, ino))
		if err != nil {
			return err
		}
		n := &inode{
			ino:   ino,
			size:  info.Size(),
			dirty: map[int64]uint8{},
			lost:  sectors,
		}
		n.settle()
		f.inodes[ino] = n
	}
	return nil
}

// clear empties the side directory, but for the names of the files in keep.
func clear(side string, keep map[uint64]*inode) error {
	list, err := os.ReadDir(side)
	if err != nil {
		return err
	}
	for _, e := range list {
		ino, err := strconv.ParseUint(e.Name(), 10, 64)
		if err == nil && keep[ino] != nil {
			continue
		}
		if err := os.RemoveAll(filepath.Join(side, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// inode is the state of a file, whatever its names.
type inode struct {
	ino       uint64
	mu        sync.Mutex
	size      int64
	sizeDirty bool            // the old size is journaled and not synced since
	dirty     map[int64]uint8 // page → a bit for each of its sectors that is journaled and not synced since
	// lost are the sectors that a failed sync has left unwritten, and what the disk has in their place: nil for
	// zeros. They are journaled again after each sync, until their page is written to.
	lost map[int64][]byte
}

func inoOf(name string) (uint64, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return 0, err
	}
	return host.Inode(info), nil
}

func sideName(side string, ino uint64) string {
	return filepath.Join(side, strconv.FormatUint(ino, 10))
}

// track returns the state of a file. The first call for an inode links it into the side directory.
func (f *FS) track(name string) (*inode, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return nil, err
	}
	ino := host.Inode(info)
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := f.inodes[ino]; n != nil {
		return n, nil
	}
	err = os.Link(name, sideName(f.side, ino))
	if err != nil && !errors.Is(err, os.ErrExist) {
		return nil, fmt.Errorf("power cut side directory: it must be on the file system of the store: %w", err)
	}
	n := &inode{
		ino:   ino,
		size:  info.Size(),
		dirty: map[int64]uint8{},
		lost:  map[int64][]byte{},
	}
	f.inodes[ino] = n
	return n, nil
}

func abs(name string) string {
	full, err := filepath.Abs(name)
	if err != nil {
		panic("BUG: no working directory: " + err.Error())
	}
	return full
}

// OpenFile implements [vfs.FS].
func (f *FS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	if flag&(os.O_WRONLY|os.O_RDWR|os.O_CREATE) == 0 {
		return f.FS.OpenFile(name, flag, perm)
	}
	f.names.Lock()
	defer f.names.Unlock()
	_, err := os.Lstat(name)
	created := errors.Is(err, os.ErrNotExist) && flag&os.O_CREATE != 0

	// Images are read through the same descriptor, so it must be readable. Truncation is left to x.Truncate,
	// which journals the old bytes first.
	realFlag := flag&^(os.O_TRUNC|os.O_WRONLY) | os.O_RDWR
	file, err := f.FS.OpenFile(name, realFlag, perm)
	if err != nil {
		return nil, err
	}

	x := &cutFile{File: file, f: f}
	x.node, err = f.track(name)
	if err == nil && created {
		err = f.log.add(record{
			kind: kindEntry,
			ino:  x.node.ino,
			to:   abs(name),
		})
	}
	if err == nil && flag&os.O_TRUNC != 0 {
		err = x.Truncate(0)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return x, nil
}

// MkdirAll implements [vfs.FS].
func (f *FS) MkdirAll(name string, perm os.FileMode) error {
	f.names.Lock()
	defer f.names.Unlock()
	var missing []string
	for dir := abs(name); ; dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); !errors.Is(err, os.ErrNotExist) {
			break
		}
		missing = append(missing, dir)
	}
	for _, dir := range slices.Backward(missing) {
		err := os.Mkdir(dir, perm)
		if err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
		ino, err := inoOf(dir)
		if err == nil {
			err = f.log.add(record{
				kind: kindEntry,
				ino:  ino,
				to:   dir,
				b:    1,
			})
		}
		if err != nil {
			return err
		}
	}
	return f.FS.MkdirAll(name, perm)
}

// Remove implements [vfs.FS].
func (f *FS) Remove(name string) error {
	f.names.Lock()
	defer f.names.Unlock()
	info, err := os.Lstat(name)
	if err != nil || info.IsDir() {
		return f.FS.Remove(name)
	}
	n, err := f.track(name)
	if err != nil {
		return err
	}
	removal := record{
		kind: kindEntry,
		ino:  n.ino,
		from: abs(name),
	}
	if err := f.log.add(removal); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

// RemoveAll implements [vfs.FS]. The tree moves to the side directory.
func (f *FS) RemoveAll(name string) error {
	info, err := os.Lstat(name)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		return f.Remove(name)
	}
	f.names.Lock()
	defer f.names.Unlock()
	f.lost++
	to := filepath.Join(f.side, "removed-"+strconv.Itoa(f.lost))
	move := record{
		kind: kindDirMoved,
		from: abs(name),
		to:   to,
	}
	if err := f.log.add(move); err != nil {
		return err
	}
	return os.Rename(name, to)
}

// Rename implements [vfs.FS].
func (f *FS) Rename(from, to string) error {
	f.names.Lock()
	defer f.names.Unlock()
	info, err := os.Lstat(from)
	if err != nil {
		return f.FS.Rename(from, to)
	}

	r := record{
		kind: kindDirMoved,
		from: abs(from),
		to:   abs(to),
	}
	if !info.IsDir() {
		n, err := f.track(from)
		if err != nil {
			return err
		}
		r.kind = kindEntry
		r.ino = n.ino
		// A file that the rename replaces needs its second name, so that a cut can bring it back.
		if _, err := os.Lstat(to); err == nil {
			old, err := f.track(to)
			if err != nil {
				return err
			}
			r.a = old.ino
		}
	}

	if err := f.log.add(r); err != nil {
		return err
	}
	return f.FS.Rename(from, to)
}

// SyncDir implements [vfs.FS].
func (f *FS) SyncDir(name string) error {
	upTo := f.log.last()
	if err := f.FS.SyncDir(name); err != nil {
		return err
	}
	return f.log.add(record{
		kind: kindDirSync,
		from: abs(name),
		a:    upTo,
	})
}

// SyncFS implements [vfs.FS].
func (f *FS) SyncFS(name string) error {
	f.mu.Lock()
	for _, n := range f.inodes {
		n.settle()
	}
	f.mu.Unlock()
	upTo := f.log.last()
	if err := f.FS.SyncFS(name); err != nil {
		return err
	}
	synced := record{kind: kindFSSync, a: upTo}
	return f.log.add(append(f.stillLost(), synced)...)
}

// stillLost returns fresh records of all sectors that failed syncs have left unwritten.
func (f *FS) stillLost() []record {
	f.mu.Lock()
	defer f.mu.Unlock()
	var rs []record
	for _, n := range f.inodes {
		rs = append(rs, n.stillLost()...)
	}
	return rs
}

func (n *inode) stillLost() []record {
	n.mu.Lock()
	defer n.mu.Unlock()
	var rs []record
	for _, at := range slices.Sorted(maps.Keys(n.lost)) {
		rs = append(rs, lostImage(n.ino, at, n.lost[at]))
	}
	return merge(rs)
}

// settle forgets which sectors are journaled, so that the next change of each is journaled anew.
func (n *inode) settle() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dirty = map[int64]uint8{}
	n.sizeDirty = false
	n.keepLost()
}

// keepLost marks the lost sectors as journaled. Their present bytes are not on disk and must not become an image.
// The caller holds n.mu.
func (n *inode) keepLost() {
	for at := range n.lost {
		n.dirty[at/pageBytes] |= 1 << (at % pageBytes / sectorBytes)
	}
}

// ForgetDirtyBelow makes every file below dir do what [vfstest.Forgetter] describes.
func (f *FS) ForgetDirtyBelow(dir string) {
	rs, err := readJournal(f.side)
	if err != nil {
		panic("power cut journal: " + err.Error())
	}
	dirty := unwritten(pending(rs))
	_ = filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // it has gone meanwhile
		}
		if ino, err := inoOf(name); err == nil && dirty[ino] != nil {
			f.mu.Lock()
			n := f.inodes[ino]
			f.mu.Unlock()
			n.lose(dirty[ino])
		}
		return nil
	})
	if err := f.log.add(f.stillLost()...); err != nil {
		panic(err.Error())
	}
}

// lose notes sectors that are on no disk and that no later sync writes.
func (n *inode) lose(sectors map[int64][]byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.Copy(n.lost, sectors)
	n.keepLost()
}

// ForgetDirty implements [vfstest.Forgetter].
func (x *cutFile) ForgetDirty() error {
	rs, err := readJournal(x.f.side)
	if err != nil {
		return err
	}
	dirty := unwritten(pending(rs))
	x.node.lose(dirty[x.node.ino])
	return x.f.log.add(x.node.stillLost()...)
}

// cutFile is a file open for writing.
type cutFile struct {
	vfs.File
	f    *FS
	node *inode
}

// save appends to rs the images of the sectors in [off, off+n) that are not journaled yet.
// The caller holds the lock of the inode.
func (x *cutFile) save(rs []record, off, n int64) ([]record, error) {
	for page := off / pageBytes; page*pageBytes < off+n; page++ {
		for at := page * pageBytes; at < (page+1)*pageBytes; at += sectorBytes {
			// The write makes the page dirty again, so the next sync writes its lost sectors too.
			if old, ok := x.node.lost[at]; ok {
				rs = append(rs, image(x.node.ino, at, old))
				delete(x.node.lost, at)
			}
		}

		var old []byte
		for s := range int64(pageBytes / sectorBytes) {
			at := page*pageBytes + s*sectorBytes
			outside := at+sectorBytes <= off || at >= off+n
			journaled := x.node.dirty[page]&(1<<s) != 0
			if outside || journaled {
				continue
			}
			if old == nil {
				old = vfs.AlignedBuffer(pageBytes) // the file may be open with ODirect
				_, err := x.ReadAt(old, page*pageBytes)
				if err != nil && !errors.Is(err, io.EOF) {
					return nil, err
				}
			}
			x.node.dirty[page] |= 1 << s
			sector := old[s*sectorBytes : (s+1)*sectorBytes]
			rs = append(rs, image(x.node.ino, at, sector))
		}
	}
	return merge(rs), nil
}

// lostImage is the record of a sector that no sync writes any more.
func lostImage(ino uint64, at int64, old []byte) record {
	r := image(ino, at, old)
	r.b = 1
	return r
}

// image returns the record of the sector at offset at, whose bytes were old. A sector of zeros gets no data.
func image(ino uint64, at int64, old []byte) record {
	r := record{
		kind: kindImage,
		ino:  ino,
		off:  uint64(at),
		a:    sectorBytes,
	}
	nonZero := func(b byte) bool {
		return b != 0
	}
	if slices.ContainsFunc(old, nonZero) {
		r.data = old
	}
	return r
}

// continuesZeros reports whether before and next are images of zeros of the same kind, with no gap between them.
func continuesZeros(before, next record) bool {
	zeros := func(r record) bool {
		return r.kind == kindImage && len(r.data) == 0
	}
	if !zeros(before) || !zeros(next) {
		return false
	}
	return before.off+before.a == next.off && before.b == next.b
}

// merge joins neighbouring sectors of zeros into one record.
func merge(rs []record) []record {
	var out []record
	for _, r := range rs {
		if n := len(out); n > 0 && continuesZeros(out[n-1], r) {
			out[n-1].a += r.a
			continue
		}
		out = append(out, r)
	}
	return out
}

// change journals the old state of [from, from+n) and the old size, and then runs do. size is the size of the file
// afterwards; with -1 the file grows only as far as the range reaches.
func (x *cutFile) change(from, n, size int64, do func() error) error {
	x.node.mu.Lock()
	defer x.node.mu.Unlock()

	var rs []record
	after := max(x.node.size, from+n)
	if size >= 0 {
		after = size
	}
	if after != x.node.size && !x.node.sizeDirty {
		rs = append(rs, record{
			kind: kindSize,
			ino:  x.node.ino,
			a:    uint64(x.node.size),
		})
		x.node.sizeDirty = true
	}
	rs, err := x.save(rs, from, n)
	if err != nil {
		return err
	}

	// The journal comes first: the process may be killed at any moment of the change.
	if len(rs) > 0 {
		if err := x.f.log.add(rs...); err != nil {
			return err
		}
	}
	if err := do(); err != nil {
		return err
	}
	x.node.size = after
	return nil
}

func (x *cutFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = x.change(off, int64(len(p)), -1, func() (err error) {
		n, err = x.File.WriteAt(p, off)
		return err
	})
	return n, err
}

func (x *cutFile) WritevAt(bufs [][]byte, off int64) (n int, err error) {
	total := 0
	for _, b := range bufs {
		total += len(b)
	}
	err = x.change(off, int64(total), -1, func() (err error) {
		n, err = x.File.WritevAt(bufs, off)
		return err
	})
	return n, err
}

func (x *cutFile) Truncate(size int64) error {
	x.node.mu.Lock()
	now := x.node.size
	x.node.mu.Unlock()
	return x.change(size, max(0, now-size), size, func() error {
		return x.File.Truncate(size)
	})
}

func (x *cutFile) Allocate(off, n int64) error {
	x.node.mu.Lock()
	size := max(x.node.size, off+n)
	x.node.mu.Unlock()
	return x.change(off, 0, size, func() error {
		return x.File.Allocate(off, n)
	})
}

func (x *cutFile) Sync() error {
	return x.sync(x.File.Sync)
}

func (x *cutFile) SyncData() error {
	return x.sync(x.File.SyncData)
}

// sync runs do, and then journals that the file's records from before the call are durable.
func (x *cutFile) sync(do func() error) error {
	x.node.settle()
	upTo := x.f.log.last()
	if err := do(); err != nil {
		return err
	}
	synced := record{kind: kindSynced, ino: x.node.ino, a: upTo}
	return x.f.log.add(append(x.node.stillLost(), synced)...)
}

// Map implements [vfs.File]: what goes through a mapping cannot be journaled.
func (x *cutFile) Map(n int64, writable bool) (vfs.Mapping, error) {
	if writable {
		return nil, fmt.Errorf("map %s for writing: a power cut cannot be played through a mapping: "+
			"use the write mode pwrite: %w", x.Name(), errors.ErrUnsupported)
	}
	return x.File.Map(n, writable)
}

// Direct implements [vfs.File].
func (x *cutFile) Direct() (vfs.DirectFile, error) {
	d, err := x.File.Direct()
	if err != nil {
		return nil, err
	}
	return cutDirect{d, x}, nil
}

type cutDirect struct {
	vfs.DirectFile
	x *cutFile
}

// WritePages syncs the whole file for a durable write, as a drive without forced unit access does.
func (d cutDirect) WritePages(p []byte, off int64, durable bool) error {
	err := d.x.change(off, int64(len(p)), -1, func() error { return d.DirectFile.WritePages(p, off, false) })
	if err != nil || !durable {
		return err
	}
	return d.x.SyncData()
}
