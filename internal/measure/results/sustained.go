package results

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Bounds of the gate that checks whether a target took the load.
const (
	// takenShare of the messages that fell due must be answered before the measured phase ends …
	takenShare = 0.99
	// … but those of the last moment may still be on their way.
	takenMoment = 250 * time.Millisecond
	// takenEarly replaces both where --max-bytes has ended the load, whose phase may be shorter than that moment.
	takenEarly = 0.9
)

// Answered returns how many messages were acknowledged before the measured phase ended.
func (r *Result) Answered() float64 {
	clock := r.MeasuredS
	if r.Replication != nil && r.Replication.ClockS > 0 {
		clock = r.Replication.ClockS
	}
	return r.Throughput.AckedPerS * clock
}

// sustained reports whether the target took the load. A closed loop adapts to the target, so one answer is enough.
func (r *Result) sustained() bool {
	if r.Part == PartClosed {
		return r.Throughput.AckedPerS > 0
	}
	offered := r.Throughput.OfferedPerS
	due := offered * r.MeasuredS
	behind := due - r.Answered()
	if r.Counts.Unfinished+r.Counts.FailedTotal() == 0 {
		behind -= r.Load.BurstBacklog // a burst counts no more at the end than in the middle
	}
	// A generator that lags reaches --max-bytes only after the phase, and then gives up more than was in flight.
	bounded := r.endedEarly() || r.Counts.Unfinished > int64(r.Load.Outstanding)
	if bounded && behind > max((1-takenEarly)*due, float64(r.Load.Outstanding)) {
		return false
	}
	return tolerable(behind, offered, r.MeasuredS)
}

// endedEarly reports whether less than the requested time was measured.
func (r *Result) endedEarly() bool {
	return r.MeasuredS < r.AskedS-time.Millisecond.Seconds()
}

// excuseEarlyEnd keeps a schedule that was too fast from also counting as broken: more bytes would not have helped.
func (l gateList) excuseEarlyEnd(r *Result) {
	tooHigh := slices.ContainsFunc(l, func(g Gate) bool { return g.Status == GateFailed && g.notSustained() })
	i := slices.IndexFunc(l, func(g Gate) bool { return g.Status == GateFailed && g.Name == nameMeasured })
	if r.Part == PartOpen && tooHigh && i >= 0 {
		l[i].Breaks = false
		l[i].Note = "the load was too high, and ended early"
	}
}

// tolerable reports whether so many messages may still be on their way after some seconds at a rate.
func tolerable(behind, perS, seconds float64) bool {
	return behind <= perS*max((1-takenShare)*seconds, takenMoment.Seconds())
}

// notSustained reports whether a failure of the gate means that a load was not sustained.
func (g Gate) notSustained() bool {
	return g.Name == nameSustained || g.Name == nameBacklog || g.Name == nameUpload
}

// sustainedGate compares the offered load with the messages answered in time.
func sustainedGate(l *gateList, r *Result, cpus int) {
	if r.MeasuredS <= 0 {
		return
	}
	value := fmt.Sprintf("%s acknowledged", FormatRate(r.Throughput.AckedPerS))
	limit := "more than 0"
	if r.Part == PartOpen {
		value = fmt.Sprintf("took %s of %s", FormatCount(r.Throughput.AckedPerS), FormatRate(r.Throughput.OfferedPerS))
		limit = "≥ " + FormatPercent(takenShare)
	}

	g := l.add(nameSustained, value, limit, r.sustained())
	if g.Status == GateFailed {
		g.Note = strings.Join(r.causes(cpus), "; ")
	}
}

// errorsGate counts sends that failed, and messages that never got an answer. A target that does not take the load may
// refuse some of it.
func errorsGate(l *gateList, r *Result, cpus int) {
	failed := r.Counts.FailedTotal()
	silent := int64(0)
	if r.Part == PartOpen && r.sustained() {
		silent = r.unanswered()
	}
	g := l.add(nameErrors, fmt.Sprint(failed+silent), "0", failed+silent == 0)
	g.Breaks = r.sustained()
	if g.Status == GateFailed {
		g.Note = strings.Join(r.causes(cpus), "; ")
	}
}

// Shares of the machine's CPU above which other processes or the hypervisor explain a load that was not taken.
const (
	causeForeign = 0.2
	causeSteal   = 0.1
)

// causes lists why a load was not taken or sends failed, the most likely cause first.
func (r *Result) causes(cpus int) []string {
	var said []string
	for _, e := range r.Events {
		if e.Kind == EventLeader {
			after := FormatUS(max(0, e.TS) * 1e6)
			said = append(said, fmt.Sprintf("the leader changed after %s", after))
			break
		}
	}
	if n := r.Counts.FailedTotal(); n > 0 {
		said = append(said, fmt.Sprintf("%s failed: %s", countOf(n, "send"), mostCommon(r.Counts.Failed)))
	}
	if n := r.unanswered(); n > 0 {
		said = append(said, fmt.Sprintf("%s had no response", countOf(n, "message")))
	}

	capacity := float64(cpus) * r.spanS()
	foreign := share(r.Resources.ForeignCPUS, capacity)
	if foreign != nil && *foreign > causeForeign {
		used := FormatPercent(min(*foreign, 1))
		said = append(said, fmt.Sprintf("other processes used %s of the CPU", used))
	}
	steal := share(r.Resources.StealS, capacity)
	if steal != nil && *steal > causeSteal {
		took := FormatPercent(min(*steal, 1))
		said = append(said, fmt.Sprintf("the hypervisor took %s of the CPU", took))
	}

	// No answer and no failure within the measured phase, yet acknowledgements in the end: they all came too late.
	silent := r.Part == PartClosed && r.Throughput.AckedPerS == 0 && r.Counts.FailedTotal() == 0
	if silent && r.Verify != nil && r.Verify.Acked > 0 {
		said = append(said,
			"the first answers came after the end: use a longer --duration, or fewer messages in flight")
	}
	return said
}

// countOf prints a number with a noun in singular or plural: "1 send", "3 sends".
func countOf(n int64, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
