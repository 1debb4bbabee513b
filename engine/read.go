package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/logmap"
	"rmq/engine/internal/mappedfile"
	"rmq/engine/internal/queue"
	"rmq/engine/internal/repair"
	"rmq/internal/base/buffers"
	"rmq/internal/disk/format"
	"rmq/message"
)

// ReadStatus is the result of a read by queue offset (org.apache.rocketmq.store.GetMessageStatus).
type ReadStatus int

// The statuses, in the order in which they are checked.
const (
	ReadFound ReadStatus = iota
	ReadNoQueue
	ReadNoMessage
	ReadOffsetTooSmall
	ReadOffsetOverflowOne
	ReadOffsetOverflow
	ReadOffsetNull // no entry is readable at the offset
	ReadRemoving   // the log no longer holds the records
	ReadNoMatch    // the filter let nothing pass
)

func (s ReadStatus) String() string {
	return [...]string{
		"FOUND",
		"NO_MATCHED_LOGIC_QUEUE",
		"NO_MESSAGE_IN_QUEUE",
		"OFFSET_TOO_SMALL",
		"OFFSET_OVERFLOW_ONE",
		"OFFSET_OVERFLOW_BADLY",
		"OFFSET_FOUND_NULL",
		"MESSAGE_WAS_REMOVING",
		"NO_MATCHED_MESSAGE",
	}[s]
}

// ReadResult holds records without copying them where it can. It must be released once; the
// bytes that Each hands out are valid until then, except with ReadQuery.Borrow. One user at a time.
type ReadResult struct {
	Status     ReadStatus
	NextOffset int64 // where to read next
	MinOffset  int64
	MaxOffset  int64
	Bytes      int
	LastPos    int64 // in the log, of the last record looked at; -1 if none was

	members int  // messages in whole inner batches, beyond one for each
	revoked bool // a mapping was lost during the read

	pieces [][]byte
	chunks []*commitlog.Chunk
	files  []*mappedfile.MappedFile
	pooled []*[]byte
	rest   []byte         // the unused part of one of the pooled buffers
	rec    message.Record // being verified
	loan   logmap.Loan    // of the records that are in a mapping

	ahead    []byte // records that were read together and are not verified yet; part of a pooled buffer
	aheadPos int64

	reserve  func(bytes int) (release func()) // Options.Reserve, if it applies
	reserved func()
}

// admit is called before r takes a record of n bytes. Those after the first large one are bounded by the query.
func (r *ReadResult) admit(n int) {
	if n > readBufferBytes && r.reserve != nil && r.reserved == nil {
		r.reserved = r.reserve(n)
	}
}

// Count returns the number of messages. It equals the number of records, except with ReadQuery.WholeBatches.
func (r *ReadResult) Count() int {
	return len(r.pieces) + r.members
}

// HaveBodies reports whether all records are known to have a body, without reading them. That is the case for those that were
// appended a moment ago.
func (r *ReadResult) HaveBodies() bool {
	for _, c := range r.chunks {
		if !c.AllBodies() {
			return false
		}
	}
	return len(r.pooled) == 0 && !r.Borrowed()
}

// Each calls f with every record, as it is on disk.
func (r *ReadResult) Each(f func(rec []byte)) {
	for _, p := range r.pieces {
		f(p)
	}
}

// AppendTo appends all records to dst, one after the other.
func (r *ReadResult) AppendTo(dst []byte) []byte {
	for _, p := range r.pieces {
		dst = append(dst, p...)
	}
	return dst
}

// Release gives everything back. The result can then be used for another read.
func (r *ReadResult) Release() {
	for _, c := range r.chunks {
		c.Release()
	}
	r.releaseFiles()
	r.loan.Reset()
	for _, b := range r.pooled {
		putReadBuffer(b)
	}
	if r.reserved != nil {
		r.reserved()
	}

	clear(r.pieces)
	clear(r.chunks)
	clear(r.pooled)
	*r = ReadResult{
		pieces: r.pieces[:0],
		chunks: r.chunks[:0],
		files:  r.files,
		pooled: r.pooled[:0],
		loan:   r.loan,
	}
}

