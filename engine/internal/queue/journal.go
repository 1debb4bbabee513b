package queue

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"
	"sync/atomic"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/internal/base/binenc"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// queueJournal is <root>/rmq/queues.journal. It has the entries that are not in the classic queue files yet, so that a
// checkpoint of eighty thousand queues is one sequential write and a recovery opens one file.
//
// The file is a run of blocks, all integers big-endian:
//
//	0       4      8        12     16
//	+-------+------+--------+------+----------------+
//	| magic | kind | length | crc  | length bytes   |
//	+-------+------+--------+------+----------------+
//
// crc is CRC-32C over the three fields before it and the bytes after it. Kinds: head (first, once:
// version, queue file size), items, sums (see sums.go), commit (covered position, flags, number). The items:
//
//	define  1, id, name length (2 bytes), name     the queue gets the next number
//	entries 2, number, offset, count, entries      the next entries of the queue
//	row     3, number, flags (1 byte), base, n,    entries below base are in the files,
//	        low, minPos, first, limit, end         those at n and above are cut off
//
// Items count only if a commit follows. The classic files are synced before a commit is written, so it never claims
// more than is on disk. When the file has grown, and at a clean stop, it is written anew beside the old one and renamed
// over it. After a clean stop the commit has a flag: the classic files have everything.
type queueJournal struct {
	fs        vfs.FS
	dir, path string
	fileBytes int64

	durable atomic.Int64 // number of the last commit that a start would find
	commits int64        // number of the last commit that was written

	f      vfs.File
	size   int64  // end of the last commit
	defs   int32  // queues defined in the file
	closed bool   // the last commit has the flag CommitClosed: the classic files have everything
	broken bool   // a write failed: rebuild the file
	at     int64  // file offset at which buf will be written
	buf    []byte // the block that is being built
}

const (
	journalVersion  = 1
	journalBlock    = 1 << 20 // bytes that a block of items may grow to
	journalMaxBlock = 2 << 20 // bytes of the buffer in which blocks are read
)

// errJournal is returned for a journal that cannot be used.
var errJournal = errors.New("queue journal is missing or damaged")

func newQueueJournal(fsys vfs.FS, dir string, fileBytes int64) *queueJournal {
	return &queueJournal{
		fs:        fsys,
		dir:       dir,
		path:      path.Join(dir, layout.Journal),
		fileBytes: fileBytes,
	}
}

// startBlock begins a block in the buffer.
func (j *queueJournal) startBlock(kind uint32) {
	j.buf = binary.BigEndian.AppendUint32(j.buf[:0], layout.BlockMagic)
	j.buf = binary.BigEndian.AppendUint32(j.buf, kind)
	j.buf = append(j.buf, 0, 0, 0, 0, 0, 0, 0, 0) // length and crc, which endBlock fills in
}

// endBlock writes the block, if there is anything in it.
func (j *queueJournal) endBlock() error {
	if len(j.buf) <= layout.BlockHeadBytes {
		return nil
	}
	binary.BigEndian.PutUint32(j.buf[8:], uint32(len(j.buf)-layout.BlockHeadBytes))
	binary.BigEndian.PutUint32(j.buf[12:], journalCRC(j.buf))
	if _, err := j.f.WriteAt(j.buf, j.at); err != nil {
		return disk.SpaceErr(j.fs, j.path, int64(len(j.buf)), err)
	}
	j.at += int64(len(j.buf))
	return nil
}

// journalCRC returns the checksum of a whole block, leaving out the field that stores it.
func journalCRC(block []byte) uint32 {
	crc := crc32.Checksum(block[:12], binenc.Castagnoli)
	return crc32.Update(crc, binenc.Castagnoli, block[layout.BlockHeadBytes:])
}

// room makes room for an item of n bytes: if the block would exceed journalBlock, room writes it and begins the next.
func (j *queueJournal) room(kind uint32, n int) error {
	if len(j.buf)+n <= journalBlock {
		return nil
	}
	if err := j.endBlock(); err != nil {
		return err
	}
	j.startBlock(kind)
	return nil
}

