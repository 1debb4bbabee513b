package results

import (
	"fmt"
	"math"
	"strings"
)

// Disturbance counts the measurements of a run that other processes have disturbed.
type Disturbance struct {
	Touched int // measurements
	Of      int // measurements in all
	// Causes are the gates that failed, each with its worst value, in the order of reports.
	Causes []Gate
}

// Disturbance gathers the causes that disturbed the run. It leaves out results that do not count for other reasons.
func (r *Run) Disturbance() Disturbance {
	var d Disturbance
	worst := map[string]Gate{}
	severest := map[string]float64{}
	for _, res := range r.Measurements {
		d.Of++
		if res.Grade != GradeDisturbed {
			continue
		}
		d.Touched++
		for _, g := range res.FailedGates() {
			most, known := severest[g.Name]
			if severity := res.severity(g); !known || severity > most {
				worst[g.Name] = g
				severest[g.Name] = severity
			}
		}
	}

	for _, t := range gateTitles {
		if g, ok := worst[t.name]; ok {
			d.Causes = append(d.Causes, g)
		}
	}
	return d
}

// severity orders the failures of one gate; more is worse. A gate stores an Amount only where its value is a share.
func (r *Result) severity(g Gate) float64 {
	switch res := r.Resources; {
	case g.Name == namePacing && r.Pacing != nil:
		return r.Pacing.P99
	case g.Name == nameDeviceBytes:
		return orZero(r.WriteAmplification())
	case g.Name == nameFreeDisk:
		return -orZero(res.FreeDiskFrac)
	case g.Name == nameSwap && res.SwapInOut != nil:
		return float64(*res.SwapInOut)
	case g.Name == nameClock:
		return math.Abs(orZero(res.ClockStepUS))
	case g.Name == nameRange:
		return float64(r.Counts.OutOfRange)
	}
	return g.Amount
}

// Said describes the first causes: "CPU of other processes up to 38 % and 2 other causes". It returns "" if there are
// none.
func (d Disturbance) Said() string {
	const most = 3
	var said []string
	for _, g := range d.Causes[:min(most, len(d.Causes))] {
		value := strings.TrimPrefix(g.Value, "p99 ")
		bound := " up to "
		if g.Name == nameFreeDisk {
			bound = " down to "
		}
		said = append(said, g.Title()+bound+value)
	}
	text := strings.Join(said, ", ")
	if more := len(d.Causes) - most; more > 0 {
		text += " and " + countOf(int64(more), "other cause")
	}
	return text
}

// disturbedText returns [Comparison].Disturbed: "" if neither was disturbed.
func disturbedText(a, b *Run) string {
	da, db := a.Disturbance(), b.Disturbance()
	if da.Touched+db.Touched == 0 {
		return ""
	}

	// Name the causes of the run with the larger share of disturbed measurements.
	worse := da
	if db.Touched*max(1, da.Of) > da.Touched*max(1, db.Of) {
		worse = db
	}
	return fmt.Sprintf("Disturbed: %d of %d measurements of A, %d of %d of B: %s.",
		da.Touched, da.Of, db.Touched, db.Of, worse.Said())
}
