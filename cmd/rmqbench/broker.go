package main

import (
	"context"
	"path/filepath"
	"slices"

	"rmq/internal/lab/cluster"
)

// ownBroker adds the replication modes of the program that --broker names to the registry, and returns its absolute path.
func ownBroker(ctx context.Context, program string, drivers []string) (string, error) {
	if program == "" {
		return "", nil
	}
	if !slices.ContainsFunc(drivers, overWire) {
		return "", usage("--broker with --driver=%s: that driver starts no mqbroker, use wire or ours", drivers[0])
	}
	path, err := filepath.Abs(program)
	if err == nil {
		err = cluster.AddModes(ctx, path)
	}
	if err != nil {
		return "", usage("--broker: %v: name a program that calls server.Main, see docs/REPLICATION.md", err)
	}
	return path, nil
}
