package harness

import (
	"cmp"
	"slices"
	"sort"
	"sync"
	"time"

	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/results"
)

// maxEvents bounds the events of one part.
const maxEvents = 5000

// eventLog collects the events inside the target. Safe for concurrent use.
type eventLog struct {
	clock *clock

	mu      sync.Mutex
	events  []event
	dropped int
}

// event is one entry of an eventLog.
type event struct {
	at       int64 // its end, in ns of the part's clock
	took     int64 // ns
	kind     string
	detail   string
	node     string
	follower bool // its node takes no sends
}

// add implements Config.Event. The event has just ended.
func (l *eventLog) add(kind, detail string, took time.Duration) {
	if kind == results.EventFlush && took < sendtime.StandsOut {
		return
	}
	l.put(event{at: l.clock.now(), took: int64(took), kind: kind, detail: detail})
}

func (l *eventLog) put(e event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.events) >= maxEvents {
		l.thin()
	}
	l.events = append(l.events, e)
}

// thin drops the shorter half of the most frequent kind, so that a long run keeps its rare events and its long ones.
func (l *eventLog) thin() {
	counts := map[string]int{}
	most := ""
	for _, e := range l.events {
		counts[e.kind]++
		if counts[e.kind] > counts[most] {
			most = e.kind
		}
	}
	drop := counts[most] / 2
	if most != sendtime.EventSlowSend {
		l.dropped += drop
	}
	slices.SortFunc(l.events, func(a, b event) int { return cmp.Compare(a.took, b.took) })
	l.events = slices.DeleteFunc(l.events, func(e event) bool {
		if e.kind != most {
			return false
		}
		drop--
		return drop >= 0
	})
}

// list returns the events with times since t0, and the number of those that were dropped.
func (l *eventLog) list(t0 int64) ([]results.Event, int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var es []results.Event
	for _, e := range l.events {
		if e.kind == sendtime.EventSlowSend {
			continue
		}
		es = append(es, results.Event{
			TS:     seconds(e.at - e.took - t0),
			Kind:   e.kind,
			Detail: e.detail,
			Node:   e.node,
			TookUS: float64(e.took) / 1e3,
		})
	}

	sort.SliceStable(es, func(i, j int) bool {
		return es[i].TS < es[j].TS
	})
	return es, l.dropped
}

// seconds converts nanoseconds to seconds.
func seconds(ns int64) float64 {
	return float64(ns) / 1e9
}
