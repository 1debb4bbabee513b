package factor

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

const maxCells = 100_000

// Choice is a factor with the levels that a run measures.
type Choice struct {
	*Factor
	Levels []string
}

// Varied returns the levels that are not the default.
func (c Choice) Varied() []string {
	return slices.DeleteFunc(slices.Clone(c.Levels), c.IsDefault)
}

// Matrix returns every combination of the levels. The last factor turns fastest.
func Matrix(choices []Choice, given Given) (cells []Levels, err error) {
	cells = []Levels{{}}
	for _, c := range choices {
		if len(c.Levels) == 0 {
			continue
		}
		if i := slices.IndexFunc(c.Replaces, given); i >= 0 {
			return nil, fmt.Errorf("--%s with --%s: --%[1]s decides the messages and their times, leave --%[2]s out", c.Flag(), c.Replaces[i])
		}
		if cells, err = c.cross(cells, given); err != nil {
			return nil, err
		}
	}
	return cells, nil
}

// cross multiplies cells by the levels of one more factor.
func (c Choice) cross(cells []Levels, given Given) (out []Levels, _ error) {
	if len(cells)*len(c.Levels) > maxCells {
		return nil, fmt.Errorf("the matrix has more than %d cells: name fewer levels of --%s", maxCells, c.Flag())
	}
	applied := false
	for _, cell := range cells {
		if c.applies != nil && !c.applies(cell, given) {
			out = append(out, cell)
			continue
		}
		applied = true
		for _, level := range c.Levels {
			next := maps.Clone(cell)
			switch {
			case level == c.Neutral:
			case next[c.Name] != "" && level == c.Default && !given(c.Name): // a named load has set it
			case c.apply != nil:
				c.apply(next, level, given)
			default:
				next[c.Name] = level
			}
			out = append(out, next)
		}
	}
	if !applied && c.nowhere != "" && len(c.Varied()) > 0 {
		return nil, errors.New("--" + c.Flag() + " " + c.nowhere)
	}
	return out, nil
}
