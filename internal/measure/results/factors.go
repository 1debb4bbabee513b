package results

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/measure/factor"
)

// varyingFactors names the factors in which any cell differs from the first.
func varyingFactors(cells []Cell) []string {
	if len(cells) == 0 {
		return nil
	}
	varies := map[string]bool{}
	var names []string
	for _, c := range cells {
		for _, f := range c.Factors() {
			names = appendNew(names, f.Name)
		}
		for _, f := range differing(cells[0], c) {
			varies[f] = true
		}
	}
	return slices.DeleteFunc(names, func(f string) bool {
		return !varies[f]
	})
}

// VaryingFactors names the factors with more than one level, in the order of the matrix.
func (r *Run) VaryingFactors() []string {
	return varyingFactors(r.Manifest.Cells)
}

// Level is the cell's level of a factor as text, also of one that it does not name; "" when there is no such factor.
func (c Cell) Level(name string) string {
	for _, f := range c.Factors() {
		if f.Name == name {
			return f.Level
		}
	}
	f := factor.Named(name)
	if f.Implied != nil {
		return f.Implied(c.Level)
	}
	return f.Unnamed()
}

// differingLevels names the factors in which two cells differ.
func differingLevels(a, b Cell) []string {
	var out []string
	for _, f := range append(a.Factors(), b.Factors()...) {
		if !slices.Contains(out, f.Name) && a.Level(f.Name) != b.Level(f.Name) {
			out = append(out, f.Name)
		}
	}
	return out
}

// differing is like differingLevels, but with one producer for each connection the two are the same factor.
func differing(a, b Cell) []string {
	out := differingLevels(a, b)
	oneEach := func(c Cell) bool {
		return c.Level("connections") == c.Level("producers")
	}
	if slices.Contains(out, "connections") && oneEach(a) && oneEach(b) {
		out = slices.DeleteFunc(out, func(f string) bool {
			return f == "producers"
		})
	}
	return out
}

// where lists the cell's levels of the varying factors but one: "flush sync, topics 256".
func where(c Cell, varying []string, except string) string {
	var parts []string
	for _, f := range varying {
		if f != except && c.Level(f) != "" {
			parts = append(parts, f+" "+c.Level(f))
		}
	}
	return strings.Join(parts, ", ")
}

// Factors in Cell.Extra that the judgement of a result depends on.
const (
	FactorLinger    = "linger"     // how long a client waits for more messages to send together
	FactorLinkDelay = "link_delay" // the round trip between replicas
	FactorLinkRate  = "link_rate"  // bytes a second on the link of each replica
	FactorRetain    = "retain"     // bytes of messages that a node keeps
	FactorAutoBatch = "auto_batch" // true, false; see [Cell.AutoBatch]
)

// AutoBatch reports whether package client batches messages. By default it does where a producer has several in flight.
func (c Cell) AutoBatch() bool {
	if level := c.Extra[FactorAutoBatch]; level != "" {
		return level == "true"
	}
	return c.Window > 1
}

// Duration returns the level of a factor that is a time, 0 if the cell lacks it.
func (c Cell) Duration(factor string) time.Duration {
	d, _ := time.ParseDuration(c.Extra[factor]) // a plan with another text is rejected
	return d
}

// Bytes returns the level of a factor that is a size, 0 if the cell lacks it.
func (c Cell) Bytes(factor string) int64 {
	n, _ := ParseSize(c.Extra[factor]) // a plan with another text is rejected
	return n
}

// Linked reports whether the replicas of a cell have an emulated network between them.
func (c Cell) Linked() bool {
	return c.Extra[FactorLinkDelay] != "" || c.Extra[FactorLinkRate] != ""
}

// With returns the cell with these extra factors set. An empty level removes its factor.
func (c Cell) With(levels map[string]string) Cell {
	if len(levels) == 0 {
		return c
	}
	extra := map[string]string{}
	maps.Copy(extra, c.Extra)
	maps.Copy(extra, levels)
	maps.DeleteFunc(extra, func(_, level string) bool { return level == "" })
	c.Extra = extra
	return c
}

// Masters returns the number of logs that share the load of a cell.
func (c Cell) Masters() int {
	n, _ := strconv.Atoi(c.Extra["masters"]) // a plan with another text is rejected
	return max(1, n)
}
