package harness

import (
	"container/heap"
	"sync/atomic"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/results"
)

const (
	second     = int64(1e9)     // on the part's clock
	worstKept  = 100            // slowest messages that a result lists
	neverEnds  = int64(1) << 62 // the end of the interval after the measured phase
	maxSamples = 1 << 20        // rows of a series that are kept
)

// window is the measured phase, [t0, t1) on the part's clock. Its end is never postponed, but it is
// pulled in when the part has written all the bytes that it may.
type window struct {
	t0    atomic.Int64
	t1    atomic.Int64
	dur   int64
	step  int64                  // the length of an interval
	cut   atomic.Pointer[string] // why the end was pulled in
	moved chan struct{}          // wakes the sampler after a change of t0 or t1

	uneven bool // the rate varies
	// closed is the end of a phase whose load goes on until a fault; otherwise neverEnds. t1 follows after the fault.
	closed atomic.Int64

	allowance *allowance // may be nil
}

func newWindow(t0, dur int64) *window {
	w := &window{dur: dur, step: second, moved: make(chan struct{}, 1)}
	w.t0.Store(t0)
	w.t1.Store(t0 + dur)
	w.closed.Store(neverEnds)
	return w
}

// endWarmup pulls the start in to now, and the end with it.
func (w *window) endWarmup(now int64) {
	old := w.t0.Load()
	if now < old && w.t0.CompareAndSwap(old, now) {
		w.t1.CompareAndSwap(old+w.dur, now+w.dur)
		w.signal()
	}
}

// stop ends measuring now.
func (w *window) stop(now int64, why string) {
	for {
		old := w.t1.Load()
		if now >= old {
			return
		}
		if w.t1.CompareAndSwap(old, now) {
			w.cut.CompareAndSwap(nil, &why)
			w.signal()
			return
		}
	}
}

func (w *window) signal() {
	select {
	case w.moved <- struct{}{}:
	default:
	}
}

// interval holds the measurements of one worker in one piece of a second.
type interval struct {
	start, end int64
	resp       *hdrhistogram.Histogram
	svcP99     int64
	acked      int64 // by time of the ack
	errors     int64
	kept       int64 // samples in resp
}

// recorder keeps the measurements of one worker. Percentiles cover the messages of the measured
// phase: by due time in an open loop, by the time of the ack in a closed one.
type recorder struct {
	open        bool
	win         *window
	newInterval func() *hdrhistogram.Histogram

	cur        interval
	svc        *hdrhistogram.Histogram // service times of the current interval, for its p99
	resp       *hdrhistogram.Histogram // response times of the whole measured phase
	wsvc, wque *hdrhistogram.Histogram // service and queueing times of the whole measured phase
	pacing     *hdrhistogram.Histogram // how late the worker noticed that a message was due
	failed     *hdrhistogram.Histogram // response times of the messages that failed
	done       []interval              // closed intervals, oldest first

	counts    results.Counts // of the measured phase; Due and Delayed are the worker's
	inWindow  int64          // acks that arrived during the measured phase
	bodyBytes int64          // of those, where sizes vary
	allAcked  int64          // over all phases
	worst     worstHeap
	spectrum  sendtime.Spectrum // of the measured phase
	timed     bool              // the target has timed one of its messages
	p99       atomic.Int64      // of the last whole interval, for progress
}

// newRecorder returns the recorder of a worker whose load begins at base.
func newRecorder(open bool, win *window, base int64) *recorder {
	h := results.NewHistogram
	r := &recorder{
		open:        open,
		win:         win,
		newInterval: h,
		svc:         coarseHistogram(),
		resp:        h(),
		wsvc:        h(),
		failed:      h(),
		spectrum:    sendtime.NewSpectrum(),
		worst:       make(worstHeap, 0, worstKept),
	}
	if open {
		r.wque = h()
		r.pacing = h()
	}
	r.counts.Failed = map[string]int64{}
	r.cur = interval{
		start: base,
		end:   r.win.boundary(base),
		resp:  h(),
	}
	return r
}

func coarseHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(results.HistLowest, results.HistHighest, results.HistDigits-1)
}

