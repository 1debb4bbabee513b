package keyindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/internal/base/buffers"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// indexFile is one hash file of the key index (org.apache.rocketmq.store.index.IndexFile).
//
//	+------+--------------+-----------------------------------+
//	| head | nSlots slots | nMax entries; entry 0 is not used |
//	+------+--------------+-----------------------------------+
//
// A slot has the number of the newest entry for its hashes, and each entry that of the one before. head.Count is the
// number of the next entry, so a file with a count of 1 is empty.
//
// Entries are written in order, through a buffer. The slot table of a file that takes entries is kept
// in memory. It is written only when the file is full or the store closes, since it can be made again
// from the entries. A finished file is only read.
type indexFile struct {
	f            vfs.File
	path         string
	head         format.IndexHeader
	nSlots, nMax int32
	slots        []int32            // nil: on disk
	changed      []uint64           // a bit for every slotPage of slots that differs from the disk
	buf          []byte             // entries not written yet
	written      int32              // number of the first entry in buf
	headWritten  format.IndexHeader // the head in the file
	named        bool               // the directory entry is durable
	sums         indexSums
	sumsChanged  bool // since they were saved
}

const (
	indexBufferBytes = 64 << 10
	slotPage         = 1024 // slots, 4 KiB
)

// newSlots gives x an empty slot table.
func (x *indexFile) newSlots() {
	x.slots = make([]int32, x.nSlots)
	pages := (int(x.nSlots) + slotPage - 1) / slotPage
	x.changed = make([]uint64, (pages+63)/64)
}

// setSlot makes entry n the newest of a slot, and marks the page of the slot as changed.
func (x *indexFile) setSlot(slot, n int32) {
	x.slots[slot] = n
	page := slot / slotPage
	x.changed[page/64] |= 1 << (page % 64)
}

// finished reports whether the file is full and has its slot table on disk.
func (x *indexFile) finished() bool {
	return x.full() && x.slots == nil
}

// slotPos returns the offset of a slot in the file.
func (x *indexFile) slotPos(slot int32) int64 {
	return format.IndexHeaderBytes + int64(slot)*format.IndexSlotBytes
}

// entryPos returns the offset of entry n in the file.
func (x *indexFile) entryPos(n int32) int64 {
	slotBytes := int64(x.nSlots) * format.IndexSlotBytes
	return format.IndexHeaderBytes + slotBytes + int64(n)*format.IndexEntryBytes
}

// createIndexFile creates an empty file. after is the head of the file before it, nil for the first.
func createIndexFile(
	fsys vfs.FS,
	name string,
	slots, entries int32,
	after *format.IndexHeader,
) (*indexFile, error) {
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, vfs.FileMode)
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(format.IndexFileBytes(slots, entries)); err != nil {
		return nil, errors.Join(err, f.Close(), fsys.Remove(name))
	}

	x := &indexFile{
		f:       f,
		path:    name,
		nSlots:  slots,
		nMax:    entries,
		written: 1,
	}
	x.buf = make([]byte, 0, indexBufferBytes+format.IndexEntryBytes)
	x.newSlots()
	x.sums.slots = emptySlotSums(slots)
	x.head.Count = 1

	// A file that follows another begins at the end of that one.
	if after != nil {
		x.head.BeginTime = after.EndTime
		x.head.EndTime = after.EndTime
		x.head.BeginOffset = after.EndOffset
		x.head.EndOffset = after.EndOffset
	}

	// Write the head at once. Apache skips the records before the end of its newest file, so with an empty head it would
	// index again all that it replays after a crash.
	//
	// But Apache must drop the file until it is finished: it may have slots that its head does not count, and the files
	// before it may be unfinished too. The checkpoint has their end time, or 0, so the head on disk gets a later one.
	head := x.head
	head.EndTime++
	if err := x.writeHead(head); err != nil {
		return nil, errors.Join(err, f.Close(), fsys.Remove(name))
	}
	x.headWritten = x.head
	return x, nil
}

// openIndexFile opens an existing file and reads its head. The slot table stays on disk.
func openIndexFile(fsys vfs.FS, name string, slots, entries int32) (*indexFile, error) {
	f, err := fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	x := &indexFile{
		f:      f,
		path:   name,
		nSlots: slots,
		nMax:   entries,
		named:  true,
	}
	err = x.readHead()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return x, nil
}

// indexSizeError is returned for a file whose size does not match the options.
type indexSizeError struct {
	Path       string
	Have, Want int64
}

