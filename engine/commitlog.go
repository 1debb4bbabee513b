package engine

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/logmap"
	"rmq/engine/internal/queue"
	"rmq/engine/mappedfile"
	"rmq/internal/run"
	"rmq/internal/steady"
	"rmq/internal/watermark"
	"rmq/message"
)

const (
	writebackGap = 8 << 20          // written bytes after which write-back is started
	stallNotice  = time.Millisecond // a longer wait for room counts as a stall
)

// CommitLog is the one sequential log of all topics: segments of equal size, written by one
// goroutine at a time from append buffers (org.apache.rocketmq.store.CommitLog).
//
// Records get their offsets under mu and are copied into the newest chunk. The goroutine that holds writeMu writes the
// gathered records with one call, syncs them under sync flush, and releases the acks. That goroutine is the writer, or
// a blocking Append that finds writeMu free (logwriter.go).
type CommitLog struct {
	frame.Format

	o      *logOptions
	tuned  atomic.Pointer[logOptions] // o with the changes of Tune
	files  *mappedfile.MappedFileQueue
	mapped *logmap.Cache
	alloc  *mappedfile.Allocator
	queues *queue.Table
	chunks *chunkList
	pages  *recycler
	acks   ackRing
	pace   dispatchPace

	// The positions of the log; the package comment defines them.
	written, flushed, ackable, visible, dispatched watermark.Mark

	tail    atomic.Int64 // appended; changes under mu
	confirm atomic.Int64 // the ceiling of visible; see Store.SetConfirm

	begins     atomic.Int64 // the log has no frame before it
	overwrites atomic.Int64 // changes with each repair
	scattered  bool         // bytes after the end of the log may be anywhere; set by the recovery

	tasks  *run.Group // all goroutines but the writer; nil before start
	writer *run.Group // ends after the last append

	mu       sync.Mutex // the append lock
	cur      *chunk     // takes the next record; nil: a new chunk does
	pending  ackBatch   // appends that the writer has not taken yet
	lastTime int64      // store time of the newest record
	failed   error      // poisoned: nothing is written or acked any more
	closing  bool       // no more appends; records that have an offset are still written
	verbatim bool       // AppendRaw or TruncateTo came last: the next queue offsets must be adopted

	writeMu sync.Mutex // held to write log bytes, and to sync them under sync flush
	scratch []byte     // 2 pages, under writeMu
	iov     [2][]byte  // under writeMu
	group   int64      // records in the last synced group, under writeMu
	grouped int64      // records when the last group was taken, under writeMu

	idle      atomic.Bool   // the writer sleeps; the goroutine that clears it sends on wake
	wake      chan struct{} // capacity 1; see wakeWriter
	flushKick chan struct{} // capacity 1; see kickFlush
	flushNow  atomic.Int64  // flush at least up to here
	syncing   sync.Mutex    // one flush at a time outside the writer

	short atomic.Pointer[error] // space runs short: producers are refused
	full  atomic.Pointer[error] // the disk is full: all appends are refused

	// Counters for Stats.
	records, recordBytes, rawBytes atomic.Int64
	writes, writeBytes             atomic.Int64
	flushes, flushNanos            atomic.Int64
	rolls, stalls, violations      atomic.Int64

	syncedEarly atomic.Int64 // ns in writeDurably since the last flush
	kickedTo    atomic.Int64 // written position at which the writer last woke the flusher for write-back

	dispatchedTime atomic.Int64                   // store time of the newest dispatched record
	now            func() time.Time               // for store times
	setback        atomic.Pointer[layout.Setback] // nil: there was none
}

// newCommitLog returns a log without positions. Recovery sets them with startAt.
func newCommitLog(o *logOptions, files *mappedfile.MappedFileQueue, mapped *logmap.Cache, queues *queue.Table) *CommitLog {
	l := &CommitLog{
		o:         o,
		files:     files,
		mapped:    mapped,
		queues:    queues,
		chunks:    newChunkList(int(min(chunkBytes, o.SegmentBytes)), o.TailCache),
		scratch:   make([]byte, 2*disk.PageBytes),
		wake:      make(chan struct{}, 1),
		flushKick: make(chan struct{}, 1),
	}
	if l.now = o.StoreClock; l.now == nil {
		l.now = steady.New(o.Clock, o.Logger).Now
	}
	l.pages = newRecycler(l)
	l.pace.l = l
	l.pace.wake = make(chan struct{}, 1)
	l.acks.marks = o.AckMarks
	l.acks.verdict = o.Verdict
	l.acks.blocked = make(chan struct{}, 1)
	l.Format = frame.NewFormat(o.Framing, o.SegmentBytes, &l.dispatched)
	l.confirm.Store(math.MaxInt64)
	l.tuned.Store(o)
	return l
}

