package logmap

import (
	"errors"
	"slices"
	"time"

	"rmq/internal/vfs"
)

// ErrRevoked means that the bytes of a loan are no longer available.
var ErrRevoked = errors.New("the borrowed part of the log has changed or is unmapped: read it again")

// Span is the bytes [Pos, End) of one segment of the log.
type Span struct{ Pos, End int64 }

const (
	// The gap before a record is read with it if it has no whole page, or if it is at most denseShare times the record
	// and maxGapBytes. One long read then costs the disk less than two short ones.
	pageBytes   = 4096
	denseShare  = 15
	maxGapBytes = 64 << 10

	// staysLoaded is the time for which loaded pages count as resident. The kernel evicts the newest pages last.
	staysLoaded = 10 * time.Millisecond
)

// Loan is a reader's access to loaded bytes. The zero value has none. Not for concurrent use.
type Loan struct {
	parts   []part
	extents []vfs.Extent // of all parts
	loaded  time.Time
}

// part is the extents [first, end) of a loan, which ascend within one window.
type part struct {
	w          *window
	first, end int
}

// Reset ends the loan, and keeps its memory for the next one.
func (l *Loan) Reset() {
	clear(l.parts)
	l.parts = l.parts[:0]
	l.extents = l.extents[:0]
}

// Empty reports whether the loan has no bytes.
func (l *Loan) Empty() bool { return len(l.parts) == 0 }

// Load adds the spans of now to l, as far as they can be mapped and read, and waits until they are in memory. If pages
// are missing it requests all of them together, and those of next as well.
func (c *Cache) Load(l *Loan, now, next []Span) {
	begin := len(l.parts)
	c.plan(l, now)
	end, extents := len(l.parts), len(l.extents)
	c.plan(l, next)
	for _, p := range l.parts[begin:] {
		l.request(p)
	}

	if begin == 0 {
		l.loaded = time.Now()
	}
	loaded := slices.DeleteFunc(l.parts[begin:end], func(p part) bool { return !l.load(p) })
	l.parts = l.parts[:begin+len(loaded)]
	l.extents = l.extents[:extents]
}

// plan adds parts for the spans to l, without loading them.
func (c *Cache) plan(l *Loan, spans []Span) {
	var w *window
	for _, s := range spans {
		if w == nil || !w.takes(s) {
			if w = c.windowAt(s.Pos); w == nil || !w.takes(s) {
				w = nil
				continue
			}
			l.parts = append(l.parts, part{w: w, first: len(l.extents), end: len(l.extents)})
		}

		p := &l.parts[len(l.parts)-1]
		e := vfs.Extent{From: s.Pos - w.start, To: s.End - w.start}
		if p.end > p.first {
			last := &l.extents[p.end-1]
			if e.From-last.To <= max(pageBytes, min(denseShare*(s.End-s.Pos), maxGapBytes)) {
				last.To = max(last.To, e.To)
				continue
			}
		}
		l.extents = append(l.extents, e)
		p.end++
	}
}

// request starts the reads of p, unless both of its ends are in memory. A wrong guess costs only time, in load.
func (l *Loan) request(p part) {
	if !p.w.enter() {
		return
	}
	defer p.w.leave()
	extents := l.extents[p.first:p.end]
	if view := p.w.view; !view.Resident(extents[len(extents)-1].To-1) || !view.Resident(extents[0].From) {
		view.Request(extents)
	}
}

// load reports whether the pages of p are mapped now.
func (l *Loan) load(p part) bool {
	if !p.w.enter() {
		return false
	}
	defer p.w.leave()
	return p.w.view.Load(l.extents[p.first:p.end]) == nil
}

// Read calls f with the bytes of s, which the last Load was given. It returns false if the loan lacks them, or if f
// has ended at an unreadable page. Afterwards the bytes may be touched only inside [Loan.Use].
func (l *Loan) Read(s Span, f func(b []byte)) bool {
	for _, p := range slices.Backward(l.parts) {
		w := p.w
		from, to := s.Pos-w.start, s.End-w.start
		if !w.takes(s) || !covers(l.extents[p.first:p.end], from, to) {
			continue
		}
		return w.read(from, to, f)
	}
	return false
}

func (w *window) read(from, to int64, f func(b []byte)) bool {
	if !w.enter() {
		return false
	}
	defer w.leave()
	return vfs.CatchFault(func() { f(w.view.Bytes()[from:to]) }) == nil
}

// covers reports whether one of the ascending extents contains [from, to).
func covers(extents []vfs.Extent, from, to int64) bool {
	i, _ := slices.BinarySearchFunc(extents, to, func(e vfs.Extent, to int64) int { return int(e.To - to) })
	return i < len(extents) && extents[i].From <= from
}

// Use calls f while all bytes of the loan are in memory, and unchanged since they were read. Otherwise, and if f has
// ended at an unreadable page, it returns [ErrRevoked]. Repairs and truncations wait for f, so it must not block.
func (l *Loan) Use(f func()) error {
	if l.Empty() {
		f()
		return nil
	}
	entered := 0
	defer func() {
		for _, p := range l.parts[:entered] {
			p.w.leave()
		}
	}()
	reload := time.Since(l.loaded) > staysLoaded
	for _, p := range l.parts {
		if reload && !l.load(p) || !p.w.enter() {
			return ErrRevoked
		}
		entered++
	}
	if reload {
		l.loaded = time.Now()
	}
	if vfs.CatchFault(f) != nil {
		return ErrRevoked
	}
	return nil
}
