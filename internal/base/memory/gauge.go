package memory

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"rmq/internal/base/run"
)

// heap has the figures of the runtime, in bytes.
type heap struct {
	cycles  int64 // of the garbage collector
	live    int64 // at the last cycle
	objects int64 // now, with garbage
	stacks  int64
}

func readHeap() heap {
	s := []metrics.Sample{
		{Name: "/gc/cycles/total:gc-cycles"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
	}
	metrics.Read(s)
	at := func(i int) int64 { return int64(s[i].Value.Uint64()) }
	return heap{cycles: at(0), live: at(1), objects: at(2), stacks: at(3)}
}

// gauge derives the state from samples of the heap and of the buffers in it. It has no clock.
type gauge struct {
	cycles int64
	// buffers has their peak since the last cycle, and in the one before. Pools keep a buffer alive for that long.
	buffers [2]int64
	// states has the results of the last two cycles. The lower counts, because a cycle takes all that is allocated during it for live.
	states [2]int64
}

// add takes a sample. It returns the state, and the most that it may have become since the last cycle.
func (g *gauge) add(h heap, buffers int64) (state, atMost int64) {
	g.buffers[0] = max(g.buffers[0], buffers)
	if h.cycles != g.cycles {
		g.cycles = h.cycles
		g.states = [2]int64{max(h.live-max(g.buffers[0], g.buffers[1]), 0), g.states[0]}
		g.buffers = [2]int64{buffers, g.buffers[0]}
	}
	state = min(g.states[0], g.states[1]) + h.stacks
	return state, max(state, h.objects+h.stacks-buffers)
}

const (
	samplePeriod = 100 * time.Millisecond
	// A measurement that matters is at most staleAfter old, unless that would keep the collector busy for more than one part
	// in busyParts of the time.
	staleAfter = time.Second
	busyParts  = 10
)

// Measure follows the state of this process until ctx ends. buffers returns the bytes in use of the other shares of the heap.
func (b *Budget) Measure(ctx context.Context, buffers func() int64) {
	var g gauge
	fresh := time.Now()
	pause := staleAfter
	for now := range run.Ticks(ctx, samplePeriod) {
		h := readHeap()
		if h.cycles != g.cycles {
			fresh = now
		}
		state, atMost := g.add(h, buffers())
		b.SetState(state)
		if atMost >= b.threshold(Short) && now.Sub(fresh) >= pause {
			began := time.Now()
			runtime.GC()
			pause = max(staleAfter, busyParts*time.Since(began))
		}
	}
}
