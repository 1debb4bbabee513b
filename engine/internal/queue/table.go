package queue

import (
	"cmp"
	"errors"
	"hash/maphash"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/frame"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/internal/disk/topicdirs"
	"rmq/message"
)

// Options configure a [Table].
type Options struct {
	FS         vfs.FS
	Dir        string // <root>/consumequeue
	FileBytes  int64  // a multiple of 20
	Logger     *slog.Logger
	TopicDirs  *topicdirs.Names
	Log        frame.Log    // from which corrupt entries are rebuilt; nil: they are errors
	Dispatched func() int64 // the queues have the log up to there; may be nil
	Plain      bool         // Apache's broker may have written the log
	Delays     message.DelayLevels

	// JournalDir is the directory of the journal, which has the entries that are not yet in the classic files.
	JournalDir string
	// Foreign means that another broker has written the directory since, so that a journal is out of date.
	Foreign bool
	// Commit is the number of a commit that the journal has had. One that ends before it is an older version.
	Commit int64

	// PendingBytes is the target for the memory of entries that wait for their file. The ceiling is three times that.
	// 0: 128 MiB.
	PendingBytes  int64
	DirectEntries int   // a queue with this many entries waiting is written at a checkpoint; 0: 512
	JournalBytes  int64 // the journal is rebuilt when it grows by this much; 0: 192 MiB
	LargeQueues   int   // with more queues the files of deleted topics are removed later; 0: 1024
}

// Table has all consume queues of a store. It finds them, writes them to disk and recovers them.
//
// Lookups take no lock. Everything that does I/O runs under maint, one at a time; put and read run
// beside it. Entries go from memory to the classic files, in parts through the journal, see
// [Table.Checkpoint].
type Table struct {
	o     Options
	arena entryArena
	files *queueFiles

	Group    *run.Group    // runs the rebuilds of readers; set before the first read
	turn     chan struct{} // capacity 1: one rebuild at a time, apart from those under maint
	Patience time.Duration // a reader's wait for a rebuild
	held     heldBlocks
	recent   recentBlocks
	Rebuilds atomic.Int64

	lastBatch atomic.Pointer[confirmedBatch] // see claimInLog

	seed   maphash.Seed
	index  atomic.Pointer[queueIndex]
	mu     sync.Mutex // leaf: guards changes of index, and the next three fields
	known  []*ConsumeQueue
	topics map[string][]*ConsumeQueue
	closed bool

	rebuilding atomic.Bool  // between reset and rebuilt: a gap in queue offsets is closed with fillers
	relieveAt  atomic.Int64 // pending bytes at which a put makes room itself

	maint      sync.Mutex // held over I/O; guards the fields below
	buf        []byte
	journal    *queueJournal
	covered    int64                     // end of the newest record in a queue at the last checkpoint
	trusted    int64                     // see TrustedPos
	FromScan   bool                      // the directories were listed
	orphans    bool                      // there may be directories of queues that have no record in the log
	touched    map[queueFileKey]struct{} // files written since the last sync
	newDirs    map[string]struct{}       // directories of which an entry has changed
	syncAll    bool                      // the next sync is of the file system, not of touched and newDirs alone
	written    []queueWrite              // not synced yet
	strays     map[*ConsumeQueue][]int64 // files before a gap
	doomed     []queueExpiry             // files of deleted topics, for sweep
	emptied    bool                      // a queue has lost its last message since the file of offsets was written
	hasOffsets bool                      // that file exists
	offsetsPos int64                     // offsetsFile.Pos of that file

	recovering bool // until RestoreOffsets: the file of offsets may be ahead of the queues: do not replace it
}

// PendingCeiling times PendingBytes is the memory at which a put writes entries itself.
const PendingCeiling = 3

const (
	overflowTime    = 2 * time.Second // limits the time that a checkpoint spends on writing queues to free memory
	maxTouchedFiles = 32              // with more files to sync, the whole file system is synced instead

	// queueCopyBytes is the size of Table.buf: 256 KiB, rounded down to whole entries.
	queueCopyBytes = 256 << 10 / format.CQEntryBytes * format.CQEntryBytes
)

