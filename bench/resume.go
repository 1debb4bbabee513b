package bench

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmq/internal/host"
	"rmq/results"
)

// resumed returns the run that the plan goes on with, nil if there is none. The plan takes its id.
func (p *Plan) resumed() (*results.Run, error) {
	if !p.Resume {
		return nil, nil
	}
	st, err := results.Open(p.OutDir)
	if errors.Is(err, results.ErrNoRun) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	run, err := st.Load()
	if err != nil {
		return nil, err
	}
	if differs := p.differsFrom(run.Manifest); differs != "" {
		return nil, usagef("--resume: the run in %s has %s: repeat its command, or choose another --out", p.OutDir, differs)
	}
	p.RunID = run.Manifest.RunID
	return run, nil
}

// differsFrom describes what an earlier run has that the plan has not; "" if they are the same.
func (p *Plan) differsFrom(m *results.Manifest) string {
	names := slices.Concat(slices.Sorted(maps.Keys(m.Config)), slices.Sorted(maps.Keys(p.Config)))
	for _, name := range names {
		if m.Config[name] != p.Config[name] {
			return fmt.Sprintf("--%s=%q", name, m.Config[name])
		}
	}
	sameCell := func(a, b results.Cell) bool { return a.ID() == b.ID() }
	switch {
	case !slices.EqualFunc(m.Cells, p.Cells, sameCell) || m.Reps != p.Reps:
		return "another matrix"
	case m.Version != p.Version && !m.Complete:
		return "figures of version " + m.Version + ", which must not mix with those of " + p.Version
	}
	return ""
}

// takeOver adopts the environment and the probe of a resumed run, and removes the stores that a kill has left.
func (r *matrixRun) takeOver() error {
	if r.earlier == nil {
		return nil
	}
	r.env = r.earlier.Env
	r.probe = r.earlier.Probe
	dir := r.p.dataDir()
	left, err := os.ReadDir(dir)
	for _, e := range left {
		if strings.HasPrefix(e.Name(), r.p.RunID+"-") && !r.keptEarlier(e.Name()) {
			err = errors.Join(err, host.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(err, r.store.WriteManifest(r.manifest))
}

// keptEarlier reports whether a directory has a store that the user wants to keep, of a repetition that is whole.
func (r *matrixRun) keptEarlier(name string) bool {
	for _, c := range r.earlier.Cells {
		for _, rep := range c.Reps {
			if r.p.Keep && c.Has(rep.Block) && strings.HasPrefix(name, r.repDir(rep)) {
				return true
			}
		}
	}
	return false
}

// measuredEarlier reports whether a resumed run has the repetition of cell i in a block, and counts it as done if so.
func (r *matrixRun) measuredEarlier(i, block int) bool {
	if r.earlier == nil || !r.earlier.Cells[i].Has(block) {
		return false
	}
	c := r.p.Cells[i]
	for _, rep := range r.earlier.Cells[i].Reps {
		if rep.Block == block && rep.Closed != nil {
			r.fullSpeed(c, rep.Closed.RatePerS())
		}
	}
	r.step++
	r.total -= r.p.estimateRep(c)
	return true
}
