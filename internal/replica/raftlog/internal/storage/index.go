package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"sort"
	"sync"

	"rmq/internal/base/binenc"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// Entry is the place of the frame of one index.
type Entry struct {
	Pos  int64
	Term uint64
	Len  int32
	kind FrameType
}

// End returns the position after the frame.
func (e Entry) End() int64 {
	return e.Pos + int64(e.Len)
}

// entry returns the index entry of the frame.
func (h *Header) entry() Entry {
	return Entry{
		Pos:  h.Pos,
		Term: h.Term,
		Len:  int32(h.Len()),
		kind: h.Type,
	}
}

const (
	sideMagic     = 0x524D5149 // "RMQI"
	sideVersion   = 1
	sideHead      = 32
	sideEntry     = 16
	sideBuffer    = 4096      // entries that wait for their file
	sideMemory    = 128 << 10 // the most entries in memory; when that is reached, the older half is dropped
	maxFrameBytes = 1<<28 - 1 // the largest size that fits into an entry
)

// errSidecar is returned for an entry that cannot be read, and cannot be restored from its frame.
var errSidecar = errors.New("sidecar entry is corrupt")

// sidecar finds frames by their index: the newest entries in memory, older ones in a file for each segment
// of the log, rmq/raft/index/<start of the segment>. Missing or damaged entries are rebuilt from the headers
// of the frames. Files of old segments are opened when an entry of theirs is looked up: a start costs the same
// however long the log is.
//
// A file is a header and an entry of 16 bytes for each frame, the first for the index in the header:
//
//	0      4         8        16      24         28    32
//	+------+---------+--------+-------+----------+-----+
//	| RMQI | version | start  | index | segment  | crc |
//	+------+---------+--------+-------+----------+-----+
//
//	0      4             8      14      16
//	+------+-------------+------+-------+
//	| pos  | type, bytes | term | check |
//	+------+-------------+------+-------+
//
// pos counts from the start of the segment; the type takes the upper four bits of its word; check is the
// lower half of the CRC-32C of the rest and the index. One writer; lookups are safe beside it.
type sidecar struct {
	fs  vfs.FS
	dir string
	seg int64 // bytes of a segment

	// frames visits the frames of a segment, from its first, until visit returns false.
	frames func(start int64, visit func(index uint64, e Entry) bool) error

	mu     sync.RWMutex
	segs   []*sideSegment // of every segment of the log, oldest first
	oldest uint64         // index; last + 1 while there is none
	last   uint64         // newest index; that before the first while there is none
	filed  uint64         // newest index that a file has
	mem    []Entry        // the newest ones
	base   uint64         // index of mem[0]
	dirty  []vfs.File     // files with entries that may not be on disk
	gone   []*sideSegment // cut, and their files may still be there
	long   bool           // the newest file may have entries after the newest one
}

// sideSegment is the part of the index for one segment of the log.
type sideSegment struct {
	start int64

	mu   sync.Mutex // over the file, for readers
	f    vfs.File   // nil: it was not needed yet
	base uint64     // its first index; known once f is there
}

func (s *sidecar) name(start int64) string {
	return path.Join(s.dir, format.FileName(start))
}

// restart forgets everything; the next entry is that after last.
func (s *sidecar) restart(last uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(last)
	return s.purge()
}

// forget is restart without a change to the files. Called with mu held.
func (s *sidecar) forget(last uint64) {
	s.gone = append(s.gone, s.segs...)
	s.segs = nil
	s.long = false
	s.last = last
	s.filed = last
	s.oldest = last + 1
	s.base = last + 1
	s.mem = nil
}

// adopt takes the files of the segments from that of start to that of end as they are: they have the entries up to
// end.Index. The sidecar is empty.
func (s *sidecar) adopt(start int64, end Start) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at := start - start%s.seg; at < end.Pos; at += s.seg {
		s.segs = append(s.segs, &sideSegment{start: at})
	}
	s.last = end.Index
	s.filed = end.Index
	s.base = end.Index + 1
}

// remove takes the file of g away. Called with mu held.
func (s *sidecar) remove(g *sideSegment) error {
	var err error
	if g.f != nil {
		err = g.f.Close()
		s.dirty = slices.DeleteFunc(s.dirty, func(f vfs.File) bool {
			return f == g.f
		})
		g.f = nil
	}
	return errors.Join(err, ignoreMissing(s.fs.Remove(s.name(g.start))))
}

// bounds are the first and the last index; the first is one above the last if there is none.
func (s *sidecar) bounds() (first, last uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.oldest, s.last
}