// coarsen keeps two digits of each interval, in an eighth of the memory. Whole histograms keep all theirs.
func (r *recorder) coarsen() {
	r.newInterval = coarseHistogram
	r.cur.resp = coarseHistogram()
}

// boundary returns the first end of an interval after now. Steps are counted from the start of
// the measured phase; its start and its end are boundaries themselves.
func (w *window) boundary(now int64) int64 {
	t0, t1 := w.t0.Load(), w.t1.Load()
	if now >= t1 {
		return neverEnds
	}
	if now < t0 {
		return t0 - (t0-now-1)/w.step*w.step
	}
	whole := (now - t0) / w.step
	end := t0 + (whole+1)*w.step
	if w.uneven && t1-end < w.step/2 {
		return t1 // a last burst in a sliver of time would look far higher than the others
	}
	return min(end, t1)
}

// tick closes every interval that has ended by now. The window may have been pulled in since the
// end of the current one was set.
func (r *recorder) tick(now int64) {
	t0, t1 := r.win.t0.Load(), r.win.t1.Load()
	switch {
	case r.cur.start < t0:
		r.cur.end = min(r.cur.end, t0)
	case r.cur.start < t1:
		r.cur.end = min(r.cur.end, t1)
	}
	for now >= r.cur.end {
		r.rotate()
	}
}

// rotate closes the current interval and starts the next one. It merges nothing: that would hold up the load for a millisecond.
func (r *recorder) rotate() {
	c := r.cur
	c.svcP99 = r.svc.ValueAtPercentile(99)
	if c.kept > 0 {
		r.p99.Store(c.resp.ValueAtPercentile(99))
	}
	r.svc.Reset()

	next := interval{start: c.end, end: r.win.boundary(c.end)}
	if c.kept == 0 || len(r.done) >= maxSamples {
		// The closed interval keeps no histogram, so the next one can reuse it.
		next.resp = c.resp
		c.resp = nil
		next.resp.Reset()
	} else {
		next.resp = r.newInterval()
	}
	r.done = append(r.done, c)
	r.cur = next
}

// finish closes the last interval; nothing is recorded after it.
func (r *recorder) finish(now int64) {
	r.tick(now)
	r.cur.end = max(now, r.cur.start)
	r.rotate()
}

// add records a completed message.
func (r *recorder) add(o *Op, worker int) { r.addEqual(o, 1, worker) }

// addRun records the first completed message, and those after it that have the same times. It returns their number.
func (r *recorder) addRun(done []*Op, worker int) int {
	o := done[0]
	n := 1
	plain := func(o *Op) bool { return o.Err == nil && !o.timed && !o.held }
	// The slowest messages are listed one by one, and a fault or an objective looks at each.
	if plain(o) && !r.open && !r.amongWorst(o.acked-o.due) && r.win.allowance == nil {
		for n < len(done) && plain(done[n]) && done[n].acked == o.acked && done[n].sent == o.sent && done[n].size == o.size {
			n++
		}
	}
	r.addEqual(o, int64(n), worker)
	return n
}

func (r *recorder) amongWorst(resp int64) bool {
	return r.warm() && (len(r.worst) < worstKept || resp > r.worst[0].resp)
}

// addEqual records n messages with the times of o. n is 1 unless they are acknowledged messages of a closed loop.
func (r *recorder) addEqual(o *Op, n int64, worker int) {
	t0, t1 := r.win.t0.Load(), r.win.t1.Load()
	at := o.acked
	if r.open {
		at = o.due
	}
	measured := at >= t0 && at < t1

	if o.acked >= r.win.closed.Load() {
		// Its outcome is an effect of the fault.
		if measured && r.open {
			r.censor(o.due, o.sent, o.acked, o.seq, worker)
		}
		return
	}
	if o.Err != nil {
		r.cur.errors++
		if measured {
			addFailed(r.counts.Failed, errorName(o.Err), 1)
			r.put(r.failed, o.acked-o.due)
		}
		return
	}

	r.allAcked += n
	r.cur.acked += n
	if o.acked >= t0 && o.acked < t1 {
		r.inWindow += n
		r.bodyBytes += n * o.size
	}
	if measured {
		r.counts.Acked += n
	} else if at >= t1 || r.cur.start >= t0 {
		// The message is from the tail of a closed loop, or was due in warm-up and completed late.
		return
	}
	r.putBoth(r.svc, r.wsvc, o.acked-o.sent, n)
	r.sample(o, n, o.acked, measured, worker)
}

