package storetool

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path"

	"rmq/engine"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/queue"
	"rmq/internal/base/binenc"
	"rmq/internal/base/host"
	"rmq/internal/disk/format"
)

// manifestFields is the content of <root>/rmq/manifest. A store of Apache RocketMQ has none.
type manifestFields struct {
	FormatVersion   int    `json:"formatVersion"`
	Format          string `json:"format,omitempty"` // of the log, "": plain
	StoreUUID       string `json:"storeUuid"`
	Cluster         string `json:"cluster,omitempty"`
	SegmentBytes    int64  `json:"segmentBytes"`
	QueueFileBytes  int64  `json:"queueFileBytes"`
	MaxHashSlots    int32  `json:"maxHashSlots"`
	MaxIndexEntries int32  `json:"maxIndexEntries"`
}

// stateFields is the content of <root>/rmq/state, which records the progress of the store.
type stateFields struct {
	Seq           int64  `json:"seq"`
	Start         int64  `json:"start"`
	Flushed       int64  `json:"flushed"`
	Dispatched    int64  `json:"dispatched"`
	Confirm       int64  `json:"confirm"`
	LastTime      int64  `json:"lastTime"`
	IndexEnd      int64  `json:"indexEnd"`
	Clean         bool   `json:"clean"`
	Closed        bool   `json:"closed,omitempty"` // stopped in order, perhaps with records that readers could not see yet
	BootID        string `json:"bootId"`
	CheckpointSum uint32 `json:"checkpointSum"`
	NextSum       uint32 `json:"nextSum"`

	// Earlier releases lack the next members.

	First       *int64 `json:"first,omitempty"` // start of the oldest segment that retention has left
	Bare        *int64 `json:"bare,omitempty"`  // the records from here to Dispatched have a checksum over the whole
	QueueCommit int64  `json:"queueCommit,omitempty"`
	Format      string `json:"format,omitempty"`

	SegmentBytes   int64 `json:"segmentBytes,omitempty"`
	QueueFileBytes int64 `json:"queueFileBytes,omitempty"`
}

// shownState returns the members of st that a dump shows.
func shownState(st *layout.StoreState) (shown stateFields) {
	// Both types have the names and types of the file, so neither call can fail.
	b, _ := json.Marshal(st)
	_ = json.Unmarshal(b, &shown)
	return shown
}

// loadStamps reads manifest, state, checkpoint and abort file, and finds out who had the store last.
func (s *Store) loadStamps() error {
	root := s.o.Dir
	fsys := s.o.FS
	s.manifest, s.manifestErr = layout.LoadManifest(fsys, root)
	if corrupt, ok := errors.AsType[*engine.CorruptionError](s.manifestErr); ok {
		s.manifestErr = errors.New(corrupt.What) // a finding has the path already
		if corrupt.Err != nil {
			s.manifestErr = fmt.Errorf("%s: %w", corrupt.What, corrupt.Err)
		}
	} else if s.manifestErr != nil && s.tooNew() == nil {
		return s.manifestErr
	}

	b, err := disk.ReadFileOrNone(fsys, path.Join(root, "rmq", layout.State))
	if err != nil {
		return err
	}
	s.state, s.badSlot = layout.ParseState(b)
	if b != nil && s.state == nil {
		s.stateErr = errors.New("neither of its slots is whole")
	}

	s.checkpoint, err = disk.ReadFileOrNone(fsys, path.Join(root, "checkpoint"))
	if err != nil {
		return err
	}
	if len(s.checkpoint) > 0 {
		s.page, _ = format.ParseCheckpointPage(s.checkpoint) // a short one is a finding of verify
	}

	abort, err := disk.ReadFileOrNone(fsys, path.Join(root, "abort"))
	if err != nil {
		return err
	}
	s.aborted = abort != nil

	sum := crc32.ChecksumIEEE(s.checkpoint) // 0 without one
	// An Apache broker writes its own abort and checkpoint files and leaves our state alone, which is then out of date.
	ourAbort := !s.aborted || bytes.HasPrefix(abort, []byte("rmq "))
	ourCheckpoint := s.state == nil || s.state.CheckpointSum == sum || s.state.NextSum == sum
	s.oursLast = (s.manifest != nil || s.state != nil) && (ourAbort && ourCheckpoint || s.format() != "")
	s.otherPage = s.state != nil && ourAbort && !ourCheckpoint
	if !s.oursLast {
		s.state = nil
	}
	// A copy of a running store has its newer files ahead of its log, and has lost nothing.
	if s.holder == 0 && ownerRuns(abort) {
		return nil
	}
	s.acked, err = layout.LoadAcked(fsys, root, host.BootID(), s.state)
	return err
}

