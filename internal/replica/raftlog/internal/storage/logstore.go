package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc64"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/watermark"
	"rmq/internal/replica/raftlog/internal/gate"
)

// Options configure a log store.
type Options struct {
	// Engine are the options of the store that contains the log. Dir is the node's own directory. Format,
	// Framing, Hidden and AckMarks are set here.
	Engine engine.Options
	Logger *slog.Logger // nil: silent

	Gates *gate.Set
	// Lost is called when the opening finds that the log has lost entries that it may have acknowledged, before the
	// evidence is gone. An error ends the opening. nil: nothing is called.
	Lost func(why string) error
}

// LogStore is the raft log over the segments of an [engine.Store]: it implements raft.LogStore and
// raft.MonotonicLogStore.
//
// An entry is a frame. Its data is
//
//   - on a leader: the token of a [Batch], whose records are stamped and appended when the entry gets its position;
//     or a document, beginning with MetaMagic;
//   - on a follower: the frame as the leader wrote it; or, for the library's own entries, the payload from which
//     the same frame is made.
//
// Messages are never read back for the library. GetLog returns no data for them, and senders use [LogStore.Frame].
//
// Only the entries on which raft's safety depends wait for the disk here: no-ops under synchronous flush, membership,
// and documents that are not gated. For the others callers must check [LogStore.DurableIndex] or call
// [LogStore.WaitDurable], see DESIGN.md.
//
// StoreLogs, DeleteRange and Restart come from raft's main goroutine; all else is safe beside it.
type LogStore struct {
	writes    context.Context // ends the wait of a frame for room on the disk
	endWrites context.CancelFunc

	o         Options
	engine    *engine.Store
	dir       string         // rmq/raft
	commitPos watermark.Mark // end of the committed entries; acks wait for it
	side      *sidecar
	batches   batches
	hold      *engine.Hold // pins the segments that no snapshot covers yet

	mu     sync.Mutex // over StoreLogs, DeleteRange, Restart, and the repair of a sidecar
	tail   Start      // the newest entry and its end
	frame  engine.Frame
	header Header
	// refused is set after a failed cut: the first entry that is in the log though raft has dropped it; 0: none.
	refused atomic.Uint64

	opening atomic.Pointer[context.Context] // of OpenLogStore, while that runs

	commitIndex atomic.Uint64
	// doubted is the first entry that only the files of a node with amnesia show as committed; 0: none. An older version
	// of a segment may have brought back a tail that was never committed.
	doubted atomic.Uint64
	highest atomic.Int64 // for gate.Truncate
	start   atomic.Pointer[Start]
	members Memberships

	saving    sync.Mutex // over saved
	saved     savedStart
	startFile *DocFile
}

var (
	_ raft.LogStore          = (*LogStore)(nil)
	_ raft.MonotonicLogStore = (*LogStore)(nil)
)

const (
	// FormatRaft is the format of a store whose log is framed as this package does.
	FormatRaft = "raft"

	metaPrefix = "RMQMETA"
	// MetaGated begins the payload of a document that is gated like messages; any other version of the
	// prefix is synced before StoreLogs returns.
	MetaGated = metaPrefix + "\x02"

	startName = "start"
	indexDir  = "index"
)

// push makes the frame of h, which is written, the newest entry.
func (s *LogStore) push(h *Header) error {
	if err := s.side.settle(); err != nil {
		return err
	}
	if err := s.side.add(h.entry()); err != nil {
		return err
	}
	s.tail = Start{h.Index, h.Term, h.End()}
	return nil
}

// Engine returns the store of the log. It lives as long as the log store.
func (s *LogStore) Engine() *engine.Store { return s.engine }

// CommitMark returns the end of the committed entries.
func CommitMark(s *LogStore) *watermark.Mark { return &s.commitPos }

// EndWrites makes writes fail that wait for room on the disk, now or later.
func EndWrites(s *LogStore) { s.endWrites() }

// Bounds returns the first and the last index. In an empty log the last is that of its start, and the first one above.
func Bounds(s *LogStore) (first, last uint64) { return s.side.bounds() }

// Start returns the last entry before the log: retention moves it.
func (s *LogStore) Start() Start {
	s.retired()
	return *s.start.Load()
}

