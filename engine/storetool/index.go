package storetool

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path"
	"slices"
	"strings"

	"rmq/engine/internal/disk"
	"rmq/internal/disk/format"
	"rmq/message"
)

// SizeError means that the sizes inside index files are not known and cannot be derived from them.
type SizeError struct {
	Path string
	Size int64
}

func (e *SizeError) Error() string {
	return fmt.Sprintf("%s has %d bytes, which is not the default size: "+
		"say --max-hash-slot-num and --max-index-num as they were when it was written", e.Path, e.Size)
}

// loadIndexes lists the index files, finds their numbers of slots and entries, and checks their sizes.
func (s *Store) loadIndexes() error {
	entries, err := disk.ReadDirOrNone(s.o.FS, s.o.IndexDir)
	if err != nil {
		return err
	}
	counts := map[int64]int{}
	for _, e := range entries {
		name := path.Join(s.o.IndexDir, e.Name())
		if e.IsDir() || len(strings.Trim(e.Name(), "0123456789")) > 0 {
			s.complain(Note, kindFile, name, "unexpected file: the name is not a time, and brokers leave it alone")
			continue
		}
		if len(e.Name()) != 17 {
			s.complain(Note, kindFile, name, "the name is not a time of 17 digits")
		}
		st, err := s.o.FS.Stat(name)
		if err != nil {
			return err
		}
		counts[st.Size()]++
		s.indexes = append(s.indexes, file{name, -1, st.Size()})
	}

	// The size of a file is one equation with two unknowns. The manifest has both; Apache's directories have none.
	o := &s.o
	noneGiven := o.MaxHashSlots == 0 && o.MaxIndexEntries == 0
	if s.manifest != nil && noneGiven {
		o.MaxHashSlots = s.manifest.MaxHashSlots
		o.MaxIndexEntries = s.manifest.MaxIndexEntries
	}
	if o.MaxHashSlots == 0 || o.MaxIndexEntries == 0 {
		if err := s.deriveIndexSizes(commonSize(counts)); err != nil {
			return err
		}
	}

	size := format.IndexFileBytes(o.MaxHashSlots, o.MaxIndexEntries)
	for _, f := range s.indexes {
		if f.size != size {
			s.complain(Fault, kindFile, f.path, "has %d bytes where index files have %d", f.size, size)
		}
	}
	return nil
}

// deriveIndexSizes finds the numbers of slots and entries in index files of the given size.
func (s *Store) deriveIndexSizes(size int64) error {
	o := &s.o
	fits := func(slots, entries int64) bool {
		return entries > 1 && slots > 0 && format.IndexHeaderBytes+4*slots+20*entries == size
	}

	// Try the defaults first. Otherwise, if one number is given, the other follows from the size.
	switch {
	case size == 0, fits(defaultHashSlots, defaultIndexEntries):
		o.MaxHashSlots = defaultHashSlots
		o.MaxIndexEntries = defaultIndexEntries
		return nil
	case o.MaxHashSlots > 0:
		rest := size - format.IndexHeaderBytes - 4*int64(o.MaxHashSlots)
		if rest > 20 && rest%20 == 0 {
			o.MaxIndexEntries = int32(rest / 20)
			return nil
		}
	case o.MaxIndexEntries > 0:
		rest := size - format.IndexHeaderBytes - 20*int64(o.MaxIndexEntries)
		if rest > 0 && rest%4 == 0 {
			o.MaxHashSlots = int32(rest / 4)
			return nil
		}
	}

	for _, f := range s.indexes {
		// Small files can be tried with every pair of numbers that gives their size.
		if f.size != size || size > 64<<20 {
			continue
		}
		b, err := disk.ReadFileOrNone(o.FS, f.path)
		if err != nil {
			return err
		}
		// Five slots take the room of one entry, so only every fifth number of slots can fit.
		fewest := (size - format.IndexHeaderBytes) / 4 % 5
		for slots := fewest; 4*slots < size; slots += 5 {
			entries := (size - format.IndexHeaderBytes - 4*slots) / 20
			if fits(slots, entries) && plausibleIndex(b, int32(slots), int32(entries)) {
				o.MaxHashSlots = int32(slots)
				o.MaxIndexEntries = int32(entries)
				return nil
			}
		}
	}
	return &SizeError{s.indexes[0].path, size}
}

