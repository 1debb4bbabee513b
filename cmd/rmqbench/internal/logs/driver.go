package logs

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// Driver implements [harness.Driver] for one log. It has one session at a time.
type Driver struct {
	kind
	home string
	kill bool // sessions end their load with a kill
	// kept has a process for each flush mode, so that a JVM stays warm. Between loads it has no log, and is idle.
	kept map[string]*process
}

// Drivers returns the drivers of all logs, which are installed below peers.
func Drivers(peers string) (all []*Driver) {
	for _, k := range kinds {
		all = append(all, newDriver(k, filepath.Join(peers, k.name)))
	}
	return all
}

func newDriver(k kind, home string) *Driver {
	return &Driver{kind: k, home: home, kept: map[string]*process{}}
}

// Name implements [harness.Driver].
func (d *Driver) Name() string { return d.name }

// Abilities declares the optional features.
func (d *Driver) Abilities() harness.DriverAbilities {
	return harness.DriverAbilities{
		Can:      d.can,
		Cold:     func(c results.Cell) bool { return d.jar != "" && d.kept[c.Flush] == nil },
		Compiles: func(results.Cell) bool { return d.jar != "" },
		Settings: func(results.Cell) []map[string]string { return d.tries },
	}
}

func (d *Driver) can(c results.Cell) error {
	var why string
	switch missing := d.missing(); {
	case runtime.GOOS != "linux":
		why = "is measured only on Linux"
	case c.Mode().Replicated():
		why = "is measured without replication: use --repl=none"
	case c.Flush == "sync" && d.noSync != "":
		why = fmt.Sprintf("has no sync flush (%s): use --flush=async", d.noSync)
	case missing != "":
		why = fmt.Sprintf("is not installed (%s): %s", missing, d.advice())
	default:
		return nil
	}
	return &harness.UnsupportedError{Why: d.name + " " + why}
}

func (d *Driver) advice() string { return cluster.InstallAdvice(filepath.Dir(d.home), "peers") }

// Killed returns a driver that runs the log in a new process, and kills that under load.
func (d *Driver) Killed() harness.Driver {
	killed := newDriver(d.kind, d.home)
	killed.kill = true
	return killed
}

// Open implements [harness.Driver].
func (d *Driver) Open(ctx context.Context, c harness.Config) (_ harness.Session, err error) {
	p := d.kept[c.Cell.Flush]
	delete(d.kept, c.Cell.Flush)
	if p == nil {
		if p, err = d.start(ctx, !d.kill); err != nil {
			return nil, err
		}
	}
	s := &session{driver: d, config: c, process: p}
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(err, p.end())
	}
	return s, nil
}

// Close ends the processes.
func (d *Driver) Close() (err error) {
	for _, p := range d.kept {
		err = errors.Join(err, p.end())
	}
	clear(d.kept)
	return err
}
