package harness

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmq/internal/base/run"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
)

// consumer records the messages that one consumer receives, and how long each took from its due time. Only one
// goroutine may call take; the fields that are not atomic are read after it has stopped.
type consumer struct {
	p        *partRun
	group    int
	bursts   bool         // see partRun.bursts
	got      atomic.Int64 // messages of this run
	seqs     ledger.Set   // their numbers
	twice    atomic.Int64 // duplicates among them
	damaged  int64
	e2e      *hdrhistogram.Histogram // ns from due time to arrival
	inWindow int64                   // messages that arrived during the measured phase
	fresh    atomic.Int64            // those among them that were no duplicates
	outside  int64                   // samples beyond the histogram
	now      int64                   // of the clock, when it was read last
	untimed  int64                   // messages since then
	ended    atomic.Bool             // the result has been collected: take ignores further messages
}

// newConsumer implements Config.GroupConsumer.
func (p *partRun) newConsumer(group int) func(body []byte) {
	c := &consumer{
		p:      p,
		group:  group,
		bursts: p.bursts(),
		e2e:    results.NewHistogram(),
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.consumers = append(p.consumers, c)
	return c.take
}

const timedEvery = 16

// take records a message. The window can move while it is open, so take loads both ends each time.
func (c *consumer) take(body []byte) {
	if !ledger.OfRun(body, c.p.runID) || c.ended.Load() {
		return
	}

	seq, err := ledger.ParsePayload(body, c.p.runID)
	if err != nil {
		c.damaged++
		return
	}
	seq = ledger.WithoutLane(seq)
	first := c.isFirst(seq)
	if !first {
		c.twice.Add(1)
	}
	c.got.Add(1)
	if c.p.fromNeighbour(seq) {
		return // it is audited, but the figures of consumers are those of the bulk job
	}

	// The rate counts messages by their arrival, the latency by their due time.
	due := ledger.DueOf(body) - c.p.clock.mono
	// Under a deep window one message in timedEvery gives the latency of them all.
	weight := int64(0)
	if c.untimed++; c.untimed == timedEvery || !c.bursts {
		weight = c.untimed
		c.untimed = 0
		c.now = c.p.clock.now()
	}
	now := c.now
	if now >= c.p.win.closed.Load() {
		return
	}
	t0, t1 := c.p.win.t0.Load(), c.p.win.t1.Load()
	if now >= t0 && now < t1 {
		c.inWindow++
		if first {
			c.fresh.Add(1)
		}
	}
	measured := due >= t0 && due < t1
	if measured && weight > 0 && c.e2e.RecordValues(max(0, now-due), weight) != nil {
		c.outside += weight
	}
	if a := c.p.win.allowance; a != nil {
		a.charge(now-due, now, true)
	}
}

// isFirst records the delivery of a message, and reports whether it is no duplicate.
func (c *consumer) isFirst(seq int64) bool {
	if c.p.tally != nil {
		return c.p.tally.Received(c.group, seq)
	}
	if c.seqs.Has(seq) {
		return false
	}
	c.seqs.Add(seq)
	return true
}

// deliveredInWindow returns the distinct messages that the slowest group got during the measured phase; false without consumers.
func (p *partRun) deliveredInWindow() (int64, bool) {
	return p.slowest(func(c *consumer) int64 { return c.fresh.Load() })
}

// slowest adds up a count over the consumers of each group, and returns the least sum; false without consumers.
func (p *partRun) slowest(count func(*consumer) int64) (int64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	got := make([]int64, Groups(p.wl.Cell))
	for _, c := range p.consumers {
		got[c.group] += count(c)
	}
	return slices.Min(got), len(p.consumers) > 0
}

// addConsumed adds the consumers' recordings to the result. Consumers that still run record nothing from here on.
func (p *partRun) addConsumed(r *results.Result, dur float64) {
	delivered, ok := p.deliveredInWindow()
	if !ok {
		return
	}
	r.Throughput.DeliveredPerS = new(float64(delivered) / dur)
	p.mu.Lock()
	defer p.mu.Unlock()

	all := results.NewHistogram()
	for _, c := range p.consumers {
		c.ended.Store(true)
		all.Merge(c.e2e)
		r.Counts.Consumed += c.inWindow
		r.Counts.OutOfRange += c.outside
	}

	p.e2e = all
	sum := results.Summarize(all)
	r.Latency.EndToEnd = &sum
	r.Throughput.ConsumedPerS = float64(r.Counts.Consumed) / dur
}

// auditGroups records what each consumer group received, and adds to v the acknowledged messages that it
// missed. The consumers must have stopped.
func (p *partRun) auditGroups(v *results.Verify, acked *ledger.Set) {
	sets := make([]ledger.Set, Groups(p.wl.Cell))
	for _, c := range p.consumers {
		sets[c.group].Union(&c.seqs)
	}
	missing := make([]int64, len(sets))
	for i := range sets {
		missing[i] = acked.Without(&sets[i])
	}
	p.recordGroups(v, missing)
}

// recordGroups records the deliveries of each group. missing includes the damaged messages.
func (p *partRun) recordGroups(v *results.Verify, missing []int64) {
	p.groups = make([]results.GroupRead, len(missing))
	for _, c := range p.consumers {
		g := &p.groups[c.group]
		g.Read += c.got.Load()
		g.Twice += c.twice.Load()
		g.Damaged += c.damaged
	}
	for i := range p.groups {
		g := &p.groups[i]
		g.Missing = missing[i]
		v.Undelivered += g.Missing
		if g.Missing > 0 && v.Note == "" {
			v.Note = fmt.Sprintf("consumer group %d did not get %d messages, %d came corrupt",
				i+1, g.Missing, g.Damaged)
		}
	}
}

// stored returns the number of messages acknowledged so far.
func (p *partRun) stored() (n int64) {
	for _, w := range p.everyWorker() {
		n += w.pub.stored.Load()
	}
	return n
}

// leastConsumed returns the number of distinct messages that the slowest group has received.
func (p *partRun) leastConsumed() int64 {
	n, _ := p.slowest(func(c *consumer) int64 { return c.got.Load() - c.twice.Load() })
	return n
}

// backlogCheck is the interval at which drain polls the progress of the consumers.
const backlogCheck = 5 * time.Millisecond

// drain starts the consumers when the measured phase begins, closes consuming, and waits until every group is at the
// end of the queues.
func (p *partRun) drain(ctx context.Context, consuming chan<- struct{}) error {
	// Sleep in short steps: the warm-up may end early.
	for p.clock.now() < p.win.t0.Load() {
		left := time.Duration(p.win.t0.Load() - p.clock.now())
		if err := pause(ctx, min(backlogCheck, left)); err != nil {
			return err
		}
	}

	began := p.clock.now()
	waiting := p.stored()
	b := &results.Backlog{
		Messages: waiting,
		Bytes:    waiting * int64(p.wl.Cell.SizeBytes),
		BuildS:   p.backlog.BuildS,
	}
	if err := p.can.Consume(ctx); err != nil {
		return err
	}
	close(consuming)

	for {
		// Count before the pause: messages sent from here on may still be on their way afterwards.
		stored := p.stored()
		if err := pause(ctx, backlogCheck); err != nil {
			return err
		}
		got := p.leastConsumed()
		if got >= stored || p.synced.Load() {
			now := p.clock.now()
			b.DrainS = seconds(now - began)
			b.AfterLoad = now >= p.win.t1.Load()
			b.ConsumedPerS = float64(got) / b.DrainS
			p.backlog = b
			return nil
		}
	}
}

// fill builds up the backlog as fast as the target takes it, and waits until it is on disk: writing it is not part of
// the load.
func (p *partRun) fill(ctx context.Context, session Session) error {
	n := p.wl.backlogMessages()
	if n == 0 {
		return nil
	}

	end := p.phase(results.PhaseBacklog)
	began := p.clock.now()
	g := run.New(ctx, "bench/backlog")
	for i, w := range p.workers {
		share := n / int64(len(p.workers))
		if i == 0 {
			share += n % int64(len(p.workers))
		}
		g.Go(fmt.Sprintf("worker-%d", i), func(ctx context.Context) error {
			return w.fill(ctx, share)
		})
	}

	// A backlog of gigabytes takes a while: show its rate meanwhile.
	over := run.New(ctx, "bench/progress")
	over.Go("tell", func(ctx context.Context) error {
		for last := int64(0); pause(ctx, progressEvery) == nil; {
			_, _, acked := p.published()
			p.tell(float64(acked-last)/progressEvery.Seconds(), 0)
			last = acked
		}
		return nil
	})

	err := g.Wait()
	over.Cancel()
	err = errors.Join(err, over.Wait())
	p.backlog = &results.Backlog{BuildS: seconds(p.clock.now() - began)}
	if err == nil {
		err = session.Sync(ctx)
	}
	if err == nil && p.wl.Cell.Extra[FactorCache] != "" {
		// Other systems keep their files beside the part's directory, so drop the cache of its parent.
		err = DropCache(filepath.Dir(p.dir))
	}
	end("")
	return err
}
