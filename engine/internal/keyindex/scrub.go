package keyindex

import (
	"context"
	"encoding/binary"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/internal/disk/format"
)

// Scrub checks the files of the index, and waits for the rebuild if one is corrupt.
func (x *Index) Scrub(ctx context.Context, sc *disk.Scrub) error {
	x.mu.RLock()
	files := slices.Clone(x.files)
	x.mu.RUnlock()

	for _, f := range files {
		c := &indexCheck{sc: sc, x: x, f: f}
		err := c.run(ctx)
		if disk.IsMissingData(err) {
			err = &disk.CorruptionError{Path: f.path, What: "index file unreadable", Err: err}
		}
		if err == nil {
			continue
		}
		if !disk.IsDamage(err) {
			return err
		}

		x.mu.Lock()
		valid := c.valid()
		if valid {
			x.rebuildFrom(f, err)
		}
		x.mu.Unlock()
		if valid {
			sc.Repaired++
			x.await(ctx)
			return nil // the later files are new
		}
	}
	return nil
}

// indexCheck checks one file by its checksums and by its structure: each entry links to the last one of its slot, and
// the table has the ends of those chains. A file without checksums gets them if it passes.
type indexCheck struct {
	sc *disk.Scrub
	x  *Index
	f  *indexFile

	cuts      int       // of the index at the start
	count     int32     // the entries below it were written at the start
	saved     indexSums // at the start
	wasOnDisk bool      // the file had its slot table on disk at the start
	found     indexSums
	slots     []int32 // as the entries imply
}

// valid reports whether the file has only grown since the start. Called with mu held.
func (c *indexCheck) valid() bool {
	return c.x.cuts == c.cuts && c.x.rebuild == nil && slices.Contains(c.x.files, c.f)
}

func (c *indexCheck) read(off int64, n int) ([]byte, error) {
	return c.sc.Read(c.f.path, format.IndexFileBytes(c.f.nSlots, c.f.nMax), off, n)
}

func (c *indexCheck) run(ctx context.Context) error {
	if err := c.head(); err != nil {
		return err
	}
	table := int64(c.f.nSlots) * format.IndexSlotBytes
	c.x.ScrubBytes.Add(table)
	defer c.x.ScrubBytes.Add(-table)
	if err := c.entries(ctx); err != nil {
		return err
	}
	if err := c.table(ctx); err != nil {
		return err
	}
	return c.adopt()
}

// head takes the snapshot and checks the head.
func (c *indexCheck) head() error {
	x, f := c.x, c.f
	x.io.Lock() // no head is written meanwhile
	defer x.io.Unlock()
	x.mu.RLock()
	c.cuts = x.cuts
	c.count = f.written
	c.wasOnDisk = f.slots == nil
	c.saved = indexSums{covered: f.sums.covered, entries: slices.Clone(f.sums.entries)}
	x.mu.RUnlock()

	b, err := c.sc.ReadNow(f.path, format.IndexFileBytes(f.nSlots, f.nMax), 0, format.IndexHeaderBytes)
	if err != nil {
		return err
	}
	if head, _ := format.ParseIndexHeader(b); f.headWritten.Count > 1 && head != f.headWritten {
		return f.corrupt(0, "the head is not the one that was written")
	}
	return nil
}

func (c *indexCheck) entries(ctx context.Context) error {
	const batch = disk.ScrubBytes / indexBlockBytes * blockEntries
	f := c.f
	c.slots = make([]int32, f.nSlots)
	last := int64(0)
	for n := int32(1); n < c.count; {
		if err := c.sc.Ended(ctx); err != nil {
			return err
		}
		b, err := c.read(f.entryPos(n), int(min(batch, c.count-n))*format.IndexEntryBytes)
		if err != nil {
			return err
		}
		if !c.saved.matches(n, b) {
			return f.corrupt(f.entryPos(n), "entries have a wrong checksum")
		}
		c.found.extend(b)
		for ; len(b) > 0; b = b[format.IndexEntryBytes:] {
			e, _ := format.ParseIndexEntry(b) // b has whole entries
			if e.Hash < 0 || e.Prev != c.slots[e.Hash%f.nSlots] || e.Offset < last {
				return f.corrupt(f.entryPos(n), "index chain is broken")
			}
			c.slots[e.Hash%f.nSlots] = n
			last = e.Offset
			n++
		}
	}
	return nil
}

// table compares the slots with those that the entries imply.
func (c *indexCheck) table(ctx context.Context) error {
	const batch = disk.ScrubBytes / format.IndexSlotBytes
	x, f := c.x, c.f
	for at := int32(0); at < f.nSlots; at += batch {
		if err := c.sc.Ended(ctx); err != nil {
			return err
		}
		want := c.slots[at:min(at+batch, f.nSlots)]
		b, err := c.read(f.slotPos(at), len(want)*format.IndexSlotBytes)
		if err != nil {
			return err
		}
		c.found.slots = pageSums(c.found.slots, b)

		x.mu.RLock()
		ok := c.slotsMatch(at, want, b)
		x.mu.RUnlock()
		if !ok {
			return f.corrupt(f.slotPos(at), "slots disagree with the entries")
		}
	}
	return nil
}

// slotsMatch compares the slots from at on, for which the disk has b. Called with mu held.
func (c *indexCheck) slotsMatch(at int32, want []int32, b []byte) bool {
	f := c.f
	if f.slots == nil && (!c.wasOnDisk || f.head.Count != c.count) {
		return true // the table was written during the check
	}
	for i, n := range want {
		have := int32(binary.BigEndian.Uint32(b[i*format.IndexSlotBytes:]))
		if f.slots != nil {
			have = f.slots[int(at)+i]
		}
		newer := have >= c.count && have < f.head.Count
		if have != n && !newer {
			return false
		}
	}
	return true
}

// adopt gives the file the checksums that it lacks. The next checkpoint saves them.
func (c *indexCheck) adopt() error {
	x, f := c.x, c.f
	_, _, saved := x.readSums(f)
	x.io.Lock()
	defer x.io.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	if !c.valid() {
		return nil
	}
	f.sumsChanged = f.sumsChanged || !saved
	if f.sums.slots == nil {
		f.sums.slots = c.found.slots
		f.sumsChanged = true
	}
	if f.sums.covered == f.written-1 {
		return nil
	}

	// Later entries extend the checksums only if those cover all before them.
	for n := c.count; n < f.written; n = c.found.covered + 1 {
		b := c.sc.Buf[:min(int(f.written-n), disk.ScrubBytes/format.IndexEntryBytes)*format.IndexEntryBytes]
		if err := f.readAt(b, f.entryPos(n)); err != nil {
			return err
		}
		c.found.extend(b)
	}
	f.sums.covered = c.found.covered
	f.sums.entries = c.found.entries
	f.sumsChanged = true
	return nil
}
