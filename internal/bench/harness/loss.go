package harness

import (
	"context"
	"sort"
	"strings"
	"time"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
)

const (
	lateAcks    = time.Second            // the wait for the messages that were in flight at a fault, once the system is back
	lastAcks    = 200 * time.Millisecond // from the loss of a machine, for the responses that had left it
	readTimeout = 2 * time.Minute        // for reads that fail, elections included
)

// timeline has the time of one acknowledgement for each millisecond, in the order of a worker's messages.
type timeline []ackTime

type ackTime struct{ seq, at int64 }

// add records an acknowledgement. A nil timeline ignores it.
func (t *timeline) add(o *Op) {
	if t == nil {
		return
	}
	if n := len(*t); n == 0 || o.seq > (*t)[n-1].seq && o.acked >= (*t)[n-1].at+int64(time.Millisecond) {
		*t = append(*t, ackTime{o.seq, o.acked})
	}
}

// at estimates when a message was acknowledged, from the last recorded one before it.
func (t *timeline) at(seq int64) int64 {
	after := sort.Search(len(*t), func(i int) bool { return (*t)[i].seq > seq })
	return (*t)[max(0, after-1)].at
}

// outcome returns the figures of the time before the fault, and its effects.
func (f *faultRun) outcome(ctx context.Context, first snapshot) (*Outcome, error) {
	out := f.collect(first, f.snaps[len(f.snaps)-1])
	r := out.Result
	r.AskedS = f.after.Seconds()
	r.Fault = &f.result
	if n := r.Neighbour; n != nil {
		// Its messages in flight at the fault would count as rejected.
		n.Counts.Due -= n.Counts.Unfinished
		n.Counts.Sent = n.Counts.Due
		n.Counts.Unfinished = 0
	}
	if f.power != nil {
		r.Notes = append(r.Notes, "throughput and latency are those of the emulated drive, and say nothing about a disk")
	}

	end := f.phase(results.PhaseVerify)
	// A frozen leader may acknowledge messages after another one has replaced it. They must be there too.
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	limit := f.clock.now() + int64(lateAcks)
	if f.result.Kind == results.FaultMachine {
		limit = f.struck + int64(lastAcks)
	}
	for _, w := range f.everyWorker() {
		w.awaitInFlight(ctx, timer, limit)
	}
	books := f.books()
	f.result.Acked = books.Acked.Without(&ledger.Set{})
	f.result.Unread = f.result.Acked
	if f.result.Why == "" {
		f.audit(ctx, books)
	}
	end("")
	f.finishPhases(r)
	return out, context.Cause(ctx)
}

// audit looks for the acknowledged messages, and times their loss.
func (f *faultRun) audit(ctx context.Context, books *ledger.Books) {
	found := ledger.Search{
		RunID:    f.runID,
		Read:     f.Read,
		Every:    min(f.timeout/10, time.Second),
		Rest:     min(f.timeout, f.Rest),
		Patience: min(f.timeout, readTimeout),
	}.Run(ctx, books)

	r := &f.result
	r.Duplicated = found.Duplicated
	r.Corrupted = found.Corrupted
	r.Unread = 0
	switch {
	case found.Missing == 0:
	case found.Err != nil:
		r.Unread = found.Missing
		r.Why = "messages could not be read: " + oneLine(found.Err)
	default:
		workers := f.everyWorker()
		oldest := f.struck - int64(time.Millisecond) // a loss never takes no time
		for seq := range found.Reading.Lost() {
			oldest = min(oldest, workers[seq%int64(len(workers))].times.at(seq))
		}
		r.Lost = found.Missing
		r.LostS = seconds(f.struck - oldest)
	}
}

// oneLine returns the text of err without line breaks.
func oneLine(err error) string {
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}
