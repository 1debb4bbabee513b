package results

import (
	"fmt"
	"math"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/verdict"
)

// ObjectivesFile is the list of a run's checks of objectives, in its directory.
const ObjectivesFile = "objectives.json"

// Verdicts of an [ObjectiveCheck].
const (
	ObjectiveKept      = "kept"
	ObjectiveMissed    = "missed"
	ObjectiveUndecided = string(verdict.Undecided)
)

// ObjectiveCheck is the verdict on whether a cell keeps its objective at its fixed rate.
type ObjectiveCheck struct {
	Cell      string  `json:"cell"` // its ID
	Objective string  `json:"objective"`
	RatePerS  float64 `json:"rate_per_s"`
	LimitUS   float64 `json:"limit_us"`
	// LatencyUS is the geometric mean of the percentile over the rounds, with its 99 % interval. All are 0 where the cell
	// has no latency, and the interval after one round.
	LatencyUS float64 `json:"latency_us"`
	LowUS     float64 `json:"low_us"`
	HighUS    float64 `json:"high_us"`
	Rounds    int     `json:"rounds"`
	Verdict   string  `json:"verdict"`
	Why       string  `json:"why,omitempty"` // set if the interval alone does not explain the verdict
}

// Objectives checks each cell that has a fixed rate and an objective.
func (s *Summary) Objectives() (checks []ObjectiveCheck) {
	for _, c := range s.Part(PartOpen) {
		if c.Cell.ChecksObjective() {
			checks = append(checks, c.checkObjective())
		}
	}
	return checks
}

// checkObjective compares the cell with its limit, as with a side that has no noise.
func (s *CellSummary) checkObjective() ObjectiveCheck {
	goal := s.Cell.goal()
	check := ObjectiveCheck{
		Cell: s.ID, Objective: s.Cell.Extra[FactorObjective], RatePerS: s.counted[0].Open.Load.RatePerS,
		LimitUS: goal.LimitUS(), Rounds: s.Valid, Verdict: ObjectiveUndecided,
	}
	switch {
	case s.OnlyInvalid:
		check.Why = "every round is broken"
		return check
	case s.NotSustained == s.Valid:
		check.Verdict = ObjectiveMissed
		check.Why = "not sustained: " + s.NotTaken()
		return check
	}

	var logRatios []float64
	var late, messages int64
	gross := true // in every round
	for _, rep := range s.counted {
		if us := rep.Open.latencyOf(goal); us > 0 {
			logRatios = append(logRatios, math.Log(us/check.LimitUS))
		}
		failed := rep.Open.Counts.FailedTotal()
		late += rep.Open.Counts.Late + failed
		all := rep.Open.latencies(goal).N + failed
		messages += all
		gross = gross && grossMiss(goal, rep.Open.Counts.Late+failed, all)
	}
	v := verdict.Rule{Lower: true, NoTie: true}.Paired(logRatios)
	check.LatencyUS = v.Ratio * check.LimitUS
	check.LowUS = v.Low * check.LimitUS
	check.HighUS = v.High * check.LimitUS

	// The mean over rounds forgives a rare stall, which a user's percentile over all messages does not.
	switch lateShare := float64(late) / float64(max(1, messages)); {
	case v.Outcome == verdict.Worse:
		check.Verdict = ObjectiveMissed
	case goal.Percentile == 100 && late > 0:
		check.Verdict = ObjectiveMissed
		check.Why = countOf(late, "message") + " exceeded the limit"
	case gross:
		check.Verdict = ObjectiveMissed
		check.Why = FormatSig3(100*lateShare) + " % of all messages exceeded the limit"
	case v.Outcome != verdict.Better:
	case s.Valid < s.Reps:
		check.Why = fmt.Sprintf("%d of %d rounds are broken", s.Reps-s.Valid, s.Reps)
	case !s.Comparable():
		check.Why = "often not sustained: " + s.NotTaken()
	case lateShare > 1-goal.Percentile/100:
		check.Why = "kept in a typical round, but " + FormatSig3(100*lateShare) + " % of all messages were late"
	default:
		check.Verdict = ObjectiveKept
	}
	return check
}

// grossMiss reports whether a round had so many late messages that it needs no interval: ten times the allowed share, and
// at least a tenth, which a brief stall does not explain. A low percentile has no room for ten times, and takes half the rest.
func grossMiss(goal factor.Goal, late, messages int64) bool {
	const leastLate = 10
	allowed := 1 - goal.Percentile/100
	gross := min(max(10*allowed, 0.1), (1+allowed)/2)
	return late >= leastLate && float64(late) >= gross*float64(messages)
}

// goal returns the objective of the cell.
func (c Cell) goal() factor.Goal {
	goal, _ := factor.Objective(c.Extra[FactorObjective]) // a plan with another text is rejected
	return goal
}
