package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/running"
	"rmq/internal/measure/factor"
	"rmq/internal/wire/remoting"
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

// findTargets looks up the running clusters of the matrix, each once.
func (f *runFlags) findTargets(ctx context.Context) error {
	matrix, _ := f.matrix() // plan reports the error
	for _, levels := range matrix {
		t := &target{addr: levels[wire.FactorTarget], chosen: levels[factor.Cluster], disposable: levels[factor.Disposable] != ""}
		known := slices.ContainsFunc(f.targets, func(other *target) bool { return other.addr == t.addr && other.chosen == t.chosen })
		if known || t.addr == "" || !factor.NameServer.Of(levels["driver"]) {
			continue
		}
		f.targets = append(f.targets, t)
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

// tell names the target, and the brokers whose disks cannot be watched.
func (t *target) tell(stderr io.Writer) {
	fmt.Fprintln(stderr, "rmqbench: target", t)
	printNotes(stderr, t.room.Unread)
}
