package storetool

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"path"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/internal/base/binenc"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/message"
)

// This file compares log, queues and index with the checksums that the engine keeps beside them. The formats are in
// docs/reference/format.

const (
	cellBytes      = 16 << 10 // of log, for one entry of rmq/sums
	cellEntryBytes = 20
	blockEntries   = 256 // of a queue or an index file, for one checksum
)

var errChanged = errors.New("record differs from its checksum in rmq/sums")

// cellCheck compares the records that have no checksum of their own with rmq/sums, during a walk.
type cellCheck struct {
	s *Store
	// changed receives a record that differs. If several of a cell do, it receives the cell, and exact is false.
	changed func(x span, exact bool)

	segment int64
	entries []byte // of segment; nil: not read yet
	start   int64  // of the present cell
	spoiled int64  // damage reaches up to here, so the cells before are incomplete
	records []cellRecord
}

type cellRecord struct {
	span
	sum int64
}

// record adds the next record of the walk.
func (c *cellCheck) record(pos int64, raw []byte, r *message.Record) error {
	s := c.s
	if s.state == nil || s.state.Bare == nil || s.units != nil || r.HasChecksum() || r.IsFiller() {
		return nil
	}
	if start := pos - pos%s.o.SegmentBytes%cellBytes; start != c.start {
		if err := c.finish(); err != nil {
			return err
		}
		c.start = start
	}
	c.records = append(c.records, cellRecord{span{pos, pos + int64(len(raw))}, int64(disk.Sum(raw))})
	return nil
}

// damage notes a range without records.
func (c *cellCheck) damage(d damage) (err error) {
	if d.from >= c.start+cellBytes {
		err = c.finish()
	}
	c.spoiled = d.to
	return err
}

// finish compares the present cell. An entry that fails its own checksum does not count: the files are never synced.
func (c *cellCheck) finish() error {
	records := c.records
	c.records = c.records[:0]
	if len(records) == 0 || c.start < c.spoiled {
		return nil
	}
	within := c.start % c.s.o.SegmentBytes
	if segment := c.start - within; c.entries == nil || segment != c.segment {
		b, err := disk.ReadFileOrNone(c.s.o.FS, path.Join(c.s.o.Dir, "rmq", layout.Sums, format.FileName(segment)))
		if err != nil {
			return err
		}
		c.segment = segment
		c.entries = append([]byte{}, b...)
	}
	at := int(within / cellBytes * cellEntryBytes)
	if len(c.entries) < at+cellEntryBytes {
		return nil
	}
	be := binary.BigEndian
	entry := c.entries[at:]
	if disk.Sum(append(be.AppendUint64(nil, uint64(c.start)), entry[:16]...)) != be.Uint32(entry[16:]) {
		return nil
	}

	diff := int64(be.Uint64(entry))
	moved := int64(be.Uint64(entry[8:]))
	for _, r := range records {
		diff -= r.sum
		moved -= r.sum * (r.from - c.start)
	}
	if diff == 0 && moved == 0 {
		return nil
	}
	for _, r := range records {
		if diff*(r.from-c.start) == moved {
			c.changed(r.span, true)
			return nil
		}
	}
	c.changed(span{records[0].from, records[len(records)-1].to}, false)
	return nil
}

// blockOf returns the number of the block of queue entries that has offset n.
func (s *Store) blockOf(n int64) int64 {
	perFile := s.o.QueueFileBytes / format.CQEntryBytes
	return n/perFile*((perFile+blockEntries-1)/blockEntries) + n%perFile/blockEntries
}

// setSums replays a run of checksums of the journal.
func (q *journalQueue) setSums(block int64, sums []byte) {
	q.dropSums(block)
	if q.sums == nil {
		q.sums = map[int64]uint32{}
	}
	for ; len(sums) > 0; sums = sums[4:] {
		q.sums[block] = binary.BigEndian.Uint32(sums)
		block++
	}
	q.sumsEnd = block
}

// dropSums forgets the checksums from a block on.
func (q *journalQueue) dropSums(block int64) {
	for ; q.sumsEnd > block && len(q.sums) > 0; q.sumsEnd-- {
		delete(q.sums, q.sumsEnd-1)
	}
}

