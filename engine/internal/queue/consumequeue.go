package queue

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"rmq/engine/internal/disk"
	"rmq/internal/base/watermark"
	"rmq/internal/disk/format"
)

// ConsumeQueue is the list of a queue's records in the log, one entry of 20 bytes each, entry n
// at byte 20·n of the queue's files (org.apache.rocketmq.store.ConsumeQueue).
//
//	first     low         base                   kept               n
//	  +--------------------+-----------------------+-----------------+
//	  | the queue's files  | memory, and journal   | memory alone    |
//	  +--------------------+-----------------------+-----------------+
//
// Checkpoints move base and kept to the right; see the package comment.
//
// Any goroutine may read. Lock order: the table's maint, then mu; no I/O under mu.
type ConsumeQueue struct {
	Next int64 // next offset to give out; guarded by the append lock

	topic   string
	t       *Table
	id      int32
	Unnamed bool // the topic is not a valid directory name: the queue takes nothing
	// The padding keeps Next apart from the fields below, which other goroutines write. The fields that put touches
	// come first, in one cache line: with many queues, cache misses are the main cost.
	_ [27]byte

	mu     sync.Mutex
	end    int64          // log position after the newest record put
	minPos int64          // log position of the entry at low, or unknownPos
	tail   []byte         // free space in the last block of pending
	mark   watermark.Mark // offset after the last entry: n in the picture; changes under mu

	pending entryList
	base    int64        // entries below it are in the queue's files
	kept    int64        // entries below it are in the files or in the journal
	moved   bool         // first, limit or low changed since the journal recorded them
	unsure  bool         // the files may hold stale entries at or above base
	num     int32        // number of the queue in the journal, -1 if it has none; guarded by maint
	cuts    int32        // counts truncations, so that readers notice one
	first   int64        // byte at which the first file begins
	limit   int64        // byte at which the last file ends; equals first if there is no file
	low     atomic.Int64 // lowest readable offset; files may begin below it
	sums    blockSums    // of the entries in the files
}

// unknownPos is the minPos of a queue whose first entry is missing or has not been read.
const unknownPos = -1

// Topic is the topic's name.
func (q *ConsumeQueue) Topic() string { return q.topic }

// ID is the queue's number within the topic.
func (q *ConsumeQueue) ID() int32 { return q.id }

// Min returns the lowest offset that can be read.
func (q *ConsumeQueue) Min() int64 {
	return q.low.Load()
}

// Max returns the offset after the last entry.
func (q *ConsumeQueue) Max() int64 {
	return q.mark.Load()
}

// WaitMax returns when max is n or more.
func (q *ConsumeQueue) WaitMax(ctx context.Context, n int64) error {
	return q.mark.Wait(ctx, n)
}

// EndPos returns the end in the log of the queue's newest record.
func (q *ConsumeQueue) EndPos() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.end
}

// queueGapError is returned when entries are missing between the end of a queue and the next record.
// The queue's files do not match the log, and must be rebuilt from it.
type queueGapError struct {
	Topic     string
	ID        int32
	Want, Got int64
}

func (e *queueGapError) Error() string {
	return fmt.Sprintf("queue %s/%d ends at %d but the next record has offset %d", e.Topic, e.ID, e.Want, e.Got)
}

// IsGap reports whether err is a [queueGapError].
func IsGap(err error) bool {
	_, ok := errors.AsType[*queueGapError](err)
	return ok
}

// put adds the entry of a record, and one for each further message of an inner batch, whose tags are in more. Only the dispatcher
// calls it, in log order. When too many entries wait in memory it first writes some to disk, under Table.maint.
//
// put skips a record that the queue has already: one that ends at or below EndPos, as in Apache, or one whose offset
// is taken (but see beginAgain). A queue without entries begins at the offset of its first
// record. A gap is a [queueGapError], except while the queues are being rebuilt from the log. Then filler entries
// close it, so that every later record gets its own offset.
func (q *ConsumeQueue) put(queueOffset, pos int64, size int32, tags int64, more ...int64) error {
	if q.t.PendingBytes() >= q.t.relieveAt.Load() {
		q.t.relieve()
	}

	q.mu.Lock()
	end := pos + int64(size)
	if end <= q.end {
		// The files of a queue may end inside an inner batch after a power cut.
		if have := q.mark.Load() - queueOffset; end == q.end && have > 0 && have <= int64(len(more)) {
			q.addMembers(queueOffset+have, pos, size, more[have-1:])
		}
		q.mu.Unlock()
		return nil
	}
	if queueOffset != q.mark.Load() {
		if skip, err := q.misplaced(queueOffset); skip || err != nil {
			q.mu.Unlock()
			return err
		}
	}

	if q.minPos < 0 && queueOffset == q.low.Load() {
		q.minPos = pos
	}
	q.add(queueOffset, pos, size, tags)
	q.end = end
	q.addMembers(queueOffset+1, pos, size, more)
	q.mu.Unlock()
	return nil
}

