package transaction

import (
	"math"
	"math/bits"
)

// window has the half messages that are finished: all below low, and those from low on whose bit is set.
type window struct {
	low  int64
	base int64    // the offset of the first bit, a multiple of 64
	done []uint64 // one bit for each half message from base on
}

const wordBits = 64

// newWindow returns a window in which exactly the half messages below low are finished.
func newWindow(low int64) window {
	return window{low: low, base: low &^ (wordBits - 1)}
}

// has reports whether a half message is finished.
func (w *window) has(offset int64) bool {
	if offset < w.low {
		return true
	}
	i := (offset - w.base) / wordBits
	bit := uint64(1) << (uint64(offset) % wordBits)
	return i < int64(len(w.done)) && w.done[i]&bit != 0
}

// add marks a half message as finished, and reports whether it was open.
func (w *window) add(offset int64) bool {
	if w.has(offset) {
		return false
	}

	i := (offset - w.base) / wordBits
	for i >= int64(len(w.done)) {
		w.done = append(w.done, 0)
	}
	w.done[i] |= 1 << (uint64(offset) % wordBits)

	// Drop the words before the first open message.
	w.low = w.open(w.low)
	for w.low-w.base >= wordBits {
		w.done = w.done[1:]
		w.base += wordBits
	}
	return true
}

// open returns the first half message from an offset on that is not finished.
func (w *window) open(from int64) int64 {
	from = max(from, w.low)
	for i := (from - w.base) / wordBits; i < int64(len(w.done)); i++ {
		begin := w.base + i*wordBits
		free := ^w.done[i]
		if from > begin {
			free &= ^uint64(0) << uint64(from-begin)
		}
		if free != 0 {
			return begin + int64(bits.TrailingZeros64(free))
		}
	}
	end := w.base + int64(len(w.done))*wordBits
	return max(from, end)
}

// run returns the number of open half messages in a row from one on, at most limit.
func (w *window) run(from, limit int64) int64 {
	n := int64(0)
	for n < limit && !w.has(from+n) {
		n++
	}
	return n
}

// openRanges returns the ranges [from, to) of open half messages. The last has no end.
func (w *window) openRanges() (ranges [][2]int64) {
	end := w.base + int64(len(w.done))*wordBits
	from := w.open(w.low)
	for from < end {
		to := from + w.run(from, end-from)
		ranges = append(ranges, [2]int64{from, to})
		from = w.open(to)
	}
	return append(ranges, [2]int64{from, math.MaxInt64})
}