// plausibleIndex reports whether b is consistent as an index file with these numbers of slots and entries.
func plausibleIndex(b []byte, slots, entries int32) bool {
	h, err := format.ParseIndexHeader(b)
	if err != nil || h.Count < 3 || h.Count > entries {
		return false
	}

	// Entry 0 is never used.
	at := format.IndexHeaderBytes + int(slots)*format.IndexSlotBytes
	entry0 := b[at : at+format.IndexEntryBytes]
	if !allZero(entry0) {
		return false
	}

	// Entries are in log order, each points back to an older one, and the header has the first and last position.
	last := int64(0)
	for n := int32(1); n < h.Count; n++ {
		e, err := format.ParseIndexEntry(b[at+int(n)*format.IndexEntryBytes:])
		if err != nil || e.Hash < 0 || e.Offset < last {
			return false
		}
		if e.Prev < 0 || e.Prev >= n {
			return false
		}
		if n == 1 && e.Offset != h.BeginOffset {
			return false
		}
		last = e.Offset
	}
	return last == h.EndOffset
}

// indexCursor steps through all entries of all index files, in order, checking each file against itself.
type indexCursor struct {
	s    *Store
	add  func(Finding)
	next int // number of the next file

	open  bool // file has passed openNext, and not finish yet
	file  file
	head  format.IndexHeader
	slots []int32 // the slot table, rebuilt from the entries read so far
	n     int32   // number of the current entry
	e     format.IndexEntry
	ok    bool // e is valid
	buf   []byte
	from  int32 // number of the entry in buf[0]
	count int64 // entries read, over all files
}

// fault reports a fault at an offset of the current file.
func (c *indexCursor) fault(offset int64, text string, args ...any) {
	c.add(aboutByte(Fault, KindIndex, c.file.path, offset, positionless, text, args...))
}

// entryPos returns the offset of entry n in its file.
func (c *indexCursor) entryPos(n int32) int64 {
	slotBytes := int64(c.s.o.MaxHashSlots) * format.IndexSlotBytes
	return format.IndexHeaderBytes + slotBytes + int64(n)*format.IndexEntryBytes
}

// advance moves to the next entry. After the last one c.ok is false.
func (c *indexCursor) advance() error {
	for {
		if !c.open {
			if c.next >= len(c.s.indexes) {
				c.ok = false
				return nil
			}
			if err := c.openNext(); err != nil {
				return err
			}
			continue
		}
		c.n++
		if c.n >= c.head.Count {
			if err := c.finish(); err != nil {
				return err
			}
			continue
		}
		return c.read()
	}
}

// openNext opens the next file and checks its head.
func (c *indexCursor) openNext() error {
	c.file = c.s.indexes[c.next]
	c.next++
	want := format.IndexFileBytes(c.s.o.MaxHashSlots, c.s.o.MaxIndexEntries)
	if c.file.size != want {
		return nil // reported already
	}
	var b [format.IndexHeaderBytes]byte
	if err := c.s.readInto(c.file.path, b[:], 0); err != nil {
		return err
	}
	c.head, _ = format.ParseIndexHeader(b[:]) // b is long enough

	// ParseIndexHeader raises a count below 1, so read the stored one again. A count that is too high is clamped, so
	// that the check can go on.
	raw := int32(binary.BigEndian.Uint32(b[36:]))
	if raw < 0 || raw > c.s.o.MaxIndexEntries {
		c.fault(36, "the number of the next entry is %d, files have %d", raw, c.s.o.MaxIndexEntries)
		c.head.Count = min(max(c.head.Count, 1), c.s.o.MaxIndexEntries)
		if raw < 0 {
			return nil
		}
	}
	if c.head.BeginTime > c.head.EndTime {
		c.fault(0, "begin time %d is after end time %d", c.head.BeginTime, c.head.EndTime)
	}
	if c.head.BeginOffset > c.head.EndOffset {
		c.fault(16, "begin offset %d is after end offset %d", c.head.BeginOffset, c.head.EndOffset)
	}

	c.open = true
	c.n = 0
	c.from = 0
	c.buf = c.buf[:0]
	if int32(len(c.slots)) != c.s.o.MaxHashSlots {
		c.slots = make([]int32, c.s.o.MaxHashSlots)
	}
	clear(c.slots)
	return nil
}

