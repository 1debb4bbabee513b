package sendtime

import (
	"encoding/binary"
	"math"
	"time"
)

// Part is one step of a send.
type Part int

// The parts of a send.
const (
	Queue    Part = iota // waiting for its turn
	Append               // encoding, the append lock, and waiting for room in the log
	Write                // into the page cache
	Sync                 // of the local disk
	Replica              // waiting for other nodes, after the local write and sync
	Response             // until the response is handed to the connection
	NumParts
)

func (p Part) String() string {
	return [...]string{"queue", "append", "write", "sync", "replica", "response"}[p]
}

// Parts has the nanoseconds of each [Part].
type Parts [NumParts]int64

// Total returns the sum of all parts.
func (p *Parts) Total() (ns int64) {
	for _, v := range p {
		ns += v
	}
	return ns
}

// Largest returns the part that took longest.
func (p *Parts) Largest() (largest Part) {
	for i := range NumParts {
		if p[i] > p[largest] {
			largest = i
		}
	}
	return largest
}

// Timing is the time that one send has spent in a node.
type Timing struct {
	Began int64 // on the node's clock
	Parts Parts
}

// Append appends Began and the parts as varints.
func (t *Timing) Append(dst []byte) []byte {
	dst = binary.AppendVarint(dst, t.Began)
	for _, ns := range &t.Parts {
		dst = binary.AppendUvarint(dst, uint64(ns))
	}
	return dst
}

// Parse reads the output of Append, and reports whether b begins with one.
func (t *Timing) Parse(b []byte) bool {
	var n int
	if t.Began, n = binary.Varint(b); n <= 0 {
		return false
	}
	for i := range t.Parts {
		b = b[n:]
		var ns uint64
		if ns, n = binary.Uvarint(b); n <= 0 || ns > math.MaxInt64/uint64(NumParts) {
			return false
		}
		t.Parts[i] = int64(ns)
	}
	return true
}

// Pending is the time of a step that has not been seen to end.
const Pending = math.MaxInt64

var origin = time.Now()

// Now reads the clock of this process, in monotonic nanoseconds.
func Now() int64 { return int64(time.Since(origin)) }

// At converts t to the clock of [Now].
func At(t time.Time) int64 { return int64(t.Sub(origin)) }
