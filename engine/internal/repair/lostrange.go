package repair

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"rmq/engine/internal/frame"
	"rmq/message"
)

// Queues and index still point at records that were given up. The proof that one of them is gone takes a search for the
// frame that has its place, and a blank may begin a whole segment earlier. So the first reader measures the range, and
// the others look it up.
//
//	... message | filler | filler | blank ................ |
//	            from              blank                    to

// lostRange is a part of one segment whose verified frames have no message.
type lostRange struct {
	from, to int64
	blank    int64 // to if there is none
	edits    int64 // of the log before it was measured; after another one it is out of date
}

// lostRanges are the ranges that readers have met.
type lostRanges struct {
	measuring sync.Mutex                  // held over reads, so that the consumers of many queues share one measurement
	known     atomic.Pointer[[]lostRange] // longest first
}

const (
	// maxLostRanges bounds the known ranges. The shortest ones are forgotten, since they are cheap to measure again.
	maxLostRanges = 1024
	// longBlankBytes is the rest of a blank from which a stream of the log has it measured.
	longBlankBytes = 64 << 10
)

func (l *lostRanges) all() []lostRange {
	if known := l.known.Load(); known != nil {
		return *known
	}
	return nil
}

// add replaces the ranges that r contains or outdates. Called with measuring held.
func (l *lostRanges) add(r lostRange) {
	known := []lostRange{r}
	for _, old := range l.all() {
		if old.edits == r.edits && (old.from < r.from || old.to > r.to) && len(known) < maxLostRanges {
			known = append(known, old)
		}
	}
	slices.SortFunc(known, func(a, b lostRange) int { return cmp.Compare(b.to-b.from, a.to-a.from) })
	l.known.Store(&known)
}

// lostAt returns the known range that has pos.
func (h *Healer) lostAt(pos int64) (lostRange, bool) {
	for _, r := range h.lostRanges.all() {
		if r.from <= pos && pos < r.to && r.edits == h.log.Edits() {
			return r, true
		}
	}
	return lostRange{}, false
}

// LostUntil returns the end of the lost range that has pos, or pos if no reader has met one there. It reads no file.
func (h *Healer) LostUntil(pos int64) int64 {
	r, _ := h.lostAt(pos)
	return max(r.to, pos)
}

// IsLost reports whether pos is in a lost range that a reader has met.
func (h *Healer) IsLost(pos int64) bool {
	return h.LostUntil(pos) > pos
}

// frameBefore is [frame.Scanner.FrameBefore] without a search through a known blank.
func (h *Healer) frameBefore(c *frame.Scanner, pos, limit int64) int64 {
	if r, ok := h.lostAt(pos); ok && r.blank <= pos {
		return r.blank
	}
	return c.FrameBefore(pos, h.log.First(), limit)
}

// Verify verifies the frames of c, a copy of this node, that overlap [pos, to), which is within one segment.
func (h *Healer) Verify(c *frame.Scanner, pos, to, limit int64) error {
	begin := h.frameBefore(c, pos, limit)
	end, err := c.Verify(begin, to, limit)
	if err == nil && end == h.log.SegmentEnd(pos) && end-to >= longBlankBytes {
		h.measureLoss(begin, to-1)
	}
	return err
}

// measureLoss records the lost range that has pos, if there is one. A frame begins at begin, at or before pos.
func (h *Healer) measureLoss(begin, pos int64) {
	if h.IsLost(pos) {
		return
	}
	h.lostRanges.measuring.Lock()
	defer h.lostRanges.measuring.Unlock()
	if h.IsLost(pos) {
		return
	}
	if r := h.rangeAround(begin, pos); r.from <= pos && pos < r.to {
		h.lostRanges.add(r)
	}
}

// rangeAround returns the range between the last message that begins up to pos and the next one. It ends earlier at
// bytes that cannot be verified.
func (h *Healer) rangeAround(begin, pos int64) lostRange {
	r := lostRange{from: begin, edits: h.log.Edits()}
	r.to = min(h.log.Written.Load(), h.log.SegmentEnd(pos))
	file := h.log.FileCopy()
	for at := begin; at < r.to; {
		if next, ok := h.lostAt(at); ok && at > pos {
			r.to = next.to
			r.blank = next.blank
			return r
		}
		f, err := file.FrameAt(at, r.to)
		if err != nil || r.from > pos {
			r.to = at
			break
		}
		if f.Blank {
			r.blank = at
			// A blank has no checksum, so one that a search has found may be part of a body. Then sound frames follow it.
			if begin%h.o.SegmentBytes > 0 {
				r.to, _ = file.NextSound(at+frame.BlankBytes, r.to, r.to)
			}
			if file.Err != nil {
				r.to = at
			}
			return r
		}
		h.log.EachRecord(f.B, at, func(b []byte, rec *message.Record) {
			switch {
			case rec.IsFiller():
			case rec.PhysicalOffset <= pos:
				r.from = rec.PhysicalOffset + int64(len(b))
			default:
				r.to = min(r.to, rec.PhysicalOffset)
			}
		})
		at = f.End
	}
	r.blank = r.to
	return r
}
