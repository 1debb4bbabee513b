package queue

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/internal/base/binenc"
	"rmq/internal/disk/format"
)

// Apache's queue files have no room for checksums, so the table keeps them in memory and in its journal: a CRC-32C for
// each block of entries. They only save work. An entry without a checksum is compared with its record in the log, and a
// block with a wrong one is rebuilt from there.

const (
	// SumEntries entries share a checksum, so a billion take 16 MB.
	SumEntries = 256
	noSum      = 0 // the checksum of the block is unknown
)

// queueBlock is the entries [from, to) of a queue. A block never spans two files.
type queueBlock struct {
	number   int64
	from, to int64
}

// blockAt returns the block that has offset.
func (t *Table) blockAt(offset int64) queueBlock {
	perFile := t.o.FileBytes / format.CQEntryBytes
	blocksPerFile := (perFile + SumEntries - 1) / SumEntries
	file := offset / perFile
	inFile := offset % perFile / SumEntries
	from := file*perFile + inFile*SumEntries
	return queueBlock{
		number: file*blocksPerFile + inFile,
		from:   from,
		to:     min(from+SumEntries, (file+1)*perFile),
	}
}

// below returns the part of b that is in the files of a queue with this base.
func (b queueBlock) below(base int64) queueBlock {
	b.to = min(b.to, base)
	return b
}

func (b queueBlock) bytes() int {
	return int(b.to-b.from) * format.CQEntryBytes
}

// fileStart returns the byte at which the file with the entry at offset begins.
func (t *Table) fileStart(offset int64) int64 {
	at := offset * format.CQEntryBytes
	return at - at%t.o.FileBytes
}

// blockSums has the checksums of consecutive blocks of a queue. That of the last block covers its entries below base.
// It is used under the lock of its queue.
type blockSums struct {
	first       int64 // number of the block of list[0]
	list        []uint32
	unsaved     bool // the journal lacks the changes from the block unsavedFrom on
	unsavedFrom int64
}

func (s *blockSums) end() int64 {
	return s.first + int64(len(s.list))
}

func (s *blockSums) get(block int64) uint32 {
	if block < s.first || block >= s.end() {
		return noSum
	}
	return s.list[block-s.first]
}

func (s *blockSums) set(block int64, sum uint32) {
	switch {
	case sum == s.get(block):
		return
	case len(s.list) == 0:
		s.first = block
	case block < s.first:
		s.list = append(make([]uint32, s.first-block), s.list...)
		s.first = block
	}
	for s.end() <= block {
		s.list = append(s.list, noSum)
	}
	s.list[block-s.first] = sum
	s.changed(block)
}

// dropFrom forgets the checksums of block and of all later ones.
func (s *blockSums) dropFrom(block int64) {
	if len(s.list) > 0 && block < s.end() {
		s.list = s.list[:max(0, block-s.first)]
		s.changed(block)
	}
}

// dropBelow forgets the checksums of the blocks before block, whose files are gone.
func (s *blockSums) dropBelow(block int64) {
	if n := min(block, s.end()) - s.first; n > 0 {
		s.list = slices.Clone(s.list[n:])
		s.first += n
	}
}

func (s *blockSums) changed(block int64) {
	if !s.unsaved || block < s.unsavedFrom {
		s.unsavedFrom = block
	}
	s.unsaved = true
}

// fillerBlock is a whole block of fillers.
var fillerBlock = slices.Repeat(format.AppendCQEntry(nil, format.CQFiller), SumEntries)

// beginSums starts the checksums of a write at the block that has w.base. Called with the queue's mu held.
func (t *Table) beginSums(w *queueWrite) {
	block := t.blockAt(w.base).below(w.base)
	w.firstBlock = block.number
	w.sums = []uint32{w.q.sums.get(block.number)}
	if w.first == w.limit {
		w.sums[0] = disk.Sum(fillerBlock[:block.bytes()]) // see createFile
	}
}

// addSums extends the checksums of w by the entries in b, which begin at w.base.
func (t *Table) addSums(w *queueWrite, b []byte) {
	for offset := w.base; len(b) > 0; {
		block := t.blockAt(offset)
		n := min(len(b), int(block.to-offset)*format.CQEntryBytes)
		i := int(block.number - w.firstBlock)
		switch {
		case offset == block.from:
			w.sums = append(w.sums[:i], disk.Sum(b[:n]))
		case w.sums[i] != noSum:
			w.sums[i] = crc32.Update(w.sums[i], binenc.Castagnoli, b[:n])
		}
		b = b[n:]
		offset += int64(n / format.CQEntryBytes)
	}
}

