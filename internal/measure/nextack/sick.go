package nextack

import (
	"slices"
	"time"
)

// Latency describes the responses to a client under a sick leader. An acknowledgement alone proves little there, because a
// slow leader acknowledges too. nil means never.
type Latency struct {
	// FastS is the time from the fault to the end of the last second in which most messages failed or were late.
	FastS *float64 `json:"fast_s"`
	// BeforeS is the median latency before the fault, and AfterS that in its second half.
	BeforeS *float64 `json:"before_p50_s"`
	AfterS  *float64 `json:"after_p50_s"`
}

// leastLate is the latency below which no response counts as late.
const leastLate = int64(5 * time.Millisecond)

// Late returns the latency beyond which a response counts as delayed: twice the p99 of the sends before a fault, or 5 ms.
func Late(before []Send) int64 {
	usual := latencies(before, Never)
	if acked, _ := slices.BinarySearch(usual, Never); acked > 0 {
		return max(leastLate, 2*usual[acked*99/100])
	}
	return leastLate
}

// UnderSickLeader judges the sends before a fault and those during it, until its end. They are in the order of their due times.
func UnderSickLeader(before, during []Send, end int64) *Latency {
	secondHalf := slices.DeleteFunc(slices.Clone(during), func(s Send) bool { return s.Due < end/2 || s.Due >= end })
	return &Latency{
		FastS:   inSeconds(fastAgain(during, end, Late(before))),
		BeforeS: median(latencies(before, Never)),
		AfterS:  median(latencies(secondHalf, end)),
	}
}

// fastAgain goes by the majority of a second, so that a short pause of a busy machine is not taken for a relapse.
func fastAgain(sends []Send, end, late int64) (last int64) {
	const span = int64(time.Second)
	affected := func(s Send) bool { return s.Failed || s.Done == Never || s.Done-s.Due > late }

	first := 0 // sends[first:i+1] were due within span
	slow := 0  // of them
	for i, s := range sends {
		for ; sends[first].Due <= s.Due-span; first++ {
			if affected(sends[first]) {
				slow--
			}
		}
		if !affected(s) {
			continue
		}
		slow++
		if 2*slow > i+1-first {
			last = s.Due
		}
	}
	if last > 0 && last >= end-span {
		return Never
	}
	return last
}

// latencies returns those of sends, sorted. The fault is healed at end, so later acknowledgements do not count.
func latencies(sends []Send, end int64) (all []int64) {
	for _, s := range sends {
		if s.Failed || s.Done > end || s.Done == Never {
			all = append(all, Never)
		} else {
			all = append(all, s.Done-s.Due)
		}
	}
	slices.Sort(all)
	return all
}

func median(sorted []int64) *float64 {
	if len(sorted) == 0 {
		return nil
	}
	return inSeconds(sorted[len(sorted)/2])
}

func inSeconds(ns int64) *float64 {
	if ns == Never {
		return nil
	}
	return new(time.Duration(ns).Seconds())
}
