package bench

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"

	"rmq/bench/internal/turns"
	"rmq/internal/verdict"
	"rmq/results"
)

const (
	duetCPU = 0.75 // the most that both sides of a duet need when each is alone, as a share of the machine
	// duetTaken is the least share of its load that a side must take in a duet. The usual gate would fail on the
	// stalls that a duet is there to cancel out.
	duetTaken = 0.6
)

// suitsDuet reports whether a comparison continues in duets. A p99 is mostly the stalls of the machine, which differ
// even between adjacent turns. Duets distort its value, so they follow the rounds that have measured it.
func (r *matrixRun) suitsDuet(d results.Decision, sum *results.Summary) bool {
	tail := d.Metric == "p99" || d.Metric == results.MetricE2EP99
	overloaded := slices.ContainsFunc(r.manifest.DuetsOf(d.CellA, d.CellB, d.Metric), func(d results.Duet) bool { return !d.Sustained() })
	if !tail || overloaded || d.Rounds < verdict.FirstLook || d.Decided() && !d.Duet {
		return false
	}
	a := sum.Find(d.CellA, results.PartOpen)
	b := sum.Find(d.CellB, results.PartOpen)
	return r.p.coexist(a.Cell, b.Cell) && (d.Duet || coresOf(a)+coresOf(b) <= duetCPU*float64(runtime.NumCPU()))
}

// coresOf returns the median CPU use of a cell's target and load.
func coresOf(s *results.CellSummary) float64 {
	var cores []float64
	for _, rep := range s.Counted() {
		used := rep.Open.Resources
		cores = append(cores, (*used.ProcCPUS+*cmp.Or(used.TargetCPUS, new(0.0)))/used.SpanS)
	}
	return results.Median(cores)
}

// duet loads both sides of a comparison at the same time, and adds their figures to the manifest.
func (r *matrixRun) duet(ctx context.Context, d results.Decision) error {
	metric, err := results.MetricByName(d.Metric)
	if err != nil {
		return err
	}
	m := r.manifest
	duet := results.Duet{Metric: d.Metric, Cells: [2]string{d.CellA, d.CellB}}
	block := len(m.Order) + len(m.DuetsOf(d.CellA, d.CellB, d.Metric))
	var jobs []*job
	// Whichever side starts first has every message due a little earlier, so they alternate.
	for pos := range duet.Cells {
		id := duet.Cells[(pos+block)%2]
		c := m.Cells[slices.IndexFunc(m.Cells, func(c results.Cell) bool { return c.ID() == id })]
		if m.IsAbsent(c) {
			return nil
		}
		s, err := r.prepare(ctx, c, block, pos)
		if s == nil {
			return err
		}
		j := &job{side: s, task: r.openTask(s)}
		j.task.attempt = -1 - len(m.Duets) // keeps its stores and topics apart from those of the rounds
		jobs = append(jobs, j)
	}
	if !r.shareDisk(jobs) {
		jobs = nil
	}

	turns.Together(len(jobs), func(i int, s *turns.Side) { r.runJob(ctx, jobs[i], s, 0) })
	lost := false
	for _, j := range jobs {
		c := j.rep.Cell
		if j.err != nil {
			err = errors.Join(err, r.skipUnsupported(ctx, c, j.err))
			continue
		}
		result := j.out.Result
		r.judge(c, result)
		lost = lost || result.EarlyAcks() || result.Verify != nil && !result.Verify.OK()
		if !result.Valid {
			duet.Fault = strings.TrimPrefix(duet.Fault+"; "+c.ID()+", in a duet: "+gradeText(result), "; ")
		} else if result.Counts.FailedTotal() == 0 && result.RatePerS() >= duetTaken*j.task.RatePerS {
			duet.Values[slices.Index(duet.Cells[:], c.ID())] = metric.Value(result)
		}
	}
	if err == nil || duet.Fault != "" {
		m.Duets = append(m.Duets, duet)
	}
	if lost {
		return errors.Join(err, errors.New(duet.Fault))
	}
	return err
}
