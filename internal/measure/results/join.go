package results

import "fmt"

// Join makes one run at dir from the blocks of several, in the order given. Cells, seed, environment and probe come from
// the first. It reassembles a run that took turns with others, a block at a time.
func Join(dir string, parts []*Store) (*Store, error) {
	var out *Store
	var all *Manifest
	for _, part := range parts {
		run, err := part.Load()
		if err != nil {
			return nil, err
		}
		m := run.Manifest
		if out == nil {
			// The first part gives the manifest. Its blocks are added below, like those of every other part.
			first := *m
			all = &first
			all.Order = nil
			all.Reps = 0
			all.Floors = nil
			if out, err = Create(dir, all); err != nil {
				return nil, err
			}
			if run.Env != nil {
				if err := out.WriteEnv(run.Env); err != nil {
					return nil, err
				}
			}
			if run.Probe != nil {
				if err := out.WriteProbe(run.Probe); err != nil {
					return nil, err
				}
			}
		}

		if len(m.Cells) != len(all.Cells) {
			return nil, fmt.Errorf("%s has %d cells and %s has %d: only runs of one matrix can be joined",
				part.dir, len(m.Cells), parts[0].dir, len(all.Cells))
		}
		if err := out.adopt(part, run, len(all.Order)); err != nil {
			return nil, err
		}

		all.Order = append(all.Order, m.Order...)
		all.Reps += m.Reps
		all.Floors = append(all.Floors, m.Floors...)
		all.include(m)
	}

	if out == nil {
		return nil, fmt.Errorf("%s: %w", dir, ErrNoRun)
	}
	return out, out.WriteManifest(all)
}

// adopt copies the repetitions of a run, counting its blocks from first on.
func (s *Store) adopt(part *Store, run *Run, first int) error {
	for _, c := range run.Cells {
		for _, rep := range c.Reps {
			hists, err := part.Hists(c.Cell, rep.Block)
			if err != nil {
				return err
			}
			series, err := part.Series(c.Cell, rep.Block)
			if err != nil {
				return err
			}
			rep.Block += first
			if err := s.WriteRep(rep, hists, series); err != nil {
				return err
			}
		}
	}
	return nil
}
