package results

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// RunsDir has the power cuts that were added to the results in a directory, each a run.
const RunsDir = "runs"

// kinds has the file that marks each kind of directory. A directory with several counts as the first.
var kinds = []struct {
	file string
	read func(dir string) ([]*Run, error)
}{
	{ManifestFile, readWithAdded},
	{failoverFile, readFailover},
	{outagesFile, readOutages},
	{powerCutFile, readPowerCuts},
}

// OlderFiles have the trials of rmqbench failover and powercut up to 1.0.
var OlderFiles = []string{failoverFile, outagesFile, powerCutFile}

// depth reaches the points of a sweep that is a step of make report.
const depth = 2

// Has reports whether dir has an entry of that name.
func Has(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// Find opens the results of any command in dir or, if it has none, those of its subdirectories, as one run.
// Without any it returns [ErrNoRun].
func Find(dir string) (*Store, error) {
	st, noRun := Open(dir)
	if noRun == nil && !Has(dir, RunsDir) {
		return st, nil
	}
	info, err := os.Stat(dir)
	if noRun != nil && (!errors.Is(noRun, ErrNoRun) || err != nil || !info.IsDir()) {
		return nil, noRun
	}
	runs, err := find(dir, depth)
	switch {
	case err != nil:
		return nil, err
	case len(runs) == 0:
		return nil, noRun
	case noRun == nil && runs[0].Manifest.Tool != ToolPowerCut:
		return st, nil // a benchmark with power cuts beside it
	}
	return Gather(dir, runs...), nil
}

// find returns the runs in dir, or up to so many levels below it.
func find(dir string, levels int) (runs []*Run, _ error) {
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

// readWithAdded returns the run in dir. If that is of power cuts, the added ones belong to it.
func readWithAdded(dir string) ([]*Run, error) {
	run, err := ReadRun(dir)
	if err != nil || run.Manifest.Tool != ToolPowerCut {
		return []*Run{run}, err
	}
	return withAdded(dir, []*Run{run})
}

// PowerCutsIn returns the power cuts in dir, also beside a benchmark, as one run; nil if there are none.
func PowerCutsIn(dir string) (*Store, error) {
	var runs []*Run
	st, err := Open(dir)
	switch {
	case Has(dir, powerCutFile):
		runs, err = readPowerCuts(dir)
	case errors.Is(err, ErrNoRun):
		return nil, nil
	case err == nil && st.isOfPowerCuts():
		runs, err = readWithAdded(dir)
	case err == nil:
		runs, err = withAdded(dir, nil)
	}
	if err != nil || len(runs) == 0 {
		return nil, err
	}
	return Gather(dir, runs...), nil
}

func (s *Store) isOfPowerCuts() bool {
	m, err := s.Manifest()
	return err == nil && m.Tool == ToolPowerCut
}

// withAdded appends the power cuts in [RunsDir] to runs, oldest first. A cell that is measured again replaces the earlier
// one, unless only the seed differs: then it adds trials.
func withAdded(dir string, runs []*Run) ([]*Run, error) {
	entries, err := os.ReadDir(filepath.Join(dir, RunsDir))
	if errors.Is(err, os.ErrNotExist) {
		return runs, nil
	}
	for _, e := range entries {
		added, err := ReadRun(filepath.Join(dir, RunsDir, e.Name()))
		// The runs behind the rows of powercut.json have another tool.
		if errors.Is(err, ErrNoRun) || err == nil && added.Manifest.Tool != ToolPowerCut {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, earlier := range runs {
			earlier.giveWay(added)
		}
		if len(runs) > 0 {
			added.Manifest.Notes = append(added.Manifest.Notes, "added: "+strings.Join(added.Manifest.Command, " "))
		}
		runs = append(runs, added)
	}
	return runs, err
}

// giveWay drops the cells that a later run has measured again. Whether the whole is complete is then up to that run.
func (r *Run) giveWay(later *Run) {
	m := r.Manifest
	m.Complete = true
	m.Reason = ""
	replaced := func(c Cell) bool {
		return slices.ContainsFunc(later.Cells, func(again *CellRuns) bool { return len(again.Reps) > 0 && again.Cell.ID() == c.ID() })
	}
	m.Absent = slices.DeleteFunc(m.Absent, func(a Absent) bool { return replaced(a.Cell) })
	r.Cells = slices.DeleteFunc(r.Cells, func(c *CellRuns) bool { return replaced(c.Cell) && (len(c.Reps) == 0 || !later.Manifest.repeats(m)) })
}

// CutRate returns the default load of power cuts: 10 MiB/s, or a fast system would fill its drive before the cut.
func CutRate(sizeBytes int) string {
	return strconv.Itoa(max(1, 10<<20/max(sizeBytes, 1<<10)))
}
