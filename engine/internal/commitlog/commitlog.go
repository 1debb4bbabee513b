package commitlog

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/commit"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/logmap"
	"rmq/engine/internal/mappedfile"
	"rmq/engine/internal/queue"
	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/base/steady"
	"rmq/internal/base/watermark"
	"rmq/internal/disk/sendtime"
	"rmq/message"
)

const (
	writebackGap = 8 << 20          // written bytes after which write-back is started
	stallNotice  = time.Millisecond // a longer wait for room counts as a stall
)

// CommitLog is the one sequential log of all topics: segments of equal size, written by one
// goroutine at a time from append buffers (org.apache.rocketmq.store.CommitLog).
//
// Records get their offsets under mu and are copied into the newest chunk. The pipeline takes them from there, by the steps of
// writer.go.
type CommitLog struct {
	frame.Format

	o      *Options
	tuned  atomic.Pointer[Options] // o with the changes of Tune
	Files  *mappedfile.MappedFileQueue
	mapped *logmap.Cache
	Alloc  *mappedfile.Allocator
	queues *queue.Table
	Chunks *chunkList
	Pages  *recycler
	acks   ackRing
	Pace   dispatchPace

	// The positions of the log; the package comment defines them.
	Written, Flushed, Ackable, Visible, Dispatched watermark.Mark

	Tail    atomic.Int64 // appended; changes under mu
	Confirm atomic.Int64 // the ceiling of visible; see Store.SetConfirm

	Begins     atomic.Int64 // the log has no frame before it
	Overwrites atomic.Int64 // changes with each repair
	Scattered  bool         // bytes after the end of the log may be anywhere; set by the recovery

	tasks  *run.Group // all goroutines but the writer; nil before start
	writer *run.Group // ends after the last append

	reattaching sync.Mutex // held over Reattach, before all other locks

	mu       sync.Mutex // the append lock
	cur      *Chunk     // takes the next record; nil: a new chunk does
	pending  ackBatch   // appends that the writer has not taken yet
	lastTime int64      // store time of the newest record
	failed   error      // poisoned: nothing is written or acked any more
	closing  bool       // no more appends; records that have an offset are still written
	verbatim bool       // AppendRaw or TruncateTo came last: the next queue offsets must be adopted

	pipeline  *commit.Pipeline
	zeros     zeros
	postponed postponed

	// Of the write that is under way.
	scratch  []byte // 2 pages
	iov      [2][]byte
	throttle throttle

	lastSync  atomic.Int64  // its duration in ns
	flushKick chan struct{} // capacity 1; see kickFlush
	flushNow  atomic.Int64  // flush at least up to here

	Short atomic.Pointer[error] // space runs short: producers are refused
	Full  atomic.Pointer[error] // the disk is full: all appends are refused

	// Counters for Stats.
	Records, RecordBytes, RawBytes atomic.Int64
	Writes, WriteBytes             atomic.Int64
	Flushes, FlushNanos            atomic.Int64
	Rolls, Stalls, Violations      atomic.Int64

	syncedEarly atomic.Int64 // ns in writeDurably since the last flush
	kickedTo    atomic.Int64 // written position at which the writer last woke the flusher for write-back

	DispatchedTime atomic.Int64                   // store time of the newest dispatched record
	now            func() time.Time               // for store times
	Setback        atomic.Pointer[layout.Setback] // nil: there was none
}

// New returns a log without positions. Recovery sets them with startAt.
func New(o *Options, files *mappedfile.MappedFileQueue, mapped *logmap.Cache, queues *queue.Table) *CommitLog {
	if o.Times == nil {
		o.Times = (*sendtime.Recorder)(nil) // it takes no times
	}
	l := &CommitLog{
		o:         o,
		Files:     files,
		mapped:    mapped,
		queues:    queues,
		Chunks:    newChunkList(int(min(chunkBytes, o.SegmentBytes)), o.TailCache),
		scratch:   make([]byte, 2*disk.PageBytes),
		flushKick: make(chan struct{}, 1),
	}
	l.pipeline = commit.New(commit.Env{
		Log:       steps{l},
		Written:   &l.Written,
		Flushed:   &l.Flushed,
		SyncFlush: o.Flush == SyncFlush,
	})
	if l.now = o.StoreClock; l.now == nil {
		l.now = steady.New(o.Clock, o.Logger).Now
	}
	l.Pages = &recycler{l: l, cpu: host.ThreadCPU, kept: keptCached, kick: make(chan struct{}, 1)}
	l.postponed.kick = make(chan struct{}, 1)
	l.Pace.l = l
	l.Pace.wake = make(chan struct{}, 1)
	l.acks.marks = o.AckMarks
	l.acks.times = o.Times
	l.acks.verdict = o.Verdict
	l.acks.moved = make(chan struct{}, 1)
	l.Format = frame.NewFormat(o.Framing, o.SegmentBytes, &l.Dispatched)
	l.Confirm.Store(math.MaxInt64)
	l.tuned.Store(o)
	return l
}

// marks returns all positions but the tail, smallest first.
func (l *CommitLog) marks() []*watermark.Mark {
	return []*watermark.Mark{
		&l.Dispatched,
		&l.Visible,
		&l.Ackable,
		&l.Flushed,
		&l.Written,
	}
}