// queueSums compares the files of the queues with the checksums in the journal. It leaves out queues that have a fault
// already, so it finds corruption of the entries that no record can confirm.
func (v *verifier) queueSums() error {
	s := v.s
	if s.journal == nil {
		return nil
	}
	perFile := s.o.QueueFileBytes / format.CQEntryBytes
	for _, files := range s.queues {
		key := files.queueKey
		j := s.journal.queues[key]
		if j == nil || len(j.sums) == 0 || v.queues.faulty[key] {
			continue
		}
		view := &queueView{s: s, queueFiles: *files}
		for n := j.first / format.CQEntryBytes; n < j.base && !v.queues.faulty[key]; {
			to := min(n+blockEntries, n-n%perFile+perFile, j.base)
			want := j.sums[s.blockOf(n)]
			err := view.each(n, to, func(_ int64, b []byte) error {
				if want != 0 && to > j.low && disk.Sum(b) != want {
					v.queues.finding(view, Fault, KindEntry, n, positionless,
						"begins a block that differs from its checksum in the journal: a broker rebuilds it")
				}
				return nil
			})
			if err != nil {
				return err
			}
			n = to
		}
	}
	return nil
}

// indexSums compares the index files with rmq/index.sums. Those files are not synced, so only a closed store has a say.
func (v *verifier) indexSums() error {
	s := v.s
	if s.state == nil || !s.state.Closed {
		return nil
	}
	for _, x := range s.indexes {
		name := path.Join("rmq", layout.IndexSums, x.name())
		sealed, err := disk.ReadFileOrNone(s.o.FS, path.Join(s.o.Dir, name))
		if err != nil {
			return err
		}
		if sealed == nil || x.size != format.IndexFileBytes(s.o.MaxHashSlots, s.o.MaxIndexEntries) {
			continue
		}
		body, ok := vfs.Unseal(sealed)
		if !ok {
			v.stamp(Fault, KindIndex, name, "its checksum does not match: a broker writes it again")
			continue
		}
		differs, err := s.indexDiffers(x, body)
		if err != nil {
			return err
		}
		if differs != "" {
			v.stamp(Fault, KindIndex, name, "%s of %s differ from these checksums: a broker rebuilds the index",
				differs, x.path)
		}
	}
	return nil
}

// indexDiffers names the first part of an index file that contradicts sums, or returns "".
func (s *Store) indexDiffers(x file, sums []byte) (string, error) {
	var err error
	r := binenc.NewReader(sums)
	head := r.Bytes(format.IndexHeaderBytes)
	covered := int64(r.I32())
	pages := int64(r.I32())

	var buf []byte
	read := func(off, n int64) []byte {
		buf = append(buf[:0], make([]byte, n)...)
		err = cmp.Or(err, s.readInto(x.path, buf, off))
		return buf
	}
	// Another head means that an earlier release has written the file since.
	if r.Err() != nil || string(read(0, format.IndexHeaderBytes)) != string(head) {
		return "", err
	}

	slots := int64(s.o.MaxHashSlots)
	entry1 := format.IndexHeaderBytes + slots*format.IndexSlotBytes + format.IndexEntryBytes
	for i := int64(0); i < covered && r.Err() == nil; i += blockEntries {
		n := min(blockEntries, covered-i)
		if r.U32() != disk.Sum(read(entry1+i*format.IndexEntryBytes, n*format.IndexEntryBytes)) {
			return fmt.Sprintf("entries %d to %d", i+1, i+n), err
		}
	}
	const perPage = disk.PageBytes / format.IndexSlotBytes
	for i := int64(0); i < min(pages*perPage, slots); i += perPage {
		n := min(perPage, slots-i)
		if r.U32() != disk.Sum(read(format.IndexHeaderBytes+i*format.IndexSlotBytes, n*format.IndexSlotBytes)) {
			return fmt.Sprintf("slots %d to %d", i, i+n-1), err
		}
	}
	return "", err
}