func (e *indexSizeError) Error() string {
	return fmt.Sprintf("%s has %d bytes where index files have %d: "+
		"open the store with the index sizes it was written with", e.Path, e.Have, e.Want)
}

// readHead reads the head. It checks the size of the file and the count of entries against the options.
func (x *indexFile) readHead() error {
	st, err := x.f.Stat()
	if err != nil {
		return err
	}
	if want := format.IndexFileBytes(x.nSlots, x.nMax); st.Size() != want {
		return &indexSizeError{x.path, st.Size(), want}
	}

	var b [format.IndexHeaderBytes]byte
	if _, err := x.f.ReadAt(b[:], 0); err != nil {
		return err
	}
	if x.head, err = format.ParseIndexHeader(b[:]); err != nil {
		return err
	}
	if x.head.Count > x.nMax {
		return x.corrupt(36, fmt.Sprintf("index count %d above %d", x.head.Count, x.nMax))
	}
	x.headWritten = x.head
	x.written = x.head.Count
	return nil
}

func (x *indexFile) full() bool {
	return x.head.Count >= x.nMax
}

// corrupt returns the error for corruption at a byte of the file.
func (x *indexFile) corrupt(at int64, what string) error {
	return &disk.CorruptionError{Path: x.path, Offset: at, What: what}
}

// readAt fills b. A short file or a bad sector is a [CorruptionError].
func (x *indexFile) readAt(b []byte, at int64) error {
	_, err := x.f.ReadAt(b, at)
	if disk.IsUnreadable(err) {
		return &disk.CorruptionError{Path: x.path, Offset: at, What: "index file unreadable", Err: err}
	}
	return err
}

// loadSlots brings the slot table into memory.
func (x *indexFile) loadSlots() error {
	if x.slots != nil {
		return nil
	}
	x.newSlots()
	var sums []uint32
	b := make([]byte, 1<<20)
	for at := 0; at < len(x.slots); {
		left := (len(x.slots) - at) * format.IndexSlotBytes
		b := b[:min(len(b), left)]
		if err := x.readAt(b, x.slotPos(int32(at))); err != nil {
			x.slots = nil
			return err
		}
		sums = pageSums(sums, b)
		for ; len(b) > 0; b = b[format.IndexSlotBytes:] {
			x.slots[at] = int32(binary.BigEndian.Uint32(b))
			at++
		}
	}
	if x.sums.slots != nil && !slices.Equal(sums, x.sums.slots) {
		x.slots = nil
		return x.corrupt(x.slotPos(0), "slots have a wrong checksum")
	}
	x.sums.slots = sums
	return nil
}

// rebuildSlots makes the slot table from the entries below count, and sets the head to match.
// Entries at or after the log position end are dropped. Those at or after unsure are written again, with
// the same bytes: no checkpoint includes them, and the page cache may have more than the disk.
func (x *indexFile) rebuildSlots(end, unsure int64) error {
	x.newSlots()
	// The table on disk is a different one, so every page counts as changed.
	for i := range x.changed {
		x.changed[i] = ^uint64(0)
	}
	head := x.head
	count := head.Count
	head.UsedSlots = 0
	head.Count = 1
	saved := x.sums
	x.sums = indexSums{slots: emptySlotSums(x.nSlots)}
	x.sumsChanged = true

	const batch = 64 * blockEntries
	buf := make([]byte, batch*format.IndexEntryBytes)
	for n := int32(1); n < count; {
		k := min(int32(batch), count-n)
		b := buf[:int(k)*format.IndexEntryBytes]
		if err := x.readAt(b, x.entryPos(n)); err != nil {
			return err
		}
		if !saved.matches(n, b) {
			return x.corrupt(x.entryPos(n), "entries have a wrong checksum")
		}
		for i := range k {
			e, _ := format.ParseIndexEntry(b[int(i)*format.IndexEntryBytes:]) // b has whole entries
			if e.Offset >= end {
				x.sums.extend(b[:int(i)*format.IndexEntryBytes])
				return x.cutAt(head, n+i)
			}

			// Each entry must point to the one that its slot had before, and positions never decrease.
			slot := e.Hash % x.nSlots
			goesBack := n+i > 1 && e.Offset < head.EndOffset
			if e.Hash < 0 || e.Prev != x.slots[slot] || goesBack {
				return x.corrupt(x.entryPos(n+i), "index chain is broken")
			}
			if x.slots[slot] == 0 {
				head.UsedSlots++
			}
			x.slots[slot] = n + i
			head.Count = n + i + 1
			head.EndOffset = e.Offset
		}
		x.sums.extend(b)
		if head.EndOffset >= unsure {
			if _, err := x.f.WriteAt(b, x.entryPos(n)); err != nil {
				return err
			}
			x.headWritten = format.IndexHeader{} // the head is in doubt as well
		}
		n += k
	}
	x.head = head
	x.written = head.Count
	return nil
}

