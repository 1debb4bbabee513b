package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"rmq/internal/measure/nextack"
	"rmq/internal/measure/results"
)

// faultSum adds up the trials of a cell with a fault.
type faultSum struct {
	results.Fault // LostS is the longest
	trials        int
	outagesUS     []float64 // of the trials after which the system came back
	mayLose       bool      // the durability class allows a loss in this fault
	untimed       bool      // the outage lasts until an operator acts
	byRank        bool      // the median is a trial, as failover.json was published
	whys          []string
	class         results.Class
	latencies     []*nextack.Latency // under a sick leader
	elections     []float64
	clients       map[string]*faultSum // the further kinds of clients
}

// sumFaults includes broken rounds, since a loss breaks them. v may be nil.
func sumFaults(v *cellView) (sum faultSum) {
	if v == nil {
		return sum
	}
	sum.untimed = v.Cell.Fault() == results.FaultMachine && v.Cell.NeedsOperator()
	sum.byRank = v.Cell.Extra[results.FactorClient] != ""
	for _, part := range v.Runs.Measurements {
		if part.Fault != nil {
			sum.add(part.Fault)
			sum.class = part.Class
			sum.mayLose = sum.mayLose || !results.RulesOutLoss(v.Cell, part.Class)
		}
	}
	return sum
}

func (s *faultSum) add(t *results.Fault) {
	s.trials++
	s.Kind = t.Kind
	s.Acked += t.Acked
	s.Lost += t.Lost
	s.Unread += t.Unread
	s.Duplicated += t.Duplicated
	s.Corrupted += t.Corrupted
	s.LostS = max(s.LostS, t.LostS)
	s.whys = appendNew(s.whys, t.Why)
	if t.OutageS != nil {
		s.outagesUS = append(s.outagesUS, *t.OutageS*1e6)
	}
	if t.Latency != nil {
		s.latencies = append(s.latencies, t.Latency)
	}
	if t.Elections != nil {
		s.elections = append(s.elections, float64(*t.Elections))
	}
	for _, c := range t.Clients {
		if s.clients == nil {
			s.clients = map[string]*faultSum{}
		}
		s.clients[c.Client] = cmp.Or(s.clients[c.Client], &faultSum{})
		s.clients[c.Client].add(&results.Fault{OutageS: c.OutageS, Latency: c.Latency})
	}
}

func (s *faultSum) allBack() bool { return len(s.outagesUS) == s.trials }

// untilOperator replaces an outage that no benchmark can time.
const untilOperator = "until an operator acts"

// lostAll reports whether no acknowledged message is left.
func (s *faultSum) lostAll() bool { return s.Lost > 0 && s.Lost == s.Acked }

// lostText is "0" only if every acknowledged message was read back as it was sent.
func (s *faultSum) lostText() string {
	text := results.FormatCount(float64(s.Lost))
	if s.lostAll() {
		text = "all"
	}
	if s.Unread > 0 {
		text += " + unknown"
	}
	if s.Corrupted > 0 {
		text += " + corrupt"
	}
	return text
}

// outageText returns the median, unless that would hide a trial after which the system did not come back.
func (s *faultSum) outageText() string {
	switch {
	case s.untimed:
		return untilOperator
	case len(s.outagesUS) == 0:
		return "never"
	case !s.allBack():
		return fmt.Sprintf("%d of %d back", len(s.outagesUS), s.trials)
	}
	return results.FormatUS(s.medianUS())
}

func (s *faultSum) medianUS() float64 {
	if s.byRank {
		return slices.Sorted(slices.Values(s.outagesUS))[(len(s.outagesUS)-1)/2]
	}
	return results.Median(s.outagesUS)
}

// luck returns a mark for trials that have lost nothing although they might have.
func (s *faultSum) luck() string {
	if s.mayLose && s.Lost == 0 {
		return "*"
	}
	return ""
}

// guarantee returns in a word whether the durability class was kept, or "–" if it guarantees nothing in this fault.
func (s *faultSum) guarantee() string {
	switch {
	case s.Corrupted > 0 || !s.mayLose && s.Lost > 0:
		return "BROKEN"
	case s.mayLose:
		return "–"
	case s.Unread > 0 || len(s.whys) > 0:
		return "not shown"
	}
	return "kept"
}

// latencyText returns the median of one figure of a sick leader. Trials in which the moment never came count as the longest.
func (s *faultSum) latencyText(of func(*nextack.Latency) *float64) string {
	var us []float64
	for _, l := range s.latencies {
		us = append(us, *cmp.Or(of(l), new(math.Inf(1)))*1e6)
	}
	if median := results.Median(us); median < math.Inf(1) {
		return results.FormatUS(median)
	}
	return "never"
}
