package main

import (
	"cmp"
	"fmt"
	"slices"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/drive"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// leastDisk holds a file system and the smallest segments.
const leastDisk = 64 << 20

// addFaults gives a plan what the faults of its cells need.
func (f *runFlags) addFaults(p *harness.Plan) error {
	p.Cells = slices.DeleteFunc(p.Cells, func(c results.Cell) bool {
		why := f.cannotInject(c)
		if why != "" {
			p.Absent = append(p.Absent, results.Absent{Cell: c, Why: "the fault " + c.Fault() + " needs " + why})
		}
		return why != ""
	})
	disk := f.diskBytes
	faults := slices.ContainsFunc(p.Cells, func(c results.Cell) bool { return c.Fault() != "" })
	switch {
	case disk > 0 && disk < leastDisk:
		return usage("--disk=%s is out of range: use %s or more, or 0 to fit the load", f.text("disk"), factor.FormatSize(leastDisk))
	case faults && f.profileBroker:
		return usage("--fault with --profile-broker: a broker that is struck returns no profile, measure them apart")
	case slices.ContainsFunc(p.Cells, losesMachine) && cluster.MachineMissing() != "":
		return usage("--fault=machine: %s", cluster.MachineMissing())
	case !slices.ContainsFunc(p.Cells, cutsPower):
		return nil
	case f.draft.Keep:
		return usage("--fault=powercut with --keep: its stores end with their drive, leave --keep out")
	case drive.Missing() != "":
		return usage("--fault=powercut: %s", drive.Missing())
	}
	p.Drive = func(dir string, bytes int64, seed uint64) (harness.Power, func() error, error) {
		const block = 4096
		d, err := drive.New(dir, cmp.Or(disk, bytes)/block*block, seed)
		return poweredDrive{d}, d.Close, err
	}
	return nil
}

// cannotInject describes what is missing for the fault of a cell, or returns "".
func (f *runFlags) cannotInject(c results.Cell) string {
	fault := factor.FaultNamed(c.Fault())
	switch {
	case fault.Injected && (!factor.IsRMQ(c.Driver) || slices.Contains(peerNames(), c.Driver) && c.Driver != factor.Ours):
		return "brokers of rmq under --driver=wire, rmq or grpc"
	case fault.Needs(c.Mode()) != "":
		return fault.Needs(c.Mode())
	case (fault.Links || fault.Disks) && !results.Has(f.wire.FaultsDir, "mqbroker"):
		return "brokers whose links and disks can fail: run `make build-faults`"
	}
	return ""
}

// cameBack fails if a system stayed away after a fault.
func cameBack(run *results.Run) error {
	for rep, part := range run.Measurements {
		if part.Fault != nil && part.Fault.Why != "" {
			return fmt.Errorf("%s, trial %d: %s", rep.Cell.ID(), rep.Block+1, part.Fault.Why)
		}
	}
	return nil
}

func cutsPower(c results.Cell) bool { return c.Fault() == results.FaultPowerCut }

func losesMachine(c results.Cell) bool { return c.Fault() == results.FaultMachine }

// poweredDrive implements [harness.Power].
type poweredDrive struct{ *drive.Drive }

func (d poweredDrive) Cut() error {
	_, err := d.Drive.Cut()
	return err
}
