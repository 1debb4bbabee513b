package failover

import (
	"fmt"
	"math"
	"sync"

	"rmq/internal/lab/ledger"
	"rmq/results"
)

// consumed are the messages that consumers have read, by the run id in their bodies.
type consumed struct {
	mu    sync.Mutex
	byRun map[uint64]*ledger.Set
}

// take records a body that a consumer has read, unless it is damaged or of an unknown run. Safe for concurrent use.
func (c *consumed) take(body []byte) {
	id, n, err := ledger.Identify(body)
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.byRun[id]
	if s != nil && err == nil && n >= 0 {
		s.Add(n)
	}
}

// readBack checks the messages that are read back from a node. The run id in a body selects its stream.
type readBack struct {
	ByRun map[uint64]*ledger.Reading
	Gaps  *ledger.Reading // offsets that hold no message
}

// newReadBack prepares the check against the messages that the streams have sent and had acknowledged so far.
func newReadBack(streams ...*stream) *readBack {
	a := &readBack{
		ByRun: map[uint64]*ledger.Reading{},
		Gaps:  ledger.NewReading(&ledger.Books{}),
	}
	for _, s := range streams {
		b := &ledger.Books{Sent: s.Count()}
		for n := range b.Sent {
			if s.at(n).state.Load() == acked {
				b.Acked.Add(n)
			}
		}
		a.ByRun[s.RunID] = ledger.NewReading(b)
	}
	return a
}

// Body checks a message that was read back. Bodies of other runs are ignored.
func (a *readBack) Body(offset int64, body []byte) {
	id, n, err := ledger.Identify(body)
	where := func() string {
		return fmt.Sprintf("offset %d", offset)
	}
	if r := a.ByRun[id]; r != nil && err != nil {
		r.Damage(where(), err)
	} else if r != nil {
		r.Take(n, where)
	}
}

// Missing records an offset that should hold a message and does not.
func (a *readBack) Missing(offset int64, err error) {
	a.Gaps.Damage(fmt.Sprintf("offset %d", offset), err)
}

// audit records the fate of the messages, trial by trial. removed is the number of bytes of log that retention has
// deleted since the load began. If it is not 0, missing messages count as expired, not lost, and the trials are void.
func (e *clusterRun) audit(found *readBack, read *consumed, removed int64) {
	f := e.r.f
	// judge adds the messages from..to-1 of a stream to the counters of their fates.
	judge := func(s *stream, from, to int64, lost, expired, gone, twice *int64) {
		for n := from; n < to; n++ {
			switch fate := found.ByRun[s.RunID].Fate(n); {
			case fate == ledger.Twice:
				*twice++
			case fate == ledger.Lost && removed > 0:
				*expired++
			case fate == ledger.Lost:
				*lost++
			case fate == ledger.Absent && removed == 0 && read.byRun[s.RunID].Has(n):
				// A consumer has read a message that the log no longer has.
				*gone++
			}
		}
	}

	// A trial covers the messages due from beforeEvent before its event to its end. The others count as between trials.
	for i, s := range e.streams {
		done := int64(0)    // messages below it have been judged
		ignored := int64(0) // duplicates between trials are not reported
		between := func(from, to int64) {
			judge(s, from, to, &f.LostBetween, &f.ExpiredBetween, &f.GoneBetween, &ignored)
		}
		for _, t := range e.trials {
			struck, ended := e.span(t)
			from := s.First(struck - int64(beforeEvent))
			to := min(s.First(ended), s.Count())
			between(done, from)
			done = max(done, to)
			c := &t.Clients[i]
			judge(s, from, to, &c.Lost, &c.Expired, &t.ReadAndGone, &c.Duplicated)
		}
		between(done, s.Count())

		reading := found.ByRun[s.RunID]
		f.Damaged += reading.Damaged.Load() + reading.Phantom.Load()
	}

	for _, t := range e.trials {
		t.Audited = true
		if removed > 0 {
			t.Void = fmt.Sprintf("retention removed %s of log before it was read back",
				results.FormatBytes(float64(removed)))
		}
	}
	f.Damaged += found.Gaps.Damaged.Load()
}

// span returns when the event of a trial began and when the trial ended, on the run's clock.
func (e *clusterRun) span(t *results.FailoverTrial) (struck, ended int64) {
	struck = int64(t.At.Sub(e.began))
	return struck, struck + int64(math.Round(t.AfterS*1e9))
}
