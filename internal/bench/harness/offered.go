package harness

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"rmq/internal/measure/results"
)

// phaseCurve is the Task.RateFrom of a point of a curve, and its phase in the progress.
const phaseCurve = "curve"

const (
	// curveRounds is the number of rounds with a curve in a run with turns: a median of three survives one stall.
	curveRounds = 3
	// A point has this share of the time of a part, and no more than longestPoint; in short rounds that share of it.
	pointShare   = 3
	longestPoint = time.Second
	// takenShare of its load must be acknowledged in that time.
	takenShare = 0.95
)

// sharesLoad reports whether the open part of a cell has the load of those that it is compared with.
func sharesLoad(c results.Cell) bool { return c.Rate == "" && !c.SearchesRate() }

// sharingLoad returns the cells that have the same load as c, with c itself. They have the same fault: the simulated drive
// of a power cut must not decide the load of a disk.
func (r *matrixRun) sharingLoad(c results.Cell) (cells []results.Cell) {
	id := c.ID()
	for _, question := range results.Questions(r.p.Cells) {
		if !slices.ContainsFunc(question, func(i int) bool { return r.p.Cells[i].ID() == id }) {
			continue
		}
		for _, i := range question {
			if other := r.p.Cells[i]; sharesLoad(other) && other.Fault() == c.Fault() && !r.manifest.IsAbsent(other) {
				cells = append(cells, other)
			}
		}
	}
	return cells
}

// onlyTrial reports whether a cell needs no open part: it has a fault, and the same setting without one has the latency.
func (p *Plan) onlyTrial(c results.Cell) bool {
	calm := c.WithoutFault().ID()
	return c.Fault() != "" && sharesLoad(c) && slices.ContainsFunc(p.Cells, func(other results.Cell) bool { return other.ID() == calm })
}

// noteSpeed records the throughput of a repetition, and the loads that an earlier run has chosen.
func (r *matrixRun) noteSpeed(rep *results.Rep) {
	pace := r.paceOf(rep.Cell)
	if rep.Closed != nil {
		pace.speeds = append(pace.speeds, rep.Closed.RatePerS())
	}
	if rep.Open != nil && rep.Open.Load.RateFrom == results.RateEqual {
		pace.equalPerS = rep.Open.Load.RatePerS
	}
	for _, point := range rep.Curve[min(len(pace.curve), len(rep.Curve)):] {
		pace.curve = append(pace.curve, point.OfferedPerS)
	}
}

// awaitsOthers reports whether the load of some sides depends on another cell that has no throughput yet.
func (r *matrixRun) awaitsOthers(sides []*side) bool {
	unknown := func(c results.Cell) bool {
		pace := r.paceOf(c)
		return len(pace.speeds) == 0 && !slices.ContainsFunc(sides, func(s *side) bool { return r.pace(s) == pace })
	}
	return slices.ContainsFunc(sides, func(s *side) bool {
		return s.rate.Open && sharesLoad(s.rep.Cell) && slices.ContainsFunc(r.sharingLoad(s.rep.Cell), unknown)
	})
}

// equalLoad returns half the throughput of the slowest cell that a side is compared with, and the same in all later rounds.
// It returns 0 for a side that has acknowledged next to nothing.
func (r *matrixRun) equalLoad(s *side) float64 {
	if s.rate.Fraction*s.rep.Closed.RatePerS() < 1 {
		return 0
	}
	var loads []float64
	for _, c := range r.sharingLoad(s.rep.Cell) {
		pace := r.paceOf(c)
		if pace.equalPerS > 0 {
			return pace.equalPerS
		}
		if load := s.rate.Fraction * results.Median(pace.speeds); load >= 1 {
			loads = append(loads, load)
		}
	}
	if len(loads) > 0 {
		r.pace(s).equalPerS = twoDigits(slices.Min(loads))
	}
	return r.pace(s).equalPerS
}

// twoDigits rounds a rate to one that is easy to name, and to repeat with --rate.
func twoDigits(perS float64) float64 {
	unit := max(1, math.Pow(10, math.Floor(math.Log10(perS))-1))
	return max(1, math.Round(perS/unit)*unit)
}

// curveLoads returns a load below the equal one, which all cells have too, and some up to the throughput of a cell.
func curveLoads(equal, full float64) []float64 {
	loads := []float64{twoDigits(equal / 3)}
	for _, share := range []float64{0.45, 0.7, 0.9} {
		if share*full > 1.25*equal {
			loads = append(loads, twoDigits(share*full))
		}
	}
	return slices.Compact(loads)
}

// drawsCurve reports whether a cell gets a curve in a block, if its driver allows it.
func (p *Plan) drawsCurve(c results.Cell, block int) bool {
	w := p.workload(c)
	return p.Curves && len(p.Cells) > 1 && sharesLoad(c) && w.reusable() && (block == 0 || p.inTurns() && block < curveRounds)
}

// briefly returns the load of a point.
func (w *Workload) briefly() Workload {
	brief := *w
	brief.Duration = min(w.Duration/pointShare, longestPoint)
	if w.Duration <= LongestInTurns {
		brief.Duration = min(brief.Duration, longestPoint/pointShare)
	}
	brief.Warmup = min(w.Warmup, brief.Duration/4)
	return brief
}

// measureCurve adds rising loads to a side that has had both parts, until one is not sustained.
func (r *matrixRun) measureCurve(ctx context.Context, s *side) (err error) {
	c := s.rep.Cell
	if !r.p.drawsCurve(c, s.rep.Block) {
		return nil
	}
	pace := r.pace(s)
	if pace.curve == nil {
		pace.curve = curveLoads(s.rep.Open.Load.RatePerS, results.Median(pace.speeds))
	}
	if r.lives[c.ID()] == nil {
		defer func() { err = errors.Join(err, r.endLives(ctx, func(l *life) bool { return l.side == s })) }()
	}

	w := r.lengthened(s)
	for _, perS := range pace.curve {
		t := Task{Workload: w.briefly(), Part: results.PartOpen, RatePerS: perS, RateFrom: phaseCurve}
		if t.life, err = r.lifeOf(ctx, s); err != nil {
			return err
		}
		if t.life.sent() > 0 {
			t.Workload.Settle = 0 // only this target has written since the last sync
		} else {
			t.Workload.Warmup = w.Warmup
		}
		out, err := r.part(ctx, s.rep, t)
		if err != nil {
			return err
		}
		point := pointOf(out.Result)
		if point.Latency.N > 0 {
			s.rep.Curve = append(s.rep.Curve, point)
		}
		if !point.Sustained && perS > s.rep.Open.Load.RatePerS {
			break
		}
	}
	if l := r.lives[c.ID()]; l != nil && l.session != nil {
		err = l.session.Sync(ctx)
	}
	return errors.Join(err, r.store.WriteResult(s.rep))
}

func pointOf(r *results.Result) results.LoadPoint {
	// Those of the last moment are still on their way, also at a low load.
	onTheirWay := 1 + r.Load.RatePerS*min(r.Latency.Service.Min/1e6, r.MeasuredS/4)
	return results.LoadPoint{
		OfferedPerS: r.Load.RatePerS,
		AckedPerS:   r.Answered() / r.MeasuredS,
		Latency:     r.Latency.Response,
		Sustained:   r.Counts.Acked == r.Counts.Due && r.Answered()+onTheirWay >= takenShare*float64(r.Counts.Due),
	}
}

// whileIn makes all progress of a load that of one phase, so that its figure is not taken for a result.
func whileIn(phase string, report func(Progress)) func(Progress) {
	return func(s Progress) {
		s.Phase = phase
		report(s)
	}
}