// IsMonotonic implements raft.MonotonicLogStore: there are no gaps.
func (*LogStore) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (s *LogStore) FirstIndex() (uint64, error) {
	s.retired()
	first, last := s.side.bounds()
	if first > last {
		return 0, nil
	}
	return first, nil
}

// LastIndex implements raft.LogStore.
func (s *LogStore) LastIndex() (uint64, error) {
	first, last := s.side.bounds()
	if refused := s.refused.Load(); refused > 0 {
		last = refused - 1
	}
	if first > last {
		return 0, nil
	}
	return last, nil
}

// EntryAt looks an index up; raft.ErrLogNotFound if the log does not have it.
func EntryAt(s *LogStore, index uint64) (Entry, error) {
	e, found, err := s.side.at(index)
	switch {
	case err != nil:
		return e, err
	case !found:
		return e, raft.ErrLogNotFound
	case e.Pos < s.engine.Min():
		s.retired()
		return e, raft.ErrLogNotFound
	}
	return e, nil
}

// GetLog implements raft.LogStore. It returns Data for membership entries and documents, and nil for messages.
//
// For the last entry before the log it still returns index and term. A leader that has just sent a snapshot up to
// there needs them, and would otherwise send the snapshot again and again.
func (s *LogStore) GetLog(index uint64, l *raft.Log) error {
	err := s.getLog(index, l)
	if errors.Is(err, raft.ErrLogNotFound) {
		// The read may have found fillers in place of the entry, and corrected the index.
		err = s.getLog(index, l)
	}
	return err
}

func (s *LogStore) getLog(index uint64, l *raft.Log) error {
	e, err := EntryAt(s, index)
	if errors.Is(err, raft.ErrLogNotFound) {
		if start := s.Start(); index > 0 && index == start.Index {
			*l = raft.Log{
				Index: index,
				Term:  start.Term,
				Type:  raft.LogNoop,
			}
			return nil
		}
	}
	if err != nil {
		return err
	}

	*l = raft.Log{
		Index: index,
		Term:  e.Term,
		Type:  e.kind.logType(),
	}
	// A membership is known without a read, also if no member has a sound copy of its frame any more.
	if data := s.members.at(index); data != nil {
		isMembership := e.kind == FrameConfig
		if !isMembership {
			if isMembership, err = s.isFilled(index); err != nil {
				return err
			}
		}
		if isMembership {
			l.Type = raft.LogConfiguration
			l.Data = data
			return nil
		}
	}
	// Only memberships and documents are read back: senders take the frames of messages from Frame.
	if e.kind != FrameConfig && e.kind != FrameMeta {
		return nil
	}
	r, err := s.read(index, e)
	if err != nil {
		return err
	}
	defer r.Release()
	if Filled(r.Bytes) {
		l.Type = raft.LogCommand
		return nil
	}
	l.Data = append([]byte(nil), r.Bytes[HeaderBytes:]...)
	return nil
}

// Frame returns the bytes of a frame, which the caller releases. If the entry of that index and term is gone, it
// returns an error: raft.ErrLogNotFound or another. Bytes from a file have been verified, and repaired from another
// node if need be.
func (s *LogStore) Frame(index, term uint64) (*engine.RawResult, error) {
	e, err := EntryOfTerm(s, index, term)
	if err != nil {
		return nil, err
	}
	return s.read(index, e)
}

// BorrowFrame is Frame without a copy, see [engine.Store.BorrowRaw]. It leaves every failure to an ordinary read.
func BorrowFrame(s *LogStore, index, term uint64) (*engine.RawResult, error) {
	e, err := EntryOfTerm(s, index, term)
	if err != nil {
		return nil, err
	}
	if r, err := s.engine.BorrowRaw(e.Pos, int(e.Len), engine.UptoWritten); err == nil {
		if r.Use(func() { err = e.verify(index, r) }) == nil && err == nil {
			return r, nil
		}
		r.Release()
	}
	return s.read(index, e)
}

// EntryOfTerm returns the entry of index if it has this term.
func EntryOfTerm(s *LogStore, index, term uint64) (Entry, error) {
	e, err := EntryAt(s, index)
	if err == nil && e.Term != term {
		err = raft.ErrLogNotFound
	}
	return e, err
}

