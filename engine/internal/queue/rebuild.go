package queue

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/message"
)

// queueRebuild rebuilds the block of a corrupt entry from the log, with the corrupt blocks next to it.
//
//	entries   | sound | sound | corrupt | corrupt | sound |
//	                        \                        /
//	log        ..............[ only this is scanned ]..............
//
// It works on one block at a time, and takes maint only to write it. It never changes the range of the queue, so
// entries that a deletion, a truncation or retention has removed do not come back.
type queueRebuild struct {
	q      *ConsumeQueue
	cause  *Damage
	locked bool // the caller holds maint, so the log must not be repaired
	onDisk bool // the disk has the corruption, even if the page cache does not

	was queueState // the queue at the start

	log     *frame.Cursor
	after   int64       // the records of the entries so far end here
	expired bool        // retention may have taken the records that come next
	last    *queueClaim // the record of the last entry so far
	ahead   *queueClaim // the record of the queue that the scan has found last
	hole    int64       // the first corruption or filler in the log since after, or unknownPos
	passed  error       // why the scan has passed over corruption since after
	unsure  bool        // an entry of this block may be a guess

	result   []byte // the entries from that of cause on; nil if the queue has changed
	from, to int64  // the blocks that were written
	lost     int64  // entries that were corrupt and have no record
	replaced int64  // the end of the file that was last replaced
	unsaved  error  // of a write
}

// run does the rebuild. It ends early without an error if the queue changes meanwhile.
func (b *queueRebuild) run(ctx context.Context) error {
	q, t := b.q, b.q.t
	b.was = q.snapshot()
	offset := b.cause.offset
	if offset >= b.was.base || offset*format.CQEntryBytes < b.was.first || b.was.first == b.was.limit {
		return nil
	}
	// The open file may have been deleted or replaced.
	if err := t.files.drop(queueFileKey{q, t.fileStart(offset)}); err != nil {
		return err
	}
	defer b.report()

	target := t.blockAt(offset)
	for at := b.begin(target); at < b.was.base; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		block := t.blockAt(at).below(b.was.base)
		at = block.to
		isTarget := block.number == target.number
		stored := b.load(block)
		if block.number > target.number && (stored.err == nil || b.unsaved != nil) {
			break
		}
		if isTarget && b.onDisk {
			stored.err = b.cause
		}

		entries := stored.entries
		if !stored.trusted || stored.err != nil {
			var err error
			if entries, err = b.derive(ctx, block, stored); err != nil {
				if b.result != nil && ctx.Err() == nil {
					return nil // the reader of that block will get the error
				}
				return err
			}
			if !b.save(block, stored, entries) {
				return nil
			}
		}
		if isTarget {
			b.result = entries[(offset-block.from)*format.CQEntryBytes:]
		}
	}
	return nil
}

// storedBlock is a block as its file has it.
type storedBlock struct {
	entries []byte // zeros if they cannot be read
	sum     uint32
	trusted bool
	err     error // nil if the block may be sound
}

func (b *queueRebuild) load(block queueBlock) storedBlock {
	q := b.q
	q.mu.Lock()
	s := storedBlock{entries: make([]byte, block.bytes()), sum: q.sums.get(block.number)}
	q.mu.Unlock()
	s.trusted, s.err = q.readBlock(block, s.sum, b.was.cuts, s.entries)
	if s.err != nil && !errors.Is(s.err, errQueueSum) {
		clear(s.entries)
	}
	if s.err == nil && !s.trusted && !entryOf(s.entries, 0).Valid() {
		s.err = ErrNotInLog
	}
	return s
}

// entryOf decodes entry i of b.
func entryOf(b []byte, i int64) format.CQEntry {
	var e [1]format.CQEntry
	parseEntries(e[:], b[i*format.CQEntryBytes:])
	return e[0]
}

// begin returns the offset of the first block to rebuild: the one after the nearest sound entry before target.
func (b *queueRebuild) begin(target queueBlock) int64 {
	t := b.q.t
	from := target.from
	pos := b.was.minPos
	for from > b.was.low {
		before := t.blockAt(from - 1)
		stored := b.load(before)
		e := entryOf(stored.entries, from-1-before.from)
		if !e.IsFiller() && (stored.trusted || stored.err == nil && b.q.Slot(from-1).Confirms(e)) {
			pos = e.Offset
			break
		}
		from = before.from
	}
	b.continueAt(max(pos, 0))
	b.expired = b.after < b.log.Min()
	b.log.Pos = max(b.after, b.log.First())
	return from
}

// continueAt sets the position from which the next scan starts.
func (b *queueRebuild) continueAt(pos int64) {
	b.after = pos
	b.log.Pos = pos
	b.expired = false
	b.ahead = nil
	b.hole = unknownPos
	b.passed = nil
}