// cutAt drops the entries from number n on, whose slots were not counted.
func (x *indexFile) cutAt(head format.IndexHeader, n int32) error {
	if n > 1 {
		var b [format.IndexEntryBytes]byte
		if err := x.readAt(b[:], x.entryPos(n-1)); err != nil {
			return err
		}
		e, _ := format.ParseIndexEntry(b[:]) // b has whole entries
		// An entry has its time in whole seconds, so the end is rounded up.
		head.EndTime = x.head.BeginTime + int64(e.SecondsDiff)*1000 + 999
	}
	x.head = head
	x.written = n
	return nil
}

// put adds one entry.
func (x *indexFile) put(hash int32, pos, storeTime int64) error {
	// The new entry becomes the first of its slot's chain. A slot with an impossible number counts as empty.
	slot := hash % x.nSlots
	prev := x.slots[slot]
	if prev <= 0 || prev > x.head.Count {
		prev = 0
	}

	// An entry has its time as seconds after BeginTime, in 31 bits.
	diff := int64(0)
	if x.head.BeginTime > 0 {
		seconds := (storeTime - x.head.BeginTime) / 1000
		diff = min(max(seconds, 0), 1<<31-1)
	}
	x.buf = format.AppendIndexEntry(x.buf, format.IndexEntry{
		Hash:        hash,
		Offset:      pos,
		SecondsDiff: int32(diff),
		Prev:        prev,
	})
	x.setSlot(slot, x.head.Count)

	if x.head.Count <= 1 {
		x.head.BeginOffset = pos
		x.head.BeginTime = storeTime
	}
	if prev == 0 {
		x.head.UsedSlots++
	}
	x.head.Count++
	x.head.EndOffset = pos
	x.head.EndTime = storeTime

	if len(x.buf) >= indexBufferBytes {
		return x.writeEntries()
	}
	return nil
}

// writeEntries writes the buffered entries to the file, without a sync.
func (x *indexFile) writeEntries() error {
	if len(x.buf) == 0 {
		return nil
	}
	if _, err := x.f.WriteAt(x.buf, x.entryPos(x.written)); err != nil {
		return err
	}
	if x.sums.covered == x.written-1 {
		x.sums.extend(x.buf)
	}
	x.sumsChanged = true
	x.written = x.head.Count
	x.buf = x.buf[:0]
	return nil
}

// sync makes the entries that head counts durable, and then head itself, which is a copy of x.head.
// The entries must have been written. Puts may go on meanwhile.
func (x *indexFile) sync(head format.IndexHeader) error {
	if head == x.headWritten {
		return nil
	}
	if err := x.f.SyncData(); err != nil {
		return notSynced(err)
	}
	if err := x.writeHead(head); err != nil {
		return err
	}
	return notSynced(x.f.SyncData())
}

// ErrNotSynced marks the error of a sync. The data may not be on disk, and the next sync would not write it.
var ErrNotSynced = errors.New("not on disk")

// notSynced wraps the error of a sync in ErrNotSynced. nil stays nil.
func notSynced(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrNotSynced, err)
}

func (x *indexFile) writeHead(head format.IndexHeader) error {
	_, err := x.f.WriteAt(format.AppendIndexHeader(nil, head), 0)
	if err == nil {
		x.headWritten = head
	}
	return err
}

// finish makes the whole file durable in the classic layout. The head comes last, so that every entry it counts is
// on disk. Nothing may be put meanwhile.
func (x *indexFile) finish() error {
	if err := x.writeEntries(); err != nil {
		return err
	}
	if x.slots != nil {
		if err := x.writeSlots(); err != nil {
			return err
		}
	}
	if err := x.f.SyncData(); err != nil {
		return notSynced(err)
	}
	if err := x.writeHead(x.head); err != nil {
		return err
	}
	if err := x.f.Sync(); err != nil {
		return notSynced(err)
	}
	clear(x.changed)
	return nil
}

