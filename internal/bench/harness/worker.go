package harness

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/shape"
	"rmq/message"
)

const (
	maxVector   = 256                   // messages handed over in one call
	maxSleep    = 50 * time.Microsecond // between checks of the schedule, see nanosleep
	parkCheck   = 20 * time.Millisecond // how long a worker of a closed loop waits before it checks the clock
	outrunCheck = time.Millisecond

	sampledSends = 16 // the CPU time of Send is measured for one vector in this many
)

// published are the counters of a worker that others may read while it runs.
type published struct {
	_      [64]byte
	due    atomic.Int64
	sent   atomic.Int64
	acked  atomic.Int64 // with those that failed
	stored atomic.Int64 // without them
	bytes  atomic.Int64
	_      [64]byte
}

// worker generates load for a share of the logical producers: message seq = first + n × workers + id, for n
// from 0. It owns its messages, its recorder and everything else here but pub and the inbox.
type worker struct {
	id        int
	workers   int   // of the part
	first     int64 // above the messages of earlier parts on the same target
	clock     *clock
	win       *window
	rec       *recorder
	in        *inbox
	pub       *published
	sender    Sender
	paced     bool          // an open loop has begun
	base      int64         // when the load begins
	minSleep  time.Duration // open loop: the shortest sleep between due times
	grace     int64         // Workload.Grace in ns
	maxBytes  int64         // of this worker; 0: no bound
	warmBytes int64         // of these, at most so many before measuring
	sleep     func(time.Duration)
	outruns   func() bool // closed loop: whether the consumers are so far behind that it must wait; may be nil

	ops      []Op
	free     []*Op // not in flight
	vector   []*Op // built, for the next Send
	inFlight int

	n       int64 // next of this worker's messages to send
	seen    int64 // open loop: next of this worker's messages to fall due
	nextDue int64 // open loop: when that is
	behind  bool  // open loop: sendDue has left due messages unsent
	delayed int64 // open loop: messages below it have been checked for delay
	bytes   int64 // of log that the encoded messages take

	next   shape.Message // see read
	source shape.Source  // at message n
	// An open loop reads its schedule twice, so that a backlog takes no memory.
	schedule shape.Source // becomes the source when the load begins
	ahead    shape.Source // at message seen
	offer    *offer       // nil unless the rate varies

	sized      *ledger.Sized // replaces payload where the source has sizes
	leastSize  int
	sizedBytes int64      // of its bodies that were acknowledged
	anonymous  ledger.Set // see ledger.Books
	producers  int        // number of connections, if the source selects one

	topics  []string
	payload *ledger.Payload
	body    []byte
	msg     message.Message
	uniq    []byte // the hexadecimal sequence inside msg.Properties
	keyed   []byte // the same inside the KEYS property, if there is one
	lite    []byte // the name of the lite topic inside msg.Properties; nil with ordinary topics

	lanes int        // number of connections, if the slot selects one; 0: round robin
	taken [][]uint16 // the connection of each message, in pieces of takenPiece

	ackedSeqs *ledger.Set   // nil when nothing will be read back
	tally     *ledger.Tally // replaces it in a steady cell
	times     *timeline     // of those acknowledgements; nil without a fault

	makeNs int64 // spent building and recording messages
	sends  int64 // vectors handed over
	err    error // of Encode; it stops the worker

	refusal error // of the last message that failed before the load

	// Open loop only. Reading the thread's CPU time costs about as much as a message, hence the sampling.
	cpuNs   int64 // of the locked thread over the measured phase, less the time in Send
	sendCPU int64 // ns in Send, extrapolated from one vector in sampledSends
}

// benchHost is the born host and the store host of every message.
var benchHost = netip.MustParseAddrPort("127.0.0.1:10911")