// commit ends the items, makes them durable and moves the end of the journal.
func (j *queueJournal) commit(covered int64, closed bool) error {
	if err := j.endBlock(); err != nil {
		return err
	}

	j.startBlock(layout.BlockOfCommit)
	j.buf = binary.BigEndian.AppendUint64(j.buf, uint64(covered))
	flags := byte(0)
	if closed {
		flags = layout.CommitClosed
	}
	j.buf = append(j.buf, flags)
	j.commits = max(j.commits, j.durable.Load()) + 1
	j.buf = binary.BigEndian.AppendUint64(j.buf, uint64(j.commits))
	if err := j.endBlock(); err != nil {
		return err
	}

	if err := j.f.SyncData(); err != nil {
		return err
	}
	j.size = j.at
	j.closed = closed
	if !j.broken { // a new file counts once it has its name
		j.durable.Store(j.commits)
	}
	return nil
}

func (j *queueJournal) close() error {
	if j.f == nil {
		return nil
	}
	err := j.f.Close()
	j.f = nil
	return err
}

// destroy removes the journal: the queues are found without it, or rebuilt.
func (j *queueJournal) destroy() error {
	err := j.close()
	j.size = 0
	j.defs = 0
	j.closed = false
	j.broken = false

	rerr := j.fs.Remove(j.path)
	if errors.Is(rerr, fs.ErrNotExist) {
		return err
	}
	return errors.Join(err, rerr, j.fs.SyncDir(j.dir))
}

// journaled is the state of a queue in the journal after the next commit.
type journaled struct {
	q    *ConsumeQueue
	n    int64 // offset after the last entry that was emitted
	cuts int32 // of the queue when it was emitted
}

// journalRow is the state of a queue in a row item. Its fields are those of [ConsumeQueue], in the order of the file.
type journalRow struct {
	unsure bool
	base   int64
	n      int64 // offset after the last entry
	low    int64
	minPos int64
	first  int64
	limit  int64
	end    int64
}

// row returns the present state of q. Called with mu held.
func (q *ConsumeQueue) row() journalRow {
	return journalRow{
		unsure: q.unsure,
		base:   q.base,
		n:      q.mark.Load(),
		low:    q.low.Load(),
		minPos: q.minPos,
		first:  q.first,
		limit:  q.limit,
		end:    q.end,
	}
}

// queueState is a queue at one moment, for work that runs without its lock.
type queueState struct {
	journalRow
	cuts int32
}

// snapshot returns the present state of q. It takes mu.
func (q *ConsumeQueue) snapshot() queueState {
	q.mu.Lock()
	defer q.mu.Unlock()
	return queueState{q.row(), q.cuts}
}