// writeSlots writes the pages of the slot table that have changed, runs of them in one call.
func (x *indexFile) writeSlots() error {
	isChanged := func(at int) bool {
		page := at / slotPage
		return x.changed[page/64]>>(page%64)&1 != 0
	}
	b := make([]byte, 0, min(1<<20, len(x.slots)*format.IndexSlotBytes))
	for at := 0; at < len(x.slots); {
		if !isChanged(at) {
			at += slotPage
			continue
		}
		from := at
		b = b[:0]
		for at < len(x.slots) && len(b) < cap(b) && isChanged(at) {
			pageEnd := min(at+slotPage, len(x.slots))
			for ; at < pageEnd; at++ {
				b = binary.BigEndian.AppendUint32(b, uint32(x.slots[at]))
			}
		}
		if _, err := x.f.WriteAt(b, x.slotPos(int32(from))); err != nil {
			return err
		}
		copy(x.sums.slots[from/slotPage:], pageSums(nil, b))
	}
	return nil
}

// slot returns the number of the newest entry in a slot, from memory or from the file.
func (x *indexFile) slot(slot int32) (int32, error) {
	if x.slots != nil {
		return x.slots[slot], nil
	}
	buf := buffers.Get(slotPage * format.IndexSlotBytes)
	defer buffers.Put(buf)
	first := slot - slot%slotPage
	b := (*buf)[:min(slotPage, x.nSlots-first)*format.IndexSlotBytes]
	if err := x.readAt(b, x.slotPos(first)); err != nil {
		return 0, err
	}
	if x.sums.slots != nil && x.sums.slots[slot/slotPage] != disk.Sum(b) {
		return 0, x.corrupt(x.slotPos(first), "slots have a wrong checksum")
	}
	return int32(binary.BigEndian.Uint32(b[(slot-first)*format.IndexSlotBytes:])), nil
}

// entry returns entry n, from the buffer or from the file.
func (x *indexFile) entry(n int32) (format.IndexEntry, error) {
	if n >= x.written {
		return format.ParseIndexEntry(x.buf[int(n-x.written)*format.IndexEntryBytes:])
	}
	buf := buffers.Get(indexBlockBytes)
	defer buffers.Put(buf)
	first := n - (n-1)%blockEntries
	b := (*buf)[:min(blockEntries, x.written-first)*format.IndexEntryBytes]
	if err := x.readAt(b, x.entryPos(first)); err != nil {
		return format.IndexEntry{}, err
	}
	if !x.sums.matches(first, b) {
		return format.IndexEntry{}, x.corrupt(x.entryPos(first), "entries have a wrong checksum")
	}
	return format.ParseIndexEntry(b[(n-first)*format.IndexEntryBytes:])
}

// query appends the positions of entries with the hash, newest first, up to limit in all.
func (x *indexFile) query(dst []int64, hash int32, limit int, begin, end int64) ([]int64, error) {
	slot := hash % x.nSlots
	n, err := x.slot(slot)
	if err != nil || n == 0 || x.head.Count <= 1 {
		return dst, err
	}
	if n < 0 || n >= x.head.Count {
		return dst, x.corrupt(x.slotPos(slot), "a slot points to no entry")
	}

	for len(dst) < limit {
		e, err := x.entry(n)
		if err != nil {
			return dst, err
		}
		// The file may have no checksums yet.
		if e.Hash%x.nSlots != slot || e.SecondsDiff < 0 || e.Prev < 0 || e.Prev >= n {
			return dst, x.corrupt(x.entryPos(n), "index chain is broken")
		}
		t := x.head.BeginTime + int64(e.SecondsDiff)*1000
		// The difference was cut to seconds: the true time is up to 999 ms later.
		inRange := t+999 >= begin && t <= end || x.setBack()
		if e.Hash == hash && inRange {
			dst = append(dst, e.Offset)
		}
		if e.Prev == 0 || t+999 < begin {
			break
		}
		n = e.Prev
	}
	return dst, nil
}

// overlaps reports whether the store times of the file overlap [begin, end], in milliseconds.
func (x *indexFile) overlaps(begin, end int64) bool {
	return begin <= x.head.EndTime && end >= x.head.BeginTime || x.setBack()
}

// setBack reports whether store times were set back to before the file began. Its entries cannot express such times.
func (x *indexFile) setBack() bool {
	return x.head.EndTime < x.head.BeginTime
}
