package main

import (
	"fmt"

	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/running"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// fits rejects a load of at least so many bytes of log if the target has no room for it. fix names the flags to lower.
func (t *target) fits(bytes float64, fix string) error {
	const advice = "free some space there, or add --disposable-target if its messages may be lost"
	switch {
	case t.room.Why == "" || bytes < float64(t.room.Bytes):
		return nil
	case t.room.Bytes == 0:
		return usage("cluster %s has no room for a load without harm to other topics, as %s: %s", t.found.Name, t.room.Why, advice)
	}
	return usage("the run writes %s and cluster %s has room for %s without harm to other topics, as %s: lower %s, %s",
		results.FormatBytes(bytes), t.found.Name, results.FormatBytes(float64(t.room.Bytes)), t.room.Why, fix, advice)
}

// fitTargets rejects a plan that is known not to fit. Deleting a topic frees no log, so all cells and rounds add up.
func (f *runFlags) fitTargets(p harness.Plan) error {
	if p.Resume {
		return nil // some rounds are on the disks already; the driver still stops in time
	}
	for _, t := range f.targets {
		for _, c := range p.Cells {
			if c.Extra[wire.FactorTarget] == t.addr && c.Extra[factor.Cluster] == t.chosen {
				t.knownBytes += float64(f.builds()) * float64(p.KnownBytes(c))
			}
		}
		if err := t.fits(t.knownBytes, "--rate, --duration, --reps or --backlog"); err != nil {
			return err
		}
	}
	return nil
}

// space describes the room of the target for --dry-run.
func (t *target) space() string {
	text := "not watched"
	if t.room.Why != "" {
		text = fmt.Sprintf("room for %s, then the run stops: %s", results.FormatBytes(float64(t.room.Bytes)), t.room.Why)
	}
	if t.knownBytes > 0 {
		text = fmt.Sprintf("at least %s to write; %s", results.FormatBytes(t.knownBytes), text)
	}
	return text
}

// hadRoom fails if a run has ended, or has left a cell out, because its target had no room.
func hadRoom(run *results.Run) error {
	reasons := []string{run.Manifest.Reason}
	for _, a := range run.Manifest.Absent {
		reasons = append(reasons, a.Why)
	}
	for _, reason := range reasons {
		if why := running.StopIn(reason); why != "" {
			return fmt.Errorf("%s with --max-bytes, --duration or --reps (what was measured is in %s)", why, run.Dir)
		}
	}
	return nil
}
