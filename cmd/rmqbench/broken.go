package main

import (
	"fmt"
	"slices"

	"rmq/internal/bench/sweep"
	"rmq/internal/measure/results"
)

// noneBroken fails if a measurement of the runs is broken, and names the first.
func noneBroken(runs ...*results.Run) error {
	var broken []string
	for _, run := range runs {
		broken = append(broken, brokenParts(run)...)
	}
	if len(broken) == 0 {
		return nil
	}
	return &exitError{exitUndecided, fmt.Errorf("%s: %d, the first in %s", sweep.Broken, len(broken), broken[0])}
}

// brokenParts describes each broken measurement of a run.
func brokenParts(run *results.Run) (lines []string) {
	for _, a := range run.Manifest.Absent {
		if a.Failed {
			lines = append(lines, a.Why)
		}
	}
	for _, c := range run.Cells {
		if len(c.Reps) > 0 && run.Manifest.IsAbsent(c.Cell) {
			lines = append(lines, c.Cell.ID()+": its system failed during the run")
		}
		for rep, part := range c.Measurements {
			failed := part.FailedGates()
			i := slices.IndexFunc(failed, func(g results.Gate) bool { return g.Breaks })
			if i < 0 {
				continue
			}
			line := fmt.Sprintf("%s, round %d: %s: %s", c.Cell.ID(), rep.Block+1, failed[i].Title(), failed[i].Value)
			if note := failed[i].Note; note != "" {
				line += "; " + note
			}
			lines = append(lines, line)
		}
	}
	return lines
}
