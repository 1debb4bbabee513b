// Package bench measures a message queue of your own with the harness of rmqbench: implement [Driver] and [Session], and
// call [Run]. docs/reference/drivers.md links to a whole program.
//
// The benchmarks of this package measure flush × replication × topics. DESIGN.md describes the harness, which is in
// internal/bench/harness; go doc prints the methods and fields of the types below from there.
package bench

import (
	"context"
	"errors"
	"time"

	"rmq/internal/bench/harness"
	"rmq/results"
)

// Driver has a Name, and with Open makes a Session for each measurement.
type Driver = harness.Driver

// DriverAbilities are the optional parts of a driver, which it returns from a method Abilities.
type DriverAbilities = harness.DriverAbilities

// Config is the argument of Open: the cell, an empty directory, and the names of the topics.
type Config = harness.Config

// Session is an open target. It makes a Sender for each worker, reports its Counters, and in Verify reads all messages back.
type Session = harness.Session

// Sender encodes messages into its slots, and sends them.
type Sender = harness.Sender

// Op is one message in flight. The driver sets Err, and calls Complete when the target has responded.
type Op = harness.Op

// Counters are the running totals of a target.
type Counters = harness.Counters

// Auditor takes the messages that a session reads back, and finds those that are lost, doubled or out of order.
type Auditor = harness.Auditor

// Workload has the times and bounds of each measurement.
type Workload struct {
	Duration time.Duration
	Warmup   time.Duration
	Grace    time.Duration // for the messages that are due and not acknowledged when Duration ends
	MaxBytes int64         // of the log, after which a measurement ends early; 0: no bound
	Seed     int64
	Workers  int // goroutines that make the load; 0: half the cores
}

// Plan is a run.
type Plan struct {
	Cells []results.Cell
	Base  Workload // everything but the cell
	Reps  int      // rounds, each of which measures every cell
	// Budget, unless it is 0, adds rounds until the differences between cells are decided or this time is spent.
	Budget time.Duration

	OutDir  string // of the run; must not have one yet
	DataDir string // for the stores; "": OutDir/data
	Label   string

	// Drivers has one for each Cell.Driver. Those that are an io.Closer are closed at the end.
	Drivers map[string]Driver
}

// Run measures a plan, and leaves the results in its OutDir. If ctx ends, Run returns the results so far with the cause.
func Run(ctx context.Context, p Plan) (*results.Store, error) {
	written, err := harness.Run(ctx, harness.Plan{
		Cells: p.Cells,
		Base: harness.Workload{
			Duration: p.Base.Duration,
			Warmup:   p.Base.Warmup,
			Grace:    p.Base.Grace,
			MaxBytes: p.Base.MaxBytes,
			Seed:     p.Base.Seed,
			Workers:  p.Base.Workers,
		},
		Reps:    p.Reps,
		Budget:  p.Budget,
		OutDir:  p.OutDir,
		DataDir: p.DataDir,
		Label:   p.Label,
		Drivers: p.Drivers,
	})
	if written == nil {
		return nil, err
	}
	st, openErr := results.Open(written.Dir())
	return st, errors.Join(err, openErr)
}