// read loads entry c.n and checks its place in the chain.
func (c *indexCursor) read() error {
	at := c.entryPos(c.n)
	if c.from == 0 || int(c.n-c.from)*format.IndexEntryBytes >= len(c.buf) {
		size := int(min(c.head.Count-c.n, 16384)) * format.IndexEntryBytes
		if cap(c.buf) < size {
			c.buf = make([]byte, size)
		}
		c.buf = c.buf[:size]
		if err := c.s.readInto(c.file.path, c.buf, at); err != nil {
			return err
		}
		c.from = c.n
	}
	e, _ := format.ParseIndexEntry(c.buf[int(c.n-c.from)*format.IndexEntryBytes:]) // buf has whole entries

	switch {
	case e.Hash < 0:
		c.fault(at, "entry %d has the negative hash %d", c.n, e.Hash)
	default:
		// The entries of a slot form a chain, newest first. c.slots is the slot table as it was before this entry.
		slot := e.Hash % c.s.o.MaxHashSlots
		if e.Prev != c.slots[slot] {
			c.fault(at+16, "entry %d points back to entry %d, its chain (slot %d) continues at %d",
				c.n, e.Prev, slot, c.slots[slot])
		}
		c.slots[slot] = c.n
	}
	if e.SecondsDiff < 0 {
		c.fault(at+12, "entry %d is %d seconds before the file's begin time", c.n, e.SecondsDiff)
	}
	if c.n == 1 && e.Offset != c.head.BeginOffset {
		c.fault(16, "begin offset is %d, entry 1 stands for %d", c.head.BeginOffset, e.Offset)
	}
	if c.n == c.head.Count-1 && e.Offset != c.head.EndOffset {
		c.fault(24, "end offset is %d, the last entry stands for %d", c.head.EndOffset, e.Offset)
	}

	c.e = e
	c.ok = true
	c.count++
	return nil
}

// finish compares the slot table of the file with the one rebuilt from its entries.
func (c *indexCursor) finish() error {
	c.open = false

	// Our store keeps the slots of a file in memory until the file is full on disk. So they may be missing while the
	// store runs, and after it was killed.
	unfinished := c.next == len(c.s.indexes) || c.head.Count < c.s.o.MaxIndexEntries
	if unfinished && c.s.oursLast && c.s.unclean() {
		return nil
	}

	used := int32(0)
	wrong := 0
	buf := make([]byte, min(1<<20, len(c.slots)*format.IndexSlotBytes))
	for at := 0; at < len(c.slots); {
		k := min(len(c.slots)-at, len(buf)/format.IndexSlotBytes)
		off := format.IndexHeaderBytes + int64(at)*format.IndexSlotBytes
		if err := c.s.readInto(c.file.path, buf[:k*format.IndexSlotBytes], off); err != nil {
			return err
		}
		for i := range k {
			have := int32(binary.BigEndian.Uint32(buf[i*format.IndexSlotBytes:]))
			want := c.slots[at+i]
			if want != 0 {
				used++
			}
			if have != want {
				wrong++
				if wrong <= 8 {
					slotOff := off + int64(i)*format.IndexSlotBytes
					c.fault(slotOff, "slot %d names entry %d, its newest is %d", at+i, have, want)
				}
			}
		}
		at += k
	}

	if wrong > 8 {
		c.fault(format.IndexHeaderBytes, "%d slots are wrong in all", wrong)
	}
	if used != c.head.UsedSlots {
		c.fault(32, "the header counts %d used slots, there are %d", c.head.UsedSlots, used)
	}
	return nil
}

