package harness

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/bench/harness/turns"
	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/results"
)

// Task is one part of one repetition of a cell. It is plain data, so that another machine can measure it.
type Task struct {
	Workload Workload
	Part     results.Part
	RatePerS float64 // of an open loop
	RateFrom string  // where that rate comes from
	RunID    uint64  // in every body, and in the names of topics on a shared server
	Seed     uint64
	Again    bool // the same server is measured next
	Trial    bool // a try of a search: nothing is read back

	attempt int         // counts the earlier parts of this kind in the repetition
	side    *turns.Side // see partRun
	turn    time.Duration
	life    *life
}

// Hooks connect a task with its caller. Each may be nil.
type Hooks struct {
	Progress func(Progress)
	// Ready is called when topics, connections and backlog are there. The load begins when it returns.
	Ready func(ctx context.Context) error
	// Sleep is [Plan].Sleep.
	Sleep func(time.Duration)
	// Power is the drive that holds the directory of a task with a power cut; nil for all others.
	Power Power
}

// Outcome is the result of a part, with its histograms and its series.
type Outcome struct {
	Result *results.Result
	Hists  []results.Hist
	Rows   []results.Row
	Config map[string]string // the effective configuration of the target
	// Spectrum is the source of Result.Breakdown, for [Task.Merge]; nil without one.
	Spectrum sendtime.Spectrum

	profiles  map[string][]byte // by node
	reusable  bool              // its session could take another load
	compiling float64           // cores that the compilers of the target took during a warm-up
}

// rejectingFree is the free share of a disk at which brokers reject messages.
const rejectingFree = 0.10

// Run measures the task in dir, an empty directory of its own. The result is not judged yet.
func (t Task) Run(ctx context.Context, d Driver, dir string, h Hooks) (*Outcome, error) {
	if t.Workload.Workers == 0 {
		t.Workload.Workers = defaultWorkers()
	}
	p := &partRun{
		wl: &t.Workload, part: t.Part, rate: t.RatePerS, from: t.RateFrom, runID: t.RunID, seed: t.Seed, again: t.Again, trial: t.Trial,
		driver: d, dir: dir, target: &results.Target{}, report: h.Progress, sleep: h.Sleep, doze: h.Sleep, ready: h.Ready,
		side: t.side, turn: t.turn, life: t.life, power: h.Power,
	}
	if p.report == nil {
		p.report = func(Progress) {}
	}
	if p.sleep == nil {
		// Short steps would take CPU from servers, and from the bulk job beside a modest producer.
		p.sleep = host.Nanosleep
		p.doze = host.Nanosleep
		if !t.Workload.Cell.Networked() {
			p.sleep = nanosleep
		}
	}
	elsewhere := t.Workload.Cell.Extra["target"] != "" // dir is not on the disk of the target
	out, err := p.do(ctx)
	if err != nil {
		// Few targets name a full disk when it makes them fail.
		if bytes, share := freeSpace(dir); ctx.Err() == nil && !elsewhere && share != nil && *share <= rejectingFree {
			err = fmt.Errorf("%w; the disk of %s is %.0f %% full, with %s left: free some space or name another --dir",
				err, filepath.Dir(dir), 100*(1-*share), results.FormatBytes(float64(bytes)))
		}
		return nil, err
	}
	if elsewhere && out.Result != nil {
		out.Result.Resources.FreeDiskFrac = nil
	}
	out.Config = p.target.Config
	return out, nil
}

func defaultWorkers() int { return max(1, runtime.GOMAXPROCS(0)/2) }
