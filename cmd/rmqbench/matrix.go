package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/brokerkeys"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
)

// text returns a flag, or the levels of a factor, as typed.
func (f *runFlags) text(name string) string {
	x := factor.Named(name)
	text := f.all.Lookup(x.Flag()).Value.String()
	if x.Switch != "" {
		return map[string]string{"true": x.Switch}[text]
	}
	return text
}

// given implements [factor.Given].
func (f *runFlags) given(name string) bool {
	inFile := f.workload != "" && slices.Contains([]string{"producers", "size", "queues"}, name)
	return inFile || f.all.Changed(factor.Named(name).Flag())
}

// choice returns a factor with its levels.
func (f *runFlags) choice(name string) (c factor.Choice, err error) {
	c.Factor = factor.Named(name)
	text := f.text(name)
	if name == results.FactorLinger && f.draft.Search > 0 && !f.given(name) {
		text = c.Neutral // the search tries the others
	}
	c.Levels, err = c.Factor.Levels(text)
	if (name == results.FactorDir || name == results.FactorBroker) && len(c.Levels) == 1 {
		c.Levels = nil // it is that of the whole run, and cells keep their IDs
	}
	return c, err
}

// varied reports whether a factor has another level than its default.
func (f *runFlags) varied(name string) bool {
	c, _ := f.choice(name) // matrix reports the error
	return f.text(name) != c.Default && len(c.Varied()) > 0
}

// matrix returns every combination of the levels.
func (f *runFlags) matrix() ([]factor.Levels, error) {
	var choices []factor.Choice
	for _, x := range factor.Table {
		c, err := f.choice(x.Name)
		if err != nil {
			return nil, err
		}
		choices = append(choices, c)
	}
	keys, err := f.keys()
	if err != nil {
		return nil, err
	}
	return factor.Matrix(append(choices, keys...), f.given)
}

// keys returns the factors of --set.
func (f *runFlags) keys() (keys []factor.Choice, _ error) {
	for _, text := range f.set {
		key, values, _ := strings.Cut(text, "=")
		x := factor.OfKey(strings.TrimSpace(key))
		levels, err := x.Levels(values)
		switch {
		case err != nil:
			return nil, err
		case x.Key == "" || len(levels) == 0:
			return nil, fmt.Errorf("--set %s is not KEY=VALUES: use one such as flushIntervalCommitLog=10,500", text)
		case slices.ContainsFunc(keys, func(c factor.Choice) bool { return c.Key == x.Key }):
			return nil, fmt.Errorf("--set %s is given twice: list its values with commas", x.Key)
		case x.Key == factor.SegmentKey && f.all.Changed("segment"):
			return nil, fmt.Errorf("--set %s with --segment: use one of them", x.Key)
		}
		keys = append(keys, factor.Choice{Factor: x, Levels: levels})
	}
	return keys, nil
}

// cells returns the matrix as results have it.
func (f *runFlags) cells() (cells []results.Cell, _ error) {
	matrix, err := f.matrix()
	if err != nil {
		return nil, &exitError{exitUsage, err}
	}
	encodes := f.encodes()
	for _, levels := range matrix {
		if levels["driver"] == factor.Ours && encodes {
			levels["driver"] = factor.Wire
		}
		cells = append(cells, cellOf(levels))
	}
	keys, _ := f.keys() // matrix has checked them
	for _, k := range keys {
		if err := brokerkeys.Check(k.Key, cells, f.brokerKeys); err != nil {
			return nil, &exitError{exitUsage, err}
		}
	}
	return cells, nil
}