// addMembers adds entries of one record from offset n on, and shows all to readers. Called with mu held.
func (q *ConsumeQueue) addMembers(n, pos int64, size int32, tags []int64) {
	for _, t := range tags {
		q.add(n, pos, size, t)
		n++
	}
	q.mark.Advance(n)
}

// beginAgain drops the entries of q for a new record with offset 0, which ends at end. Apache's broker writes such a
// record when a topic was deleted and created again.
func (q *ConsumeQueue) beginAgain(end int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n := q.mark.Load(); end > q.end && q.low.Load() < n {
		q.t.o.Logger.Info("a queue begins again at offset 0: its topic was deleted and created again",
			"topic", q.topic, "queue", q.id, "max", n)
		q.emptyKeepingFiles()
	}
}

// putAfterGap is put for a record after a gap in the log itself: no record has the offsets in between.
func (q *ConsumeQueue) putAfterGap(queueOffset, pos int64, size int32, tags int64, more ...int64) error {
	q.mu.Lock()
	closed := q.closeGap(queueOffset)
	q.mu.Unlock()
	if !closed {
		return nil
	}
	return q.put(queueOffset, pos, size, tags, more...)
}

// add encodes the next entry, whose offset is n, in memory. Readers do not see it yet. Called with mu held, or while
// the table is loaded.
func (q *ConsumeQueue) add(n, pos int64, size int32, tags int64) {
	if len(q.tail) < format.CQEntryBytes {
		q.tail = q.pending.grow(&q.t.arena, n)
	}
	b := q.tail[:format.CQEntryBytes]
	binary.BigEndian.PutUint64(b, uint64(pos))
	binary.BigEndian.PutUint32(b[8:], uint32(size))
	binary.BigEndian.PutUint64(b[12:], uint64(tags))
	q.tail = q.tail[format.CQEntryBytes:]
}

// setMax moves the end in either direction. Called with mu held.
func (q *ConsumeQueue) setMax(n int64) {
	q.mark.Rewind(n)
	q.mark.Advance(n)
}

// dropPending takes the entries below base out of memory. Called with mu held.
func (q *ConsumeQueue) dropPending() {
	if q.base >= q.mark.Load() {
		q.tail = nil
		q.pending.clear(&q.t.arena)
		return
	}
	q.pending.dropBelow(&q.t.arena, q.base)
}

// cutPending takes the entries at and above n out of memory. Called with mu held.
func (q *ConsumeQueue) cutPending(n int64) {
	q.tail = nil
	if q.base >= n {
		q.pending.clear(&q.t.arena)
		return
	}
	q.tail = q.pending.cut(&q.t.arena, n)
}

// maxQueueGap is the largest number of offsets in a row that may be missing in the log. Each costs an entry, and most
// records have no checksum over their queue offset, so a larger gap counts as damage of the record after it.
const maxQueueGap = 1 << 20

// misplaced handles a record whose offset is not the next one of q. Unless it returns skip or an error, q now continues
// at queueOffset. Called with mu held.
func (q *ConsumeQueue) misplaced(queueOffset int64) (skip bool, err error) {
	log := q.t.o.Logger
	n := q.mark.Load()
	switch {
	case queueOffset < 0 || queueOffset > format.MaxQueueOffset:
		log.Error("corruption: a damaged record has an impossible queue offset, so no consumer gets it",
			"topic", q.topic, "queue", q.id, "offset", queueOffset, "max", n)
		return true, nil
	case q.low.Load() == n:
		q.beginAt(queueOffset)
		return false, nil
	case queueOffset < n:
		log.Warn("queue entry skipped: its offset is taken",
			"topic", q.topic, "queue", q.id, "offset", queueOffset, "max", n)
		return true, nil
	case q.t.rebuilding.Load():
		return !q.closeGap(queueOffset), nil
	}
	return false, &queueGapError{
		Topic: q.topic,
		ID:    q.id,
		Want:  n,
		Got:   queueOffset,
	}
}

