package harness

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/measure/nextack"
	"rmq/internal/measure/results"
)

// prober is one client that times the outage of a fault.
type prober struct {
	name  string
	send  Probe
	sends []nextack.Send // of its last run
	err   error          // the last failure, if that run ended without its acknowledgement
}

// probeAll runs all probers side by side.
func (f *faultRun) probeAll(ctx context.Context, from int64, onset time.Duration) {
	var all sync.WaitGroup
	for _, p := range f.probers {
		all.Go(func() { p.run(ctx, func() int64 { return f.clock.now() - from }, onset) })
	}
	all.Wait()
}

// timeClients records the effects of the fault at from on each client. It returns the outage of the system's own, or why that
// has not ended.
func (f *faultRun) timeClients(ctx context.Context, from int64) (outage int64, err error) {
	onset := nextack.Onset
	var before [][]nextack.Send
	if f.kind.Sick {
		// The length is fixed, because the sick node may be elected again after sends have resumed.
		onset = f.wl.faultTime()
		for _, p := range f.probers {
			before = append(before, p.sends)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, onset)
		defer cancel()
	}
	f.probeAll(ctx, from, onset)

	until := f.clock.now() - from
	for i, p := range slices.Backward(f.probers) {
		effect := results.ClientFault{Client: p.name}
		var late int64
		if f.kind.Sick {
			late = nextack.Late(before[i])
			effect.Latency = nextack.UnderSickLeader(before[i], p.sends, int64(onset))
		}
		// An outage counts even if ctx has ended within the onset.
		outage = nextack.After(p.sends, until, late)
		err = p.err
		if outage != nextack.Never {
			effect.OutageS = new(seconds(outage))
			err = nil
		}
		if i == 0 {
			f.result.Latency = effect.Latency
		} else {
			f.result.Clients = slices.Insert(f.result.Clients, 0, effect)
		}
	}
	return outage, err
}

// run sends probes until one is acknowledged that was sent at onset or later, or until ctx ends.
func (p *prober) run(ctx context.Context, now func() int64, onset time.Duration) {
	var mu sync.Mutex // guards sends and failure
	var sends []nextack.Send
	var final atomic.Bool
	failure := errors.New("no response")

	// The first probe is due at the fault, although it waits until the processes have ended.
	for due := int64(0); !final.Load() && ctx.Err() == nil; due = now() {
		sent := now()
		mu.Lock()
		i := len(sends)
		sends = append(sends, nextack.Send{Due: due, Sent: sent, Done: nextack.Never})
		mu.Unlock()

		p.send(ctx, func(err error) {
			mu.Lock()
			defer mu.Unlock()
			sends[i].Done = now()
			sends[i].Failed = err != nil
			switch {
			case err == nil && sent >= int64(onset):
				final.Store(true)
			case err != nil && ctx.Err() == nil:
				failure = err
			}
		})
		// A schedule would catch up after a blocked send. That burst would slow a group down just when it recovers.
		run.Sleep(ctx, probeEvery, nil)
	}

	mu.Lock()
	defer mu.Unlock()
	p.sends = slices.Clone(sends) // late responses still write to sends
	if p.err = failure; final.Load() {
		p.err = nil
	}
}
