package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// splitBy divides a run as --by says. Factor and levels may be written as for run. With two levels, b has the first and
// a the second, and other cells are left out. A factor that has only two needs none: b has the later one.
func splitBy(run *results.Run, by string) (b, a *results.Run, err error) {
	name, text, named := strings.Cut(strings.TrimPrefix(by, "set="), "=")
	f := factor.Named(name)
	varying := run.VaryingFactors()
	if key := factor.OfKey(name); slices.Contains(varying, key.Name) {
		f = key
	}
	var has, shown []string
	for _, c := range run.Manifest.Cells {
		if level := c.Level(f.Name); !slices.Contains(has, level) {
			has = append(has, level)
			shown = append(shown, cmp.Or(level, f.Neutral))
		}
	}
	if len(has) < 2 {
		return nil, nil, fmt.Errorf("--by=%s: the run does not vary %s; it varies %s", by, name, cmp.Or(strings.Join(varying, ", "), "nothing"))
	}

	if !named && !slices.Contains(has, "") {
		if len(has) > 2 {
			return nil, nil, fmt.Errorf("--by=%s has %d levels: name B and A, such as --by=%[1]s=%[3]s,%s", name, len(has), shown[1], shown[0])
		}
		text = has[1]
	}

	levels := []string{text}
	if !slices.Contains(has, text) {
		levels = strings.SplitN(text, ",", 2)
	}
	for i, level := range levels {
		if slices.Contains(has, level) {
			continue
		}
		parsed, err := f.Parse(strings.TrimSpace(level))
		at := slices.Index(shown, parsed)
		if err != nil || at < 0 {
			return nil, nil, fmt.Errorf("--by: cells with and without %s=%s are needed: use one or two of %s", name, level, strings.Join(shown, ", "))
		}
		levels[i] = has[at]
	}
	if len(levels) == 2 {
		run = run.Only(f.Name, levels...)
	}
	return run.Split(f.Name, levels[0])
}