// NewTable returns a table that has not loaded its queues yet.
func NewTable(o Options) *Table {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.PendingBytes = cmp.Or(o.PendingBytes, 128<<20)
	o.DirectEntries = cmp.Or(o.DirectEntries, 512)
	o.JournalBytes = cmp.Or(o.JournalBytes, 192<<20)
	o.LargeQueues = cmp.Or(o.LargeQueues, 1024)

	t := &Table{
		o:          o,
		files:      &queueFiles{max: maxQueueFiles, open: map[queueFileKey]*queueFile{}},
		turn:       make(chan struct{}, 1),
		Patience:   time.Second,
		seed:       maphash.MakeSeed(),
		buf:        make([]byte, queueCopyBytes),
		strays:     map[*ConsumeQueue][]int64{},
		topics:     map[string][]*ConsumeQueue{},
		recovering: true,
	}
	t.relieveAt.Store(PendingCeiling * o.PendingBytes)
	t.clearSyncs()
	t.index.Store(newQueueIndex(64))
	t.journal = newQueueJournal(o.FS, o.JournalDir, o.FileBytes)
	t.journal.durable.Store(o.Commit)
	return t
}

// queueIndex is an open-addressing hash table of queues. Readers take no lock: places are filled
// once, and a fuller table is replaced by a larger one.
type queueIndex struct {
	places []queuePlace
	used   int
}

// queuePlace is one slot of a queueIndex. It is free while q is nil.
type queuePlace struct {
	q    atomic.Pointer[ConsumeQueue]
	hash uint64 // written before q, read after it
}

// newQueueIndex returns an empty table. size must be a power of two.
func newQueueIndex(size int) *queueIndex {
	return &queueIndex{places: make([]queuePlace, size)}
}

// insert puts q into the first free place from its hash on. Called with Table.mu held.
func (x *queueIndex) insert(hash uint64, q *ConsumeQueue) {
	mask := uint64(len(x.places) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		if p := &x.places[i]; p.q.Load() == nil {
			p.hash = hash
			p.q.Store(q)
			x.used++
			return
		}
	}
}

// findQueue returns the queue, or nil. The probe always ends, because the table is at most half full.
func findQueue[B []byte | string](x *queueIndex, hash uint64, topic B, id int32) *ConsumeQueue {
	mask := uint64(len(x.places) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		p := &x.places[i]
		q := p.q.Load()
		if q == nil {
			return nil
		}
		if p.hash == hash && q.id == id && q.topic == string(topic) {
			return q
		}
	}
}

// spread gives the queues of a topic different places.
func spread(topicHash uint64, id int32) uint64 {
	return topicHash + uint64(uint32(id))*0x9E3779B97F4A7C15
}

// Get returns the queue, which it creates in memory if there is none. It takes no lock and
// allocates nothing when there is one.
func (t *Table) Get(topic []byte, id int32) *ConsumeQueue {
	return t.Confirm(nil, t.Hash(topic, id), topic, id)
}

// Confirm is like Get, for callers that have the hash already. guess is the result of Likely, or nil.
func (t *Table) Confirm(guess *ConsumeQueue, hash uint64, topic []byte, id int32) *ConsumeQueue {
	if guess != nil && guess.id == id && guess.topic == string(topic) {
		return guess
	}
	if q := findQueue(t.index.Load(), hash, topic, id); q != nil {
		return q
	}
	return t.create(hash, topic, id)
}

// Hash returns the hash of a queue in the index. It differs from one table to the next.
func (t *Table) Hash(topic []byte, id int32) uint64 {
	return spread(maphash.Bytes(t.seed, topic), id)
}

// Likely returns the queue at the slot of the hash, nil if there is none. It may be another queue with the same slot.
func (t *Table) Likely(hash uint64) *ConsumeQueue {
	x := t.index.Load()
	mask := uint64(len(x.places) - 1)
	return x.places[hash&mask].q.Load()
}

// Lookup returns the queue, nil if there is none.
func (t *Table) Lookup(topic string, id int32) *ConsumeQueue {
	return findQueue(t.index.Load(), t.HashOf(topic, id), topic, id)
}

