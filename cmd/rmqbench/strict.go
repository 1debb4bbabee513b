package main

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"rmq/internal/measure/results"
)

// strictFlag adds --strict, which takes all gates without a value and some with one.
func strictFlag(fl *pflag.FlagSet, gates *[]string, what string) {
	help := what + "; =CHECK,... selects some `checks`: " + strings.Join(results.GateNames(), ", ")
	fl.StringSliceVar(gates, "strict", nil, help)
	fl.Lookup("strict").NoOptDefVal = allGates
}

// allGates is the value of a --strict that names no gate.
const allGates = "all"

// strictly makes the named gates invalidate the measurements that fail them. It does nothing without --strict.
func strictly(run *results.Run, gates []string) error {
	switch {
	case gates == nil:
		return nil
	case len(gates) == 1 && gates[0] == allGates:
		gates = nil
	}
	if err := run.Strict(gates...); err != nil {
		return usage("--strict: %v", err)
	}
	return nil
}

// undisturbed fails if a measurement failed one of the gates that --strict names.
func undisturbed(run *results.Run, gates []string) error {
	if err := strictly(run, gates); err != nil {
		return err
	}

	failed := map[string]bool{}
	n := 0
	for _, s := range run.Summarize().Cells {
		n += s.Reps - s.Valid
		for _, g := range s.Failed {
			if g.Breaks {
				failed[g.Slug()] = true
			}
		}
	}
	if n == 0 {
		return nil
	}

	// Go by GateNames, not by the map, so that the message has a fixed order.
	var names []string
	for _, name := range results.GateNames() {
		if failed[name] {
			names = append(names, name)
		}
	}
	err := fmt.Errorf("--strict: %d measurements failed %s", n, strings.Join(names, ", "))
	return &exitError{exitUndecided, err}
}
