package sendtime

// bounds are the upper bounds of the buckets, in nanoseconds.
var bounds = [...]int64{1e4, 3e4, 1e5, 3e5, 1e6, 3e6, 1e7, 3e7, 1e8, 3e8, 1e9, 3e9}

// Histogram counts sends by the time of one part.
type Histogram struct {
	counts [len(bounds) + 1]uint64
	nanos  float64 // an integer would overflow within weeks, with thousands of sends in flight
}

// add counts n sends of ns each.
func (h *Histogram) add(ns int64, n uint64) {
	i := 0
	for i < len(bounds) && ns > bounds[i] {
		i++
	}
	h.counts[i] += n
	h.nanos += float64(ns) * float64(n)
}

// Seconds returns the histogram as Prometheus takes it, with cumulative buckets.
func (h *Histogram) Seconds() (count uint64, sum float64, buckets map[float64]uint64) {
	buckets = make(map[float64]uint64, len(bounds))
	for i, bound := range bounds {
		count += h.counts[i]
		buckets[float64(bound)/1e9] = count
	}
	return count + h.counts[len(bounds)], h.nanos / 1e9, buckets
}
