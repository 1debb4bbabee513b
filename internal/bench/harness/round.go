package harness

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"rmq/internal/measure/results"
)

// side is one cell in one round.
type side struct {
	rep     *results.Rep
	w       Workload // with the setting
	rate    Rate
	setting map[string]string
	hists   []results.Hist
	rows    []results.Row
}

// job is one part of a side, and then its outcome.
type job struct {
	*side
	task Task
	out  *Outcome
	err  error
}

// prepare warms the server of a cell up and finds its setting. pos is the place of the cell in the order of its block.
// It returns no side for a cell that turns out to be absent.
func (r *matrixRun) prepare(ctx context.Context, c results.Cell, block, pos int) (_ *side, err error) {
	began := time.Now()
	defer func() {
		r.preparing += time.Since(began)
		err = r.skipUnsupported(ctx, c, err)
	}()
	p := r.p
	r.step++
	s := &side{w: p.workload(c), rep: &results.Rep{
		RunID: p.RunID,
		Cell:  c,
		Block: block,
		Order: pos,
		Seed:  seedOf(p.Base.Seed, c.ID(), strconv.Itoa(block)),
	}}
	if s.rate, err = s.w.rate(); err != nil {
		return nil, err
	}
	if s.rate.Fraction > 0 && (p.skipsLatency(c, block) || p.onlyTrial(c)) {
		s.rate.Open = false
		s.rep.ClosedOnly = true
	}

	if err := r.warmNew(ctx, s.rep, s.w); err != nil {
		return nil, err
	}
	if s.setting, err = r.setting(ctx, s.w, s.rep); err != nil {
		return nil, err
	}
	s.w.Cell = c.With(s.setting)
	r.guessLatency(s)
	if err := r.adoptClosed(s); err != nil {
		return nil, err
	}
	if err := r.afterKill(ctx, s.rep, s.w); err != nil {
		return nil, err
	}
	if !r.pace(s).compiled {
		if err := r.awaitCompilers(ctx, s.rep, s.w, p.ServerWarmup); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// skipUnsupported takes the error of a cell. An unsupported cell is skipped from now on, and fails the run only when
// no cell is left.
func (r *matrixRun) skipUnsupported(ctx context.Context, c results.Cell, err error) error {
	cannot, ok := errors.AsType[*UnsupportedError](err)
	if !ok || ctx.Err() != nil {
		return err
	}
	r.manifest.Absent = append(r.manifest.Absent, results.Absent{Cell: c, Why: cannot.Why, Failed: errors.As(err, new(*failedStart))})
	r.p.Progress(Progress{Phase: "warning", Detail: cannot.Why})
	if len(r.manifest.Absent) == len(r.p.Cells)+len(r.p.Absent) {
		if errors.As(err, new(*failedStart)) {
			return &TargetError{Err: cannot}
		}
		return cannot
	}
	return nil
}

// measureClosed measures the closed parts of some sides. It saves them now: an interrupted open loop must not cost their results.
func (r *matrixRun) measureClosed(ctx context.Context, sides []*side, openFollows bool) error {
	var closed []*job
	for _, s := range sides {
		if s.rate.Closed && s.rep.Closed == nil {
			closed = append(closed, &job{side: s, task: Task{Workload: s.w, Part: results.PartClosed, Again: s.rate.Open && openFollows}})
		}
	}
	if err := r.runJobs(ctx, closed); err != nil {
		return err
	}
	return r.save(ctx, closed...)
}

// measureOpen measures the open parts of some sides, and then their curves.
func (r *matrixRun) measureOpen(ctx context.Context, sides []*side) error {
	var open []*job
	for _, s := range sides {
		c := s.rep.Cell
		if r.manifest.IsAbsent(c) || !s.rate.Open {
			continue
		}
		j := &job{side: s, task: r.openTask(s)}
		switch {
		case s.rate.Closed && j.task.RatePerS < 1:
			// Next to nothing was acknowledged. The result has the reason, and the next block tries again.
		case c.SearchesRate():
			j.out, j.err = r.highestRate(ctx, s.rep, r.lengthened(s))
			if err := r.save(ctx, j); err != nil {
				return err
			}
		default:
			open = append(open, j)
		}
	}
	if err := r.runJobs(ctx, open); err != nil {
		return err
	}
	err := r.save(ctx, open...)
	for _, j := range open {
		if err == nil && j.err == nil && j.out.reusable {
			err = r.measureCurve(ctx, j.side)
		}
	}
	return err
}

// openTask returns the open part of a side that has had its closed one.
func (r *matrixRun) openTask(s *side) Task {
	t := Task{Workload: s.w, Part: results.PartOpen, RatePerS: s.rate.PerS, RateFrom: "given"}
	if sharesLoad(s.rep.Cell) {
		t.RatePerS = r.equalLoad(s)
		t.RateFrom = results.RateEqual
	} else if s.rate.Closed {
		t.RatePerS = s.rate.Fraction * r.fullSpeed(s.rep.Cell, s.rep.Closed.RatePerS())
		t.RateFrom = fmt.Sprintf("%g%% of closed", 100*s.rate.Fraction)
	}
	return t
}

// save stores the outcomes of jobs, and returns the first error that ends the run.
func (r *matrixRun) save(ctx context.Context, jobs ...*job) (first error) {
	for _, j := range jobs {
		if j.err == nil {
			j.err = r.write(j)
		}
		if err := r.skipUnsupported(ctx, j.rep.Cell, j.err); first == nil {
			first = err
		}
	}
	return first
}

func (r *matrixRun) write(j *job) error {
	c := j.rep.Cell
	result := j.out.Result
	result.Setting = j.setting
	result.AfterKill = r.kills[c.ID()]
	r.judge(c, result)
	if result.Part == results.PartClosed {
		j.rep.Closed = result
		r.noteSpeed(j.rep)
	} else {
		j.rep.Open = result
	}
	if l := j.task.life; l != nil && l.session != nil {
		l.parts[len(l.parts)-1].saved = j
	}
	r.unfloored = append(r.unfloored, j)
	j.hists = append(j.hists, j.out.Hists...)
	j.rows = append(j.rows, j.out.Rows...)
	if err := r.store.WriteRep(j.rep, j.hists, j.rows); err != nil {
		return err
	}
	return j.out.writeProfiles(filepath.Join(r.p.OutDir, results.RepPath(c, j.rep.Block)))
}