// init fills the free list and locates the parts of the properties that build overwrites for each message.
func (w *worker) init(runID uint64) {
	w.free = make([]*Op, 0, len(w.ops))
	w.vector = make([]*Op, 0, maxVector)
	for i := range w.ops {
		slot := len(w.ops) - 1 - i
		o := &w.ops[slot]
		o.owner = w.in
		o.Slot = slot
		o.Lane = slot
		w.free = append(w.free, o)
	}

	w.usePayload(w.payload)
	w.msg.BornHost = benchHost
	w.msg.StoreHost = benchHost

	// The unique key is the run id followed by the sequence, 16 hexadecimal digits each.
	uniqAt := indexOfValue(w.msg.Properties, message.PropUniqKey)
	w.uniq = w.msg.Properties[uniqAt+16:][:16]
	hex16(w.msg.Properties[uniqAt:][:16], runID)
	if at := indexOfValue(w.msg.Properties, message.PropKeys); at >= 0 {
		w.keyed = w.msg.Properties[at:][:16]
	}
	if at := indexOfValue(w.msg.Properties, message.PropLiteTopic); at >= 0 {
		w.lite = w.msg.Properties[at:][:len(liteTemplate)]
	}
}

// slots returns all messages that the worker will ever have in flight.
func (w *worker) slots() []*Op {
	ops := make([]*Op, len(w.ops))
	for i := range w.ops {
		ops[i] = &w.ops[i]
	}
	return ops
}

// usePayload takes the bodies of the following messages from pay.
func (w *worker) usePayload(pay *ledger.Payload) {
	w.payload = pay
	w.body = pay.Body()
	w.msg.Body = w.body
}

// properties returns the properties that a stock client sends, with room for the sequence.
func properties(tags, keys bool) message.Properties {
	uniqKey := fmt.Sprintf("%032X", 0)
	p := message.AppendProperty(message.Properties(nil), message.PropUniqKey, uniqKey)
	p = message.AppendProperty(p, message.PropWait, "true")
	if tags {
		p = message.AppendProperty(p, message.PropTags, "TagA")
	}
	if keys {
		p = message.AppendProperty(p, message.PropKeys, fmt.Sprintf("%016X", 0))
	}
	return p
}

// indexOfValue returns the index at which the value of a property begins, or -1 if the property is absent.
// Byte 1 ends a name and byte 2 ends a value.
func indexOfValue(p message.Properties, name string) int {
	at := 0
	for at < len(p) {
		end := at
		for p[end] != 1 {
			end++
		}
		if string(p[at:end]) == name {
			return end + 1
		}
		for p[end] != 2 {
			end++
		}
		at = end + 1
	}
	return -1
}

// hexPairs has the two hexadecimal digits of each byte.
var hexPairs = func() (all [256][2]byte) {
	for i := range all {
		all[i] = [2]byte(fmt.Appendf(nil, "%02X", i))
	}
	return all
}()

// hex16 writes v as 16 hexadecimal digits.
func hex16(dst []byte, v uint64) {
	_ = dst[15] // one bounds check for the whole loop
	for i := 14; i >= 0; i -= 2 {
		*(*[2]byte)(dst[i:]) = hexPairs[byte(v)]
		v >>= 8
	}
}

// takenPiece is the unit by which worker.taken grows. One flat slice would be copied as it grows, and that would show
// in the latencies.
const takenPiece = 1 << 16

// laneOf returns the connection that this worker's n-th message took.
func (w *worker) laneOf(n int64) int {
	if n >= w.n {
		return 0 // never sent
	}
	return int(w.taken[n/takenPiece][n%takenPiece])
}

