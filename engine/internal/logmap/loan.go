package logmap

import (
	"bytes"
	"errors"
	"runtime"
	"slices"
	"time"

	"rmq/internal/base/vfs"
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

// Dense reports whether so many records of this total size in a stretch of the log are read fastest with their gaps.
func Dense(records, size, stretch int64) bool {
	return stretch-size <= max(records*pageBytes, min(denseShare*size, records*maxGapBytes))
}

// Ahead appends the span to request for a dense reader at pos, up to limit. Its end moves in steps, so that the disk
// gets few large reads.
func Ahead(spans []Span, pos, limit int64) []Span {
	const step = 1 << 20
	if pos >= limit {
		return spans
	}
	return append(spans, Span{pos, min(pos-pos%step+2*step, limit)})
}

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
	// The last byte that was read and is not zero. If another process truncates the file, the rest of that page reads as
	// zeros, and so do all later ones once the file grows again. Neither raises a fault.
	lastAt   int64
	lastByte byte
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
// With stream the system may read up to [StreamBytes] around them instead.
func (c *Cache) Load(l *Loan, now, next []Span, stream bool) {
	begin := len(l.parts)
	c.plan(l, now, stream)
	end, extents := len(l.parts), len(l.extents)
	streams := end > begin && l.parts[begin].w.streams
	if streams {
		last := l.parts[end-1]
		c.prefetch(last.w, last.w.start+l.extents[last.end-1].From)
	} else {
		c.plan(l, next, stream)
	}
	if parts := l.parts[begin:]; len(parts) > 0 && !streams && l.missing(parts[0], parts[len(parts)-1]) {
		for _, p := range parts {
			if p.w.enter() {
				p.w.view.Request(l.extents[p.first:p.end])
				p.w.leave()
			}
		}
	}

	if begin == 0 {
		l.loaded = time.Now()
	}
	loaded := slices.DeleteFunc(l.parts[begin:end], func(p part) bool { return !l.load(p) })
	l.parts = l.parts[:begin+len(loaded)]
	l.extents = l.extents[:extents]
}

// plan adds parts for the spans to l, without loading them.
func (c *Cache) plan(l *Loan, spans []Span, stream bool) {
	var w *window
	for _, s := range spans {
		if w == nil || !w.takes(s) {
			if w = c.windowAt(s.Pos, stream); w == nil || !w.takes(s) {
				w = nil
				continue
			}
			l.parts = append(l.parts, part{w: w, first: len(l.extents), end: len(l.extents)})
		}

		p := &l.parts[len(l.parts)-1]
		e := vfs.Extent{From: s.Pos - w.start, To: s.End - w.start}
		if p.end > p.first {
			last := &l.extents[p.end-1]
			if Dense(1, e.To-e.From, e.To-last.To) {
				last.To = max(last.To, e.To)
				continue
			}
		}
		l.extents = append(l.extents, e)
		p.end++
	}
}

// missing reports whether the parts from first to last need a request, and notes them as the last one. It looks only at their
// ends: a wrong guess costs only time, in load. Small reads share one [Ahead] span, whose pages are not resident while they are read.
func (l *Loan) missing(first, last part) bool {
	w := first.w
	from := l.extents[first.first].From
	to := last.w.start + l.extents[last.end-1].To
	if w.requestedTo.Load() == to && w.requestedFrom.Load() < from {
		return false
	}
	w.requestedFrom.Store(from)
	w.requestedTo.Store(to)
	return !last.w.resident(to-last.w.start-1) || !w.resident(from)
}

// load reports whether the pages of p are mapped now.
func (l *Loan) load(p part) bool {
	if !p.w.enter() {
		return false
	}
	defer p.w.leave()
	extents := l.extents[p.first:p.end]
	return p.w.view.Load(extents) == nil && vfs.CatchFault(func() { warm(p.w.view.Bytes(), extents) }) == nil
}

// warm brings scattered records into the processor's cache. Here their misses overlap, where a parser waits for each in turn.
func warm(b []byte, extents []vfs.Extent) {
	const cacheLine = 64
	var sum byte
	for _, e := range extents {
		for at := e.To - 1; at >= e.From && e.To-e.From <= pageBytes; at -= cacheLine {
			sum += b[at]
		}
		sum += b[e.From]
	}
	runtime.KeepAlive(sum)
}

// Read calls f with the bytes of s, which the last Load was given. It returns false if the loan lacks them, or if f
// has ended at an unreadable page. Afterwards the bytes may be touched only inside [Loan.Use].
func (l *Loan) Read(s Span, f func(b []byte)) bool {
	for i := range slices.Backward(l.parts) {
		p := &l.parts[i]
		w := p.w
		from, to := s.Pos-w.start, s.End-w.start
		if !w.takes(s) || !covers(l.extents[p.first:p.end], from, to) {
			continue
		}
		return p.read(from, to, f)
	}
	return false
}

func (p *part) read(from, to int64, f func(b []byte)) bool {
	if !p.w.enter() {
		return false
	}
	defer p.w.leave()
	return vfs.CatchFault(func() {
		b := p.w.view.Bytes()[from:to]
		if n := len(bytes.TrimRight(b, "\x00")); n > 0 && from+int64(n) > p.lastAt {
			p.lastAt = from + int64(n-1)
			p.lastByte = b[n-1]
		}
		f(b)
	}) == nil
}

// truncated reports whether bytes of p have become zeros. Its window is entered.
func (p part) truncated() bool {
	return p.lastByte != 0 && p.w.view.Bytes()[p.lastAt] != p.lastByte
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
	whole := false
	err := vfs.CatchFault(func() {
		if whole = !slices.ContainsFunc(l.parts, part.truncated); whole {
			f()
		}
	})
	if err != nil || !whole {
		return ErrRevoked
	}
	return nil
}