// Payload returns the body of a frame, which is the data that the library needs.
func Payload(frame []byte) []byte {
	return frame[HeaderBytes:]
}

// Batch returns an empty batch for the appends of one entry.
func (s *LogStore) Batch() *Batch {
	return s.batches.get()
}

// End is the position after the frame of index; false if the log does not have it.
func (s *LogStore) End(index uint64) (int64, bool) {
	e, err := EntryAt(s, index)
	return e.End(), err == nil
}

// Below returns the last index whose frame ends at or below pos.
func Below(s *LogStore, pos int64) (uint64, error) {
	return s.side.below(pos)
}

// durable returns the position up to which entries are as safe as the flush mode promises.
func (s *LogStore) durable() int64 {
	pos := s.engine.Written()
	if s.engine.Options().Flush == engine.SyncFlush {
		pos = s.engine.Flushed()
	}
	if s.o.Gates.Off(gate.Truncate) { // as if a cut did not lower it
		s.highest.Store(max(pos, s.highest.Load()))
		pos = min(s.highest.Load(), s.engine.Written())
	}
	return pos
}

// DurableIndex returns the last index that is as safe as the flush mode promises: on disk, or in the page cache.
func (s *LogStore) DurableIndex() uint64 {
	index, err := Below(s, s.durable())
	if err != nil {
		s.o.Logger.Error("index of the log", "error", err)
		return s.commitIndex.Load()
	}
	return index
}

// WaitDurable returns when index is that safe, or raft.ErrLogNotFound if the log does not have it.
func (s *LogStore) WaitDurable(ctx context.Context, index uint64) error {
	e, err := EntryAt(s, index)
	if err != nil {
		if index <= s.Start().Index {
			return nil
		}
		return err
	}
	if s.durable() >= e.End() {
		return nil
	}

	upto := engine.UptoWritten
	if s.engine.Options().Flush == engine.SyncFlush {
		upto = engine.UptoFlushed
	}
	return s.engine.WaitRaw(ctx, e.End()-1, upto)
}

// Commit notes that the entries up to index are committed. They become visible and are acknowledged as
// soon as they are as safe on this node as the flush mode promises.
func (s *LogStore) Commit(index uint64) {
	if doubted := s.doubted.Load(); doubted > 0 && doubted <= index {
		s.doubted.Store(index + 1)
	}
	for {
		old := s.commitIndex.Load()
		if index <= old {
			return
		}
		if s.commitIndex.CompareAndSwap(old, index) {
			break
		}
	}

	if end, ok := s.End(index); ok {
		s.engine.SetConfirm(max(end, s.commitPos.Load()))
		s.commitPos.Advance(end)
	}
}

// Committed returns the index last given to Commit, or the one that was recovered at opening.
func (s *LogStore) Committed() uint64 {
	return s.commitIndex.Load()
}

// StoreLog implements raft.LogStore.
func (s *LogStore) StoreLog(l *raft.Log) error {
	return s.StoreLogs([]*raft.Log{l})
}

// StoreLogs implements raft.LogStore. On an error none of logs counts. Entries that are in the log already are cut
// again: at once or, if the disk refuses that too, before anything else.
func (s *LogStore) StoreLogs(logs []*raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.undo(); err != nil {
		return err
	}

	_, last := s.side.bounds()
	sync := false
	for _, l := range logs {
		mustSync, err := s.storeOne(l)
		if err != nil {
			_, newLast := s.side.bounds()
			if newLast != last || s.engine.Appended() > s.tail.Pos {
				s.refused.Store(last + 1)
			}
			err = fmt.Errorf("store entry %d of term %d: %w", l.Index, l.Term, err)
			return errors.Join(err, s.undo())
		}
		sync = sync || mustSync
	}

	if !sync || s.o.Gates.Off(gate.Inline) {
		return nil
	}
	return s.engine.Flush(context.Background())
}

// undo cuts the entries of a failed StoreLogs, which the library does not have.
func (s *LogStore) undo() error {
	from := s.refused.Load()
	if from == 0 {
		return nil
	}
	if err := s.cut(from); err != nil {
		return fmt.Errorf("truncate the entries from %d on, which were rejected: %w", from, err)
	}
	s.refused.Store(0)
	return nil
}