// ownerRuns reports whether another process with the id in our abort file exists.
func ownerRuns(abort []byte) bool {
	pid := owner(abort)
	return pid != os.Getpid() && host.Exists(pid)
}

// owner returns the process id in our abort file, 0 for any other content.
func owner(abort []byte) (pid int) {
	if _, err := fmt.Sscanf(string(abort), "rmq %d", &pid); err != nil {
		return 0
	}
	return pid
}

// format returns the name of the framing of the log, "" for a plain one. A framed log must never pass for plain.
func (s *Store) format() string {
	switch {
	case s.manifest != nil:
		return s.manifest.Format
	case s.state != nil && s.state.Format != "":
		return s.state.Format
	}
	for name := range s.o.Formats {
		if s.isDir(path.Join(s.o.Dir, "rmq", name)) {
			return name
		}
	}
	return ""
}

// promised returns the position up to which our own files show that the log was whole, or 0.
func (s *Store) promised() int64 {
	if s.state == nil {
		return 0
	}
	return max(s.state.Flushed, s.acked)
}

// begin returns the position of the first frame. The log of a replica may begin inside its first segment.
func (s *Store) begin() int64 {
	if st := s.state; st != nil && st.Start > s.low() && st.Start < s.low()+s.o.SegmentBytes {
		return st.Start
	}
	return s.low()
}

// gone returns the range of the oldest segments if they are missing although retention has not removed them.
func (s *Store) gone() span {
	st := s.state
	if st == nil || st.First == nil || s.promised() <= st.Start || *st.First >= s.low() {
		return span{}
	}
	return span{*st.First, s.low()}
}

// tooNew returns an [*engine.VersionError] if a newer program wrote the store, whose files this one may misread.
func (s *Store) tooNew() error {
	if newer, ok := errors.AsType[*engine.VersionError](s.manifestErr); ok {
		return newer
	}
	return nil
}

// unclean reports whether the next start of a broker has to replay some of the log.
func (s *Store) unclean() bool {
	return s.aborted || s.state != nil && !s.state.Clean
}

// journal is the content of <root>/rmq/queues.journal: see docs/reference/format/consumequeue.md.
type journal struct {
	covered int64 // log position up to which it has all entries
	closed  bool  // the classic files have everything
	commit  int64 // number of the last commit; 0 from earlier releases
	blockOf func(offset int64) int64
	queues  map[queueKey]*journalQueue
}

type queueKey struct {
	topic string
	id    int32
}

// journalQueue is one queue: entries below base are in its files, those in [base, n) are here.
type journalQueue struct {
	base, n      int64
	low          int64 // lowest readable offset
	first, limit int64 // the bytes of the queue that its files span
	from         int64 // offset of the first of entries
	entries      []byte

	sums    map[int64]uint32 // checksums of its files, by block; 0: unknown
	sumsEnd int64            // no block from here on has one
}

var errNoJournal = errors.New("there is no queue journal")

