package clients

import (
	"sync"
	"sync/atomic"
)

// touchedOffsets lists the offsets that may differ from the log, so that a delta costs as much as has changed.
type touchedOffsets struct {
	anywhere atomic.Bool // others than those in the list may differ
	mu       sync.Mutex
	list     []*GroupOffsets
}

// add is called after g has changed.
func (t *touchedOffsets) add(g *GroupOffsets) {
	if g.touched.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !g.touched.Swap(true) {
		t.list = append(t.list, g)
	}
}

// take empties the list before its offsets are read, and reports whether it has all that may differ.
func (t *touchedOffsets) take() (list []*GroupOffsets, complete bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	list = t.list
	t.list = nil
	for _, g := range list {
		g.touched.Store(false)
	}
	return list, !t.anywhere.Swap(false)
}