// create adds a queue without entries to the table.
func (t *Table) create(hash uint64, topic []byte, id int32) *ConsumeQueue {
	t.mu.Lock()
	defer t.mu.Unlock()

	// The caller has searched without the lock, so another goroutine may have created the queue since.
	index := t.index.Load()
	if q := findQueue(index, hash, topic, id); q != nil {
		return q
	}

	// Readers take no lock, so a larger index is filled first and published afterwards.
	if 2*index.used >= len(index.places) {
		grown := newQueueIndex(2 * len(index.places))
		for i := range index.places {
			if p := &index.places[i]; p.q.Load() != nil {
				grown.insert(p.hash, p.q.Load())
			}
		}
		t.index.Store(grown)
		index = grown
	}

	var name string
	others := t.topics[string(topic)]
	if len(others) > 0 {
		name = others[0].topic // queues of a topic share its name
	} else {
		name = string(topic)
	}
	q := &ConsumeQueue{
		topic:  name,
		t:      t,
		id:     id,
		num:    -1,
		minPos: unknownPos,
	}
	if !CanBeDir(name) || id < 0 {
		t.o.Logger.Error("topic cannot be a directory: its records are in no queue", "topic", name, "queue", id)
		q.Unnamed = true
		q.end = math.MaxInt64 // put skips every record
	}

	if t.closed {
		q.mark.Fail(mappedfile.ErrClosed)
	}

	index.insert(hash, q)
	t.known = append(t.known, q)
	t.topics[name] = append(others, q)
	return q
}

// CanBeDir reports whether a topic's name can name its directory.
func CanBeDir(topic string) bool {
	if topic == "" || topic == "." || topic == ".." {
		return false
	}
	return len(topic) <= 255 && !strings.ContainsAny(topic, "/\x00")
}

// All lists the queues, those without entries too.
func (t *Table) All() []*ConsumeQueue {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.known)
}

// OfTopic lists the queues of one topic. The caller must not change the list.
func (t *Table) OfTopic(topic string) []*ConsumeQueue {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.topics[topic]
}

// Count returns the number of queues, those without entries too.
func (t *Table) Count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.known)
}

// MaxPos returns the end of the newest record in any queue, 0 if all are empty.
func (t *Table) MaxPos() int64 {
	pos := int64(0)
	for _, q := range t.All() {
		if !q.Unnamed {
			pos = max(pos, q.EndPos())
		}
	}
	return pos
}

// TrustedPos returns the position below which load found all entries of the queues. The
// log must be read again from there, or from an earlier place.
func (t *Table) TrustedPos() int64 { return t.trusted }

// ClassicPos returns the position, at most pos, below which every entry is durable in a classic file. pos must have
// been dispatched before the last checkpoint.
func (t *Table) ClassicPos(pos int64) int64 {
	var unit [format.CQEntryBytes]byte
	for _, q := range t.All() {
		q.mu.Lock()
		n := q.mark.Load()
		if q.base < n && q.pending.copyOut(&t.arena, q.base, n, unit[:]) > 0 {
			pos = min(pos, entryOf(unit[:], 0).Offset)
		}
		q.mu.Unlock()
	}
	return pos
}

// ArenaBytes is the memory that is set aside for such entries, in use or not.
func (t *Table) ArenaBytes() int64 {
	if slabs := t.arena.slabs.Load(); slabs != nil {
		return int64(len((*slabs)[0]) + (len(*slabs)-1)*slabBytes)
	}
	return 0
}

// PendingBytes is the memory of entries that wait for their file.
func (t *Table) PendingBytes() int64 {
	return t.arena.used.Load()
}

// Close ends all waits for entries, and closes files. It writes nothing.
func (t *Table) Close() error {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	for _, q := range t.All() {
		q.mark.Fail(mappedfile.ErrClosed)
	}

	t.maint.Lock()
	defer t.maint.Unlock()
	return errors.Join(t.files.close(), t.journal.close())
}

// HashOf is Hash for a topic as a string.
func (t *Table) HashOf(topic string, id int32) uint64 {
	return spread(maphash.String(t.seed, topic), id)
}
