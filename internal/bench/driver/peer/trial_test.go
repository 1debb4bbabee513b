package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
)

// Power is a drive whose power can be cut.
type Power interface{ harness.Power }

// Remains describes the state of a system after all its nodes lost their power at once.
type Remains struct {
	Acked   int
	Missing int           // acknowledged, and not there afterwards
	Lost    time.Duration // from the acknowledgement of the oldest missing message to the last one
	Twice   int           // extra copies of messages
	Back    time.Duration // from the return of the power to the next acknowledgement; 0: it never came
	Why     string        // why it did not come back, or its messages could not be read; otherwise ""
}

// Outage holds the effects of one kill -9 of the leader on a client.
type Outage struct {
	Next  time.Duration // from the signal to the first acknowledgement of a message sent after it
	Acked int
	Lost  int // acknowledged, and not there afterwards
}

const (
	cutBytesPerS = 10 << 20 // a fast system would otherwise fill its drive
	outageRate   = 100      // msg/s
)

// outageBefore is the load before a kill. Tests shorten it.
var outageBefore = 3 * time.Second

// PowerCut measures one part of a cell with [results.FaultPowerCut], at 10 MiB/s and with Settle as its warm-up.
func (d *Driver) PowerCut(ctx context.Context, c results.Cell, power Power, load, patience time.Duration) (Remains, error) {
	c.Producers = 8
	t := harness.Task{
		Workload: harness.Workload{Cell: c, Warmup: d.Settle, Duration: load, Timeout: patience, OpenWindow: 64},
		RatePerS: cutBytesPerS / float64(max(c.SizeBytes, 1<<10)),
	}
	f, outage, err := d.trial(ctx, results.FaultPowerCut, t, power.Path(), power)
	return Remains{
		Acked:   int(f.Acked),
		Missing: int(f.Lost + f.Unread),
		Lost:    time.Duration(f.LostS * 1e9),
		Twice:   int(f.Duplicated),
		Back:    outage,
		Why:     f.Why,
	}, err
}

// Failover measures one part of a cell with [results.FaultKill] in dir, at a message every 10 ms.
func (d *Driver) Failover(ctx context.Context, c results.Cell, dir string, patience time.Duration) (Outage, error) {
	c.Producers = 1
	t := harness.Task{Workload: harness.Workload{Cell: c, Duration: outageBefore, Timeout: patience}, RatePerS: outageRate}
	f, outage, err := d.trial(ctx, results.FaultKill, t, dir, nil)
	if f.Why != "" {
		err = fmt.Errorf("%s, after its leader was killed: %s", d.Name(), f.Why)
	}
	return Outage{Next: outage, Acked: int(f.Acked), Lost: int(f.Lost)}, err
}

// trial completes a task with a fault, and runs it. The outage is 0 if the system did not come back.
func (d *Driver) trial(ctx context.Context, kind string, t harness.Task, dir string, power Power) (f results.Fault, outage time.Duration, _ error) {
	c := t.Workload.Cell.With(map[string]string{results.FactorFault: kind})
	c.Topics = 1
	c.Queues = max(c.Queues, 1)
	c.SizeBytes = max(c.SizeBytes, ledger.HeaderBytes)
	c.Consumers = 0
	c.Keys = "rr"
	if err := d.Can(c); err != nil {
		return f, 0, err
	}
	t.Workload.Cell = c
	t.Part = results.PartOpen
	out, err := t.Run(ctx, d, dir, harness.Hooks{Power: power})
	if err = errors.Join(err, d.Close()); err != nil {
		return f, 0, err
	}
	f = *out.Result.Fault
	return f, time.Duration(*cmp.Or(f.OutageS, new(0.0)) * 1e9), nil
}
