// Package watermark is the one way to wait for "position x has been reached".
package watermark

import (
	"container/heap"
	"context"
	"sync"
	"sync/atomic"
)

// Mark is a position that moves forwards and that others wait for. The zero value is at 0 and
// is ready for use. It must not be copied. All methods are safe for concurrent use.
//
// Advancing costs one atomic write when there are no waiters, and wakes exactly the waiters whose position
// has been reached, lowest first.
type Mark struct {
	pos     atomic.Int64
	waiting atomic.Int32 // length of the heap, readable without the lock
	heard   atomic.Bool  // it has had a listener; in the cache line of pos
	failed  atomic.Pointer[failure]

	listeners atomic.Pointer[[]Listener] // replaced under mu
	inline    atomic.Int32               // calls of Inline that have yet to run the listeners

	mu   sync.Mutex
	heap waiterHeap
}

type failure struct{ err error }

// waiter is one sleeping Wait. index is its place in the heap, -1 once it has been taken out.
type waiter struct {
	pos   int64
	index int
	ready chan struct{} // capacity 1; one value is sent when the waiter leaves the heap
}

var waiters = sync.Pool{
	New: func() any { return &waiter{ready: make(chan struct{}, 1)} },
}

// Load returns the position.
func (m *Mark) Load() int64 { return m.pos.Load() }

// Advance moves the mark to x. A position at or below the present one changes nothing.
func (m *Mark) Advance(x int64) {
	for {
		old := m.pos.Load()
		if x <= old {
			return
		}
		if m.pos.CompareAndSwap(old, x) {
			break
		}
	}
	if m.heard.Load() && m.inline.Load() == 0 {
		m.wakeListeners()
	}
	// A waiter first counts itself and then looks at the position; we wrote the position first and
	// then look at the count. One of the two sees the other.
	if m.waiting.Load() == 0 {
		return
	}
	m.mu.Lock()
	m.wake()
	m.mu.Unlock()
}

// wake releases every waiter whose position has been reached. The lock is held.
func (m *Mark) wake() {
	pos := m.pos.Load()
	for len(m.heap) > 0 && m.heap[0].pos <= pos {
		w := m.heap[0]
		m.remove(0)
		w.ready <- struct{}{}
	}
}

// Rewind sets the mark back to x, for an owner that cuts off everything after it. A higher x is
// ignored. The owner makes sure that no call advances it at the same time.
func (m *Mark) Rewind(x int64) {
	for {
		old := m.pos.Load()
		if x >= old || m.pos.CompareAndSwap(old, x) {
			return
		}
	}
}

// Fail ends every Wait for a position that has not been reached, now and from now on, with err.
// Only the first error is kept. Positions reached before, and by later advances, stay reached.
func (m *Mark) Fail(err error) {
	if err == nil {
		panic("BUG: watermark failed without an error")
	}
	if !m.failed.CompareAndSwap(nil, &failure{err}) {
		return
	}
	m.wakeListeners()
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.heap) > 0 {
		w := m.heap[0]
		m.remove(0)
		w.ready <- struct{}{}
	}
}

// Err returns the error given to [Mark.Fail], or nil.
func (m *Mark) Err() error {
	if f := m.failed.Load(); f != nil {
		return f.err
	}
	return nil
}

// Wait returns nil once the mark has reached x, the error of [Mark.Fail] if it will not,
// or ctx's error.
func (m *Mark) Wait(ctx context.Context, x int64) error {
	for {
		if m.pos.Load() >= x {
			return nil
		}
		if err := m.Err(); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}

		w := waiters.Get().(*waiter)
		w.pos = x
		m.mu.Lock()
		m.push(w)
		// Check again now that w is counted: an Advance or Fail since the checks above may have found no waiter.
		if m.pos.Load() >= x || m.failed.Load() != nil {
			m.remove(w.index)
			m.mu.Unlock()
			waiters.Put(w)
			continue
		}
		m.mu.Unlock()

		select {
		case <-w.ready:
			waiters.Put(w)
			// Reached, failed, or (rarely) rewound since: look again.
		case <-ctx.Done():
			m.mu.Lock()
			if w.index >= 0 {
				m.remove(w.index)
			} else {
				// Woken at the same moment. Drain the signal, or the next user of w would get it.
				<-w.ready
			}
			m.mu.Unlock()
			waiters.Put(w)
			if m.pos.Load() >= x {
				return nil
			}
			return ctx.Err()
		}
	}
}

// Waiters returns how many callers sleep in Wait.
func (m *Mark) Waiters() int { return int(m.waiting.Load()) }

func (m *Mark) push(w *waiter) {
	heap.Push(&m.heap, w)
	m.waiting.Add(1)
}

func (m *Mark) remove(i int) {
	heap.Remove(&m.heap, i)
	m.waiting.Add(-1)
}

// waiterHeap implements [heap.Interface], lowest position first.
type waiterHeap []*waiter

func (h *waiterHeap) Len() int           { return len(*h) }
func (h *waiterHeap) Less(i, j int) bool { return (*h)[i].pos < (*h)[j].pos }

func (h *waiterHeap) Swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].index = i
	s[j].index = j
}

func (h *waiterHeap) Push(x any) {
	w := x.(*waiter)
	w.index = len(*h)
	*h = append(*h, w)
}

func (h *waiterHeap) Pop() any {
	last := len(*h) - 1
	w := (*h)[last]
	w.index = -1
	(*h)[last] = nil
	*h = (*h)[:last]
	return w
}
