package harness

import (
	"context"
	"time"

	"rmq/internal/measure/results"
)

const (
	// warmStep is one load after which the compilers of a server are looked at. Each has new topics, as the measurement
	// will: making and removing them runs code that undoes what was compiled.
	warmStep = 3 * time.Second
	// coldWarmups bounds the steps of a new server, in multiples of Plan.ServerWarmup. Three JVMs on two cores compile for
	// minutes. Later steps get one: after a freeze a JVM compiles only a part again.
	coldWarmups = 10
)

// LongestWarmup is the most time under load that a new server gets before its first measurement, with that Plan.ServerWarmup.
func LongestWarmup(serverWarmup time.Duration) time.Duration {
	return (1 + coldWarmups + 1) * serverWarmup // at full speed, until it has compiled, and again after the search
}

// warmNew loads a server that has had no load yet, at full speed for Plan.ServerWarmup and then until it has compiled.
func (r *matrixRun) warmNew(ctx context.Context, rep *results.Rep, w Workload) error {
	cold := driverAbilities(r.p.Drivers[w.Cell.Driver]).Cold
	if cold == nil || r.p.ServerWarmup <= 0 || !cold(w.Cell) {
		return nil
	}
	began := time.Now()
	defer func() { r.loadFrom = r.loadFrom.Add(time.Since(began)) }() // later blocks take no time for it
	w.Cell = w.Cell.With(r.manifest.SearchOf(w.Cell).Setting())
	if _, err := r.warmLoad(ctx, rep, Task{Workload: trial(w, r.p.ServerWarmup), Part: results.PartClosed}); err != nil {
		return err
	}
	return r.awaitCompilers(ctx, rep, w, coldWarmups*r.p.ServerWarmup)
}

// awaitCompilers sends the load of a cell in steps, until the server has nearly stopped compiling or limit is used up.
func (r *matrixRun) awaitCompilers(ctx context.Context, rep *results.Rep, w Workload, limit time.Duration) error {
	compiles := driverAbilities(r.p.Drivers[w.Cell.Driver]).Compiles
	if compiles == nil || !compiles(w.Cell) {
		return nil
	}
	t := trialTask(w, min(warmStep, limit))
	t.Workload.Warmup = 0
	t.Workload.Settle = 0
	for ; limit > 0; limit -= t.Workload.Duration {
		if cores, err := r.warmLoad(ctx, rep, t); err != nil || cores < results.CompilingCores/2 {
			return err
		}
	}
	return nil
}

// warmLoad runs a task that is not measured. It returns the cores that the compilers of the server took meanwhile.
func (r *matrixRun) warmLoad(ctx context.Context, rep *results.Rep, t Task) (cores float64, err error) {
	t.Workload.unmeasured = true
	t.Again = true
	out, err := r.part(ctx, rep, t)
	if err != nil {
		return 0, err
	}
	return out.compiling, nil
}

// whileWarming makes all progress of a load that of a warm-up, so that its figure is not taken for a result.
func whileWarming(report func(Progress)) func(Progress) {
	return func(s Progress) {
		s.Phase = results.PhaseWarmup
		s.Detail = "of the server"
		report(s)
	}
}
