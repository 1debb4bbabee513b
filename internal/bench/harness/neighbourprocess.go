package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/measure/results"
)

// The low-rate producer sends and takes its times in a process of its own, where it does not wait for the goroutines and the
// garbage of the bulk job. Both sides write lines of JSON, with times of CLOCK_MONOTONIC.

// Remote is the way in which another process reaches the target of a session.
type Remote struct{ Driver, Address string }

// neighbourOrder is the first line to the process.
type neighbourOrder struct {
	Remote
	Cell        results.Cell
	Topic       string
	RunID, Seed uint64
	Stride      int
	Grace       time.Duration
}

// neighbourWindow is each further line: the first starts the load, and later ones end a phase early.
type neighbourWindow struct{ Base, T0, T1 int64 }

// neighbourReport is each line from the process. The first means that it is connected, and the last has Hists.
type neighbourReport struct {
	P99    int64
	Sent   int64
	Acked  []int64
	Counts results.Counts
	Hists  []byte
}

// neighbourProcess is the side of the part.
type neighbourProcess struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *json.Decoder
	stderr strings.Builder
}

// startNeighbour returns when the process is connected.
func startNeighbour(ctx context.Context, command []string, o neighbourOrder) (_ *neighbourProcess, err error) {
	n := &neighbourProcess{cmd: exec.CommandContext(ctx, command[0], command[1:]...)}
	n.cmd.SysProcAttr = host.Dependent()
	n.cmd.Stderr = &n.stderr
	if n.in, err = n.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := n.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	n.out = json.NewDecoder(out)
	if err := n.cmd.Start(); err != nil {
		return nil, err
	}
	if err = json.NewEncoder(n.in).Encode(o); err == nil {
		err = n.out.Decode(new(neighbourReport))
	}
	if err != nil {
		return nil, n.failure(err)
	}
	return n, nil
}

// close ends the process. n may be nil.
func (n *neighbourProcess) close() {
	if n != nil && n.cmd.ProcessState == nil {
		_ = n.cmd.Process.Kill() // it may have ended
		_ = n.cmd.Wait()         // its report counts, and not its end
	}
}

func (n *neighbourProcess) failure(err error) error {
	n.close()
	return fmt.Errorf("the process of the low-rate producer: %w: %s", err, strings.TrimSpace(n.stderr.String()))
}

// run takes the place of w.runOpen, and leaves the recordings in w.
func (n *neighbourProcess) run(ctx context.Context, w *worker) error {
	g := run.New(ctx, "bench/neighbour")
	g.Go("window", func(ctx context.Context) error {
		defer func() { _ = n.in.Close() }() // ends the load if the part fails
		var last neighbourWindow
		for mono := w.clock.mono; ctx.Err() == nil; run.Sleep(ctx, 2*time.Millisecond, nil) {
			if now := (neighbourWindow{mono + w.base, mono + w.win.t0.Load(), mono + w.win.t1.Load()}); now != last {
				last = now
				_ = json.NewEncoder(n.in).Encode(now) // the reader gets the error
			}
		}
		return nil
	})
	var r neighbourReport
	var err error
	for err == nil && r.Hists == nil {
		err = n.out.Decode(&r)
		w.rec.p99.Store(r.P99)
	}
	g.Cancel()
	_ = g.Wait() // never fails
	if err != nil {
		return errors.Join(context.Cause(ctx), n.failure(err))
	}

	hists, err := results.DecodeHists(r.Hists)
	if err != nil {
		return n.failure(err)
	}
	w.n = r.Sent
	w.rec.counts = r.Counts
	w.rec.resp = hists[0].H
	w.rec.pacing = hists[1].H
	for _, seq := range r.Acked {
		w.ackedSeqs.Add(seq)
	}
	return nil
}

// ServeNeighbour is the process of a low-rate producer. It ends with its load, or with its input.
func ServeNeighbour(ctx context.Context, in io.Reader, out io.Writer, drivers map[string]Driver) error {
	lines := json.NewDecoder(in)
	reports := json.NewEncoder(out)
	var o neighbourOrder
	if err := lines.Decode(&o); err != nil {
		return err
	}
	w, err := o.worker(newClock(), host.Nanosleep)
	if err != nil {
		return err
	}
	join := driverAbilities(drivers[o.Driver]).Join
	if w.sender, err = join(ctx, Config{Cell: o.Cell, Topics: w.topics}, o.Address, w.slots()); err != nil {
		return err
	}
	var win neighbourWindow
	if err := errors.Join(reports.Encode(neighbourReport{}), lines.Decode(&win)); err != nil {
		return err
	}
	mono := w.clock.mono
	w.begin(newWindow(win.T0-mono, win.T1-win.T0), win.Base-mono)

	// Nothing ends a read of the input, so this goroutine ends with the process.
	reading := run.New(ctx, "bench/neighbour")
	reading.Go("window", func(context.Context) error {
		for {
			if err := lines.Decode(&win); err != nil {
				return err
			}
			w.win.t0.Store(win.T0 - mono)
			w.win.t1.Store(win.T1 - mono)
		}
	})
	progress := run.New(reading.Context(), "bench/neighbour")
	progress.Go("progress", func(ctx context.Context) error {
		for range run.Ticks(ctx, progressEvery) {
			_ = reports.Encode(neighbourReport{P99: w.rec.p99.Load()}) // the last one gets the error
		}
		return nil
	})
	err = w.runOpen(reading.Context())
	progress.Cancel()
	if err = errors.Join(err, progress.Wait()); err != nil {
		return err
	}

	r := neighbourReport{Sent: w.n, Counts: w.rec.counts}
	for seq := int64(w.id); seq < w.n*int64(w.workers); seq += int64(w.workers) {
		if w.ackedSeqs.Has(seq) {
			r.Acked = append(r.Acked, seq)
		}
	}
	if r.Hists, err = results.EncodeHists([]results.Hist{{H: w.rec.resp}, {H: w.rec.pacing}}); err != nil {
		return err
	}
	return reports.Encode(r)
}
