package status

import (
	"sync/atomic"
	"time"
)

// Hops sums up, for reports, the time that replicated appends have spent in each step since the node was opened.
// The leader measures it.
type Hops struct {
	Append       Hop
	LocalFlush   Hop
	Send         Hop
	RemoteAppend Hop
	RemoteFlush  Hop
	Ack          Hop
}

// Hop is the sum of one kind of wait.
type Hop struct {
	Count int64 // waits that were timed
	Nanos int64 // their total duration
}

// Timed is a log that times the hops of its appends.
type Timed interface {
	// Hops is a snapshot, cheap and safe at any time.
	Hops() Hops
}

// HopTimers add up the hops of one node. All methods are safe for concurrent use and allocate nothing.
type HopTimers struct {
	Append       HopTimer
	LocalFlush   HopTimer
	Send         HopTimer
	RemoteAppend HopTimer
	RemoteFlush  HopTimer
	Ack          HopTimer
}

// Hops returns a snapshot. The count and the sum of one hop may be read an instant apart.
func (t *HopTimers) Hops() Hops {
	return Hops{
		Append:       t.Append.read(),
		LocalFlush:   t.LocalFlush.read(),
		Send:         t.Send.read(),
		RemoteAppend: t.RemoteAppend.read(),
		RemoteFlush:  t.RemoteFlush.read(),
		Ack:          t.Ack.read(),
	}
}

// HopTimer adds up one kind of wait.
type HopTimer struct{ count, nanos atomic.Int64 }

// Add counts one wait of d.
func (t *HopTimer) Add(d time.Duration) {
	t.count.Add(1)
	t.nanos.Add(int64(d))
}

func (t *HopTimer) read() Hop {
	return Hop{
		Count: t.count.Load(),
		Nanos: t.nanos.Load(),
	}
}

// Each calls f with every hop that was timed, in the order in which an append takes them.
func (h Hops) Each(f func(name string, hop Hop)) {
	for _, x := range h.list() {
		if x.hop.Count > 0 {
			f(x.name, *x.hop)
		}
	}
}

type namedHop struct {
	name string
	hop  *Hop
}

// list returns pointers to the hops of h, in the order in which an append takes them.
func (h *Hops) list() []namedHop {
	return []namedHop{
		{"append", &h.Append},
		{"localFlush", &h.LocalFlush},
		{"send", &h.Send},
		{"remoteAppend", &h.RemoteAppend},
		{"remoteFlush", &h.RemoteFlush},
		{"ack", &h.Ack},
	}
}
