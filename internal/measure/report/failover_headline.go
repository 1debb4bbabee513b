package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"rmq/internal/measure/results"
)

// Headlined returns the times to the next acknowledgement for a page. The headline has the slowest client of the first
// event that has trials.
func (r *Failover) Headlined() Headlined {
	h := Headlined{Rows: [][]string{{"event, client", "trials", "next acknowledgement, p50", "maximum", "lost"}}}
	for event, clients := range r.byEvent() {
		for _, s := range clients {
			h.Rows = append(h.Rows, []string{
				eventTitles[event] + ", " + s.Client, strconv.Itoa(s.Trials), msFigure(s.NextAck.P50), msFigure(s.NextAck.Max), r.lostText(s),
			})
		}
		if h.Headline != "" {
			continue
		}
		slowest := slices.MaxFunc(clients, func(a, b *results.FailoverSummary) int { return cmp.Compare(a.NextAck.P50, b.NextAck.P50) })
		h.Headline = fmt.Sprintf("After a %s at the leader (replication: %s) under %s, the slowest client has its next acknowledgement "+
			"after a median of %s; %s lost in %s.", eventTitles[event], r.f.Repl, results.FormatRate(r.f.RatePerS),
			msFigure(slowest.NextAck.P50), count(int(r.f.Lost()), "acknowledged message"), count(len(r.f.Trials), "trial"))
	}
	for _, c := range r.f.Clients {
		h.Remarks = append(h.Remarks, c.Name+": "+c.What)
	}
	h.Remarks = append(h.Remarks, r.notes()...)
	return h
}