// derive returns the right entries of a block.
func (b *queueRebuild) derive(ctx context.Context, block queueBlock, stored storedBlock) ([]byte, error) {
	b.unsure = false
	entries := make([]byte, 0, block.bytes())
	for offset := block.from; offset < block.to; offset++ {
		e := entryOf(stored.entries, offset-block.from)
		switch {
		case offset >= b.was.low:
			var err error
			if e, err = b.entry(ctx, offset, e); err != nil {
				return nil, err
			}
		case !e.Valid():
			e = format.CQFiller // for Apache a queue ends at the first zeros
		}
		entries = format.AppendCQEntry(entries, e)
	}

	switch {
	case stored.sum == noSum:
	case stored.sum == disk.Sum(entries):
		b.unsure = false
	case block.from < b.was.low:
		// The corruption may be among the entries that nobody reads, but Apache would.
		copy(entries, fillerBlock[:block.below(b.was.low).bytes()])
	}
	return entries, nil
}

// entry returns the right entry at offset, where the file has old.
func (b *queueRebuild) entry(ctx context.Context, offset int64, old format.CQEntry) (format.CQEntry, error) {
	if b.last != nil && b.last.has(offset) {
		return b.last.entryAt(offset), nil
	}
	var last *queueClaim
	if old.Offset >= b.after {
		last, _ = b.q.Slot(offset).claimInLog(old) // without one the scan decides
	}
	if last != nil {
		b.log.BytesRead += int(last.entry.Size)
	} else {
		if err := b.scanTo(ctx, offset); err != nil {
			return old, err
		}
		if b.ahead.offset > offset {
			return b.withoutRecord(old)
		}
		last = b.ahead
	}
	b.last = last
	b.continueAt(last.entry.Offset + int64(last.entry.Size))
	return last.entryAt(offset), nil
}

// scanTo reads the log up to the first record of the queue with this offset or a later one, and leaves it in ahead.
func (b *queueRebuild) scanTo(ctx context.Context, offset int64) error {
	q := b.q
	for b.ahead == nil || b.ahead.offset < offset && !b.ahead.has(offset) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		pos, r, err := b.log.Next(b.was.end)
		switch {
		case errors.Is(err, frame.ErrCorruptFrame):
			err = b.repairOrSkip(ctx)
		case errors.Is(err, disk.ErrOffsetTooSmall):
			err = nil
			b.skipMissing()
		case err != nil:
		case r == nil:
			b.ahead = &queueClaim{offset: math.MaxInt64, entry: format.CQEntry{Offset: b.was.end}}
		case r.IsFiller():
			b.noteHole(pos)
		case r.QueueID == q.id && string(r.Topic) == q.topic && r.SysFlag.ConsumesOffset():
			// Older records have no checksum over their offset.
			if r.QueueOffset < b.was.n {
				b.ahead = q.t.claimOf(pos, r)
			}
		}
		if err != nil && !errors.Is(err, disk.ErrOffsetTooSmall) {
			return err
		}
	}
	return nil
}

// repairOrSkip handles corruption of the log. Even without a repair the scan goes on: the corrupt record is probably
// of another queue.
func (b *queueRebuild) repairOrSkip(ctx context.Context) error {
	why := frame.ErrCorruptFrame
	if !b.locked {
		again, err := b.log.Repair()
		if again {
			return nil
		}
		if err != nil {
			why = err
		}
	}
	if !errors.Is(b.passed, disk.ErrRepairing) {
		b.passed = why
	}
	b.noteHole(b.log.Pos)
	return b.log.Skip(ctx, b.was.end)
}

// skipMissing handles a position without a segment: one before the log, or after the end that a power cut has left.
func (b *queueRebuild) skipMissing() {
	if low := b.log.Min(); b.log.Pos < low {
		b.log.Pos = low
		b.expired = true
		return
	}
	b.noteHole(b.log.Pos)
	b.passed = frame.ErrCorruptFrame
	b.log.Pos = b.log.SegmentEnd()
}

func (b *queueRebuild) noteHole(pos int64) {
	if b.hole == unknownPos {
		b.hole = pos
	}
}

// withoutRecord returns the entry for an offset that the scan has not found. An entry that points into a hole gives
// its readers an [UnreadableError].
func (b *queueRebuild) withoutRecord(old format.CQEntry) (format.CQEntry, error) {
	if errors.Is(b.passed, disk.ErrRepairing) {
		return old, b.passed
	}
	b.unsure = b.unsure || b.passed != nil
	low := b.log.Min()
	inOrder := old.Valid() && old.Offset >= b.after && old.Offset <= b.ahead.entry.Offset-int64(old.Size)
	hasHole := b.hole != unknownPos
	switch {
	case old.IsFiller(), inOrder && (old.Offset < low || hasHole || !b.expired):
		return old, nil
	case b.mustNotGuess():
		return old, fmt.Errorf("neither queue %s/%d nor the log at %d can be read: %w", b.q.topic, b.q.id, b.hole, disk.ErrRepairing)
	case b.expired && b.passed == nil:
		return format.CQEntry{Offset: min(b.after, low-1), Size: message.MinRecordBytes}, nil
	case hasHole:
		b.lost++
		return format.CQEntry{Offset: b.hole, Size: message.MinRecordBytes}, nil
	}
	b.lost++
	return format.CQFiller, nil
}