// beginAt lets a queue without entries continue at n. If it still has files, none of their records is in the log, and
// they are removed when the next entries are written. Called with mu held.
func (q *ConsumeQueue) beginAt(n int64) {
	q.unsure = q.unsure || q.first < q.limit
	q.cuts++
	// Raise low before the end, so that readers never find an entry that is not there.
	q.low.Store(max(n, q.low.Load()))
	q.setMax(n)
	q.restart(n)
}

// restart leaves q without entries and without files of its own, with n as its next offset. Called with mu held.
func (q *ConsumeQueue) restart(n int64) {
	q.low.Store(n)
	q.base = n
	q.kept = n
	q.first = 0
	q.limit = 0
	q.minPos = unknownPos
	q.moved = true
	q.sums.dropFrom(0)
	q.dropPending()
}

// closeGap adds fillers up to offset n, for offsets that have no record in the log. If the gap is too large it does
// nothing and returns false: the record that claims n is damaged. Called with mu held.
func (q *ConsumeQueue) closeGap(n int64) bool {
	log := q.t.o.Logger
	at := q.mark.Load()
	if n-at > maxQueueGap {
		log.Error("corruption: a damaged record has a queue offset far ahead, so no consumer gets it",
			"topic", q.topic, "queue", q.id, "offset", n, "max", at)
		return false
	}

	log.Warn("gap in queue offsets closed", "topic", q.topic, "queue", q.id, "max", at, "offset", n)
	for ; at < n; at++ {
		q.add(at, format.CQFiller.Offset, format.CQFiller.Size, format.CQFiller.TagsHash)
	}
	q.mark.Advance(n)
	return true
}

// ReadStored is [ConsumeQueue.Read] without the log. The entries are trusted if they come from memory or have a
// checksum. A wrong checksum or an unreadable file is a [Damage]. Safe beside everything else.
func (q *ConsumeQueue) ReadStored(offset int64, dst []format.CQEntry) (n int, trusted bool, err error) {
	if len(dst) == 0 {
		return 0, true, nil
	}
	buf := queueBufs.Get().(*[queueBufBytes]byte)
	defer queueBufs.Put(buf)

	// The loop repeats if the queue changed while its file was read.
	for {
		if offset < q.low.Load() {
			return 0, false, fmt.Errorf("queue %s/%d at %d: %w", q.topic, q.id, offset, disk.ErrOffsetTooSmall)
		}

		q.mu.Lock()
		end := q.mark.Load()
		if offset >= end {
			q.mu.Unlock()
			return 0, true, nil
		}
		if offset >= q.base {
			b := buf[:min(len(dst)*format.CQEntryBytes, len(buf))]
			copied := q.pending.copyOut(&q.t.arena, offset, end, b)
			q.mu.Unlock()
			return parseEntries(dst, b[:copied]), true, nil
		}
		block := q.t.blockAt(offset).below(q.base)
		sum := q.sums.get(block.number)
		cuts := q.cuts
		q.mu.Unlock()

		// The entries are in a file, which is read without the lock.
		b := buf[:block.bytes()]
		trusted, err := q.readRecent(block, sum, cuts, b)
		q.mu.Lock()
		same := cuts == q.cuts
		q.mu.Unlock()
		if !same {
			// The file may have been removed while it was opened. Drop it from the cache, because the next file of
			// that name is a different one.
			if err := q.t.files.drop(queueFileKey{q, q.t.fileStart(offset)}); err != nil {
				return 0, false, err
			}
			continue
		}

		switch {
		case offset < q.low.Load():
			// Retention has taken the entry meanwhile, so a missing file is not damage.
			continue
		case errors.Is(err, errQueueSum), disk.IsUnreadable(err):
			return 0, false, q.Damaged(offset, err)
		case err != nil:
			return 0, false, err
		}
		return parseEntries(dst, b[(offset-block.from)*format.CQEntryBytes:]), trusted, nil
	}
}

// readBlock reads a block into b, and reports whether sum confirms it.
func (q *ConsumeQueue) readBlock(block queueBlock, sum uint32, cuts int32, b []byte) (trusted bool, err error) {
	_, err = q.t.readFiles(q, block.from, b)
	if err == nil && sum != noSum {
		if disk.Sum(b) == sum {
			return true, nil
		}
		err = errQueueSum
	}
	if held := q.t.held.get(heldKey{q, block, cuts}); held != nil {
		copy(b, held)
		return true, nil
	}
	return false, err
}

