package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// subject is the first line of a report: what was measured, and under which load.
func (r *Renderer) subject() string {
	var targets, loads, sizes, rates []string
	for _, v := range r.cells {
		targets = appendNew(targets, targetKind(v.Cell))
		sizes = appendNew(sizes, v.Cell.Level("size"))
		rate, load := v.load()
		rates = appendNew(rates, rate)
		loads = appendNew(loads, load)
	}
	one := func(levels []string, noun string) string {
		if len(levels) == 1 {
			return levels[0]
		}
		return count(len(levels), noun)
	}
	return page.UpperFirst(strings.Join(targets, " and ")) + ": " +
		joined(", ", one(loads, "load"), one(sizes, "size"), one(rates, "rate"), r.sharedSettings())
}

// sharedSettings names what all of several cells have in common and a reader would not assume, beside the load.
func (r *Renderer) sharedSettings() string {
	if len(r.cells) < 2 {
		return "" // its setting has a line of its own
	}
	named := []string{"driver", "target", "producers", "window", "consumers", "size", "rate", "load", "connections", factor.Replay}
	var shared []string
	c := r.cells[0].Cell
	for _, f := range c.Factors() {
		x := factor.Named(f.Name)
		assumed := f.Level == "" || f.Level == "0" || f.Level == x.Default || f.Level == x.Neutral
		if !assumed && !slices.Contains(named, f.Name) && !slices.Contains(r.varying, f.Name) {
			shared = append(shared, f.Name)
		}
	}
	return levelWords(c, shared)
}

// question is the title of a page: "Throughput and latency of rmq by flush mode and replication mode".
func (r *Renderer) question() string {
	var systems, factors []string
	for _, v := range r.ran() {
		name := targetKind(v.Cell)
		if !v.ours() {
			name = v.target().Name
		}
		systems = appendNew(systems, strings.TrimSuffix(name, " brokers"))
	}
	nouns := map[string]string{"flush": "flush mode", "repl": "replication mode", "write": "write mode", "size": "message size", results.FactorBroker: "build"}
	for _, f := range r.without("driver", results.FactorFault) {
		factors = append(factors, cmp.Or(nouns[f], strings.ReplaceAll(strings.TrimPrefix(f, "set."), "_", " ")))
	}

	what := "Throughput and latency"
	if r.durability() != nil {
		what = "Speed and message loss"
	}
	what = joined(" of ", what, listed(systems, "system"))
	switch {
	case len(r.cells) == 1:
		return what + " with " + levelWords(r.cells[0].Cell, []string{"flush", "repl"})
	case len(systems) > 1:
		return what
	}
	return joined(" by ", what, listed(factors, "factor"))
}

// listed prints "a, b and c", or the number of a longer list.
func listed(names []string, noun string) string {
	switch last := len(names) - 1; {
	case last > 2:
		return count(len(names), noun)
	case last > 0:
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}

func targetKind(c results.Cell) string {
	target := c.Level("target")
	switch {
	case !c.Stores():
		return "the load generator alone"
	case !c.Networked() && factor.IsRMQ(c.Driver):
		return "rmq's engine in process"
	case !c.Networked():
		return "other log engines"
	case target != "" && target != "own":
		return "the brokers at " + target
	case factor.IsRMQ(c.Driver):
		return "rmq brokers"
	}
	return "other brokers"
}

// load describes the rate and the clients of a cell.
func (v *cellView) load() (rate, clients string) {
	c := v.Cell
	rate = "full speed"
	clients = loadText(c)
	if c.FixedRate() {
		rate = phrase("rate", c.Rate)
		clients = count(c.Producers, "producer") // a schedule has no window
	} else if replays(c) {
		rate = "the highest speed of a trace"
		clients = count(c.Producers, "producer")
	} else if c.Window > 1 {
		clients = fmt.Sprintf("%s × %d in flight", count(c.Producers, "producer"), c.Window)
	}
	if c.Consumers > 0 {
		clients += ", " + phrase("consumers", c.Level("consumers"))
	}
	return rate, clients
}

// rounds describes how the cells were measured: "4 to 9 rounds of 1 s, in turns of 100 ms".
func (r *Renderer) rounds() string {
	var rounds []int
	var turnsUS []float64
	shortestS := math.Inf(1)
	longestS := 0.0
	for _, v := range r.ran() {
		rounds = append(rounds, v.any().Reps)
		shortestS = min(shortestS, r.plannedS(v.Cell))
		longestS = max(longestS, r.longestS(v.Cell))
		if turnS := v.any().Counted()[0].Part(v.any().Part).TurnS; turnS > 0 {
			turnsUS = append(turnsUS, turnS*1e6)
		}
	}
	if len(rounds) == 0 {
		return "no rounds"
	}
	least, most := slices.Min(rounds), slices.Max(rounds)
	said := count(most, "round") + " of " + seconds(shortestS)
	if longestS > shortestS {
		said += " to " + seconds(longestS)
	}
	if least < most {
		said = fmt.Sprintf("%d to %s", least, said)
	}
	if len(turnsUS) > 0 {
		said += ", in turns of " + rangeText(turnsUS, usText)
	}
	return said
}

// plannedS returns the duration of a cell's rounds. A trace and stages have their own.
func (r *Renderer) plannedS(c results.Cell) float64 {
	if v := r.byID[c.ID()]; v != nil && v.Open != nil && v.Open.Counted()[0].Open.Load.Uneven {
		return math.Round(1000*v.Open.Counted()[0].Open.AskedS) / 1000
	}
	return r.run.Manifest.DurS
}

// longestS returns the duration of a cell's longest round. A run with a budget gives a slow target more time.
func (r *Renderer) longestS(c results.Cell) float64 {
	longest := r.plannedS(c)
	if v := r.byID[c.ID()]; v != nil && v.ran() && r.run.Manifest.BudgetS > 0 && !replays(c) {
		for _, rep := range v.any().Counted() {
			longest = max(longest, math.Floor(10*rep.Part(v.any().Part).AskedS)/10)
		}
	}
	return longest
}