// storeOne writes the frame of one entry. A follower gets it ready from its leader. On the leader the entry has only a
// token that names a batch of appends, which gets its place in the log, its offsets and its checksums here. sync is
// true if the entry must be on disk before raft continues.
func (s *LogStore) storeOne(l *raft.Log) (sync bool, err error) {
	_, last := s.side.bounds()
	switch {
	case l.Index != last+1:
		return false, fmt.Errorf("the log ends with entry %d", last)
	case len(l.Extensions) > 0:
		return false, errors.New("BUG: an entry with extensions")
	}
	if err := s.side.settle(); err != nil {
		return false, err
	}

	// A follower stores the leader's frame unchanged. All other entries get their frame here.
	if len(l.Data) >= HeaderBytes && isFrame(l.Data) {
		return s.storeFrame(l)
	}

	var b *Batch
	f := &s.frame
	kind := FrameData
	switch l.Type {
	case raft.LogNoop:
		kind = FrameNoop
	case raft.LogBarrier:
		kind = FrameBarrier
	case raft.LogConfiguration:
		kind = FrameConfig
	case raft.LogCommand:
		if bytes.HasPrefix(l.Data, []byte(metaPrefix)) {
			kind = FrameMeta
		} else if b, err = s.batches.find(l.Data); err != nil {
			return false, err
		}
	default:
		return false, fmt.Errorf("BUG: an entry of type %v", l.Type)
	}

	h := &s.header
	if b != nil {
		f = b.fill(l, s.tail.Term, s.commitPos.Load())
		h = &b.header
	} else {
		if len(l.Data) > maxFrameBytes-HeaderBytes {
			return false, &engine.TooLargeError{
				Size:  int64(len(l.Data)),
				Limit: maxFrameBytes - HeaderBytes,
			}
		}
		*h = Header{
			Type:     kind,
			Index:    l.Index,
			Term:     l.Term,
			PrevTerm: uint32(s.tail.Term),
		}
		f.Header = HeaderBytes
		f.Body = l.Data
		f.Seal = h.seal
	}

	err = s.engine.AppendFrame(s.writes, f)
	if b != nil && f.End > 0 {
		// From now on the engine completes the appends, even after an error.
		b.taken.Store(true)
	}
	f.Body = nil
	if err != nil {
		return false, err
	}
	s.members.note(h.Type, h.Index, l.Data)
	return s.inline(kind, l.Data), s.push(h)
}

// storeFrame writes a frame of the leader's.
func (s *LogStore) storeFrame(l *raft.Log) (sync bool, err error) {
	h, err := ParseFrame(l.Data)
	if err != nil {
		return false, err
	}
	matches := h.Term == l.Term && h.Type.logType() == l.Type
	if !matches || len(l.Data) > maxFrameBytes {
		return false, fmt.Errorf("its frame of %d bytes is a %v of term %d", len(l.Data), h.Type, h.Term)
	}
	if err := s.follows(&h, l.Index, h.Pos); err != nil {
		return false, err
	}

	if err := s.engine.WriteFrame(s.writes, h.Pos, l.Data); err != nil {
		if errors.Is(err, engine.ErrOffsetTooSmall) || errors.Is(err, engine.ErrOffsetTooLarge) {
			err = fmt.Errorf("this node's log lies differently from its leader's, segment size or history differ: "+
				"check that no member runs on the directory of another raft group, and keep all directories: %w", err)
		}
		return false, err
	}

	payload := Payload(l.Data)
	s.members.note(h.Type, h.Index, payload)
	return s.inline(h.Type, payload), s.push(&h)
}

// inline reports whether an entry has to be synced before the library counts it.
//
//   - Membership, and documents that must not be late: always.
//   - A no-op: if acks promise the disk. It makes all that its leader has inherited durable before its term commits.
//   - A barrier: never. The entries that it waits for come before the no-op.
func (s *LogStore) inline(kind FrameType, data []byte) bool {
	switch kind {
	case FrameConfig:
		return true
	case FrameMeta:
		return !bytes.HasPrefix(data, []byte(MetaGated))
	case FrameNoop:
		return s.engine.Options().Flush == engine.SyncFlush
	}
	return false
}