// loadJournal reads the journal up to its last commit.
func (s *Store) loadJournal() (*journal, error) {
	b, err := disk.ReadFileOrNone(s.o.FS, path.Join(s.o.Dir, "rmq", layout.Journal))
	if err != nil {
		return nil, err
	}
	if b == nil {
		return nil, errNoJournal
	}

	// Read blocks up to the first one that is torn or out of place.
	type block struct {
		kind    uint32
		payload []byte
	}
	var blocks []block
	committed := 0
	j := &journal{queues: map[queueKey]*journalQueue{}, blockOf: s.blockOf}
	for at := 0; len(b)-at >= layout.BlockHeadBytes; {
		kind, payload, ok := queue.ParseBlock(b[at:], int64(at))
		if !ok {
			break
		}

		blocks = append(blocks, block{kind, payload})
		if kind == layout.BlockOfCommit {
			if len(payload) < 9 {
				return nil, fmt.Errorf("commit at %d is truncated", at)
			}
			committed = len(blocks)
			j.covered = int64(binary.BigEndian.Uint64(payload))
			j.closed = payload[8]&layout.CommitClosed != 0
			j.commit = 0
			if len(payload) >= 17 {
				j.commit = int64(binary.BigEndian.Uint64(payload[9:]))
			}
		}
		at += layout.BlockHeadBytes + len(payload)
	}
	if committed == 0 {
		return nil, errors.New("it has no commit")
	}

	if s.state != nil && j.commit < s.state.QueueCommit {
		return nil, fmt.Errorf("it ends with commit %d, the state names %d", j.commit, s.state.QueueCommit)
	}

	// Items after the last commit do not count.
	var defs []*journalQueue
	for _, blk := range blocks[:committed] {
		if blk.kind == layout.BlockOfItems {
			if err := j.apply(&defs, blk.payload); err != nil {
				return nil, err
			}
		}
		if blk.kind == layout.BlockOfSums {
			queue.EachSums(defs, blk.payload, (*journalQueue).setSums)
		}
	}
	return j, nil
}

// apply replays the items of one block. defs lists the queues defined so far; other items refer to them by index.
//
//	ItemDefine   kind (1), queue id (4), topic length (2), topic
//	ItemEntries  kind (1), index (4), first offset (8), count (4), entries (20 each)
//	ItemRow      kind (1), index (4), flags (1), row (56)
func (j *journal) apply(defs *[]*journalQueue, b []byte) error {
	cut := errors.New("an item is truncated")
	r := binenc.NewReader(b)
	for r.Err() == nil && len(r.Rest()) > 0 {
		kind := r.U8()
		num := int(r.I32())
		if r.Err() != nil {
			break
		}
		if kind == layout.ItemDefine {
			q := &journalQueue{}
			*defs = append(*defs, q)
			topic := string(r.Bytes(int(r.U16())))
			j.queues[queueKey{topic, int32(num)}] = q
			continue
		}

		if num < 0 || num >= len(*defs) {
			return fmt.Errorf("an item names queue number %d of %d", num, len(*defs))
		}
		q := (*defs)[num]
		switch kind {
		case layout.ItemEntries:
			offset := r.I64()
			count := int(r.U32())
			entries := r.Bytes(count * format.CQEntryBytes)
			if r.Err() != nil {
				return cut
			}

			// A queue without files begins at its first entry.
			if q.n == 0 && q.first == q.limit {
				q.n = offset
				q.base = offset
				q.low = offset
			}
			if offset != q.n {
				return fmt.Errorf("entries at %d do not follow %d", offset, q.n)
			}
			if len(q.entries) == 0 {
				q.from = offset
			}
			q.entries = append(q.entries, entries...)
			q.n += int64(count)
		case layout.ItemRow:
			row := r.Bytes(layout.RowBytes - 5)
			if r.Err() != nil {
				return cut
			}
			base := q.base
			q.restore(row[1:])
			// New checksums follow the row, unless an earlier release has written it.
			if q.first == q.limit {
				q.sums = nil
			} else if q.base != base {
				q.dropSums(j.blockOf(min(base, q.base)))
			}
		default:
			return fmt.Errorf("unknown item %d", kind)
		}
	}
	if r.Err() != nil {
		return cut
	}
	return nil
}

// restore applies a row of seven int64: base, n, low, minPos, first, limit, end.
func (q *journalQueue) restore(row []byte) {
	be := binary.BigEndian
	q.base = int64(be.Uint64(row))
	q.n = int64(be.Uint64(row[8:]))
	q.low = int64(be.Uint64(row[16:]))
	q.first = int64(be.Uint64(row[32:]))
	q.limit = int64(be.Uint64(row[40:]))

	// Keep only the entries in [base, n): earlier ones are in the files now, later ones were cut off.
	have := q.from + int64(len(q.entries)/format.CQEntryBytes)
	switch {
	case q.base >= q.n || q.base >= have || q.n <= q.from:
		q.entries = nil
		q.from = q.base
	default:
		if q.n < have {
			q.entries = q.entries[:(q.n-q.from)*format.CQEntryBytes]
		}
		if q.base > q.from {
			q.entries = q.entries[(q.base-q.from)*format.CQEntryBytes:]
			q.from = q.base
		}
	}
}
