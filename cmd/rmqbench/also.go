package main

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"rmq/internal/measure/results"
)

// wholeRun lists the flags that are checked against one matrix, and so rule --also out.
var wholeRun = []string{"target", "hosts", "load-hosts", "against", "workload"}

// variants returns the flags of each matrix of the run: f itself, and then those of each --also.
func (f *runFlags) variants() ([]*runFlags, error) {
	all := []*runFlags{f}
	for _, text := range f.also {
		v, err := f.variant(text)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	return all, nil
}

// variant returns a copy of f in which the factors in text replace those of the command.
func (f *runFlags) variant(text string) (*runFlags, error) {
	fl := pflag.NewFlagSet("also", pflag.ContinueOnError)
	fl.SetOutput(io.Discard)
	declareFactors(fl)
	err := fl.Parse(strings.Fields(text))
	if err != nil || fl.NArg() > 0 || fl.NFlag() == 0 || fl.Changed("dir") || fl.Changed("linger") || fl.Changed("broker") {
		return nil, usage("--also=%q takes only flags that make a matrix, without --broker, --dir, --linger and --set: "+
			"use some such as '--repl=raft --size=100B'", text)
	}

	v := *f
	v.all = fl
	fl.VisitAll(func(own *pflag.Flag) {
		if outer := f.all.Lookup(own.Name); !own.Changed {
			v.preset(own.Name, outer.Value.String())
			own.Changed = outer.Changed
		}
	})
	fl.AddFlagSet(f.all)
	if i := slices.IndexFunc(wholeRun, fl.Changed); i >= 0 {
		return nil, usage("--also with --%s: measure each matrix in a run of its own", wholeRun[i])
	}
	v.imply()
	return &v, nil
}

// allCells returns the cells of all matrices. One that an earlier matrix has is not repeated.
func (f *runFlags) allCells() (all []results.Cell, _ error) {
	variants, err := f.variants()
	if err != nil {
		return nil, err
	}
	earlier := map[string]bool{}
	for _, v := range variants {
		cells, err := v.cells()
		if err != nil {
			return nil, err
		}
		cells = slices.DeleteFunc(cells, func(c results.Cell) bool { return earlier[c.ID()] })
		for _, c := range cells {
			earlier[c.ID()] = true
		}
		all = append(all, cells...)
	}
	return all, nil
}

// checkVariants checks the flags of each matrix, adds their notes, and returns the drivers of all.
func (f *runFlags) checkVariants() (all []string, _ error) {
	variants, err := f.variants()
	if err != nil {
		return nil, err
	}
	for _, v := range variants {
		drivers, err := list("driver", v.text("driver"))
		if err != nil {
			return nil, err
		}
		if err := v.checkLoadFlags(drivers); err != nil {
			return nil, err
		}
		f.notes = appendNew(f.notes, v.driverNotes(drivers))
		all = appendNew(all, drivers)
	}
	return all, nil
}

// appendNew appends the texts that all does not have.
func appendNew(all, texts []string) []string {
	for _, text := range texts {
		if !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	return all
}