// censor records a message that was due and has no answer, at its age. sent is 0 if it was never sent.
func (r *recorder) censor(due, sent, now int64, seq int64, worker int) {
	closed := r.win.closed.Load()
	if due >= closed {
		return
	}
	now = min(now, closed)
	sent = min(sent, closed)
	r.counts.Unfinished++
	o := Op{
		due:   due,
		sent:  sent,
		acked: now,
		seq:   seq,
		held:  true,
	}
	if sent == 0 {
		o.sent = now // it has only queued, and has no service time
	} else {
		r.putBoth(r.svc, r.wsvc, now-sent, 1)
	}
	r.sample(&o, 1, now, true, worker)
}

// sample records the response and queueing times of n messages like o that ended at now.
func (r *recorder) sample(o *Op, n, now int64, measured bool, worker int) {
	resp := now - o.due
	r.cur.kept += n
	r.putBoth(r.cur.resp, r.resp, resp, n)
	if r.open && r.warm() {
		r.put(r.wque, o.sent-o.due)
	}
	if !measured {
		return
	}

	if a := r.win.allowance; a != nil {
		a.charge(resp, now, false)
	}
	var parts sendtime.Parts
	if o.timed {
		parts = *o.parts
		r.timed = true
	}
	if o.held {
		parts[sendtime.Queue] += o.sent - o.due
	}
	r.spectrum.AddEqual(n, resp, &parts)
	if len(r.worst) < worstKept || resp > r.worst[0].resp {
		r.worst.add(worst{
			resp:   resp,
			svc:    now - o.sent,
			que:    o.sent - o.due,
			due:    o.due,
			seq:    o.seq,
			worker: worker,
			parts:  parts,
			timed:  o.timed,
			late:   now >= r.win.t1.Load(),
		})
	}
}

// warm reports whether the current interval is past the warm-up.
func (r *recorder) warm() bool { return r.cur.start >= r.win.t0.Load() }

// putBoth records a value n times for the current interval, and after the warm-up also for the whole phase.
func (r *recorder) putBoth(current, whole *hdrhistogram.Histogram, v, n int64) {
	r.putEqual(current, v, n)
	if r.warm() && v <= results.HistHighest {
		_ = whole.RecordValues(max(0, v), n) // it is in range
	}
}

// put records a value. A value outside the histogram's range is counted, never lost silently.
func (r *recorder) put(h *hdrhistogram.Histogram, v int64) { r.putEqual(h, v, 1) }

func (r *recorder) putEqual(h *hdrhistogram.Histogram, v, n int64) {
	if v < 0 {
		r.counts.BelowZero += n
		v = 0
	}
	// Check the bound here: a histogram accepts somewhat more than it was created for.
	if v > results.HistHighest || h.RecordValues(v, n) != nil {
		r.counts.OutOfRange += n
	}
}

// worst is one of the slowest messages.
type worst struct {
	resp, svc, que int64 // response, service and queueing time in ns
	due            int64
	seq            int64
	worker         int
	late           bool // ended after the measured phase
	timed          bool
	parts          sendtime.Parts
}

// worstHeap is a min-heap of the worstKept slowest messages.
type worstHeap []worst

func (h worstHeap) Len() int {
	return len(h)
}

func (h worstHeap) Less(i, j int) bool {
	return h[i].resp < h[j].resp
}

func (h worstHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
}

// Push and Pop only satisfy heap.Interface: add appends by itself, without boxing.
func (h *worstHeap) Push(any) {}

func (h *worstHeap) Pop() any { return nil }

// add inserts w. In a full heap it replaces the root, which the caller has found to be faster.
func (h *worstHeap) add(w worst) {
	if len(*h) < worstKept {
		*h = append(*h, w)
		heap.Fix(h, len(*h)-1)
		return
	}
	(*h)[0] = w
	heap.Fix(h, 0)
}
