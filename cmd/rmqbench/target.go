package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"rmq/bench/driver/wire"
	"rmq/internal/factor"
	"rmq/internal/lab/running"
	"rmq/remoting"
	"rmq/results"
)

// target is a running cluster of rmq or Apache RocketMQ that a run loads.
type target struct {
	addr       string // level of --target
	chosen     string // level of --cluster; "" without the flag
	disposable bool

	found      running.Cluster
	room       running.Room // unknown if it is disposable
	knownBytes float64      // of log that the run writes at least
}

// targetsOf returns the targets of some cells, each once, not yet looked up.
func targetsOf(cells []results.Cell) (all []*target) {
	seen := map[[2]string]bool{}
	for _, c := range cells {
		t := &target{addr: c.Extra[wire.FactorTarget], chosen: c.Extra[factor.Cluster], disposable: c.Extra[factor.Disposable] != ""}
		if key := [2]string{t.addr, t.chosen}; t.addr != "" && factor.NameServer.Of(c.Driver) && !seen[key] {
			seen[key] = true
			all = append(all, t)
		}
	}
	return all
}

// find looks the target up at its name server, and reads its disks.
func (t *target) find(ctx context.Context, d wire.Driver) (err error) {
	client, err := d.Client(ctx, remoting.ClientOptions{Name: "target"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()

	if t.found, err = running.Find(ctx, client, t.addr, t.chosen); err != nil {
		return &exitError{exitUsage, err}
	}
	if len(t.found.Writable()) == 0 {
		return usage("--target=%s knows no master: start a broker, or name another name server", t.addr)
	}
	if !t.disposable {
		t.room = running.NewGuard(ctx, client, t.found, 0).Room()
	}
	return nil
}

func (t *target) String() string {
	return fmt.Sprintf("%s, %s", t.addr, t.found)
}

// findTargets looks up the running clusters of the matrix.
func (f *runFlags) findTargets(ctx context.Context) error {
	matrix, _ := f.matrix() // plan reports the error
	var cells []results.Cell
	for _, levels := range matrix {
		cells = append(cells, cellOf(levels))
	}
	f.targets = targetsOf(cells)
	for _, t := range f.targets {
		if err := t.find(ctx, f.wire); err != nil {
			return err
		}
	}
	return nil
}

// tellTargets names the running clusters before they get load.
func (f *runFlags) tellTargets(stderr io.Writer) {
	for _, t := range f.targets {
		t.tell(stderr)
	}
}

// tell names the target.
func (t *target) tell(stderr io.Writer) {
	fmt.Fprintln(stderr, "rmqbench: target", t)
	t.warn(stderr)
}

// warn names the brokers whose disks cannot be watched.
func (t *target) warn(stderr io.Writer) {
	for _, line := range t.room.Unread {
		fmt.Fprintln(stderr, "rmqbench:", line)
	}
}
