package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/results"
)

// load is a task that an agent measures.
type load struct {
	group   *run.Group
	begin   chan struct{}
	outcome *harness.Outcome
}

// Prepare returns when the topics, the connections and the backlog of a task are there. The load waits for Run.
func (a *Agent) Prepare(t harness.Task, _ *None) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	driver := a.drivers[t.Workload.Cell.Driver]
	if driver == nil {
		return fmt.Errorf("--driver=%s cannot load from another host", t.Workload.Cell.Driver)
	}
	dir := filepath.Join(a.dir, "load", "part")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	l := &load{group: run.New(a.ctx, "load"), begin: make(chan struct{})}
	a.load = l
	ready := make(chan struct{})
	hooks := harness.Hooks{
		Progress: func(p harness.Progress) { a.progress.Store(&p) },
		Ready: func(ctx context.Context) error {
			close(ready)
			select {
			case <-l.begin:
			case <-ctx.Done():
			}
			return context.Cause(ctx)
		},
	}
	l.group.Go("task", func(ctx context.Context) (err error) {
		l.outcome, err = t.Run(ctx, driver, dir, hooks)
		return errors.Join(err, host.RemoveAll(dir))
	})
	select {
	case <-ready:
		return nil
	case <-l.group.Context().Done():
		return errors.Join(l.group.Wait(), context.Cause(a.ctx))
	}
}

// Measured is an outcome as it travels.
type Measured struct {
	Result   *results.Result
	Hists    []byte // as in hist.bin
	Rows     []results.Row
	Config   map[string]string
	Spectrum sendtime.Spectrum
}

// Run makes the load that Prepare has prepared, and reads its messages back.
func (a *Agent) Run(_ None, m *Measured) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.load
	a.load = nil
	close(l.begin)
	defer a.progress.Store(nil)
	if err := errors.Join(l.group.Wait(), context.Cause(a.ctx)); err != nil {
		return err
	}
	hists, err := results.EncodeHists(l.outcome.Hists)
	*m = Measured{l.outcome.Result, hists, l.outcome.Rows, l.outcome.Config, l.outcome.Spectrum}
	return err
}

// wait returns when a load that was cancelled has closed its connections. l may be nil.
func (l *load) wait() error {
	if l == nil {
		return nil
	}
	l.group.Cancel()
	return l.group.Wait()
}
