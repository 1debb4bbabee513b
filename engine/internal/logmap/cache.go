// Package logmap reads the commit log through read-only mappings.
//
// A [Cache] maps windows of segments, and a [Loan] lets one reader touch some of their bytes. A loan holds nothing: its
// window may be revoked between any two uses, by a repair, a truncation, the deletion of the segment, or idleness. So a
// slow reader delays none of these, and never sees their effect.
//
// The package reports no I/O errors. A reader gets no bytes where a mapping fails, and reads those with pread, which
// names the cause.
package logmap

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
)

const (
	windowBytes = 64 << 20
	// overlapBytes extend a window into the next one, for the records that begin in it.
	overlapBytes = 8 << 20

	// MaxBytes bounds all mappings of a log. Their page tables take up to 1/512 of that.
	MaxBytes = 8 << 30
	// maxWindows keeps a log of tiny segments far from vm.max_map_count.
	maxWindows = 4096

	sweepPeriod   = time.Second
	idleSweeps    = 30 // after so many without a use, a window is unmapped
	crowdedSweeps = 2  // the same above half of a bound, and for a dense window
)

// Segment is one file of the log, with the bytes [Start, End).
type Segment interface {
	Start() int64
	End() int64
	File() vfs.File
	Release()
}

// window is one mapping.
type window struct {
	windowKey
	end     int64                                 // in the log, like start
	streams bool                                  // its loads read ahead by themselves
	asked   [windowBytes / stepBytes]atomic.Int64 // when each step was last looked at, in Unix ns
	idle    atomic.Int32
	// The pages that were requested last, with their read-ahead. Readers may mix their values, which costs only time.
	requestedFrom, requestedTo atomic.Int64

	mu   sync.RWMutex // read-locked while the bytes are touched
	view vfs.View     // nil once revoked
}

// enter keeps w mapped until leave, or returns false. It never waits, so calls may nest.
func (w *window) enter() bool {
	if !w.mu.TryRLock() {
		return false
	}
	if w.view == nil {
		w.mu.RUnlock()
		return false
	}
	w.idle.Store(0)
	return true
}

func (w *window) leave() { w.mu.RUnlock() }

func (w *window) resident(off int64) bool {
	if !w.enter() {
		return false
	}
	defer w.leave()
	return w.view.Resident(off)
}

// takes reports whether s is read through w.
func (w *window) takes(s Span) bool {
	return w.start <= s.Pos && s.Pos < w.start+windowBytes && s.End <= w.end
}

type windowKey struct {
	file  Segment
	start int64
	dense bool // the kernel reads ahead for a whole mapping or not at all, so dense readers have their own
}

// Cache has the mappings of one log. Safe for concurrent use.
type Cache struct {
	// Acquire returns the segment that has pos, open until its Release, or nil.
	Acquire func(pos int64) Segment
	// Group runs the loads ahead of dense readers.
	Group *run.Group

	mu       sync.Mutex // not held while a window is locked
	windows  map[windowKey]*window
	bytes    int64
	changing map[Segment]int // calls of Exclude that are not done
}

// Bytes returns the size of all mappings.
func (c *Cache) Bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// windowAt returns the window for records that begin at pos, or nil. A full cache evicts nothing here: readers that
// are spread over more windows than fit would map and unmap for every record, which costs more than pread.
func (c *Cache) windowAt(pos int64, dense bool) *window {
	m := c.Acquire(pos)
	if m == nil {
		return nil
	}
	defer m.Release() // after the unlock, because the last reference calls Exclude
	start := pos - (pos-m.Start())%windowBytes
	size := min(windowBytes+overlapBytes, m.End()-start)

	c.mu.Lock()
	defer c.mu.Unlock()
	key := windowKey{m, start, dense}
	if w := c.windows[key]; w != nil {
		return w
	}
	if c.changing[m] > 0 || c.bytes+size > MaxBytes || len(c.windows) == maxWindows {
		return nil
	}
	view, err := m.File().View(start-m.Start(), size)
	if err != nil {
		return nil
	}
	if c.windows == nil {
		c.windows = map[windowKey]*window{}
	}
	w := &window{windowKey: key, end: start + size, view: view, streams: dense && vfs.Stream(view)}
	c.windows[key] = w
	c.bytes += size
	return w
}

// matching returns the windows that match, which is called with mu held.
func (c *Cache) matching(match func(*window) bool) (found []*window) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.windows {
		if match(w) {
			found = append(found, w)
		}
	}
	return found
}

// revoke waits for the readers that are touching w, and unmaps it. w stays listed until then, so that an Exclude at the
// same time waits for them too.
func (c *Cache) revoke(w *window) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.view == nil {
		return
	}
	_ = w.view.Close() // it fails only for a range that is not mapped
	w.view = nil

	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.windows, w.windowKey)
	c.bytes -= w.end - w.start
}

// Exclude revokes the windows of m that overlap [from, to), and maps none until done is called. Call it before
// those bytes change, and before m is closed.
func (c *Cache) Exclude(m Segment, from, to int64) (done func()) {
	c.countChange(m, 1)
	for _, w := range c.matching(func(w *window) bool { return w.file == m && from < w.end && w.start < to }) {
		c.revoke(w)
	}
	return func() { c.countChange(m, -1) }
}

func (c *Cache) countChange(m Segment, by int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changing == nil {
		c.changing = map[Segment]int{}
	}
	if c.changing[m] += by; c.changing[m] == 0 {
		delete(c.changing, m)
	}
}

// Unload removes [from, to) from the page tables, because the kernel ignores the advice to release a mapped page.
func (c *Cache) Unload(from, to int64) {
	for _, w := range c.matching(func(w *window) bool { return from < w.end && w.start < to }) {
		if w.enter() {
			w.view.Unload(vfs.Extent{From: max(from, w.start) - w.start, To: min(to, w.end) - w.start})
			w.leave()
		}
	}
}

// Run unmaps idle windows until ctx ends.
func (c *Cache) Run(ctx context.Context) error {
	for range run.Ticks(ctx, sweepPeriod) {
		c.sweep()
	}
	return nil
}

func (c *Cache) sweep() {
	isIdle := func(w *window) bool {
		crowded := c.bytes > MaxBytes/2 || len(c.windows) > maxWindows/2
		idle := w.idle.Add(1)
		// A dense reader does not come back, and the kernel releases no mapped page on advice.
		return idle > idleSweeps || (crowded || w.dense) && idle > crowdedSweeps
	}
	for _, w := range c.matching(isIdle) {
		c.revoke(w)
	}
}
