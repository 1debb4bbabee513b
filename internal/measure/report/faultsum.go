package report

import (
	"fmt"

	"rmq/internal/measure/results"
)

// faultSum adds up the trials of a cell with a fault.
type faultSum struct {
	results.Fault // LostS is the longest
	trials        int
	outagesUS     []float64 // of the trials after which the system came back
	mayLose       bool      // the durability class allows a loss in this fault
	untimed       bool      // the outage lasts until an operator acts
	whys          []string
}

// sumFaults includes broken rounds, since a loss breaks them. v may be nil.
func sumFaults(v *cellView) (sum faultSum) {
	if v == nil {
		return sum
	}
	sum.untimed = v.Cell.Fault() == results.FaultMachine && v.Cell.NeedsOperator()
	for _, part := range v.Runs.Measurements {
		if part.Fault != nil {
			sum.add(part.Fault)
			sum.mayLose = sum.mayLose || !results.RulesOutLoss(v.Cell, part.Class)
		}
	}
	return sum
}

func (s *faultSum) add(t *results.Fault) {
	s.trials++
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
	return results.FormatUS(results.Median(s.outagesUS))
}

// luck returns a mark for trials that have lost nothing although they might have.
func (s *faultSum) luck() string {
	if s.mayLose && s.Lost == 0 {
		return "*"
	}
	return ""
}