// build encodes the next message into o and appends it to the vector. A message without a schedule is due now.
func (w *worker) build(o *Op, now int64) {
	m := w.read(w.source)
	if w.err != nil {
		w.free = append(w.free, o)
		return
	}
	due := now
	if w.paced {
		due = w.base + int64(m.At)
	}

	seq := w.first + w.n*int64(w.workers) + int64(w.id)
	if w.lanes > 0 {
		// The auditor checks order by connection, and the slot cannot be derived from seq later.
		if w.n%takenPiece == 0 {
			w.taken = append(w.taken, make([]uint16, takenPiece))
		}
		piece := w.taken[w.n/takenPiece]
		piece[w.n%takenPiece] = uint16(uint32(o.Slot) % uint32(w.lanes))
	}
	o.held = w.behind
	w.n++

	o.seq = seq
	o.due = due
	o.sent = now
	o.Err = nil
	o.busy = true
	o.timed = false

	if w.lite != nil {
		nameLite(w.lite, m.Topic)
		m.Topic = 0 // the parent
	}
	w.msg.Topic = w.topics[m.Topic]
	w.msg.QueueID = int32(m.Queue)
	if w.sized == nil {
		w.msg.Body = w.payload.Fill(w.body, seq, w.clock.mono+due)
	} else {
		w.fillSized(o, m)
	}
	hex16(w.uniq, uint64(seq))
	if w.keyed != nil {
		hex16(w.keyed, uint64(seq))
	}

	n, err := w.sender.Encode(o, &w.msg)
	if err != nil {
		w.err = fmt.Errorf("encode message %d: %w", seq, err)
		o.busy = false
		w.free = append(w.free, o)
		return
	}
	w.bytes += int64(n)
	w.vector = append(w.vector, o)
}

// fillSized makes the body of a message whose source has decided its size.
func (w *worker) fillSized(o *Op, m *shape.Message) {
	lane := ledger.NoLane
	if w.producers > 0 {
		lane = m.Producer % w.producers
		o.Lane = lane
	}
	w.msg.Body = w.sized.Body(max(m.SizeBytes, w.leastSize), o.seq, lane, w.clock.mono+o.due)
	o.size = int64(len(w.msg.Body))
	if o.size < ledger.LeastBytes {
		w.anonymous.Add(o.seq)
	}
}

// flush sends the vector. began is the time at which the worker started to build it.
func (w *worker) flush(began int64) {
	if len(w.vector) == 0 {
		return
	}

	made := w.clock.now()
	w.makeNs += made - began
	w.inFlight += len(w.vector)
	if w.sleeps() && w.sends%sampledSends == 0 {
		cpu := threadCPU()
		w.sender.Send(w.vector)
		w.sendCPU += sampledSends * (threadCPU() - cpu)
	} else {
		w.sender.Send(w.vector)
	}
	w.sends++
	w.vector = w.vector[:0]

	w.pub.sent.Store(w.n)
	w.pub.bytes.Store(w.bytes)
	w.limitBytes(made)
}

// limitBytes ends the warm-up or the measured phase early, for all workers. made is the time of the last message.
func (w *worker) limitBytes(made int64) {
	if w.maxBytes > 0 {
		if w.bytes >= w.maxBytes {
			w.win.stop(w.clock.now(), "the bytes that --max-bytes allows were written")
		} else if w.bytes >= w.warmBytes && made < w.win.t0.Load() {
			w.win.endWarmup(w.clock.now())
		}
	}
}

// drain records all completed messages and returns their number.
func (w *worker) drain() int {
	done := w.in.take()
	n := len(done)
	stored := int64(0)
	recorded := 0 // of the next messages, together with an earlier one
	for i, o := range done {
		if recorded == 0 {
			w.rec.tick(o.acked)
			recorded = w.rec.addRun(done[i:], w.id)
		}
		recorded--
		o.busy = false
		w.book(o)
		if o.Err == nil {
			stored++
		}
	}
	w.free = append(w.free, done...)
	if n > 0 {
		w.inFlight -= n
		w.pub.acked.Add(int64(n))
		w.pub.stored.Add(stored)
	}
	return n
}

// book records the outcome of a message for the audit.
func (w *worker) book(o *Op) {
	if o.Err == nil {
		w.sizedBytes += o.size
	}
	switch {
	case w.tally != nil:
		w.tally.Answered(o.seq, o.Err == nil)
	case w.ackedSeqs != nil && o.Err == nil:
		w.ackedSeqs.Add(o.seq)
		w.times.add(o)
	}
}

