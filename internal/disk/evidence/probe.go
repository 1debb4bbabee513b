package evidence

import (
	"math/rand/v2"
	"sort"
	"time"
)

// NextKnown returns an offset in (from, to) at which a run of [Unknown] reads ends, or to if it finds none. The read at
// from has failed. known reads one offset, and reports whether it is [Here] or [Gone].
//
// A lost object may have a million records, and each probe may wait for a timeout. So NextKnown only takes samples, and
// may pass over readable offsets between two such runs. Repeated calls find those too.
func NextKnown(from, to int64, known func(offset int64) bool) int64 {
	const (
		samples = 16
		budget  = 100 * time.Millisecond
	)
	from++
	if from >= to || known(from) {
		return min(from, to)
	}

	n := to - from
	phase := rand.Int64N(n)
	began := time.Now()
	found := to - 1
	for i := int64(0); !known(found); i++ {
		if i == min(samples, n) || time.Since(began) > budget {
			return to
		}
		found = from + (phase+i*max(n/samples, 1))%n
	}
	return from + int64(sort.Search(int(found-from), func(i int) bool { return known(from + int64(i)) }))
}

// Backoff returns the pause after reads that have failed, and took so long. A source that hangs then leaves its reader
// most of the time for other work.
func Backoff(took time.Duration) time.Duration {
	return min(max(10*took, time.Second), 10*time.Second)
}
