package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"rmq/internal/lab/builds"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// ownBrokers checks the programs that --broker names, and adds their replication modes to the registry. A single one is
// the broker of the whole run; several are a factor.
func (f *runFlags) ownBrokers(ctx context.Context, drivers []string) error {
	names, err := list(results.FactorBroker, f.text(results.FactorBroker))
	if err != nil {
		return err
	}
	if len(names) > 0 && !slices.ContainsFunc(drivers, atBrokers) {
		return usage("--broker with --driver=%s: that driver starts no mqbroker, use wire or ours", f.text("driver"))
	}
	if len(names) > 1 && f.against != "" {
		return usage("--against with several builds in --broker: those are compared already, leave --against out")
	}
	var paths []string
	for _, build := range names {
		path := builds.Broker(build)
		if err := cluster.AddModes(ctx, path); err != nil {
			return usage("--broker: %v: name a build of mqbroker, or a program that calls server.Main, see docs/REPLICATION.md", err)
		}
		if i := slices.IndexFunc(paths, func(other string) bool { return builds.Same(path, other) }); i >= 0 {
			f.notes = append(f.notes, fmt.Sprintf("%s and %s are the same broker program, so any difference is noise", names[i], build))
		}
		paths = append(paths, path)
	}
	f.brokers = paths
	if len(f.set) > 0 {
		f.brokerKeys = builds.Keys(ctx, paths)
	}
	if len(paths) == 1 {
		f.wire.Broker = paths[0]
	}
	return nil
}

// brokersAgainst returns a line on the brokers that the two sides of --against start; "" if one is missing, which
// their first round reports.
func (f *runFlags) brokersAgainst() string {
	other, lookErr := exec.LookPath(f.against)
	self, selfErr := os.Executable()
	beside := func(program string) string {
		return cmp.Or(f.wire.Broker, builds.Broker(filepath.Dir(builds.Code(program))))
	}
	a, b := beside(other), beside(self)
	switch {
	case errors.Join(lookErr, selfErr) != nil:
		return ""
	case builds.Same(a, b):
		return "rmqbench: A and B start the same mqbroker, " + b + ", so only their load generators differ: " +
			"keep each build in a directory of its own, and use --broker=OLD,NEW\n"
	}
	return fmt.Sprintf("rmqbench: A starts %s, and B %s\n", a, b)
}