// fill sends n more messages as fast as the target takes them, before the load begins. It records only which of
// them were acknowledged.
func (w *worker) fill(ctx context.Context, n int64) error {
	n += w.n
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()

	for (w.n < n || w.inFlight > 0) && ctx.Err() == nil && w.err == nil {
		acked := int64(0)
		for _, o := range w.in.take() {
			o.busy = false
			w.book(o)
			if o.Err == nil {
				acked++
			} else {
				w.refusal = o.Err
			}
			w.free = append(w.free, o)
			w.inFlight--
		}
		w.pub.acked.Add(acked)
		w.pub.stored.Add(acked)

		if len(w.free) == 0 || w.n >= n {
			w.in.wait(timer)
			continue
		}
		now := w.clock.now()
		w.msg.BornTimestamp = time.Now().UnixMilli()
		for w.n < n && w.canBuild() {
			o := w.takeFree()
			w.build(o, now)
		}
		w.flush(now)
	}

	// The load continues with the next number, and its counts start here.
	w.seen = w.n
	w.delayed = w.n
	w.bytes = 0
	w.makeNs = 0
	w.pub.due.Store(w.n)
	return w.result(ctx)
}

// canBuild reports whether another message can join the vector.
func (w *worker) canBuild() bool {
	return len(w.free) > 0 && len(w.vector) < maxVector && w.err == nil
}

// takeFree removes a message from the free list, which must not be empty.
func (w *worker) takeFree() *Op {
	o := w.free[len(w.free)-1]
	w.free = w.free[:len(w.free)-1]
	return o
}

// runClosed keeps every message in flight until the window ends, then waits for the rest.
func (w *worker) runClosed(ctx context.Context) error {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	w.keepInFlight(ctx, timer, neverEnds)
	w.pub.due.Store(w.n)
	w.finish(ctx, timer)
	return w.result(ctx)
}

// keepInFlight replaces each completed message until end, in ns after the warm-up, or until the window ends.
func (w *worker) keepInFlight(ctx context.Context, timer *time.Timer, end int64) {
	var checked int64 // when outruns was last false
	for ctx.Err() == nil && w.err == nil {
		began := w.clock.now()
		if began >= min(w.win.t0.Load()+end, w.win.t1.Load()) {
			break
		}
		w.drain()
		if w.outruns != nil && began-checked >= int64(outrunCheck) {
			if w.outruns() {
				w.rec.tick(w.clock.now())
				w.hold(outrunCheck)
				continue
			}
			checked = began
		}
		if len(w.free) == 0 {
			w.rec.tick(w.clock.now())
			w.in.wait(timer)
			continue
		}

		w.msg.BornTimestamp = time.Now().UnixMilli()
		for w.canBuild() {
			o := w.takeFree()
			w.build(o, began)
		}
		w.flush(began)
		if len(w.free) > 0 || w.in.filled.Load() {
			w.in.pollUntil(0) // the next pass does not wait, and so would not read
		}
	}
}

// hold keeps a closed loop from sending for at most d.
func (w *worker) hold(d time.Duration) {
	if w.in.poll != nil {
		w.in.pollUntil(w.clock.now() + int64(d))
	} else {
		time.Sleep(d)
	}
}

// sleeps reports whether the worker sleeps between due times, while other goroutines read the responses.
func (w *worker) sleeps() bool { return w.paced && w.in.poll == nil }

// awaitDue returns when an open loop may have more to do: at the next due time, or with a slot for a message that waits.
func (w *worker) awaitDue(end int64) {
	now := w.clock.now()
	at := min(w.nextDue, end, now+int64(parkCheck))
	if at > now {
		at = max(at, now+int64(w.minSleep))
	}
	switch waits := w.n < w.seen; {
	case waits && len(w.free) > 0:
		w.in.pollUntil(now)
	case w.in.poll != nil:
		w.in.pollUntil(at)
	case at <= now:
	case waits:
		w.sleep(min(time.Duration(at-now), maxSleep))
	default:
		w.sleep(time.Duration(at - now))
	}
}