// indexHashes appends the hashes that the index should have for a record, in order.
func indexHashes(dst []int32, r *message.Record) []int32 {
	if r.SysFlag.Transaction() == message.FlagRollback {
		return dst
	}
	if r.SysFlag.InnerBatch() {
		if b := new(message.InnerBatch); b.Skim(r) == nil {
			for key := range b.IndexKeys() {
				dst = append(dst, format.IndexHash(r.Topic, key))
			}
		}
		return dst
	}
	uniq, keys, _ := r.Properties.Scan()
	if len(uniq) > 0 {
		dst = append(dst, format.IndexHash(r.Topic, uniq))
	}
	for key := range bytes.SplitSeq(keys, []byte{' '}) {
		if len(key) > 0 {
			dst = append(dst, format.IndexHash(r.Topic, key))
		}
	}
	return dst
}

// tagIndexHash returns the hash of the entry that Apache adds for the tag of a record, from 5.4 on.
func tagIndexHash(r *message.Record) int32 {
	key := append([]byte("T#"), r.Properties.Get(message.PropTags)...)
	return format.IndexHash(r.Topic, key)
}

// indexCheck compares the entries with the records of the log while that is walked.
type indexCheck struct {
	c      *indexCursor
	voids  *voids  // the ranges of the log whose records may be lost
	hashes []int32 // of the current record
	found  []bool  // which of hashes have an entry
	keys   int64   // in the log so far

	// The current run of records that lack entries.
	missFrom, missTo int64 // positions of the first and the last record
	missKeys         int64
	missRecords      int64
	missAtEnd        bool // the index had no entry left when the run began
}

// record checks the entries of one record, in log order.
func (x *indexCheck) record(pos int64, r *message.Record) error {
	x.hashes = indexHashes(x.hashes[:0], r)
	x.keys += int64(len(x.hashes))
	if len(x.c.s.indexes) == 0 {
		return nil
	}

	// An entry before pos matched no record. That is a fault unless its record has expired or is lost in damage.
	c := x.c
	for c.ok && c.e.Offset < pos {
		if c.e.Offset >= x.c.s.begin() && !x.voids.has(c.e.Offset) {
			c.add(x.extra("stands for a position at which no record with keys begins"))
		}
		if err := x.step(); err != nil {
			return err
		}
	}

	// Entries are matched one by one, in any order: a broker that was killed in the middle of the keys begins
	// again with the first, and one key may be named several times.
	found := 0
	twice := false
	x.found = append(x.found[:0], make([]bool, len(x.hashes))...)
	for c.ok && c.e.Offset == pos {
		i := 0
		for i < len(x.hashes) && (x.found[i] || x.hashes[i] != c.e.Hash) {
			i++
		}
		switch {
		case i < len(x.hashes):
			x.found[i] = true
			found++
		case slices.Contains(x.hashes, c.e.Hash):
			twice = true
		case c.e.Hash == tagIndexHash(r):
		default:
			text := fmt.Sprintf("has hash %d, the record has no such key", c.e.Hash)
			c.add(x.extra(text))
		}
		x.time(r)
		if err := x.step(); err != nil {
			return err
		}
	}

	if twice {
		c.add(aboutFile(Note, KindIndex, c.file.path, pos, "the record is in the index twice: a broker was killed while it indexed it"))
	}
	if found < len(x.hashes) {
		x.miss(pos, int64(len(x.hashes)-found))
	} else if len(x.hashes) > 0 {
		x.flush()
	}
	return nil
}

// step moves to the next entry, and checks that entries are in log order.
//
// A kill between the creation of a file and the write of its head leaves a file that ends at position 0. Apache's
// recovery then indexes all that it replays into that file again. Those entries are skipped.
func (x *indexCheck) step() error {
	c := x.c
	reached := c.e.Offset
	for again := false; ; {
		last := c.e.Offset
		if err := c.advance(); err != nil || !c.ok {
			return err
		}
		switch {
		case c.e.Offset >= last:
		case c.n == 1 && c.e.Offset == c.head.BeginOffset:
			again = true
			c.add(aboutFile(Note, KindIndex, c.file.path, c.e.Offset,
				"the records up to position %d are in the index twice: a broker was killed while it made this file", reached))
		default:
			c.add(x.extra(fmt.Sprintf("stands for position %d, after one for %d", c.e.Offset, last)))
		}
		if !again || c.e.Offset >= reached {
			return nil
		}
	}
}