// MemoryFrom is the first offset whose entry is in memory.
func (q *ConsumeQueue) MemoryFrom() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.base
}

const queueBufBytes = 800 * format.CQEntryBytes // the entries that one get of a broker looks at

// queueBufs recycles the buffers into which read copies encoded entries.
var queueBufs = sync.Pool{
	New: func() any {
		return new([queueBufBytes]byte)
	},
}

// parseEntries decodes entries from b into dst and returns their number.
func parseEntries(dst []format.CQEntry, b []byte) int {
	n := 0
	for ; n < len(dst) && len(b) >= format.CQEntryBytes; n++ {
		dst[n] = format.CQEntry{
			Offset:   int64(binary.BigEndian.Uint64(b)),
			Size:     int32(binary.BigEndian.Uint32(b[8:])),
			TagsHash: int64(binary.BigEndian.Uint64(b[12:])),
		}
		b = b[format.CQEntryBytes:]
	}
	return n
}

// cutPoint finds the first entry whose record is at or after pos, and the end in the log of
// the last record before it. It searches from the last entry back, since fillers are not
// in log order. Called with maint held.
func (q *ConsumeQueue) cutPoint(pos int64) (n, end int64, err error) {
	var entries [256]format.CQEntry
	low := q.Min()
	n = q.Max()
	cutting := true // until the first entry from the end that stays
	for at := n; at > low; {
		// Read the entries before at. One read may return fewer, at the end of a file for example.
		from := max(low, at-int64(len(entries)))
		for got := int64(0); got < at-from; {
			k, err := q.readToCut(from+got, entries[got:at-from])
			if err != nil {
				return 0, 0, err
			}
			if k == 0 {
				return 0, 0, fmt.Errorf("BUG: queue %s/%d shrank", q.topic, q.id)
			}
			got += int64(k)
		}

		// Fillers before the cut stay, but only a real record can give the end.
		for ; at > from; at-- {
			e := entries[at-from-1]
			removed := e.Offset >= pos || !e.Valid()
			if cutting && removed {
				n = at - 1
				continue
			}
			cutting = false
			if !e.IsFiller() {
				return n, e.Offset + int64(e.Size), nil
			}
		}
	}
	return n, 0, nil
}

// readToCut is readLocked for cutPoint. It does not compare entries with the log, which may have lost their records.
func (q *ConsumeQueue) readToCut(offset int64, dst []format.CQEntry) (int, error) {
	n, _, err := q.ReadStored(offset, dst)
	if err == nil && q.t.o.Log != nil && slices.ContainsFunc(dst[:n], func(e format.CQEntry) bool { return !e.Valid() }) {
		err = q.Damaged(offset, ErrNotInLog)
	}
	return q.rebuildLocked(offset, dst, n, err)
}

// seekPos returns the first offset in [low, high) whose record is at or after pos, high if there is none.
func (q *ConsumeQueue) seekPos(read entryReader, low, high, pos int64) (int64, error) {
	return q.Search(read, low, high, func(_ int64, e format.CQEntry) (bool, error) {
		return e.Offset < pos, nil
	})
}

// ErrNoRecord is returned to Search for an entry whose record is lost.
var ErrNoRecord = errors.New("the entry has no record")

// Search finds the first offset in [low, high) whose record is not before the searched place; high if there is
// none. Entries without a record, such as fillers, may be anywhere.
func (q *ConsumeQueue) Search(
	read entryReader,
	low, high int64,
	before func(offset int64, e format.CQEntry) (bool, error),
) (int64, error) {
	compare := func(at int64) (bool, error) {
		var e [1]format.CQEntry
		n, err := read(at, e[:])
		switch {
		case err != nil:
			return false, err
		case n == 0:
			return false, fmt.Errorf("BUG: queue %s/%d has no entry %d", q.topic, q.id, at)
		case !e[0].Valid() || e[0].IsFiller():
			return false, ErrNoRecord
		}
		return before(at, e[0])
	}

	for low < high {
		// If mid has no record to compare, the nearest one before it decides.
		mid := low + (high-low)/2
		at := mid
		left, err := compare(at)
		for errors.Is(err, ErrNoRecord) && at > low {
			at--
			left, err = compare(at)
		}
		switch {
		case left && err == nil, errors.Is(err, ErrNoRecord):
			low = mid + 1
		case err != nil:
			return 0, err
		default:
			high = at
		}
	}
	return low, nil
}
