// Package resultdir opens the directory of any command of rmqbench as a run.
//
// open.go finds the results in a directory, and trials.go turns the files of powercut and failover into runs.
package resultdir

import (
	"errors"
	"os"
	"path/filepath"

	"rmq/cmd/rmqbench/internal/outage"
	"rmq/internal/measure/results"
)

// kinds has the file that marks each kind of directory. A directory with several counts as the first.
var kinds = []struct {
	file string
	read func(dir string) ([]*results.Run, error)
}{
	{results.ManifestFile, readRun},
	{results.FailoverFile, readFailover},
	{outage.File, readOutages},
	{results.PowerCutFile, readPowerCuts},
}

// depth reaches the points of a sweep that is a step of make report.
const depth = 2

// Has reports whether dir has an entry of that name.
func Has(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// Open opens the results in dir or, if it has none, those of its subdirectories. Without any it returns [results.ErrNoRun].
func Open(dir string) (*results.Store, error) {
	st, noRun := results.Open(dir)
	info, err := os.Stat(dir)
	if !errors.Is(noRun, results.ErrNoRun) || err != nil || !info.IsDir() {
		return st, noRun
	}
	runs, err := find(dir, depth)
	if err != nil {
		return nil, err
	}
	if len(runs) == 0 {
		return nil, noRun
	}
	return results.Gather(dir, runs...), nil
}

// find returns the runs in dir, or up to so many levels below it.
func find(dir string, levels int) (runs []*results.Run, _ error) {
	for _, kind := range kinds {
		if Has(dir, kind.file) {
			return kind.read(dir)
		}
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if levels == 0 || !e.IsDir() {
			continue
		}
		below, err := find(filepath.Join(dir, e.Name()), levels-1)
		if err != nil {
			return nil, err
		}
		runs = append(runs, below...)
	}
	return runs, nil
}

func readRun(dir string) ([]*results.Run, error) {
	run, err := results.ReadRun(dir)
	return []*results.Run{run}, err
}
