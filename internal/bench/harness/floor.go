package harness

import (
	"context"
	"fmt"
	"slices"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// phaseFloor is the Task.RateFrom of a load on a target that does nothing, and its phase in the progress.
const phaseFloor = "floor"

// floorRepeats is the number of measurements of a floor: their median survives one stall.
const floorRepeats = 3

// floorTask returns the load of a job for such a target, if their figures compare.
func (p *Plan) floorTask(j *job) (_ Task, ok bool) {
	c := j.w.Cell
	t := Task{Workload: j.w, Part: j.task.Part, RatePerS: j.out.Result.Load.RatePerS, RateFrom: phaseFloor}
	w := &t.Workload
	w.Duration = min(w.Duration, longestPoint) / 2
	w.Warmup = min(w.Warmup, w.Duration/4)
	w.Settle = min(w.Settle, settleCheck)
	w.Kill = false
	w.EveryTopic = false
	w.everyQueue = false
	w.Cell = results.Cell{
		Driver: factor.Null, Flush: "async", Repl: "none", Write: "pwrite", Topics: 1, Queues: DefaultQueues,
		SizeBytes: c.SizeBytes, Sizes: c.Sizes, Producers: c.Producers, Window: c.Window, Arrival: c.Arrival, Entropy: c.Entropy,
	}.With(map[string]string{"batch": c.Extra["batch"], "header": c.Extra["header"], FactorConnections: c.Extra[FactorConnections]})
	if c.Networked() {
		w.Cell.Driver = factor.NullServer
	}

	// A client library that batches can outrun single requests, so it has only a floor of latency.
	sameRequests := factor.RawRequests.Of(c.Driver) || c.Driver == factor.Embedded && c.Extra["path"] != PathLog
	ok = sameRequests || t.Part == results.PartOpen && c.Networked() && !Pipelined(c)
	return t, ok && c.Stores() && c.Fault() == "" && !j.w.outline().Uneven() && p.Drivers[w.Cell.Driver] != nil
}

// measureFloors measures each load of the last round that has no floor yet.
func (r *matrixRun) measureFloors(ctx context.Context) error {
	jobs := r.unfloored
	r.unfloored = nil
	if !r.p.Floors || r.p.Elsewhere != nil {
		return nil
	}
	m := r.manifest
	measured := map[string][]int{} // indexes of m.Floors
	for _, j := range jobs {
		id := j.rep.Cell.ID()
		t, ok := r.p.floorTask(j)
		if !ok || slices.ContainsFunc(m.Floors, func(f results.Floor) bool { return f.Part == t.Part && slices.Contains(f.Cells, id) }) {
			continue
		}
		load := fmt.Sprint(t.Workload.Cell.ID(), t.Part, t.RatePerS)
		if measured[load] == nil {
			floors, err := r.measureFloor(ctx, j, t)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil {
				r.p.Floors = false
				r.p.Progress(Progress{Phase: "warning", Detail: "the floor was not measured: " + oneLine(err)})
				break
			}
			for _, f := range floors {
				measured[load] = append(measured[load], len(m.Floors))
				m.Floors = append(m.Floors, f)
			}
		}
		for _, i := range measured[load] {
			m.Floors[i].Cells = append(m.Floors[i].Cells, id)
		}
	}
	return r.store.WriteManifest(m)
}

// measureFloor runs the floorTask of a job, and returns its repeats without their cells.
func (r *matrixRun) measureFloor(ctx context.Context, j *job, t Task) (floors []results.Floor, _ error) {
	for range floorRepeats {
		t.life = &life{side: j.side} // so that no directory is kept
		out, err := r.part(ctx, j.rep, t)
		if err != nil {
			return nil, err
		}
		floors = append(floors, results.Floor{
			Part: t.Part, OfferedPerS: t.RatePerS,
			AckedPerS: out.Result.Throughput.AckedPerS, Latency: out.Result.Latency.Response,
		})
	}
	return floors, nil
}
