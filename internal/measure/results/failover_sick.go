package results

import (
	"math"
	"slices"
	"time"
)

// The events of a sick leader: its process runs and sends heartbeats, but cannot do its work. They last for the whole
// trial.
const (
	FailMTU            = "mtu"              // the leader's links to its followers pass small packets only
	FailSlowLeaderDisk = "slow-leader-disk" // the syncs of the leader are slow
	FailSlowAllDisks   = "slow-all-disks"   // the syncs of all nodes are slower still
)

// SickEvent reports whether an event is one of a sick leader.
func SickEvent(event string) bool {
	return event == FailMTU || event == FailSlowLeaderDisk || event == FailSlowAllDisks
}

// FailoverLatency describes the responses to one client under a sick leader. An acknowledgement alone proves little
// there, because a slow leader acknowledges too. Times are in ms; nil means never.
type FailoverLatency struct {
	// FastMS is the time since the event from which responses stayed fast: the due time of the last affected message
	// that ends a second in which most messages were affected. 0: there was no such second. nil: the trial ended in one.
	FastMS *float64 `json:"fast_ms"`
	// BeforeMS is the median latency of the messages that were due in the second before the event, and AfterMS of those
	// due in the second half of the trial. A message without an acknowledgement within the trial counts as never.
	BeforeMS *float64 `json:"before_p50_ms"`
	AfterMS  *float64 `json:"after_p50_ms"`
}

// AnalyseFailoverLatency takes the same arguments as [AnalyseFailover]. The samples are in the order of their due times.
func AnalyseFailoverLatency(samples []FailoverSample, after time.Duration, late int64) *FailoverLatency {
	end := int64(after)
	return &FailoverLatency{
		FastMS:   fastAgain(samples, end, late),
		BeforeMS: medianLatency(samples, -failoverBefore, 0, end),
		AfterMS:  medianLatency(samples, end/2, end, end),
	}
}

// fastAgain computes [FailoverLatency.FastMS]. It goes by the majority of a second, so that a short pause of a busy
// machine is not taken for a relapse.
func fastAgain(samples []FailoverSample, end, late int64) *float64 {
	const span = int64(time.Second)
	affected := func(s FailoverSample) bool {
		return s.Failed || s.Done == math.MaxInt64 || s.Done-s.Due > late
	}

	last := int64(0)
	first := 0 // samples[first:i+1] were due within span
	slow := 0  // of them
	for i, s := range samples {
		for ; samples[first].Due <= s.Due-span; first++ {
			if affected(samples[first]) {
				slow--
			}
		}
		if !affected(s) {
			continue
		}
		slow++
		if 2*slow > i+1-first {
			last = max(last, s.Due)
		}
	}
	if last > 0 && last >= end-span {
		return nil
	}
	return Ptr(ms(last))
}

// medianLatency returns the median latency of the messages that were due from one time until before another. The fault
// is healed at end, so later acknowledgements do not count.
func medianLatency(samples []FailoverSample, from, to, end int64) *float64 {
	var took []int64
	for _, s := range samples {
		switch {
		case s.Due < from || s.Due >= to:
		case s.Failed || s.Done > end:
			took = append(took, math.MaxInt64)
		default:
			took = append(took, s.Done-s.Due)
		}
	}
	slices.Sort(took)
	if len(took) == 0 || took[len(took)/2] == math.MaxInt64 {
		return nil
	}
	return Ptr(ms(took[len(took)/2]))
}

// FailoverSickSummary holds the effects of one event of a sick leader on one client, over the trials that count.
type FailoverSickSummary struct {
	Fast   FailoverFigure `json:"fast"`
	Before FailoverFigure `json:"latency_before"`
	After  FailoverFigure `json:"latency_after"`
	// Elections has the number of each trial. It is empty if the replication mode does not elect.
	Elections []int64 `json:"elections,omitempty"`
}
