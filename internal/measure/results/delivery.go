package results

import (
	"fmt"
	"strings"
)

// Delivered returns the messages a second that the slowest consumer group received; false without consumers.
func (r *Result) Delivered() (perS float64, ok bool) {
	switch {
	case r.Latency.EndToEnd == nil:
		return 0, false
	case r.Throughput.DeliveredPerS != nil:
		return *r.Throughput.DeliveredPerS, true
	}
	// Older results have only the sum of all groups.
	return r.Throughput.ConsumedPerS / float64(max(1, len(r.Groups))), true
}

// RatePerS is the throughput: acknowledged messages, as far as consumers kept up with them.
func (r *Result) RatePerS() float64 {
	if got, ok := r.Delivered(); ok {
		return min(got, r.Throughput.AckedPerS)
	}
	return r.Throughput.AckedPerS
}

// backlogGate checks that the consumers kept up with the producers.
func backlogGate(l *gateList, c Cell, r *Result) {
	got, ok := r.Delivered()
	if !ok || r.MeasuredS <= 0 {
		return
	}
	acked := r.Answered() / r.MeasuredS
	grown := (acked - got) * r.MeasuredS
	overtaken := c.Extra[FactorRetain] != "" && r.Verify != nil && r.Verify.Expired > 0
	value := fmt.Sprintf("consumers got %s of %s", FormatCount(got), FormatRate(acked))
	g := l.add(nameBacklog, value, "≥ "+FormatPercent(takenShare), tolerable(grown-r.Load.BurstBacklog, acked, r.MeasuredS) && !overtaken)
	switch {
	case overtaken:
		g.Note = fmt.Sprintf("retention removed %s before they were consumed", countOf(r.Verify.Expired, "message"))
	case g.Status == GateFailed:
		g.Note = "the backlog grew by " + FormatCount(grown) + " messages"
	}
}

// Trend compares the first third of a long measurement with its last.
type Trend struct {
	FirstPerS  float64 `json:"first_per_s"`
	LastPerS   float64 `json:"last_per_s"`
	FirstP99US float64 `json:"first_p99_us"`
	LastP99US  float64 `json:"last_p99_us"`
}

// Factors by which the thirds of a steady measurement may differ. A tail is noisier than a rate.
const (
	steadyRate = 1.1
	steadyP99  = 1.5
)

// Drift describes what has drifted, such as "throughput -23 %"; "" if nothing has.
func (t *Trend) Drift() string {
	var said []string
	for _, f := range []struct {
		name              string
		first, last, most float64
	}{
		{"throughput", t.FirstPerS, t.LastPerS, steadyRate},
		{"p99", t.FirstP99US, t.LastP99US, steadyP99},
	} {
		if f.first > 0 && (f.last > f.first*f.most || f.last < f.first/f.most) {
			said = append(said, fmt.Sprintf("%s %+.0f %%", f.name, 100*(f.last/f.first-1)))
		}
	}
	return strings.Join(said, ", ")
}