// add appends the entry of the next index.
func (s *sidecar) add(e Entry) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	start := e.Pos - e.Pos%s.seg
	k := len(s.segs)
	if k == 0 || s.segs[k-1].start != start {
		// Write the waiting entries first: file writes only to the newest segment.
		if err := s.file(); err != nil {
			return err
		}
		g, err := s.create(start, s.last+1)
		if err != nil {
			return err
		}
		s.segs = append(s.segs, g)
	}
	s.mem = append(s.mem, e)
	s.last++
	return nil
}

// settle writes the waiting entries once there are enough, and drops old ones from memory. It runs before an append,
// so that a full disk fails the append before anything has changed.
func (s *sidecar) settle() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.purge(); err != nil {
		return err
	}
	if s.last-s.filed >= sideBuffer {
		if err := s.file(); err != nil {
			return err
		}
	}

	if len(s.mem) >= sideMemory {
		// Only entries that a file has can be dropped.
		filed := len(s.mem) - int(s.last-s.filed)
		drop := min(len(s.mem)-sideMemory/2, filed)
		s.mem = append(make([]Entry, 0, sideMemory), s.mem[drop:]...)
		s.base += uint64(drop)
	}
	return nil
}

// file writes the entries that no file has yet. They all belong to the newest segment. Called with mu held.
func (s *sidecar) file() error {
	if s.filed == s.last {
		return nil
	}
	g := s.segs[len(s.segs)-1]
	if err := s.open(g); err != nil {
		return err
	}

	b := make([]byte, 0, (s.last-s.filed)*sideEntry)
	for index := s.filed + 1; index <= s.last; index++ {
		b = appendEntry(b, g.start, index, s.mem[index-s.base])
	}
	if !slices.Contains(s.dirty, g.f) {
		s.dirty = append(s.dirty, g.f)
	}
	if _, err := g.f.WriteAt(b, g.place(s.filed+1)); err != nil {
		return err
	}
	s.filed = s.last
	return nil
}

// sync makes the files durable that have changed since, with all entries up to now.
func (s *sidecar) sync() error {
	s.mu.Lock()
	err := s.file()
	files := s.dirty
	s.dirty = nil
	s.mu.Unlock()
	for _, f := range files {
		if serr := f.SyncData(); !errors.Is(serr, fs.ErrClosed) { // cut or rebuilt meanwhile
			err = errors.Join(err, serr)
		}
	}
	return errors.Join(err, s.fs.SyncDir(s.dir))
}

// place returns the position of the entry of an index in the file.
func (g *sideSegment) place(index uint64) int64 {
	return sideHead + int64(index-g.base)*sideEntry
}

// open opens the file of g, and rebuilds it if its header is wrong. The caller holds mu, and g.mu too if it holds mu
// only for reading.
func (s *sidecar) open(g *sideSegment) error {
	if g.f != nil {
		return nil
	}
	f, err := s.fs.OpenFile(s.name(g.start), os.O_RDWR|os.O_CREATE, vfs.FileMode)
	if err != nil {
		return err
	}

	var head [sideHead]byte
	if _, err := f.ReadAt(head[:], 0); ignoreLoss(err) != nil {
		return errors.Join(err, f.Close())
	}
	if base := s.validUpto(g.start, head[:]); base > 0 {
		g.f = f
		g.base = base
		return nil
	}

	if err := f.Close(); err != nil {
		return err
	}
	_, err = s.remake(g)
	return err
}

// remake replaces the file of g by one made from its frames, and returns its content. It needs the locks of open.
func (s *sidecar) remake(g *sideSegment) ([]byte, error) {
	var b []byte
	var base uint64
	err := s.frames(g.start, func(index uint64, e Entry) bool {
		if b == nil {
			base = index
			b = s.head(g.start, index)
		}
		if index <= s.filed {
			b = appendEntry(b, g.start, index, e)
		}
		return index < s.filed
	})
	name := s.name(g.start)
	if err != nil || b == nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, errSidecar), err)
	}

	// A new file, because the old one may have lost its name, or have a page that can be neither read nor written.
	if err := replaceOpen(s.fs, name, b, &g.f); err != nil {
		return nil, err
	}
	g.base = base
	return b, nil
}

// refresh takes the entries of the segment with pos from its frames again, in memory and in the file.
func (s *sidecar) refresh(pos int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.segs, func(g *sideSegment) bool {
		return g.start == pos-pos%s.seg
	})
	if i < 0 {
		return nil
	}
	if err := s.file(); err != nil {
		return err
	}
	g := s.segs[i]
	b, err := s.remake(g)
	if err != nil {
		return err
	}

	for index := max(g.base, s.base); index <= s.last && g.place(index) < int64(len(b)); index++ {
		s.mem[index-s.base], _ = parseEntry(b[g.place(index):], g.start, index) // it was encoded just now
	}
	s.beginWith(s.segs[0].base)
	return nil
}