// appendTo appends the encoded row to b.
func (row journalRow) appendTo(b []byte) []byte {
	flags := byte(0)
	if row.unsure {
		flags = layout.RowUnsure
	}
	b = append(b, flags)
	fields := [...]int64{row.base, row.n, row.low, row.minPos, row.first, row.limit, row.end}
	for _, v := range fields {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

// readJournalRow decodes a row that appendTo has encoded. The caller checks r.Err.
func readJournalRow(r *binenc.Reader) journalRow {
	return journalRow{
		unsure: r.U8()&layout.RowUnsure != 0,
		base:   r.I64(),
		n:      r.I64(),
		low:    r.I64(),
		minPos: r.I64(),
		first:  r.I64(),
		limit:  r.I64(),
		end:    r.I64(),
	}
}

// emit appends the state of q that the journal lacks, or all of it for a new file.
func (t *Table) emit(q *ConsumeQueue, whole bool) (journaled, error) {
	j := t.journal
	q.mu.Lock()
	known := q.num >= 0
	from := q.kept
	moved := q.moved
	if whole {
		from = q.base
		moved = true
	}
	row := q.row()
	cuts := q.cuts
	q.mu.Unlock()

	// Without new entries a queue needs an item only if it has moved. One that was never used needs none at all.
	n := row.n
	neverUsed := !known && n == 0 && row.first == row.limit
	upToDate := from == n && (!moved || neverUsed)
	if q.Unnamed || upToDate {
		return journaled{q, n, cuts}, nil
	}

	if !known {
		if err := j.define(q); err != nil {
			return journaled{}, err
		}
		moved = moved || from > 0
	}
	if moved && from < n {
		// The entries below from may have gone into the files without passing through the journal. A row that ends at
		// from comes first, or the loader would find a gap before the next entry.
		before := row
		before.n = from
		before.low = min(row.low, from)
		if err := j.appendRow(q, before); err != nil {
			return journaled{}, err
		}
	}

	// Each item takes as many entries as fit into its block.
	for at := from; at < n; {
		if err := j.room(layout.BlockOfItems, layout.EntriesHeadBytes+format.CQEntryBytes); err != nil {
			return journaled{}, err
		}
		fit := (journalBlock - len(j.buf) - layout.EntriesHeadBytes) / format.CQEntryBytes
		count := min(n-at, int64(fit))
		j.buf = append(j.buf, layout.ItemEntries)
		j.buf = binary.BigEndian.AppendUint32(j.buf, uint32(q.num))
		j.buf = binary.BigEndian.AppendUint64(j.buf, uint64(at))
		j.buf = binary.BigEndian.AppendUint32(j.buf, uint32(count))
		into := len(j.buf)
		size := int(count) * format.CQEntryBytes
		j.buf = slices.Grow(j.buf, size)[:into+size]

		q.mu.Lock()
		if q.cuts != cuts {
			// The queue has begun at another offset meanwhile. Take the item back and emit the new state.
			q.mu.Unlock()
			j.buf = j.buf[:into-layout.EntriesHeadBytes]
			return t.emit(q, whole)
		}
		got := q.pending.copyOut(&t.arena, at, n, j.buf[into:])
		q.mu.Unlock()
		if got != int(count)*format.CQEntryBytes {
			panic(fmt.Sprintf("BUG: queue %s/%d lost pending entries at %d", q.topic, q.id, at))
		}
		at += count
	}

	if moved {
		if err := j.appendRow(q, row); err != nil {
			return journaled{}, err
		}
	}
	return journaled{q, n, cuts}, nil
}

// define appends the item that gives q the next number.
func (j *queueJournal) define(q *ConsumeQueue) error {
	if err := j.room(layout.BlockOfItems, 7+len(q.topic)); err != nil {
		return err
	}
	j.buf = append(j.buf, layout.ItemDefine)
	j.buf = binary.BigEndian.AppendUint32(j.buf, uint32(q.id))
	j.buf = binary.BigEndian.AppendUint16(j.buf, uint16(len(q.topic)))
	j.buf = append(j.buf, q.topic...)
	q.num = j.defs
	j.defs++
	return nil
}

// appendRow appends a row item for q.
func (j *queueJournal) appendRow(q *ConsumeQueue, row journalRow) error {
	if err := j.room(layout.BlockOfItems, layout.RowBytes); err != nil {
		return err
	}
	j.buf = append(j.buf, layout.ItemRow)
	j.buf = binary.BigEndian.AppendUint32(j.buf, uint32(q.num))
	j.buf = row.appendTo(j.buf)
	return nil
}

// writeJournal makes everything that the classic files lack durable in the journal. Called with maint held.
func (t *Table) writeJournal() error {
	if err := t.saveOffsets(); err != nil {
		return err
	}
	j := t.journal
	if j.f == nil || j.broken || j.size > t.o.JournalBytes {
		return t.rotateJournal(false)
	}
	return t.journalRows(t.All())
}

// journalRows appends the state of some queues that the journal lacks, and commits.
func (t *Table) journalRows(queues []*ConsumeQueue) error {
	j := t.journal
	if j.f == nil || j.broken {
		return t.rotateJournal(false)
	}
	j.at = j.size
	if err := t.emitAll(queues, false, false); err != nil {
		j.broken = true
		return err
	}
	return nil
}

// emitAll emits the queues and commits. With closed the commit has the flag CommitClosed.
func (t *Table) emitAll(queues []*ConsumeQueue, whole, closed bool) error {
	j := t.journal
	j.startBlock(layout.BlockOfItems)
	done := make([]journaled, 0, len(queues))
	for _, q := range queues {
		d, err := t.emit(q, whole)
		if err != nil {
			return err
		}
		done = append(done, d)
	}
	if err := t.emitSums(queues, whole); err != nil {
		return err
	}
	if err := j.commit(t.covered, closed); err != nil {
		return err
	}

	// The entries count as kept only now that the commit is durable, and only if their queue was not cut meanwhile.
	for _, d := range done {
		d.q.mu.Lock()
		if d.q.cuts == d.cuts {
			d.q.kept = d.n
			d.q.moved = false
		}
		d.q.mu.Unlock()
	}
	return nil
}

// rotateJournal writes a new journal with the present state and puts it in place of the old one.
func (t *Table) rotateJournal(closed bool) (err error) {
	t.emptied = true // perhaps the file of offsets was lost with the old journal
	if err := t.saveOffsets(); err != nil {
		return err
	}

	j := t.journal
	if err := j.close(); err != nil {
		return err
	}
	// Until the new file is in place, any failure must lead to another rotation.
	j.broken = true
	making := j.path + ".new"
	j.f, err = j.fs.OpenFile(making, os.O_RDWR|os.O_CREATE|os.O_TRUNC, vfs.FileMode)
	if err != nil {
		return disk.SpaceErr(j.fs, making, journalBlock, err)
	}

	// The new file numbers the queues afresh.
	queues := t.All()
	for _, q := range queues {
		q.num = -1
	}
	j.at = 0
	j.size = 0
	j.defs = 0
	j.startBlock(layout.BlockOfHead)
	j.buf = binary.BigEndian.AppendUint32(j.buf, journalVersion)
	j.buf = binary.BigEndian.AppendUint64(j.buf, uint64(j.fileBytes))
	if err := j.endBlock(); err != nil {
		return err
	}
	if err := t.emitAll(queues, true, closed); err != nil {
		return err
	}

	// The commit has synced the new file, so a crash leaves a whole journal: the old one or the new one.
	if err := j.fs.Rename(making, j.path); err != nil {
		return err
	}
	if err := j.fs.SyncDir(j.dir); err != nil {
		return err
	}
	j.broken = false
	j.durable.Store(j.commits)
	return nil
}

// LastCommit returns the number of the last durable commit of the journal.
func (t *Table) LastCommit() int64 {
	return t.journal.durable.Load()
}

// JournalMissing reports whether the next checkpoint rebuilds the journal.
func (t *Table) JournalMissing() bool {
	t.maint.Lock()
	defer t.maint.Unlock()
	return t.journal.f == nil
}

// reopen writes a commit without the flag CommitClosed. It must be called before the classic files are changed.
func (t *Table) reopen() error {
	j := t.journal
	if j.f == nil {
		return nil
	}
	if !j.closed || j.broken {
		return nil
	}
	return t.journalRows(nil)
}

// loadJournal fills the table from the journal. If the journal cannot
// be used, it returns [errJournal] and the table is empty.
func (t *Table) loadJournal(ctx context.Context) (err error) {
	j := t.journal
	defer func() {
		if disk.IsUnreadable(err) {
			err = fmt.Errorf("%w: %w", errJournal, err)
		}
		if err != nil {
			t.forget()
		}
	}()
	j.f, err = j.fs.OpenFile(j.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}

	// Items count only if a commit follows, so the first pass finds the last commit and the second applies the items.
	st, err := j.f.Stat()
	if err != nil {
		return err
	}
	end, covered, closed, err := j.lastCommit(ctx, st.Size())
	if err != nil {
		return err
	}
	if end == 0 {
		return fmt.Errorf("%s has no commit: %w", j.path, errJournal)
	}
	if j.commits < t.o.Commit {
		// It may lack entries, and have others that were truncated since.
		return fmt.Errorf("%s ends at commit %d of %d: %w", j.path, j.commits, t.o.Commit, errJournal)
	}

	var defs []*ConsumeQueue
	var applied int64
	apply := func(at int64, kind uint32, payload []byte) error {
		applied = at + layout.BlockHeadBytes + int64(len(payload))
		switch kind {
		case layout.BlockOfItems:
			return t.applyItems(&defs, payload)
		case layout.BlockOfSums:
			t.applySums(defs, payload)
		}
		return nil
	}
	if err := j.each(ctx, end, apply); err != nil {
		return err
	}
	if applied != end {
		return fmt.Errorf("%s: %w, then start again", j.path, disk.ErrUnsteady)
	}
	there, err := t.checkTopics(defs)
	if err != nil {
		return err
	}

	// New blocks go after the last commit. The rest of an interrupted checkpoint must not follow them.
	if st.Size() > end {
		if err := j.f.Truncate(end); err != nil {
			return err
		}
	}
	j.size = end
	j.at = end
	j.defs = int32(len(defs))
	j.closed = closed
	t.covered = covered
	t.trusted = covered
	t.orphans = !closed
	if closed {
		t.trusted = math.MaxInt64
	}

	// After a crash the classic files may have entries that are in no commit of the journal. They are removed before
	// the next write to the queue.
	for _, q := range defs {
		q.unsure = q.unsure || !closed
		q.kept = q.Max()
	}
	if !closed {
		t.doomLeftovers(there)
	}
	return nil
}

// forget empties a table that is not in use yet.
func (t *Table) forget() {
	for _, q := range t.All() {
		q.pending.clear(&t.arena)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.known = nil
	clear(t.topics)
	t.index.Store(newQueueIndex(64))
}

// checkTopics verifies that each topic that should have files has its directory. It returns the names of all
// directories.
func (t *Table) checkTopics(queues []*ConsumeQueue) (there map[string]bool, err error) {
	entries, err := disk.ReadDirOrNone(t.o.FS, t.o.Dir)
	if err != nil {
		return nil, err
	}
	there = make(map[string]bool, len(entries))
	for _, e := range entries {
		there[t.o.TopicDirs.Topic(e.Name())] = true
	}
	for _, q := range queues {
		if q.first < q.limit && !there[q.topic] {
			return nil, fmt.Errorf("%s is gone: %w", t.topicDir(q.topic), errJournal)
		}
	}
	return there, nil
}

// lastCommit finds the end of the last commit before the first block that is not whole.
func (j *queueJournal) lastCommit(
	ctx context.Context,
	size int64,
) (end, covered int64, closed bool, err error) {
	visit := func(at int64, kind uint32, payload []byte) error {
		r := binenc.NewReader(payload)
		switch kind {
		case layout.BlockOfHead:
			if v := r.U32(); v != journalVersion {
				return fmt.Errorf("%s has version %d, want %d: %w", j.path, v, journalVersion, errJournal)
			}
			if n := r.I64(); n != j.fileBytes {
				return &SizeError{j.path, n, j.fileBytes}
			}
		case layout.BlockOfCommit:
			end = at + layout.BlockHeadBytes + int64(len(payload))
			covered = r.I64()
			closed = r.U8()&layout.CommitClosed != 0
			j.commits = 0 // earlier releases have no numbers
			if len(r.Rest()) > 0 {
				j.commits = r.I64()
			}
		}
		if r.Err() != nil {
			return fmt.Errorf("%s at %d: %w", j.path, at, errJournal)
		}
		return nil
	}
	err = j.each(ctx, size, visit)
	return end, covered, closed, err
}

// each calls f for every whole block below size, until one is not whole.
func (j *queueJournal) each(
	ctx context.Context,
	size int64,
	f func(at int64, kind uint32, payload []byte) error,
) error {
	buf := make([]byte, min(journalMaxBlock, size))
	have := 0 // buf[:have] has the bytes of the file from start on
	start := int64(0)
	for at := int64(0); at+layout.BlockHeadBytes <= size; {
		b := buf[at-start : have]
		hasHead := len(b) >= layout.BlockHeadBytes
		if !hasHead || len(b) < blockBytes(b) {
			// The block is not wholly in buf: read again from its start.
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			start = at
			have = int(min(int64(len(buf)), size-at))
			_, err := j.f.ReadAt(buf[:have], at)
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			b = buf[:have]
		}

		// A block that is not whole is not an error: a crash may have interrupted its write.
		kind, payload, ok := ParseBlock(b, at)
		if !ok {
			return nil
		}
		if err := f(at, kind, payload); err != nil {
			return err
		}
		at += int64(blockBytes(b))
	}
	return nil
}

// ParseBlock decodes the block whose head begins b, the bytes of a journal from at on. ok is false if it is torn or out of place.
func ParseBlock(b []byte, at int64) (kind uint32, payload []byte, ok bool) {
	be := binary.BigEndian
	n := blockBytes(b)
	if be.Uint32(b) != layout.BlockMagic || n > len(b) || journalCRC(b[:n]) != be.Uint32(b[12:]) {
		return 0, nil, false
	}
	kind = be.Uint32(b[4:])
	// The head is the first block, and only the first.
	return kind, b[layout.BlockHeadBytes:n], (at == 0) == (kind == layout.BlockOfHead)
}

// blockBytes returns the size of the block whose head is at the start of b, the head included.
func blockBytes(b []byte) int {
	return layout.BlockHeadBytes + int(binary.BigEndian.Uint32(b[8:]))
}

// applyItems applies the items of one block. defs has the queues that are defined so far, by their numbers.
func (t *Table) applyItems(defs *[]*ConsumeQueue, payload []byte) error {
	bad := func(what string) error {
		return fmt.Errorf("%s: %s: %w", t.journal.path, what, errJournal)
	}
	r := binenc.NewReader(payload)
	queue := func() *ConsumeQueue {
		num := r.U32()
		if r.Err() != nil || num >= uint32(len(*defs)) {
			return nil
		}
		return (*defs)[num]
	}

	for len(r.Rest()) > 0 {
		switch r.U8() {
		case layout.ItemDefine:
			id := r.I32()
			name := r.Bytes(int(r.U16()))
			if r.Err() != nil || !CanBeDir(string(name)) || id < 0 {
				return bad("a queue has no proper name")
			}
			q := t.Get(name, id)
			if q.num >= 0 {
				return bad("a queue is defined twice")
			}
			q.num = int32(len(*defs))
			*defs = append(*defs, q)

		case layout.ItemEntries:
			q := queue()
			offset := r.I64()
			count := r.U32()
			size := min(int64(count)*format.CQEntryBytes, math.MaxInt32)
			units := r.Bytes(int(size))
			if q == nil || r.Err() != nil {
				return bad("entries are truncated")
			}
			// A queue without entries and files begins at its first entry, whose offset need not be 0.
			unused := q.Max() == 0 && q.first == q.limit
			if unused && offset >= 0 {
				q.setMax(offset)
				q.base = offset
				q.low.Store(offset)
			}
			if offset != q.Max() {
				return bad("entries do not follow each other")
			}
			q.restore(units)

		case layout.ItemRow:
			q := queue()
			row := readJournalRow(&r)
			if q == nil || r.Err() != nil {
				return bad("a row is truncated")
			}
			if err := q.restoreRow(row); err != nil {
				return bad(err.Error())
			}

		default:
			return bad("unknown item")
		}
	}
	if r.Err() != nil {
		return bad("items are truncated")
	}
	return nil
}

// restore appends encoded entries while the table is loaded.
func (q *ConsumeQueue) restore(units []byte) {
	n := q.Max()
	for ; len(units) > 0; units = units[format.CQEntryBytes:] {
		e := entryOf(units, 0)
		q.add(n, e.Offset, e.Size, e.TagsHash)
		if !e.IsFiller() {
			if q.minPos < 0 && q.low.Load() == n {
				q.minPos = e.Offset
			}
			q.end = e.Offset + int64(e.Size)
		}
		n++
	}
	q.setMax(n)
}

// restoreRow sets the state of q from a row of the journal while the table is loaded.
func (q *ConsumeQueue) restoreRow(row journalRow) error {
	if !q.canFollow(row) {
		return fmt.Errorf("the row of queue %s/%d has offsets that contradict each other", q.topic, q.id)
	}
	if row.n < q.Max() {
		q.cutPending(row.n)
	}
	q.trimSums(row)
	q.setMax(row.n)
	q.base = row.base
	q.minPos = row.minPos
	q.first = row.first
	q.limit = row.limit
	q.end = row.end
	q.dropPending()
	q.low.Store(row.low)
	q.unsure = row.unsure
	return nil
}

// canFollow reports whether row is consistent in itself and with the state of q that is loaded so far.
func (q *ConsumeQueue) canFollow(row journalRow) bool {
	fileBytes := q.t.o.FileBytes
	hasFiles := row.limit > row.first
	switch {
	case row.base < 0 || row.base > row.n,
		row.low < 0 || row.low > row.n,
		row.first < 0 || row.first > row.limit:
		return false
	case hasFiles && row.base*format.CQEntryBytes > row.limit,
		hasFiles && (row.first%fileBytes != 0 || row.limit%fileBytes != 0):
		return false
	case row.n > q.Max() && row.base != row.n,
		row.base < row.n && row.base < q.base:
		// The entries from base to n must be in memory, but the journal has not supplied all of them.
		return false
	}
	return true
}