// ErrCommitted is the cause when [LogStore.DeleteRange] is asked for committed entries.
var ErrCommitted = errors.New("this node or its leader has lost what was committed; stop it, and compare the logs of the raft group")

// DeleteRange implements raft.LogStore: it cuts the tail that begins with low. It never cuts committed entries,
// and leaves the front of the log to retention.
func (s *LogStore) DeleteRange(low, high uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.undo(); err != nil {
		return err
	}

	_, last := s.side.bounds()
	commit := s.commitIndex.Load()
	switch {
	case low > last:
		return nil
	case high < last:
		return fmt.Errorf("BUG: entries %d to %d of %d cannot be deleted: retention removes the front",
			low, high, last)
	case low <= commit && (s.doubted.Load() == 0 || low < s.doubted.Load()):
		return fmt.Errorf("entries from %d on are to be deleted, but %d is committed: %w", low, commit, ErrCommitted)
	}
	if err := s.cut(low); err != nil {
		return fmt.Errorf("delete entries from %d on: %w", low, err)
	}
	return nil
}

// cut makes the log end before index. The cut is durable when it returns. If the disk refuses it, for want of space,
// the log is as it was.
func (s *LogStore) cut(index uint64) error {
	tail := s.tail
	start := s.Start()
	switch _, last := s.side.bounds(); {
	case index > last: // only bytes after the newest entry are cut
	case index == start.Index+1:
		tail = start
	default:
		e, err := EntryAt(s, index-1)
		if err != nil {
			return err
		}
		tail = Start{index - 1, e.Term, e.End()}
	}

	if err := s.unindex(tail); err != nil {
		return err
	}
	// Cut the frames first. An index that ended before them would give the next entry, and every later one, the wrong
	// position.
	if index > s.commitIndex.Load() {
		if err := s.engine.TruncateTo(tail.Pos); err != nil {
			return err
		}
	} else { // see doubted
		if err := s.engine.Retract(context.Background(), tail.Pos); err != nil {
			return err
		}
		s.commitIndex.Store(index - 1)
		s.commitPos.Rewind(tail.Pos)
	}

	s.members.cut(index)
	s.tail = tail
	return s.side.cut(index)
}

// Hash returns a hash of the headers of the entries in [from, to], to compare the logs of two nodes. The checksums
// in the headers cover the bodies. It returns raft.ErrLogNotFound if an entry is missing.
func (s *LogStore) Hash(from, to uint64) (uint64, error) {
	sum, _, err := HashFilled(s, from, to)
	return sum, err
}

// HashFilled is Hash, and also reports whether a frame has fillers. Another node may not have replaced its copy yet.
func HashFilled(s *LogStore, from, to uint64) (sum uint64, anyFilled bool, err error) {
	var b [HeaderBytes]byte
	for index := from; index <= to; index++ {
		e, err := EntryAt(s, index)
		if err != nil {
			return 0, false, err
		}
		h, err := s.headerOnce(e.Pos, e.End())
		if err == nil && h != nil && h.Index == index {
			h.put(b[:])
		} else {
			// Corruption must not count as a difference between the logs: repair it.
			r, err := s.read(index, e)
			if err != nil {
				return 0, false, err
			}
			copy(b[:], r.Bytes)
			r.Release()
		}
		sum = crc64.Update(sum, hashTable, b[:])
		anyFilled = anyFilled || Filled(b[:])
	}
	return sum, anyFilled, nil
}

var hashTable = crc64.MakeTable(crc64.ECMA)

// Close stops the store in order.
func (s *LogStore) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, last := s.side.bounds()
	err := s.engine.Refusal()
	if unwritten := s.engine.Written() < s.engine.Appended(); err == nil || !unwritten { // else the flush would wait for room
		err = s.engine.Flush(context.Background())
	}
	if _, ok := s.End(last); err == nil && ok {
		err = s.saveIndex(last)
	}
	if err != nil {
		s.o.Logger.Warn("the index of the log is not saved: the next start reads it again", "error", err)
	}
	return errors.Join(s.side.close(), s.engine.Close())
}
