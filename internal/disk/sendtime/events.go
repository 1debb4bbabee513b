package sendtime

import (
	"runtime/debug"
	"time"
)

// Kinds of events. They are also those of a benchmark's results.
const (
	EventRoll       = "roll"
	EventCheckpoint = "checkpoint"
	EventFlush      = "flush" // a sync that took StandsOut or longer
	EventStall      = "stall" // an append waited for room; the detail has the reason
	EventClean      = "clean"
	EventGC         = "gc" // the pauses of one garbage collection
	EventElection   = "election"
	EventSlowSend   = "slow send" // the detail has its largest part
)

// StandsOut is the time from which a sync is an event. Of the slow sends that end within it, the slowest is one.
const StandsOut = 5 * time.Millisecond

// slowSend is the time from which a send is slow.
const slowSend = time.Millisecond

// Event is something in a node that can delay sends.
type Event struct {
	Kind   string `json:"kind"`
	Detail string `json:"detail,omitempty"`
	End    int64  `json:"endNanos"` // on the node's clock
	Took   int64  `json:"tookNanos"`
}

// Cursor counts the events that a reader has seen. It is the header of GET_SEND_EVENTS.
type Cursor struct {
	Events      int64 `ext:"events"      json:"events"`
	SlowSends   int64 `ext:"slowSends"   json:"slowSends"`
	Collections int64 `ext:"collections" json:"collections"`
}

// Report is the body of the response to GET_SEND_EVENTS.
type Report struct {
	Now    int64   `json:"nowNanos"`
	Leads  bool    `json:"leads"`
	Next   Cursor  `json:"next"`
	Events []Event `json:"events"`
}

// ringEvents is enough for a reader that comes once a second.
const ringEvents = 512

// ring keeps the newest events.
type ring struct {
	events [ringEvents]Event
	added  int64
	read   int64 // a reader has seen so many, so they must not change
}

func (r *ring) add(e Event) {
	r.events[r.added%ringEvents] = e
	r.added++
}

// appendAfter appends the events after the first n.
func (r *ring) appendAfter(dst []Event, n int64) []Event {
	for n = max(n, 0, r.added-ringEvents); n < r.added; n++ {
		dst = append(dst, r.events[n%ringEvents])
	}
	r.read = r.added
	return dst
}

// Event records an event that has just ended.
func (r *Recorder) Event(kind, detail string, took time.Duration) {
	if kind == EventFlush && took < StandsOut {
		return
	}
	e := Event{Kind: kind, Detail: detail, End: r.now(), Took: int64(took)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events.add(e)
}

// noteSlow records a slow send, for clients that get no timings.
func (r *Recorder) noteSlow(t *Timing) {
	took := t.Parts.Total()
	if took < int64(slowSend) {
		return
	}
	e := Event{Kind: EventSlowSend, Detail: t.Parts.Largest().String(), End: t.Began + took, Took: took}
	last := &r.slow.events[(r.slow.added+ringEvents-1)%ringEvents]
	switch {
	case r.slow.read == r.slow.added || last.End/int64(StandsOut) != e.End/int64(StandsOut):
		r.slow.add(e)
	case took > last.Took:
		*last = e
	}
}

// Report returns the events after a cursor, as far as they are still kept.
func (r *Recorder) Report(after Cursor) (report Report) {
	report.Events, report.Next.Collections = collections(after.Collections)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.countGroup()
	report.Events = r.events.appendAfter(report.Events, after.Events)
	report.Events = r.slow.appendAfter(report.Events, after.SlowSends)
	report.Next.Events = r.events.added
	report.Next.SlowSends = r.slow.added
	report.Now = r.now()
	return report
}

// collections returns the garbage collections of this process after the first n, and the number of all. The runtime
// keeps the last 256.
func collections(n int64) (events []Event, total int64) {
	var stats debug.GCStats
	debug.ReadGCStats(&stats)
	// The runtime has wall-clock times. By their age, earlier steps of that clock do not matter.
	now := time.Now()
	for i := range min(stats.NumGC-max(n, 0), int64(len(stats.Pause))) {
		age := now.Sub(stats.PauseEnd[i])
		events = append(events, Event{Kind: EventGC, End: At(now) - int64(age), Took: int64(stats.Pause[i])})
	}
	return events, stats.NumGC
}
