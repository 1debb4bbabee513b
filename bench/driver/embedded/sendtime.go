package embedded

import (
	"context"
	"slices"
	"sync/atomic"

	"rmq/engine"
	"rmq/internal/bench/harness"
	"rmq/internal/disk/sendtime"
)

// submission has the times of one vector.
type submission struct{ began, placed atomic.Int64 }

// stopwatch times the vectors of one sender.
type stopwatch struct {
	s       *session
	vectors []submission // a ring, with room for one vector a message in flight
	next    int
	ofSlot  []*submission // by Append.Tag
}

func (s *session) newStopwatch(slots int) *stopwatch {
	return &stopwatch{s: s, vectors: make([]submission, slots), ofSlot: make([]*submission, slots)}
}

// submit hands a vector to the log.
func (w *stopwatch) submit(vector []*engine.Append) {
	v := &w.vectors[w.next]
	w.next = (w.next + 1) % len(w.vectors)
	for _, a := range vector {
		w.ofSlot[a.Tag] = v
	}
	v.placed.Store(sendtime.Pending)
	v.began.Store(sendtime.Now())
	w.s.log.SubmitVector(vector)
	v.placed.Store(sendtime.Now())
}

// complete completes the messages of an append. The first one comes last, because it hands the slot back to the worker.
func (w *stopwatch) complete(a *engine.Append, ops ...*harness.Op) {
	v := w.ofSlot[a.Tag]
	var t sendtime.Timing
	timed := a.Err == nil && w.s.times.Complete(&t, sendtime.Send{
		Pos:      a.Result.Pos,
		Size:     int64(a.Result.Size),
		Began:    v.began.Load(),
		Placed:   v.placed.Load(),
		Answered: sendtime.Pending,
	})
	for _, op := range slices.Backward(ops) {
		op.Err = a.Err
		if timed {
			harness.CompleteTimed(op, &t, nil)
		} else {
			op.Complete()
		}
	}
}

// events implements [harness.SessionAbilities].Events, for the node that takes the load.
func (s *session) events(context.Context) map[string]sendtime.Report {
	report := s.times.Report(s.seen)
	report.Leads = true
	s.seen = report.Next
	return map[string]sendtime.Report{"": report}
}