// runOpen sends messages as they fall due, regardless of completions, until the window ends. Then it waits for those
// that are due and not acknowledged.
func (w *worker) runOpen(ctx context.Context) error {
	// A worker that moves between threads also moves between cores, and displaces the broker.
	// The thread must outlive the load, or its counters would be missing from the last snapshot.
	defer host.ExactThread()()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()

	started := int64(-1)
	var cpu0 int64
	for ctx.Err() == nil && w.err == nil {
		now := w.clock.now()
		if started < 0 && now >= w.win.t0.Load() {
			started = now
			cpu0 = threadCPU() - w.sendCPU
		}
		t1 := w.win.t1.Load()
		if now >= t1 {
			w.markDue(t1)
			break
		}

		w.markDue(now)
		w.drain()
		w.rec.tick(now)
		w.sendDue(now)
		w.awaitDue(t1)
	}
	if started >= 0 {
		w.cpuNs = max(0, threadCPU()-w.sendCPU-cpu0)
	}

	// No due message is dropped: send the remaining ones as slots become free, until the grace period ends.
	limit := w.win.t1.Load() + w.grace
	for w.n < w.seen && ctx.Err() == nil && w.err == nil && w.clock.now() < limit {
		if w.maxBytes > 0 && w.bytes > w.maxBytes+w.maxBytes/4 {
			break // the backlog of a load that is too high would fill the disk; it counts as unfinished
		}
		if w.drain() == 0 && len(w.free) == 0 {
			w.rec.tick(w.clock.now())
			w.in.wait(timer)
			continue
		}
		w.sendDue(w.clock.now())
		w.in.pollUntil(0)
	}
	w.finish(ctx, timer)
	return w.result(ctx)
}

// nanosleep waits on the thread of the caller, at most maxSleep. A core that has idled for longer takes more time to wake than
// a log in this process takes for a message.
func nanosleep(d time.Duration) { host.Nanosleep(min(d, maxSleep)) }

// passDue moves on to the next message that will fall due.
func (w *worker) passDue() {
	if w.offer != nil {
		w.offer.add(w.nextDue)
	}
	w.seen++
	w.lookAhead()
}

// markDue counts the messages that have fallen due by now, and records how late the worker noticed each.
func (w *worker) markDue(now int64) {
	t0, t1 := w.win.t0.Load(), w.win.t1.Load()
	first := w.seen
	for due := w.nextDue; due <= now && due < t1; due = w.nextDue {
		w.passDue()
		if due >= t0 {
			w.rec.counts.Due++
			w.rec.put(w.rec.pacing, now-due)
		}
	}
	if w.seen != first {
		w.pub.due.Store(w.seen)
	}
}

// sendDue sends due messages as far as slots are free, at most one vector. A message that has to wait is counted as delayed once.
func (w *worker) sendDue(now int64) {
	if w.n >= w.seen {
		return
	}
	w.msg.BornTimestamp = time.Now().UnixMilli()
	for w.n < w.seen && w.canBuild() {
		o := w.takeFree()
		w.build(o, now)
	}
	w.flush(now)
	if w.behind = w.n < w.seen; !w.behind || len(w.free) > 0 || w.drain() > 0 {
		return
	}

	firstMeasured := w.seen - w.rec.counts.Due
	w.rec.counts.Delayed += w.seen - max(w.delayed, w.n, firstMeasured)
	w.delayed = w.seen
}

// awaitInFlight waits for the messages in flight, at most until limit.
func (w *worker) awaitInFlight(ctx context.Context, timer *time.Timer, limit int64) {
	w.in.pollUntil(0)
	w.drain()
	for w.inFlight > 0 && w.clock.now() < limit && ctx.Err() == nil {
		w.rec.tick(w.clock.now())
		w.in.wait(timer)
		w.drain()
	}
}

