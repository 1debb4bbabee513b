package report

import (
	"fmt"

	"rmq/results"
)

// faultSum adds up the trials of a cell with a fault.
type faultSum struct {
	results.Fault // LostS is the longest
	trials        int
	outagesUS     []float64 // of the trials after which the system came back
	mayLose       bool      // the durability class allows a loss in this fault
	whys          []string
}

// sumFaults includes broken rounds, since a loss breaks them. v may be nil.
func sumFaults(v *cellView) (sum faultSum) {
	if v == nil {
		return sum
	}
	for _, part := range v.Runs.Measurements {
		if part.Fault != nil {
			sum.add(part.Fault)
			sum.mayLose = sum.mayLose || !v.Cell.RulesOutLoss(part.Class)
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

// lostText is "0" only if every acknowledged message was read back as it was sent.
func (s *faultSum) lostText() string {
	text := results.FormatCount(float64(s.Lost))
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