// sumsHeadBytes is the size of an item of checksums without them: queue number, first block and count.
const sumsHeadBytes = 4 + 8 + 4

// emitSums appends the checksums that the journal lacks, or all for a new file. They have blocks of their own, which
// earlier releases skip. Called with maint held, after the rows of the queues.
func (t *Table) emitSums(queues []*ConsumeQueue, whole bool) error {
	j := t.journal
	if err := j.endBlock(); err != nil {
		return err
	}
	j.startBlock(layout.BlockOfSums)

	var sums []uint32
	for _, q := range queues {
		q.mu.Lock()
		s := &q.sums
		due := q.num >= 0 && (s.unsaved || whole && len(s.list) > 0)
		from := s.unsavedFrom
		if whole {
			from = s.first
		}
		if due {
			// An item replaces all checksums from its block on. A row has dropped those before the queue's files.
			from = max(from, t.blockAt(q.first/format.CQEntryBytes).number)
			sums = sums[:0]
			for block := from; block < s.end() && len(s.list) > 0; block++ {
				sums = append(sums, s.get(block))
			}
			s.unsaved = false // after an error the whole journal is written again
		}
		q.mu.Unlock()
		if !due {
			continue
		}
		if err := j.appendSums(q, from, sums); err != nil {
			return err
		}
	}
	return nil
}

// appendSums appends the checksums of q from the block from on, in as many items as they need.
func (j *queueJournal) appendSums(q *ConsumeQueue, from int64, sums []uint32) error {
	for {
		n := min(len(sums), journalBlock/8)
		if err := j.room(layout.BlockOfSums, sumsHeadBytes+4*n); err != nil {
			return err
		}
		j.buf = binary.BigEndian.AppendUint32(j.buf, uint32(q.num))
		j.buf = binary.BigEndian.AppendUint64(j.buf, uint64(from))
		j.buf = binary.BigEndian.AppendUint32(j.buf, uint32(n))
		for _, sum := range sums[:n] {
			j.buf = binary.BigEndian.AppendUint32(j.buf, sum)
		}
		sums = sums[n:]
		from += int64(n)
		if len(sums) == 0 {
			return nil
		}
	}
}

// applySums applies a block of checksums while the table is loaded. It skips what does not fit the queues.
func (t *Table) applySums(defs []*ConsumeQueue, payload []byte) {
	EachSums(defs, payload, func(q *ConsumeQueue, block int64, sums []byte) {
		low := t.blockAt(q.first / format.CQEntryBytes).number
		high := t.blockAt(q.base).number
		q.sums.dropFrom(block)
		for ; len(sums) > 0 && q.first < q.limit; sums = sums[4:] {
			if low <= block && block <= high {
				q.sums.set(block, binary.BigEndian.Uint32(sums))
			}
			block++
		}
		q.sums.unsaved = false
	})
}

// EachSums calls f for each run in a block of checksums, up to the first that is corrupt.
func EachSums[Q any](defs []Q, payload []byte, f func(q Q, block int64, sums []byte)) {
	for r := binenc.NewReader(payload); len(r.Rest()) > 0; {
		num, block := r.U32(), r.I64()
		sums := r.Bytes(4 * int(r.U32()))
		if r.Err() != nil || num >= uint32(len(defs)) {
			return
		}
		f(defs[num], block, sums)
	}
}

// trimSums drops the checksums that a row of the journal makes obsolete. New ones follow it, unless an earlier release
// has written the row.
func (q *ConsumeQueue) trimSums(row journalRow) {
	switch {
	case row.first == row.limit:
		q.sums.dropFrom(0)
	case row.base != q.base:
		q.sums.dropFrom(q.t.blockAt(min(row.base, q.base)).number)
	}
	q.sums.dropBelow(q.t.blockAt(row.first / format.CQEntryBytes).number)
	q.sums.unsaved = false
}

// ForgetSums leaves the queues as an earlier release or Apache does. For tests.
func (t *Table) ForgetSums() {
	for _, q := range t.All() {
		q.mu.Lock()
		q.sums.dropFrom(0)
		q.mu.Unlock()
	}
}
