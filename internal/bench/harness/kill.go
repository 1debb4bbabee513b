package harness

import (
	"context"
	"time"

	"rmq/internal/measure/results"
)

// killable is a driver of an embedded log that can test its durability class.
type killable interface {
	// Killed returns a driver that runs the log in a new process, and kills that under load.
	Killed() Driver
}

// The load before a kill ends with the first of these bounds. It crosses the end of a segment if the log is fast.
const (
	killAfter   = time.Second
	killBytes   = 96 << 20
	killSegment = 32 << 20
)

// afterKill audits the log of a cell after a kill under load, if its driver can. Each cell is killed once,
// in a process that is not measured: a JVM would be cold afterwards.
func (r *matrixRun) afterKill(ctx context.Context, rep *results.Rep, w Workload) error {
	id := rep.Cell.ID()
	_, can := r.p.Drivers[w.Cell.Driver].(killable)
	if !can || w.Cell.Mode().Replicated() || r.kills[id] != nil {
		return nil
	}
	w = trial(w, killAfter)
	w.Warmup = 0
	w.Settle = 0
	w.MaxBytes = killBytes
	w.SegmentBytes = killSegment
	w.killed = true
	out, err := r.part(ctx, rep, Task{Workload: w, Part: results.PartClosed})
	if err != nil {
		return err
	}
	r.kills[id] = out.Result.Verify
	return nil
}

// whileKilling makes all progress of a load that of an audit, so that its figure is not taken for a result.
func whileKilling(report func(Progress)) func(Progress) {
	return func(s Progress) {
		s.Phase = results.PhaseVerify
		s.Detail = "after a kill"
		report(s)
	}
}