// finish waits for the messages in flight, at most until the grace period ends. An open loop records the rest at
// their age.
func (w *worker) finish(ctx context.Context, timer *time.Timer) {
	w.awaitInFlight(ctx, timer, w.win.t1.Load()+w.grace)

	now := w.clock.now()
	w.rec.tick(now)
	if w.paced {
		t0, t1 := w.win.t0.Load(), w.win.t1.Load()
		// Sent, but not answered.
		for i := range w.ops {
			o := &w.ops[i]
			if o.busy && o.due >= t0 && o.due < t1 {
				w.rec.censor(o.due, o.sent, now, o.seq, w.id)
			}
		}
		// Due, but never sent.
		for n := w.n; n < w.seen; n++ {
			if due := w.base + int64(w.read(w.source).At); due >= t0 && due < t1 {
				seq := w.first + n*int64(w.workers) + int64(w.id)
				w.rec.censor(due, 0, now, seq, w.id)
			}
		}
	} else {
		w.rec.counts.Due = w.rec.counts.Acked + w.rec.counts.FailedTotal()
	}
	w.rec.finish(now)
}

// result returns the error that stopped the worker, or nil after a regular end.
func (w *worker) result(ctx context.Context) error {
	if w.err != nil {
		return w.err
	}
	return context.Cause(ctx)
}

// maxErrorName is enough for an error that names a long path.
const maxErrorName = 200

// errorName returns the key under which a failure is counted: the text of the innermost error, cut to maxErrorName.
func errorName(err error) string {
	for {
		next := errors.Unwrap(err)
		if next == nil {
			break
		}
		err = next
	}
	s := err.Error()
	if len(s) > maxErrorName {
		s = s[:maxErrorName]
	}
	return s
}

// Some servers put a time or a length into each error. The number of distinct texts is bounded to keep a result
// readable.
const (
	mostErrorNames = 16
	otherErrors    = "others"
)

// addFailed counts failures under a name, or among the others.
func addFailed(failed map[string]int64, name string, n int64) {
	if _, ok := failed[name]; !ok && len(failed) >= mostErrorNames {
		name = otherErrors
	}
	failed[name] += n
}

// mergeRecorders adds up the recordings of the workers.
func mergeRecorders(ws []*worker) *recorder {
	all := newRecorder(ws[0].rec.open, ws[0].win, ws[0].base)
	for _, w := range ws {
		r := w.rec
		all.resp.Merge(r.resp)
		all.wsvc.Merge(r.wsvc)
		all.failed.Merge(r.failed)
		if r.open {
			all.wque.Merge(r.wque)
			all.pacing.Merge(r.pacing)
		}
		addCounts(&all.counts, r.counts)
		all.spectrum.Merge(r.spectrum)
		all.timed = all.timed || r.timed
		all.inWindow += r.inWindow
		all.bodyBytes += r.bodyBytes
		all.allAcked += r.allAcked

		// worst is a min-heap: its root is the fastest of the samples kept so far.
		for _, s := range r.worst {
			if len(all.worst) < worstKept || s.resp > all.worst[0].resp {
				all.worst.add(s)
			}
		}
		all.done = mergeIntervals(all.done, r.done)
	}
	// Late acknowledgements of the warm-up make up for those that come after the end, but for no more.
	if due := all.counts.Due; all.open && all.inWindow > due {
		all.bodyBytes = int64(float64(all.bodyBytes) * float64(due) / float64(all.inWindow))
		all.inWindow = due
	}
	all.counts.Sent = all.counts.Acked + all.counts.FailedTotal() + all.counts.Unfinished
	if all.win.closed.Load() != neverEnds {
		all.counts.Due = all.counts.Sent // without those that fell due between the end and the fault
	}
	return all
}

// mergeIntervals joins two lists of intervals by their starts; both cover the same time.
func mergeIntervals(a, b []interval) []interval {
	if a == nil {
		return b
	}
	byStart := make(map[int64]int, len(a))
	for i := range a {
		byStart[a[i].start] = i
	}
	for _, v := range b {
		i, ok := byStart[v.start]
		if !ok {
			a = append(a, v)
			continue
		}

		t := &a[i]
		t.end = max(t.end, v.end)
		t.acked += v.acked
		t.errors += v.errors
		t.kept += v.kept
		t.svcP99 = max(t.svcP99, v.svcP99)
		switch {
		case t.resp == nil:
			t.resp = v.resp
		case v.resp != nil:
			t.resp.Merge(v.resp)
		}
	}
	return a
}