// marks returns all positions but the tail, smallest first.
func (l *CommitLog) marks() []*watermark.Mark {
	return []*watermark.Mark{
		&l.dispatched,
		&l.visible,
		&l.ackable,
		&l.flushed,
		&l.written,
	}
}

// startAt sets the positions of a log that was just recovered and ends at end. No goroutine is running yet.
// Readers may see the log below shown, and the queues have the records below known.
func (l *CommitLog) startAt(end, flushed, shown, known int64) {
	l.tail.Store(end)
	l.written.Advance(end)
	l.ackable.Advance(end)
	l.visible.Advance(shown)
	l.dispatched.Advance(known)
	l.flushed.Advance(flushed)
	l.acks.mu.Lock()
	l.acks.local = end
	l.acks.mu.Unlock()
	l.kickedTo.Store(end)
	l.pages.next = end // what was written before may not be in the page cache at all
}

// ended returns the reason if the log takes no more appends for good, else nil. Called with mu held.
func (l *CommitLog) ended() error {
	if l.failed == nil && l.closing {
		return ErrClosed
	}
	return l.failed
}

// refusal returns the reason if the log takes no appends now, not even those of replication: it has ended, or a
// disk is full. Called with mu held.
func (l *CommitLog) refusal() error {
	if err := l.ended(); err != nil {
		return err
	}
	if full := l.full.Load(); full != nil {
		return *full
	}
	return nil
}

// producerRefusal returns the reason if the log takes no messages of producers now: that of refusal, or a shortage of
// space. Called with mu held.
func (l *CommitLog) producerRefusal() error {
	if err := l.refusal(); err != nil {
		return err
	}
	if short := l.short.Load(); short != nil {
		return *short
	}
	return nil
}

// poisoned reports whether a failure has ended the log. It takes mu.
func (l *CommitLog) poisoned() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failed != nil
}

// checkOrder counts watermarks out of order. Loads go from the smallest to the largest.
func (l *CommitLog) checkOrder() {
	dispatched := l.dispatched.Load()
	visible := l.visible.Load()
	ackable := l.ackable.Load()
	flushed := l.flushed.Load()
	written := l.written.Load()
	tail := l.tail.Load()

	ok := dispatched <= visible && visible <= ackable && ackable <= written
	ok = ok && flushed <= written && written <= tail
	if l.o.Flush == SyncFlush {
		ok = ok && visible <= flushed
	}
	if !ok {
		l.violations.Add(1)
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
	from := l.dispatched.Load()
	reader := l.reader()
	defer reader.close()

	next := map[*ConsumeQueue]int64{}
	newest := l.dispatchedTime.Load()
	note := func(_ int64, r *message.Record) bool {
		if r.SysFlag.ConsumesOffset() {
			q := l.queues.Get(r.Topic, r.QueueID)
			next[q] = r.QueueOffset + 1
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
	changed := l.tail.Load() != tail || l.Cuts.Load() != cuts
	if changed || !l.verbatim {
		return nil
	}
	if err != nil {
		return err
	}
	l.adoptNext()
	l.resumeTime(newest)
	for q, n := range next {
		q.Next = max(q.Next, n)
	}
	return nil
}

// raiseNext lets a queue without records continue at n, and reports whether that changed it.
func (l *CommitLog) raiseNext(q *ConsumeQueue, n int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return q.RaiseNext(n, !l.verbatim)
}

// min returns the first position that the log still holds.
func (l *CommitLog) min() int64 {
	if m, ok := l.files.Min(); ok {
		return m
	}
	return l.tail.Load()
}

// first is the position of the first frame. The log of a replica may begin inside a segment.
func (l *CommitLog) first() int64 {
	return max(l.min(), l.begins.Load())
}

// endsRaw reports whether the log ends with the bytes of another log, and so perhaps inside a frame.
func (l *CommitLog) endsRaw() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.verbatim && l.Units == nil && l.dispatched.Load() < l.written.Load()
}

// segmentPath names the file that holds, or would hold, pos.
func (l *CommitLog) segmentPath(pos int64) string {
	return l.o.segmentPath(pos)
}
