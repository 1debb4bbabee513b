package report

import (
	"fmt"
	"slices"
	"strconv"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

const sickLead = "Each fault lasts for the whole trial. " +
	"Fast: since the event, the end of the last second in which most messages were delayed or failed. " +
	"Before, after: the median latency in the second before the event, and in the second half of the trial."

// sickTable shows whether and when the cluster got over a sick leader.
func (r *Failover) sickTable() *page.Table {
	t := &page.Table{}
	for _, s := range r.sum {
		if s.Sick == nil {
			continue
		}
		row := summaryRow(t, s)
		row.Right("fast p50", msFigure(s.Sick.Fast.P50))
		row.Right("max", msFigure(s.Sick.Fast.Max))
		row.Right("before", msFigure(s.Sick.Before.P50))
		row.Right("after", msFigure(s.Sick.After.P50))
		row.Right("elections", electionsText(s.Sick.Elections))
	}
	return t
}

// electionsText prints the least and the most elections of a trial.
func electionsText(trials []int64) string {
	if len(trials) == 0 {
		return "-"
	}
	least, most := slices.Min(trials), slices.Max(trials)
	if least == most {
		return strconv.FormatInt(most, 10)
	}
	return fmt.Sprintf("%d to %d", least, most)
}

// SickHeadlined returns the worst trials of a sick leader for a page. Each figure is that of the client that fared worst.
func (r *Failover) SickHeadlined() Headlined {
	h := Headlined{Rows: [][]string{{
		"fault", "trials", "next acknowledgement", "fast again", "p50 in the second half", "not acknowledged", "elections", "lost",
	}}}
	for event, clients := range r.byEvent() {
		clients = slices.DeleteFunc(clients, func(s *results.FailoverSummary) bool { return s.Sick == nil })
		if len(clients) == 0 {
			continue
		}
		var next, fast, after, unacked float64
		for _, s := range clients {
			next = max(next, s.NextAck.Max)
			fast = max(fast, s.Sick.Fast.Max)
			after = max(after, s.Sick.After.Max)
			unacked = max(unacked, float64(s.Due-s.Acked)/float64(max(s.Due, 1)))
		}
		h.Rows = append(h.Rows, []string{
			eventTitles[event], strconv.Itoa(clients[0].Trials), msFigure(next), msFigure(fast), msFigure(after),
			results.FormatPercent(unacked), electionsText(clients[0].Sick.Elections), strconv.FormatInt(r.lost(event), 10),
		})
	}
	if len(h.Rows) > 1 {
		h.Headline = fmt.Sprintf("Each fault lasts %g s, under %s (replication: %s, flush: %s); figures are those of the worst client, and times of its worst trial.",
			r.f.SickS, results.FormatRate(r.f.RatePerS), r.f.Repl, r.f.Flush)
	}
	h.Remarks = r.notes()
	return h
}
