package sendtime

import "sync"

// batch is one write of the log that sends wait for.
type batch struct {
	from, end                         int64 // positions
	taken, written, synced, confirmed int64 // times
}

// One call writes all sends of a batch, so no clock separates a send's own write from its wait for those of a flood.
const (
	ordinaryBytes    = 256 << 10 // of other sends; the time for more than that is queue
	slowNanosPerByte = 10        // 100 MB/s; the time beyond that is a slow write, whoever owns the bytes
)

// ownWrite returns how much of ns in the write of b is the part Write of a send that has size bytes in it.
func (b *batch) ownWrite(ns, size int64) int64 {
	bytes := b.end - b.from
	flood := bytes - size - ordinaryBytes
	if flood <= 0 {
		return ns
	}
	share := float64(flood) / float64(bytes)
	return ns - min(int64(share*float64(ns)), flood*slowNanosPerByte)
}

// Send has the place of a send in the log, and the times that its submitter has taken.
type Send struct {
	Pos, Size int64
	Began     int64 // the same for all that were submitted together
	Placed    int64 // may be Pending
	Answered  int64 // may be Pending
}

// group is the sends that were submitted together and are in the same batch. They differ only in their response.
type group struct {
	timing    Timing
	turn      int64  // when it was confirmed, and the sends before it were answered
	uncounted uint64 // sends that the histograms lack; 0: there is no group
}

// Recorder times the batches of one log. It allocates only when more batches wait than ever before. Safe for
// concurrent use; its lock is taken last. The methods that the log calls do nothing on a nil Recorder.
type Recorder struct {
	now func() int64

	mu sync.Mutex
	// batches[first:] wait for their acknowledgement, in log order. Those before the other two indexes have that time.
	batches                  []batch
	first, synced, confirmed int
	current, previous        batch // the last two that were released
	answered                 int64 // the time of the last response
	group                    group
	histograms               [NumParts]Histogram
	events, slow             ring
}

// New returns an empty recorder.
func New() *Recorder {
	return &Recorder{now: Now, answered: -Pending}
}

// BatchTimer is the part of a [Recorder] that a log calls.
type BatchTimer interface {
	Taken(from, end int64)
	Written()
	Synced(pos int64)
	Release(end, safe int64, replicated bool)
}

// Taken is called before the log writes a batch, whose sends are in [from, end).
func (r *Recorder) Taken(from, end int64) {
	if r == nil {
		return
	}
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()

	// After a truncation the positions are used again.
	for len(r.batches) > r.first && r.batches[len(r.batches)-1].end > from {
		r.batches = r.batches[:len(r.batches)-1]
	}
	r.synced = min(r.synced, len(r.batches))
	r.confirmed = min(r.confirmed, len(r.batches))

	if released := r.first; 2*released >= len(r.batches) {
		r.batches = r.batches[:copy(r.batches, r.batches[released:])]
		r.first = 0
		r.synced = max(0, r.synced-released)
		r.confirmed -= released
	}
	r.batches = append(r.batches, batch{from: from, end: end, taken: now, written: Pending})
}

// Written is called when the newest batch is written. Only the first call for a batch counts.
func (r *Recorder) Written() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.batches); n > 0 && r.batches[n-1].written == Pending {
		b := &r.batches[n-1]
		b.written = r.now()
		b.synced = b.written // unless it waits for a sync
	}
}

// Synced is called when the log is synced up to pos, if acknowledgements wait for that.
func (r *Recorder) Synced(pos int64) {
	if r == nil {
		return
	}
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for ; r.synced < len(r.batches) && r.batches[r.synced].end <= pos; r.synced++ {
		r.batches[r.synced].synced = now
	}
}

// Release is called before the sends of the batch that ends at end complete. All sends up to safe may be acknowledged.
// replicated is set if they had to wait for other nodes.
func (r *Recorder) Release(end, safe int64, replicated bool) {
	if r == nil {
		return
	}
	var now int64
	if replicated {
		now = r.now()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for ; r.confirmed < len(r.batches) && r.batches[r.confirmed].end <= safe; r.confirmed++ {
		b := &r.batches[r.confirmed]
		b.confirmed = b.synced
		if replicated {
			b.confirmed = max(now, b.synced)
		}
	}

	// The loop also passes batches whose sends have failed.
	r.countGroup()
	for ; r.first < r.confirmed && r.batches[r.first].end <= end; r.first++ {
		r.previous = r.current
		r.current = r.batches[r.first]
	}
}

// Complete counts a send and stores its timing in t. It is called from the send's completion, and reads no
// clock. It returns false if the send is not in the batch that was released last.
func (r *Recorder) Complete(t *Timing, s Send) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.Pos < r.current.from || s.Pos >= r.current.end {
		return false
	}
	g := &r.group
	if g.uncounted == 0 || g.timing.Began != s.Began {
		r.countGroup()
		g.turn = max(r.current.confirmed, r.answered)
		g.timing = r.split(s, g.turn)
	}
	g.uncounted++
	if s.Answered != Pending {
		r.answered = s.Answered
		g.timing.Parts[Response] = max(0, s.Answered-g.turn)
		r.histograms[Response].add(g.timing.Parts[Response], 1)
	}
	*t = g.timing
	return true
}

// split returns the timing of a send in the current batch, up to its turn to be answered.
func (r *Recorder) split(s Send, turn int64) Timing {
	b, ahead := &r.current, &r.previous
	placed := min(s.Placed, b.taken) // the writer can be faster than the submitter's return
	waited := func(from, to int64) int64 {
		return max(0, min(to, b.taken)-max(from, placed))
	}

	var p Parts
	p[Append] = max(0, placed-s.Began)
	p[Write] = ahead.ownWrite(waited(ahead.taken, ahead.written), 0) + b.ownWrite(b.written-b.taken, s.Size)
	p[Sync] = waited(ahead.written, ahead.synced) + b.synced - b.written
	p[Replica] = waited(ahead.synced, ahead.confirmed) + b.confirmed - b.synced
	p[Queue] = max(0, turn-s.Began-p.Total())
	return Timing{Began: s.Began, Parts: p}
}

// countGroup ends the group, and adds it to the histograms.
func (r *Recorder) countGroup() {
	g := &r.group
	if g.uncounted == 0 {
		return
	}
	for part := range Response {
		r.histograms[part].add(g.timing.Parts[part], g.uncounted)
	}
	g.uncounted = 0
	r.noteSlow(&g.timing)
}

// Histograms returns the histogram of each part.
func (r *Recorder) Histograms() [NumParts]Histogram {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.countGroup()
	return r.histograms
}
