package sendtime

import "sync"

// batch is one write of the log that sends wait for.
type batch struct {
	from, end                         int64 // positions
	taken, written, synced, confirmed int64 // times
}

// group is the sends that were submitted together and are in the same batch. They differ only in their response.
type group struct {
	timing    Timing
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
	group                    group
	histograms               [NumParts]Histogram
	events, slow             ring
}

// New returns an empty recorder.
func New() *Recorder {
	return &Recorder{now: Now}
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

// Complete counts the send at pos and stores its timing in t. It is called from the send's completion, and reads no
// clock. placed and answered may be [Pending]. It returns false if the send is not in the batch that was released last.
func (r *Recorder) Complete(t *Timing, pos, began, placed, answered int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if pos < r.current.from || pos >= r.current.end {
		return false
	}
	g := &r.group
	if g.uncounted == 0 || g.timing.Began != began {
		r.countGroup()
		g.timing = r.split(began, placed)
	}
	g.uncounted++
	if answered != Pending {
		g.timing.Parts[Response] = max(0, answered-r.current.confirmed)
		r.histograms[Response].add(g.timing.Parts[Response], 1)
	}
	*t = g.timing
	return true
}

// split returns the timing of a send in the current batch, without its response.
func (r *Recorder) split(began, placed int64) Timing {
	b, ahead := &r.current, &r.previous
	placed = min(placed, b.taken) // the writer can be faster than the submitter's return
	waited := func(from, to int64) int64 {
		return max(0, min(to, b.taken)-max(from, placed))
	}

	var p Parts
	p[Write] = waited(ahead.taken, ahead.written)
	p[Sync] = waited(ahead.written, ahead.synced)
	p[Replica] = waited(ahead.synced, ahead.confirmed)
	p[Queue] = b.taken - placed - p.Total()

	p[Append] = max(0, placed-began)
	p[Write] += b.written - b.taken
	p[Sync] += b.synced - b.written
	p[Replica] += b.confirmed - b.synced
	return Timing{Began: began, Parts: p}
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