// mustNotGuess reports whether the record may be in a part of the log that the disk cannot read for now. Readers would
// skip an entry that is made up, and expiry would remove it.
func (b *queueRebuild) mustNotGuess() bool {
	return b.passed != nil && b.log.Mend != nil && (!b.locked || !b.q.t.o.Log.Scan().ShowsData(b.log.First(), b.hole))
}

// save writes the entries of a block if the file has others, and records their checksum. It returns false if the queue
// has changed.
func (b *queueRebuild) save(block queueBlock, stored storedBlock, entries []byte) bool {
	q, t := b.q, b.q.t
	if !b.locked {
		t.maint.Lock()
		defer t.maint.Unlock()
	}
	q.mu.Lock()
	same := q.cuts == b.was.cuts && t.blockAt(block.from).below(q.base) == block
	expired := block.from*format.CQEntryBytes < q.first
	q.mu.Unlock()
	if !same || expired {
		return same
	}

	var err error
	if stored.err != nil || !bytes.Equal(entries, stored.entries) {
		if b.to == 0 {
			b.from = block.from
		}
		b.to = block.to
		err = b.write(block, entries)
		if err != nil {
			b.unsaved = err
		}
	}

	// A guess without a try to repair the log is for its caller alone.
	if err != nil && !b.unsure || b.unsure && !b.locked {
		t.held.put(heldKey{q, block, b.was.cuts}, entries)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !b.unsure && q.cuts == b.was.cuts {
		q.sums.set(block.number, disk.Sum(entries))
	}
	return true
}

// write writes a block. If its place on the disk is bad, the whole file gets another. Called with maint held.
func (b *queueRebuild) write(block queueBlock, entries []byte) error {
	t := b.q.t
	start := t.fileStart(block.from)
	err := t.rewrite(b.q, block, entries)
	if errors.Is(err, vfs.ErrIO) && b.replaced != start+t.o.FileBytes {
		b.replaced = start + t.o.FileBytes
		if err = t.replaceFile(b.q, start); err == nil {
			err = t.rewrite(b.q, block, entries)
		}
	}
	return err
}

// rewrite writes a block into its file, which may be missing or short, and reads it back.
func (t *Table) rewrite(q *ConsumeQueue, block queueBlock, entries []byte) (err error) {
	start := t.fileStart(block.from)
	if err := t.files.drop(queueFileKey{q, start}); err != nil {
		return err
	}
	x, err := t.openToWrite(q, start)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.files.release(x)) }()

	// The next checkpoint syncs the file. If a power cut comes first, the checksum finds the corruption again.
	t.noteWritten(q, start)
	at := block.from*format.CQEntryBytes - start
	if err := x.f.Truncate(t.o.FileBytes); err != nil {
		return err
	}
	if _, err := x.f.WriteAt(entries, at); err != nil {
		return err
	}
	back := make([]byte, len(entries))
	if _, err := x.f.ReadAt(back, at); err != nil {
		return err
	}
	if !bytes.Equal(back, entries) {
		return fmt.Errorf("%s does not keep what is written: %w", x.f.Name(), vfs.ErrIO)
	}
	return nil
}

// replaceFile puts a new file in the place of one with bad pages, and copies the others.
func (t *Table) replaceFile(q *ConsumeQueue, start int64) (err error) {
	old, err := t.openFile(q, start)
	if err == nil {
		defer func() { err = errors.Join(err, t.files.release(old)) }()
	}
	if err := t.removeFile(q, start); err != nil {
		return err
	}
	x, err := t.openToWrite(q, start)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.files.release(x)) }()

	used := min(t.o.FileBytes, q.MemoryFrom()*format.CQEntryBytes-start)
	buf := make([]byte, queueCopyBytes)
	for at := int64(0); old != nil && at < used; at += int64(len(buf)) {
		b := buf[:min(int64(len(buf)), used-at)]
		if _, err := disk.ReadAround(old.f, b, at); err != nil {
			return err
		}
		if _, err := x.f.WriteAt(b, at); err != nil {
			return err
		}
	}
	return nil
}

// report counts and logs the rebuild, unless the files were right.
func (b *queueRebuild) report() {
	if b.to == 0 {
		return
	}
	t := b.q.t
	t.Rebuilds.Add(1)
	what := "corrupt consume queue entries were rebuilt from the log: check the disk"
	args := []any{"topic", b.q.topic, "queue", b.q.id, "from", b.from, "to", b.to, "cause", b.cause.err}
	if b.lost > 0 {
		args = slices.Concat(args, []any{"withoutRecord", b.lost})
	}
	if b.unsaved != nil {
		what = "corrupt consume queue entries were rebuilt from the log, but only in memory: check the disk"
		args = slices.Concat(args, []any{"err", b.unsaved})
	}
	t.o.Logger.Warn(what, args...)
}
