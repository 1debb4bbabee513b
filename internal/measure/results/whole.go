package results

import "slices"

// Whole returns an interrupted run as if it had been planned with only the blocks that it finished. A complete run, and
// one that finished no block, are returned unchanged.
func (r *Run) Whole() *Run {
	if r.Manifest.Complete {
		return r
	}
	blocks := 0
	for blocks < len(r.Manifest.Order) && r.finished(blocks) {
		blocks++
	}
	if blocks == 0 {
		return r
	}

	// Change a copy: r stays the record of the interrupted run.
	m := *r.Manifest
	m.Complete = true
	m.Reason = ""
	m.Reps = blocks
	m.Order = m.Order[:blocks]

	whole := &Run{
		Dir:      r.Dir,
		Manifest: &m,
		Env:      r.Env,
		Probe:    r.Probe,
	}
	for _, c := range r.Cells {
		reps := slices.DeleteFunc(slices.Clone(c.Reps), func(rep *Rep) bool {
			return rep.Block >= blocks
		})
		whole.Cells = append(whole.Cells, &CellRuns{Cell: c.Cell, Reps: reps})
	}
	return whole
}

// Has reports whether a cell has a whole repetition in a block.
func (c *CellRuns) Has(block int) bool {
	return slices.ContainsFunc(c.Reps, func(rep *Rep) bool { return rep.Block == block && !rep.half() })
}

// finished reports whether a block has a whole repetition of every cell that is not absent.
func (r *Run) finished(block int) bool {
	for _, i := range r.Manifest.Order[block] {
		c := r.Cells[i]
		if !r.Manifest.IsAbsent(c.Cell) && !c.Has(block) {
			return false
		}
	}
	return true
}

// half reports whether the run ended between the two parts.
func (r *Rep) half() bool {
	return r.Open == nil && r.Cell.Rate != "max" && !r.ClosedOnly
}