// startAt sets the positions of a log that was just recovered and ends at end. No goroutine is running yet.
// Readers may see the log below shown, and the queues have the records below known.
func (l *CommitLog) startAt(end, flushed, shown, known int64) {
	l.Tail.Store(end)
	l.Written.Advance(end)
	l.Ackable.Advance(end)
	l.Visible.Advance(shown)
	l.Dispatched.Advance(known)
	l.Flushed.Advance(flushed)
	l.acks.mu.Lock()
	l.acks.local = end
	l.acks.mu.Unlock()
	l.kickedTo.Store(end)
	l.Pages.next = end // what was written before may not be in the page cache at all
}

// ended returns the reason if the log takes no more appends for good, else nil. Called with mu held.
func (l *CommitLog) ended() error {
	if l.failed == nil && l.closing {
		return mappedfile.ErrClosed
	}
	return l.failed
}

// refusal returns the reason if the log takes no appends now, not even those of replication: it has ended, or a
// disk is full. Called with mu held.
func (l *CommitLog) refusal() error {
	if err := l.ended(); err != nil {
		return err
	}
	if full := l.Full.Load(); full != nil {
		return *full
	}
	return l.postponed.reason()
}

// producerRefusal returns the reason if the log takes no messages of producers now: that of refusal, or a shortage of
// space. Called with mu held.
func (l *CommitLog) producerRefusal() error {
	if err := l.refusal(); err != nil {
		return err
	}
	if short := l.Short.Load(); short != nil {
		return *short
	}
	return nil
}

// Poisoned reports whether a failure has ended the log. It takes mu.
func (l *CommitLog) Poisoned() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failed != nil
}

// CheckOrder counts watermarks out of order. Loads go from the smallest to the largest.
func (l *CommitLog) CheckOrder() {
	dispatched := l.Dispatched.Load()
	visible := l.Visible.Load()
	ackable := l.Ackable.Load()
	flushed := l.Flushed.Load()
	written := l.Written.Load()
	tail := l.Tail.Load()

	ok := dispatched <= visible && visible <= ackable && ackable <= written
	ok = ok && flushed <= written && written <= tail
	if l.o.Flush == SyncFlush {
		ok = ok && visible <= flushed
	}
	if !ok {
		l.Violations.Add(1)
		assertOrder(dispatched, visible, ackable, flushed, written, tail)
	}
}

// adoptNext takes the next queue offsets from the queues, which have the whole log by now.
// Called with mu held, or before anything runs.
func (l *CommitLog) adoptNext() {
	for _, q := range l.queues.All() {
		q.Next = q.Max()
	}
	l.verbatim = false
}

// adopt takes the next queue offsets from the queues, and from the records up to tail that are not dispatched yet.
// Those include hidden records, because a replica may confirm its records only once it leads. adopt returns
// message.ErrShort if the log ends inside a record.
func (l *CommitLog) adopt(tail int64) error {
	// The walk may read files, so it runs without the append lock.
	cuts := l.Cuts.Load()
	from := l.Dispatched.Load()
	reader := l.Reader()
	defer reader.Close()

	next := map[*queue.ConsumeQueue]int64{}
	newest := l.DispatchedTime.Load()
	note := func(_ int64, r *message.Record) bool {
		if r.SysFlag.ConsumesOffset() {
			q := l.queues.Get(r.Topic, r.QueueID)
			next[q] = r.Next()
		}
		if !r.IsFiller() {
			newest = r.StoreTimestamp
		}
		return true
	}
	end, err := reader.Walk(from, tail, false, note)
	if err == nil && end < tail {
		err = message.ErrShort // inside a blank
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	// If the log has changed meanwhile, the result is stale and the caller tries again. If verbatim is off, another
	// goroutine has adopted the offsets.
	changed := l.Tail.Load() != tail || l.Cuts.Load() != cuts
	if changed || !l.verbatim {
		return nil
	}
	if err != nil {
		return err
	}
	l.adoptNext()
	l.ResumeTime(newest)
	for q, n := range next {
		q.Next = max(q.Next, n)
	}
	return nil
}

// RaiseNext lets a queue without records continue at n, and reports whether that changed it.
func (l *CommitLog) RaiseNext(q *queue.ConsumeQueue, n int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return q.RaiseNext(n, !l.verbatim)
}

// Min returns the first position that the log still holds.
func (l *CommitLog) Min() int64 {
	if m, ok := l.Files.Min(); ok {
		return m
	}
	return l.Tail.Load()
}

// First is the position of the first frame. The log of a replica may begin inside a segment.
func (l *CommitLog) First() int64 {
	return max(l.Min(), l.Begins.Load())
}

// EndsRaw reports whether the log ends with the bytes of another log, and so perhaps inside a frame.
func (l *CommitLog) EndsRaw() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.verbatim && l.Units == nil && l.Dispatched.Load() < l.Written.Load()
}

// SegmentPath names the file that holds, or would hold, pos.
func (l *CommitLog) SegmentPath(pos int64) string {
	return l.o.SegmentPath(pos)
}