// extra returns a fault about the current entry.
func (x *indexCheck) extra(text string) Finding {
	c := x.c
	return aboutByte(Fault, kindExtra, c.file.path, c.entryPos(c.n), c.e.Offset, "index entry %d %s", c.n, text)
}

// time checks the times in header and entry against a record.
func (x *indexCheck) time(r *message.Record) {
	c := x.c
	at := c.entryPos(c.n)
	if c.n == 1 && c.head.BeginTime != r.StoreTimestamp {
		c.fault(0, "begin time is %d, the record of entry 1 was stored at %d", c.head.BeginTime, r.StoreTimestamp)
	}
	if c.n == c.head.Count-1 && c.head.EndTime != r.StoreTimestamp {
		c.fault(8, "end time is %d, the record of the last entry was stored at %d", c.head.EndTime, r.StoreTimestamp)
	}

	// Entry 1 is not checked: in a file that follows another one, it counts from the end of that file.
	seconds := (r.StoreTimestamp - c.head.BeginTime) / 1000
	want := min(max(seconds, 0), 1<<31-1)
	if c.n > 1 && int64(c.e.SecondsDiff) != want {
		c.fault(at+12, "entry %d says %d seconds after the begin time, its record was stored %d after it",
			c.n, c.e.SecondsDiff, want)
	}
}

// miss adds the record at pos, which lacks so many keys, to the current run.
func (x *indexCheck) miss(pos, keys int64) {
	if x.missRecords == 0 {
		x.missFrom = pos
		x.missAtEnd = !x.c.ok
	}
	x.missTo = pos
	x.missKeys += keys
	x.missRecords++
}

// flush reports the current run of records that lack entries as one finding, and ends the run.
func (x *indexCheck) flush() {
	if x.missRecords == 0 {
		return
	}
	sev := Fault
	why := ""
	if x.missAtEnd && x.c.s.unclean() {
		sev = Note
		why = ": the next start indexes them"
	}
	x.c.add(aboutFile(sev, KindMissing, x.c.s.o.IndexDir, x.missFrom, "%d keys of %d records from %d to %d are not in the index%s",
		x.missKeys, x.missRecords, x.missFrom, x.missTo, why))
	x.missRecords = 0
	x.missKeys = 0
}

// finish checks the entries that remain when the walk has reached end, the end of the log.
func (x *indexCheck) finish(end int64) error {
	if len(x.c.s.indexes) == 0 {
		if x.keys > 0 {
			// The index may be switched off. It is lost only if the state records an indexed record in this log.
			sev := Note
			wasIndexed := x.c.s.state != nil && x.c.s.state.IndexEnd >= x.c.s.low()
			if wasIndexed {
				sev = Fault
			}
			x.c.add(aboutFile(sev, KindIndex, x.c.s.o.IndexDir, positionless, "there is no index for the %d keys in the log", x.keys))
		}
		return nil
	}
	x.flush()

	n := 0
	sev := Fault
	// Recovery drops index entries after the end of the log.
	if x.c.s.unclean() {
		sev = Note
	}
	for x.c.ok {
		if x.voids.has(x.c.e.Offset) {
			n--
		} else if n < 8 {
			f := x.extra(fmt.Sprintf("stands for a position after the end of the log, %d", end))
			f.Severity = sev
			x.c.add(f)
		}
		n++
		if err := x.c.advance(); err != nil {
			return err
		}
	}
	if n > 8 {
		x.c.add(aboutFile(sev, kindExtra, x.c.s.o.IndexDir, positionless,
			"%d index entries in all stand for positions after the end of the log", n))
	}
	return nil
}
