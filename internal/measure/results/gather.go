package results

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
)

// factorRun distinguishes equal cells of different experiments. Its level is the directory of the later one.
const factorRun = "run"

type gathered struct {
	*Run
	sources map[string]string // the directories of its repetitions, by RepPath
}

// Gather returns a store, only for reading, that presents one or more runs below dir as a single run. It copies no files.
// A cell that several runs have with the same settings and different seeds gets the rounds of all.
// A repetition without a schema version has no files, and so no histograms and no series.
func Gather(dir string, runs ...*Run) *Store {
	m := *runs[0].Manifest
	m.Cells = nil
	m.Order = nil
	m.Absent = nil
	m.Searches = nil
	m.Floors = nil
	m.Notes = nil
	m.BudgetS = 0
	all := &Run{Dir: dir, Manifest: &m}
	s := &Store{dir: dir, gathered: &gathered{all, map[string]string{}}}

	origins := map[string]*Manifest{} // by cell
	for _, run := range runs {
		all.Env = cmp.Or(all.Env, run.Env)
		m.include(run.Manifest)
		m.Searches = append(m.Searches, run.Manifest.Searches...)
		for _, c := range run.Cells {
			cell := c.Cell
			if first := origins[cell.ID()]; first != nil && !run.Manifest.repeats(first) {
				name, _ := filepath.Rel(dir, run.Dir) // it is below dir
				cell = cell.With(map[string]string{factorRun: name})
			}
			origins[cell.ID()] = run.Manifest
			s.addRounds(cell, run.Dir, c.Reps)
			for _, floor := range run.Manifest.Floors {
				if slices.Contains(floor.Cells, c.Cell.ID()) {
					floor.Cells = []string{cell.ID()} // it may have another ID now
					m.Floors = append(m.Floors, floor)
				}
			}
		}
	}
	m.Reps = len(m.Order)
	return s
}

// include adds the state and the remarks of a part. One incomplete part makes the whole incomplete, and the first reason stays.
func (m *Manifest) include(part *Manifest) {
	m.Complete = m.Complete && part.Complete
	m.Reason = cmp.Or(m.Reason, part.Reason)
	m.Notes = appendNew(m.Notes, part.Notes...)
	for _, a := range part.Absent {
		if !m.IsAbsent(a.Cell) {
			m.Absent = append(m.Absent, a)
		}
	}
	if part.Ended.After(m.Ended) {
		m.Ended = part.Ended
	}
}

// repeats reports whether a run has further rounds of another, as in a sweep.
func (m *Manifest) repeats(other *Manifest) bool {
	settings := func(m *Manifest) map[string]string {
		config := maps.Clone(m.Config)
		delete(config, "seed")
		return config
	}
	return m.Seed != other.Seed && m.Version == other.Version && maps.Equal(settings(m), settings(other))
}

// addRounds appends repetitions of the run in dir to a cell of the gathered run.
func (s *Store) addRounds(cell Cell, dir string, reps []*Rep) {
	all := s.gathered
	m := all.Manifest
	id := cell.ID()
	i := slices.IndexFunc(m.Cells, func(c Cell) bool { return c.ID() == id })
	if i < 0 {
		i = len(m.Cells)
		m.Cells = append(m.Cells, cell)
		all.Cells = append(all.Cells, &CellRuns{Cell: cell})
	}

	first := 0
	if earlier := all.Cells[i].Reps; len(earlier) > 0 {
		first = earlier[len(earlier)-1].Block + 1
	}
	for _, rep := range reps {
		moved := *rep
		moved.Cell = cell
		moved.Block += first
		if rep.Schema != 0 {
			all.sources[RepPath(cell, moved.Block)] = filepath.Join(dir, RepPath(rep.Cell, rep.Block))
		}
		for len(m.Order) <= moved.Block {
			m.Order = append(m.Order, nil)
		}
		m.Order[moved.Block] = append(m.Order[moved.Block], i)
		all.Cells[i].Reps = append(all.Cells[i].Reps, &moved)
	}
}