// holdFile keeps m open until r is released. It returns false if m is gone.
func (r *ReadResult) holdFile(m *mappedfile.MappedFile) bool {
	if n := len(r.files); n > 0 && r.files[n-1] == m {
		return true
	}
	if !m.Acquire() {
		return false
	}
	r.files = append(r.files, m)
	return true
}

func (r *ReadResult) releaseFiles() {
	for _, m := range r.files {
		m.Release()
	}
	clear(r.files)
	r.files = r.files[:0]
}

// room returns n bytes that live as long as r. Reads share buffers, so that a slow answer keeps only the bytes
// of its records, not a buffer for each.
func (r *ReadResult) room(n int) []byte {
	if n > len(r.rest) {
		buf := getReadBuffer(n)
		r.pooled = append(r.pooled, buf)
		// Of the old and the new buffer, keep the one with more room left.
		if len(*buf)-n < len(r.rest) {
			return (*buf)[:n]
		}
		r.rest = *buf
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

const readBufferBytes = 64 << 10

// getReadBuffer returns a buffer of n bytes or more. Only buffers of the usual size come from the pool.
func getReadBuffer(n int) *[]byte {
	if n > readBufferBytes {
		b := make([]byte, n)
		return &b
	}
	return buffers.Get(readBufferBytes)
}

// putReadBuffer returns b to the pool, if it came from there.
func putReadBuffer(b *[]byte) {
	if len(*b) == readBufferBytes {
		buffers.Put(b)
	}
}

// readSlots bounds the reads that wait for the disk at the same time, over all stores: each of
// them occupies a thread.
var readSlots = make(chan struct{}, 32)

// readSegment fills b from m at pos, once a read slot is free.
func readSegment(m *mappedfile.MappedFile, b []byte, pos int64) error {
	readSlots <- struct{}{}
	defer func() { <-readSlots }()
	_, err := m.ReadAt(b, pos)
	return err
}

// source is a place from which a record may be read.
type source int

const (
	fromMemory source = iota // memory only
	fromFile                 // memory, else the file
)

// addRepaired adds the record of a trusted entry. If the log is corrupt there, it has it repaired and reads again.
func (s *Store) addRepaired(r *ReadResult, at queue.Slot, e format.CQEntry, from source) error {
	err := s.addRange(r, at, e.Offset, int(e.Size), from)
	if err == nil || !IsDamage(err) || s.heal.IsLost(e.Offset) {
		return err
	}
	if err := s.heal.RepairBriefly(e.Offset, int(e.Size)); err != nil {
		return err
	}
	return s.heal.UnlessUnsteady(s.addRange(r, at, e.Offset, int(e.Size), fromFile), at, e.Offset)
}

// addDoubted adds the record of an entry that may be corrupt, so it verifies bytes from memory too. It leaves the parsed
// record in r.rec.
func (s *Store) addDoubted(r *ReadResult, at queue.Slot, e format.CQEntry, from source) error {
	if e.Size > readBufferBytes {
		// A flipped bit must not cost a buffer of a gigabyte.
		var head [frame.BlankBytes]byte
		if err := s.readInto(e.Offset, head[:]); err != nil || message.RecordSize(head[:]) != int(e.Size) {
			return cmp.Or(err, queue.ErrNotInLog)
		}
	}
	if e.Offset > math.MaxInt64-int64(e.Size) {
		return queue.ErrNotInLog
	}
	if err := s.addRange(r, at, e.Offset, int(e.Size), from); err != nil {
		return err
	}
	err := s.checkRead(r, at, e.Offset, r.pieces[len(r.pieces)-1])
	if err != nil {
		r.drop()
	}
	return err
}

// addRange adds the record of n bytes at pos, for a place in a queue. A record in memory needs no check: a trusted
// entry was made from the same bytes. Otherwise addRange reads from a file and verifies checksum, position and place,
// or returns [ErrCold] if from does not allow that.
func (s *Store) addRange(r *ReadResult, at queue.Slot, pos int64, n int, from source) error {
	m := s.files.Find(pos)
	if m == nil || !r.holdFile(m) {
		return ErrOffsetTooSmall
	}

	// Consecutive records are mostly in one chunk, so try the one that r has acquired last.
	end := pos + int64(n)
	if k := len(r.chunks); k > 0 {
		c := r.chunks[k-1]
		if pos >= c.Start && end <= c.End() {
			r.add(c.Buf[pos-c.Start : end-c.Start])
			return nil
		}
	}
	if c := s.log.Chunks.Find(pos); c != nil {
		if end <= c.End() {
			r.chunks = append(r.chunks, c)
			r.add(c.Buf[pos-c.Start : end-c.Start])
			return nil
		}
		c.Release()
	}
	if from == fromMemory {
		return ErrCold
	}

	// n may come from a damaged entry, so check it before a buffer of that size is allocated.
	if left := m.End() - pos; int64(n) > left {
		return &CorruptionError{
			Path:   m.Path(),
			Offset: pos,
			What:   fmt.Sprintf("a record of %d bytes does not fit before the end of the segment", n),
		}
	}
	if b := r.takeAhead(pos, n); b != nil && s.checkRead(r, at, pos, b) == nil {
		r.add(b)
		return nil
	}
	b := r.room(n)
	if at.Q != nil { // a look-up of one record is not followed by the next
		s.log.Pages.Reading(pos)
	}

	err := readSegment(m, b, pos)
	if err != nil && !disk.IsUnreadable(err) {
		return err
	}
	if err == nil {
		err = s.checkRead(r, at, pos, b)
	}
	if err != nil {
		return &CorruptionError{
			Path:   m.Path(),
			Offset: pos,
			What:   "record unreadable",
			Err:    err,
		}
	}
	r.add(b)
	return nil
}

// checkRead verifies that b, which was read from a file at pos, is the record of the place.
func (s *Store) checkRead(r *ReadResult, at queue.Slot, pos int64, b []byte) error {
	size, kind, err := s.o.Framing.Next(b, pos, &r.rec)
	if err != nil {
		return err
	}
	if kind != FrameRecord || size != len(b) {
		return fmt.Errorf("no record of %d bytes", len(b))
	}
	if err := s.log.CheckRecord(b, pos, &r.rec); err != nil {
		return err
	}
	return at.Check(&r.rec)
}

// add appends the record b. r must already hold the references that keep it valid.
func (r *ReadResult) add(b []byte) {
	r.pieces = append(r.pieces, b)
	r.Bytes += len(b)
}

// drop takes the newest record out again.
func (r *ReadResult) drop() {
	last := len(r.pieces) - 1
	r.Bytes -= len(r.pieces[last])
	r.pieces[last] = nil
	r.pieces = r.pieces[:last]
}

// Lookup reads the one message at pos, also a member of an inner batch. The result must be released, also after an error.
func (s *Store) Lookup(pos int64) (_ *ReadResult, err error) {
	defer s.endRead(&err)
	r := &ReadResult{LastPos: pos, reserve: s.o.Reserve}
	if s.closed.Load() {
		return r, ErrClosed
	}
	if pos < s.Min() {
		return r, ErrOffsetTooSmall
	}
	if visible := s.log.Visible.Load(); pos+frame.BlankBytes > visible {
		return r, ErrOffsetTooLarge
	}

	err = s.readRepairing(r, pos, s.addMessageAt)
	if err == nil && r.rec.IsFiller() {
		r.drop()
		err = fmt.Errorf("record at %d was lost to corruption: %w", pos, ErrNotFound)
	}
	return r, err
}

// readRepairing calls add, and again after a repair if that may help.
func (s *Store) readRepairing(r *ReadResult, pos int64, add func(r *ReadResult, pos int64) (int, error)) error {
	// A corrupt head looks like a wrong position, so both go to the repair. Memory needs none.
	n, err := add(r, pos)
	if !repair.IsSuspect(err) || s.log.InMemory(pos) || s.heal.IsLost(pos) {
		return err
	}
	if err := s.heal.RepairBriefly(pos, n); err != nil {
		return err
	}
	_, err = add(r, pos)
	return s.heal.UnlessUnsteady(err, queue.Slot{}, pos)
}

// addAt adds the record at pos to an empty result. It also returns the number of bytes that it has read there.
func (s *Store) addAt(r *ReadResult, pos int64) (int, error) {
	var head [frame.BlankBytes]byte
	if err := s.readInto(pos, head[:]); err != nil {
		return len(head), err
	}

	// pos comes from outside and may be anywhere, so the bytes there need not be the head of a record.
	n := message.RecordSize(head[:])
	leftInSegment := s.o.SegmentBytes - pos%s.o.SegmentBytes
	plausible := n >= message.MinRecordBytes && int64(n) <= leftInSegment &&
		!errors.Is(message.ParseRecord(head[:], &r.rec), message.ErrBadMagic)
	if !plausible || pos+int64(n) > s.log.Visible.Load() {
		return len(head), fmt.Errorf("record at %d: %w", pos, ErrNotFound)
	}

	r.admit(n)
	err := s.addRange(r, queue.Slot{}, pos, n, fromFile)
	// Bytes in the body of a message may look like a record that extends over the messages after it, and the reader may
	// have no right to those.
	if err == nil && s.checkRead(r, queue.Slot{}, pos, r.pieces[0]) != nil {
		r.drop()
		err = fmt.Errorf("record at %d: %w", pos, ErrNotFound)
	}
	return n, err
}

// readInto fills dst with the log from pos on, which must be visible and in one segment.
func (s *Store) readInto(pos int64, dst []byte) error {
	if c := s.log.Chunks.Find(pos); c != nil {
		ok := pos+int64(len(dst)) <= c.End()
		if ok {
			copy(dst, c.Buf[pos-c.Start:])
		}
		c.Release()
		if ok {
			return nil
		}
	}

	m := s.files.Acquire(pos)
	if m == nil {
		return ErrOffsetTooSmall
	}
	defer m.Release()
	return readSegment(m, dst, pos)
}

// QueryKey finds records by message key or unique key, stored from begin to end (milliseconds,
// inclusive), at most limit of them, newest files first; positions ascend. Two keys may share a
// hash, so the caller compares. While a corrupt index is rebuilt the error wraps [ErrRepairing].
func (s *Store) QueryKey(topic, key string, limit int, begin, end int64) (_ []int64, err error) {
	defer s.endRead(&err)
	if s.index == nil {
		return nil, fmt.Errorf("messageIndexEnable is off: %w", ErrUnsupported)
	}
	found, err := s.queryIndex(topic, key, limit, begin, end)
	if err == nil && s.HasInnerBatches() {
		found, err = s.findMembers(found, topic, key, begin, end)
	}
	if err != nil {
		return nil, err
	}
	return found[max(len(found)-max(limit, 0), 0):], nil
}

// queryIndex returns the positions of the visible records that the index has for a key, in ascending order.
func (s *Store) queryIndex(topic, key string, limit int, begin, end int64) ([]int64, error) {
	found, err := s.index.Query(s.group.Context(), s.queues.Patience, topic, key, limit, begin, end)
	if err != nil {
		return nil, err
	}
	low := s.Min()
	visible := s.log.Visible.Load()
	found = slices.DeleteFunc(found, func(pos int64) bool {
		return pos < low || pos >= visible
	})
	slices.Sort(found)
	return found, nil
}

// TimeBound selects the neighbour that OffsetByTime returns when no record has exactly the time.
type TimeBound int

// The bounds (org.apache.rocketmq.common.BoundaryType).
const (
	LowerBound TimeBound = iota // the first record at or after the time
	UpperBound                  // the last record at or before it
)

// OffsetByTime finds the queue offset of the record stored at millis, by binary search over store
// times, which never decrease along a queue. Those that were reset count as the time of their reset.
func (s *Store) OffsetByTime(topic string, queueID int32, millis int64, bound TimeBound) (_ int64, err error) {
	defer s.endRead(&err)
	q := s.queues.Lookup(topic, queueID)
	if q == nil {
		return 0, ErrNotFound
	}
	first := q.Min()
	isBefore := func(offset int64, e format.CQEntry) (bool, error) {
		if s.heal.IsLost(e.Offset) {
			return false, queue.ErrNoRecord
		}
		t, err := s.storeTime(q.Slot(offset), e)
		t = s.log.Setback.Load().Bound(e.Offset, t)
		switch {
		case errors.Is(err, ErrOffsetTooSmall):
			return true, nil // expired meanwhile
		case errors.As(err, new(*UnreadableError)):
			return false, queue.ErrNoRecord
		case err != nil:
			return false, err
		case bound == UpperBound:
			return t <= millis, nil
		}
		return t < millis, nil
	}
	found, err := q.Search(q.Read, first, q.Max(), isBefore)
	if err != nil {
		return 0, err
	}
	if bound == UpperBound {
		return max(found-1, first), nil
	}
	return found, nil
}

// storeTime returns the store time of the record of a trusted entry, in milliseconds. It returns ErrOffsetTooSmall if
// the log no longer has the record.
func (s *Store) storeTime(at queue.Slot, e format.CQEntry) (int64, error) {
	if e.IsFiller() || e.Offset < s.Min() {
		return 0, ErrOffsetTooSmall
	}
	r := &ReadResult{reserve: s.o.Reserve}
	defer r.Release()
	r.admit(int(e.Size))
	if err := s.addRepaired(r, at, e, fromFile); err != nil {
		if disk.IsLoss(err) {
			err = s.unreadable(at.Q, at.Offset, err)
		}
		return 0, err
	}
	return message.StoreTime(r.pieces[0]), nil
}

// StoreTime returns the store time of the record at offset of a queue, in milliseconds. A lost record is an
// [UnreadableError].
func (s *Store) StoreTime(topic string, queueID int32, offset int64) (_ int64, err error) {
	defer s.endRead(&err)
	q := s.queues.Lookup(topic, queueID)
	if q == nil {
		return 0, ErrNotFound
	}
	var e [1]format.CQEntry
	n, err := q.Read(offset, e[:])
	if err != nil {
		return 0, err
	}
	if n == 0 {
		return 0, ErrOffsetTooSmall
	}
	return s.storeTime(q.Slot(offset), e[0])
}

// Scan calls f with every message from pos on that is visible at the time of the call, checksums
// verified, until f returns false. It returns the position after the last one. rec is valid
// during the call of f. With Options.Replicas it repairs corruption, and passes over lost records and
// bad sectors.
func (s *Store) Scan(ctx context.Context, pos int64, f func(pos int64, rec *message.Record) bool) (_ int64, err error) {
	defer s.endRead(&err)
	reader := s.log.Reader()
	reader.InUnit = true
	defer reader.Close()

	// A scan can end and begin inside an inner batch.
	start := pos
	stop := int64(-1)
	if s.HasInnerBatches() {
		_, _ = s.withBatchAt(pos, func(_ *message.InnerBatch, i int) { start -= int64(i) }) // the walk meets the same error
	}
	var batch message.InnerBatch
	var failure error
	member := func(m *message.Record) error {
		if m.PhysicalOffset >= pos && !f(m.PhysicalOffset, m) {
			stop = m.PhysicalOffset
			return io.EOF
		}
		return nil
	}
	visit := func(at int64, r *message.Record) bool {
		switch {
		case ctx.Err() != nil || s.closed.Load():
			return false
		case !r.SysFlag.InnerBatch():
			return f(at, r)
		}
		failure = batch.Each(r, member)
		return failure == nil
	}
	end, err := s.heal.WalkReadable(ctx, reader, start, s.log.Visible.Load(), nil, visit)
	if stop >= 0 {
		return stop, err
	}
	return max(end, pos), cmp.Or(err, failure)
}
