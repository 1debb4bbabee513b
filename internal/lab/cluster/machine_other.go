//go:build !linux

package cluster

import "errors"

// Machine exists only on Linux: [Cluster.MachineOf] fails.
type Machine struct{}

// MachineMissing describes in one line what this host lacks for a [Machine].
func MachineMissing() string { return "a lost machine needs Linux" }

// MachineOf fails.
func (*Cluster) MachineOf(*Node) (*Machine, error) { return nil, errors.New(MachineMissing()) }

// Lose fails.
func (*Machine) Lose() error { return errors.New(MachineMissing()) }

func (*Machine) release() {}