// cellOf moves parsed levels into a cell.
func cellOf(levels factor.Levels) results.Cell {
	take := func(name string) string {
		defer delete(levels, name)
		return levels[name]
	}
	number := func(name string) int {
		n, _ := results.ParseSize(take(name))
		return int(n)
	}
	size := levels["size"]
	outline := factor.Outline(func(name string) string { return levels[name] })
	c := results.Cell{
		Driver: take("driver"), Flush: take("flush"), Repl: take("repl"), Write: take("write"),
		Topics: number("topics"), Queues: number("queues"), SizeBytes: number("size"),
		Producers: number("producers"), Window: number("window"), Consumers: number("consumers"),
		Rate: take("rate"), Arrival: take("arrival"), Keys: take("keys"),
	}
	if shape.IsCompound(size) {
		c.Sizes = size
		c.SizeBytes = outline.MeanSize
	}
	c.Entropy, _ = strconv.ParseFloat(take("entropy"), 64)
	return c.With(levels)
}

// encodes reports whether a flag needs requests that package client does not make, so that rmqbench must encode them.
func (f *runFlags) encodes() bool {
	return f.varied("batch") || f.varied("header")
}

// imply sets the levels that follow from other flags.
func (f *runFlags) imply() {
	for _, x := range factor.Table {
		if x.Consumes && f.varied(x.Name) && !f.varied("consumers") {
			f.preset("consumers", "1")
		}
	}

	if f.given(factor.Replay) {
		f.preset("topics", "1") // the trace would make equal cells of those of --quick
	}

	topics, _ := f.choice("topics") // matrix reports the error
	many := func(level string) bool {
		n, _ := factor.Int(level)
		return n > harness.MaxTopics
	}
	if f.text("topic_kind") == "" && f.text("driver") == "" && slices.ContainsFunc(topics.Levels, many) {
		// Each ordinary topic leaves a file and two directories: a million take longer to write and remove than all
		// measurements.
		f.preset("topic-kind", harness.TopicsLite)
		f.notes = append(f.notes, fmt.Sprintf("more than %d topics: all are lite topics on a broker; "+
			"--topic-kind=ordinary measures the others", harness.MaxTopics))
	}
}

// chooseDriver picks one driver for the whole matrix if none was named: wire as soon as one of its cells is replicated
// or needs a broker.
func (f *runFlags) chooseDriver() {
	if f.text("driver") != "" {
		// --resume compares the text of the flag, and --against passes it to a release that may not accept the name rmq.
		if drivers, _ := list("driver", f.text("driver")); slices.Contains(drivers, factor.Ours) { // cells reports the error
			_ = f.all.Lookup("driver").Value.Set(strings.Join(drivers, ",")) // it takes any text
		}
		return
	}
	driver := factor.Embedded
	if f.wantsTLS() || f.text("broker") != "" || f.draft.Base.Kill || f.acrossHosts() || f.varied("repl") || f.varied("target") {
		f.preset("driver", factor.Wire)
		return // a matrix could not be made yet: the modes are not known
	}
	matrix, _ := f.matrix() // cells reports the error
	for _, levels := range matrix {
		for name, level := range levels {
			// Consumers are those of a broker, unless the engine was asked for.
			if factor.Named(name).Check(level, factor.Engine) != nil || name == "consumers" && level != "0" {
				driver = factor.Wire
			}
		}
	}
	f.preset("driver", driver)
}

// leftOut returns a note for each driver that has no counterpart for some of the given flags.
func (f *runFlags) leftOut(drivers []string) (notes []string) {
	for _, d := range drivers {
		var names []string
		for _, x := range factor.Table {
			if x.Ignores != nil && x.Ignores(d) && f.varied(x.Name) {
				names = append(names, "--"+x.Flag())
			}
		}
		if factor.NoSegments.Of(d) && f.all.Changed("segment") {
			names = append(names, "--segment")
		}
		if len(names) > 0 {
			notes = append(notes, fmt.Sprintf("--driver=%s has no %s", d, strings.Join(names, ", ")))
		}
	}
	return notes
}

// dirs returns the directories of --dir; one empty name without any.
func (f *runFlags) dirs() []string {
	if dirs, _ := factor.Named(results.FactorDir).Levels(f.text(results.FactorDir)); len(dirs) > 0 { // matrix reports the error
		return dirs
	}
	return []string{""}
}
