package resultstest

import (
	"maps"
	"slices"

	"rmq/internal/measure/results"
)

// WriteTrials writes a run of the tool of m, which measures only faults, with the trials of each driver on one node.
func WriteTrials(dir string, m results.Manifest, flush string, trials map[string][]results.Fault) error {
	kind := results.FaultKill
	if m.Tool == results.ToolPowerCut {
		kind = results.FaultPowerCut
	}
	var cells []results.Cell
	for _, driver := range slices.Sorted(maps.Keys(trials)) {
		c := Matrix([]string{flush}, []int{1}, []int{64})[0].With(map[string]string{results.FactorFault: kind})
		c.Driver = driver
		c.Rate = "100"
		cells = append(cells, c)
	}
	st, err := Write(dir, Options{Cells: cells, Reps: len(trials[cells[0].Driver]), Edit: func(r *results.Rep) {
		r.Closed = nil
		r.Open.Fault = &trials[r.Cell.Driver][r.Block]
		r.Open.Fault.Kind = kind
		r.Open.Target = &results.Target{Name: r.Cell.Driver}
	}})
	if err != nil {
		return err
	}
	written, err := st.Manifest()
	if err != nil {
		return err
	}
	written.Tool = m.Tool
	written.Seed = m.Seed
	written.Command = m.Command
	return st.WriteManifest(written)
}