// beginWith forgets the entries before index. Called with mu held.
func (s *sidecar) beginWith(index uint64) {
	s.oldest = max(s.oldest, index)
	if s.oldest > s.base {
		s.mem = append([]Entry(nil), s.mem[s.oldest-s.base:]...)
		s.base = s.oldest
	}
}

// check verifies the files of all segments on the disk, rebuilds those that are corrupt, and returns their names.
func (s *sidecar) check() (repaired []string, err error) {
	s.mu.RLock()
	segs := slices.Clone(s.segs)
	s.mu.RUnlock()

	for _, g := range segs {
		rebuilt, failed := s.checkFile(g)
		if rebuilt {
			repaired = append(repaired, s.name(g.start))
		}
		err = errors.Join(err, failed)
	}
	return repaired, err
}

// checkFile rebuilds the file of g, unless it has all its entries.
func (s *sidecar) checkFile(g *sideSegment) (rebuilt bool, err error) {
	// The first look takes no lock, so that appends do not wait for it. They may make the file look short.
	b, err := readUncached(s.fs, s.name(g.start))
	if err != nil {
		return false, err
	}
	end := s.validUpto(g.start, b)

	s.mu.RLock()
	defer s.mu.RUnlock()
	i := slices.Index(s.segs, g)
	if i < 0 {
		return false, nil // removed meanwhile
	}
	next, err := s.first(i + 1)
	next = min(next, s.filed+1)
	if err != nil || end >= next {
		return false, err
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if b, err = readUncached(s.fs, s.name(g.start)); err != nil || s.validUpto(g.start, b) >= next {
		return false, err
	}
	_, err = s.remake(g)
	return err == nil, err
}

// validUpto returns the index of the first entry that is corrupt or missing in b, the file of the segment at start. It
// returns 0 if the header is.
func (s *sidecar) validUpto(start int64, b []byte) uint64 {
	if len(b) < sideHead {
		return 0
	}
	index := binary.BigEndian.Uint64(b[16:])
	if string(b[:sideHead]) != string(s.head(start, index)) {
		return 0
	}
	for b = b[sideHead:]; len(b) >= sideEntry; b = b[sideEntry:] {
		if _, ok := parseEntry(b, start, index); !ok {
			break
		}
		index++
	}
	return index
}

// create makes an empty file for the segment at start, whose first index is base. Called with mu held.
func (s *sidecar) create(start int64, base uint64) (*sideSegment, error) {
	f, err := s.fs.OpenFile(s.name(start), os.O_RDWR|os.O_CREATE|os.O_TRUNC, vfs.FileMode)
	if errors.Is(err, fs.ErrNotExist) && s.fs.MkdirAll(s.dir, vfs.DirMode) == nil { // the directory was deleted
		f, err = s.fs.OpenFile(s.name(start), os.O_RDWR|os.O_CREATE|os.O_TRUNC, vfs.FileMode)
	}
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt(s.head(start, base), 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	s.dirty = append(s.dirty, f)
	return &sideSegment{start: start, base: base, f: f}, nil
}

// head encodes the header of the file for the segment at start, whose first index is base.
func (s *sidecar) head(start int64, base uint64) []byte {
	be := binary.BigEndian
	b := be.AppendUint32(nil, sideMagic)
	b = be.AppendUint32(b, sideVersion)
	b = be.AppendUint64(b, uint64(start))
	b = be.AppendUint64(b, base)
	b = be.AppendUint32(b, uint32(s.seg))
	return be.AppendUint32(b, crc32.Checksum(b, binenc.Castagnoli))
}

func appendEntry(b []byte, start int64, index uint64, e Entry) []byte {
	be := binary.BigEndian
	b = be.AppendUint32(b, uint32(e.Pos-start))
	b = be.AppendUint32(b, uint32(e.kind)<<28|uint32(e.Len))
	b = be.AppendUint16(b, uint16(e.Term>>32))
	b = be.AppendUint32(b, uint32(e.Term))
	check := entryCheck(b[len(b)-14:], index)
	return be.AppendUint16(b, check)
}

// entryCheck returns the checksum of the first 14 bytes of an entry. It covers the index too, so that an entry in the
// wrong place fails it.
func entryCheck(b []byte, index uint64) uint16 {
	var with [22]byte
	n := copy(with[:], b)
	binary.BigEndian.PutUint64(with[n:], index)
	return uint16(crc32.Checksum(with[:], binenc.Castagnoli))
}

func parseEntry(b []byte, start int64, index uint64) (Entry, bool) {
	be := binary.BigEndian
	word := be.Uint32(b[4:])
	e := Entry{
		Pos:  start + int64(be.Uint32(b)),
		Len:  int32(word & maxFrameBytes),
		kind: FrameType(word >> 28),
		Term: uint64(be.Uint16(b[8:]))<<32 | uint64(be.Uint32(b[10:])),
	}
	ok := be.Uint16(b[14:]) == entryCheck(b[:14], index) &&
		e.Len >= HeaderBytes &&
		e.kind >= FrameData && e.kind <= FrameMeta
	return e, ok
}

// at looks an index up; found is false if there is none. The error is [errSidecar] if its file is damaged.
func (s *sidecar) at(index uint64) (e Entry, found bool, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.atLocked(index)
}

// atLocked finds an entry in memory or in the file of its segment. An entry that is damaged there is made again from
// the frames, once. The caller holds mu.
func (s *sidecar) atLocked(index uint64) (e Entry, found bool, err error) {
	if index > s.last || index < s.oldest {
		return Entry{}, false, nil
	}
	if index >= s.base {
		return s.mem[index-s.base], true, nil
	}

	i, err := s.find(index)
	if err != nil {
		return e, true, err
	}

	// mu may be held only for reading, so g.mu keeps other readers out while the file is rebuilt.
	g := s.segs[i]
	g.mu.Lock()
	defer g.mu.Unlock()
	var b [sideEntry]byte
	if _, err := g.f.ReadAt(b[:], g.place(index)); ignoreLoss(err) != nil {
		return e, true, err
	}
	if e, ok := parseEntry(b[:], g.start, index); ok {
		return e, true, nil
	}

	file, err := s.remake(g)
	if err != nil {
		return e, true, err
	}
	if index < g.base || g.place(index) >= int64(len(file)) {
		return e, true, fmt.Errorf("%s, index %d: %w", s.name(g.start), index, errSidecar)
	}
	e, _ = parseEntry(file[g.place(index):], g.start, index) // it was encoded just now
	return e, true, nil
}

// first opens the file of a segment and returns its first index. For the segment after the newest it returns the index
// after the last. Called with mu held.
func (s *sidecar) first(segment int) (uint64, error) {
	if segment == len(s.segs) {
		return s.last + 1, nil
	}
	g := s.segs[segment]
	g.mu.Lock()
	defer g.mu.Unlock()
	err := s.open(g)
	return g.base, err
}

// find returns the segment of an index that the sidecar has, with its file opened. Called with mu held.
func (s *sidecar) find(index uint64) (int, error) {
	var bad error
	newer := func(i int) bool {
		first, err := s.first(i)
		bad = errors.Join(bad, err)
		return first > index
	}
	i := len(s.segs) - 1
	if newer(i) { // seldom
		i = sort.Search(i, newer) - 1
	}
	if bad == nil && i < 0 {
		bad = fmt.Errorf("index %d: %w", index, errSidecar)
	}
	return i, bad
}

// below is the last index whose frame ends at or below pos; that before the first if there is none.
func (s *sidecar) below(pos int64) (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()

	k := len(s.mem)
	if k > 0 && (s.mem[0].End() <= pos || s.base == s.oldest) {
		n := sort.Search(k, func(i int) bool {
			return s.mem[i].End() > pos
		})
		return s.base + uint64(n) - 1, nil
	}
	if len(s.segs) == 0 || pos <= s.segs[0].start {
		return s.oldest - 1, nil
	}

	i := int((pos - 1 - s.segs[0].start) / s.seg)
	i = min(i, len(s.segs)-1)
	low, err := s.first(i)
	high, bad := s.first(i + 1)
	if bad = errors.Join(err, bad); bad != nil {
		return 0, bad
	}
	n := sort.Search(int(high-low), func(i int) bool {
		e, _, err := s.atLocked(low + uint64(i))
		bad = errors.Join(bad, err)
		return e.End() > pos
	})
	return low + uint64(n) - 1, bad
}

// cut forgets every entry from index on.
func (s *sidecar) cut(index uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.last {
		return nil
	}

	i := 0 // the first segment that has nothing left
	if index > s.oldest {
		k, err := s.find(index - 1)
		if err != nil {
			return err
		}
		i = k + 1
	}

	s.gone = append(s.gone, s.segs[i:]...)
	s.segs = s.segs[:i]
	s.long = i > 0
	s.last = index - 1
	s.filed = min(s.filed, index-1)
	if index >= s.base {
		s.mem = s.mem[:index-s.base]
	} else {
		s.mem = nil
		s.base = index
	}
	return nil
}

// purge removes cut and rejected entries from the disk for good: they must not come back among newer entries after a
// crash. Called with mu held.
func (s *sidecar) purge() error {
	if s.long && len(s.segs) > 0 {
		g := s.segs[len(s.segs)-1]
		if err := s.open(g); err != nil {
			return err
		}
		size := g.place(s.filed + 1)
		if err := g.f.Truncate(size); err != nil {
			return err
		}
		if err := g.f.Sync(); err != nil {
			return err
		}
		s.long = false
	}

	if len(s.gone) == 0 {
		return nil
	}
	for len(s.gone) > 0 {
		if err := s.remove(s.gone[0]); err != nil {
			return err
		}
		s.gone = s.gone[1:]
	}
	return s.fs.SyncDir(s.dir)
}

// retire forgets the segments that end at or below pos; the newest stays.
func (s *sidecar) retire(pos int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for n+1 < len(s.segs) && s.segs[n].start+s.seg <= pos {
		n++
	}
	if n == 0 {
		return nil
	}
	if err := s.open(s.segs[n]); err != nil {
		return err
	}

	var errs []error
	for _, g := range s.segs[:n] {
		errs = append(errs, s.remove(g))
	}
	s.segs = slices.Delete(s.segs, 0, n)
	s.beginWith(s.segs[0].base)
	return errors.Join(errs...)
}

// load reads the index file of the segment at start, and adds the entries after the newest one as long as they are
// plausible: their checksums match, they are contiguous, begin at pos and end at or below end. As many as fit are kept
// in memory. Later entries have to be found by their frames. A file that is missing or does not match adds nothing.
func (s *sidecar) load(start, pos, end int64, visit func(index uint64, e Entry)) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	k := len(s.segs)
	known := k > 0 && s.segs[k-1].start == start
	g := &sideSegment{start: start, base: s.last + 1}
	if known {
		g = s.segs[k-1]
		if err := s.open(g); err != nil {
			return err
		}
	} else {
		f, err := s.fs.OpenFile(s.name(start), os.O_RDWR, 0)
		if err != nil {
			return ignoreMissing(err)
		}
		g.f = f
	}

	// loadFile moves last to the newest entry that it accepts.
	first := s.last
	s.long = true
	err := s.loadFile(g, pos, min(end, start+s.seg), visit)
	switch {
	case known && s.last > first:
		s.dirty = append(s.dirty, g.f)
	case known:
	case err == nil && s.last > first:
		s.segs = append(s.segs, g)
		s.dirty = append(s.dirty, g.f)
	default:
		err = errors.Join(err, g.f.Close())
	}
	return err
}

// loadFile is load for a file that is open.
func (s *sidecar) loadFile(g *sideSegment, pos, end int64, visit func(index uint64, e Entry)) error {
	buf := make([]byte, 64<<10*sideEntry)
	n, err := g.f.ReadAt(buf[:sideHead], 0)
	if string(buf[:n]) != string(s.head(g.start, g.base)) {
		return ignoreLoss(err)
	}

	for {
		n, err := g.f.ReadAt(buf, g.place(s.last+1))
		for b := buf[:n]; len(b) >= sideEntry; b = b[sideEntry:] {
			e, ok := parseEntry(b, g.start, s.last+1)
			if !ok || e.Pos != pos || e.End() > end {
				return ignoreLoss(err)
			}
			if len(s.mem) >= sideMemory {
				s.mem = append(make([]Entry, 0, sideMemory), s.mem[sideMemory/2:]...)
				s.base += sideMemory / 2
			}
			s.mem = append(s.mem, e)
			s.last++
			s.filed = s.last
			pos = e.End()
			visit(s.last, e)
		}
		if err != nil {
			return ignoreLoss(err)
		}
	}
}

// ignoreLoss drops the error of a read that found no bytes, or that the disk failed: the frames have the entries.
func ignoreLoss(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, vfs.ErrIO) {
		return nil
	}
	return err
}

// close writes what is left and gives the files back.
func (s *sidecar) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	errs := []error{s.file()}
	s.forget(s.last)
	for _, g := range s.gone {
		if g.f != nil {
			errs = append(errs, g.f.Close())
		}
	}

	s.gone = nil
	s.dirty = nil
	return errors.Join(errs...)
}
