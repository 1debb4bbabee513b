package memory

import "runtime/metrics"

// Gauge measures the state of a process: its live heap and its stacks, less the buffers. It checks the prices, and decides nothing.
type Gauge struct {
	cycles int64
	// buffers has their peak since the last cycle, and in the one before. Pools keep a buffer alive for that long.
	buffers [2]int64
	// states has the results of the last two cycles. The lower counts, because a cycle takes all that is allocated during it for live.
	states [2]int64
}

// heap has the figures of the runtime, in bytes.
type heap struct {
	cycles int64 // of the garbage collector
	live   int64 // at the last cycle
	stacks int64
}

// Measure takes a sample, and returns the state. buffers are the bytes in use of the other shares of the heap.
func (g *Gauge) Measure(buffers int64) int64 {
	s := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(s)
	at := func(i int) int64 { return int64(s[i].Value.Uint64()) }
	return g.add(heap{cycles: at(0), live: at(1), stacks: at(2)}, buffers)
}

func (g *Gauge) add(h heap, buffers int64) int64 {
	g.buffers[0] = max(g.buffers[0], buffers)
	if h.cycles != g.cycles {
		g.cycles = h.cycles
		g.states = [2]int64{max(h.live-max(g.buffers[0], g.buffers[1]), 0), g.states[0]}
		g.buffers = [2]int64{buffers, g.buffers[0]}
	}
	return min(g.states[0], g.states[1]) + h.stacks
}
