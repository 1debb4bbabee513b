package logmap

import (
	"context"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
)

// A dense reader is served from steps that other goroutines load ahead of it. So the disk has several long reads at once, and
// the work on their pages takes another core.
const (
	stepBytes  = 2 << 20
	stepsAhead = 4
	// StreamBytes is the most that is read ahead of a dense reader, with the read-ahead of the system.
	StreamBytes = 16 << 20
	// staysAsked is the time for which a step is not looked at again.
	staysAsked = time.Second
)

// prefetches bounds those goroutines, over all logs: each occupies a thread.
var prefetches = make(chan struct{}, 8)

// prefetch starts to load the steps after pos that are not in memory. w has pos.
func (c *Cache) prefetch(w *window, pos int64) {
	now := time.Now().UnixNano()
	pos = min(pos, w.start+windowBytes-1)
	pos -= (pos - w.start) % stepBytes
	for range stepsAhead {
		if pos += stepBytes; pos >= min(w.start+windowBytes, w.end) {
			pos = min(w.start+windowBytes, w.end)
			if w = c.windowAt(pos, true); w == nil {
				return
			}
		}
		step := vfs.Extent{From: pos - w.start, To: min(pos+stepBytes, w.end) - w.start}
		asked := &w.asked[step.From/stepBytes]
		if last := asked.Load(); now-last < int64(staysAsked) || !asked.CompareAndSwap(last, now) || w.resident(step.To-1) {
			continue
		}
		select {
		case prefetches <- struct{}{}:
			w.startLoad(c.Group, step)
		default:
			asked.Store(0)
			return
		}
	}
}

// startLoad loads step in the background, and then frees its place in prefetches.
func (w *window) startLoad(g *run.Group, step vfs.Extent) {
	started := g.TryGo("prefetch", func(context.Context) error {
		defer func() { <-prefetches }()
		if w.enter() {
			defer w.leave()
			_ = w.view.Load([]vfs.Extent{step}) // the reader meets the same fault
		}
		return nil
	})
	if !started {
		<-prefetches
	}
}
