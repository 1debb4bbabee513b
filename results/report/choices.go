package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmq/replication/modes"
	"rmq/results"
)

// choice is the answer that most readers come for: a failure that acknowledged messages must survive, the fastest
// setting that promises it, and the cost of that setting.
type choice struct {
	Survives  string // "" where it is the same as in the choice above
	Take      string // the setting
	FailsOver string // how the service goes on when a node is dead
	Rate      string
	Share     string // of the rate of the fastest setting
}

// survival is a failure, with the classes whose acknowledged messages survive it.
type survival struct {
	what    string
	classes []results.Class
}

// survived lists the failures that acknowledged messages can survive, the most demanding first.
var survived = []survival{
	{"any single failure", []results.Class{results.ClassD3s, results.ClassD3f, results.ClassD5}},
	{"one dead node", []results.Class{results.ClassD3, results.ClassD4}},
	{"a power cut", []results.Class{results.ClassD1, results.ClassD1L}},
	{"a killed process", []results.Class{results.ClassD1a, results.ClassD2}},
}

// nearTie is the share of the best rate from which on a second setting is named, too.
const nearTie = 0.9

// mode is a flush and a replication mode, with its rates at all settings of the other factors.
type mode struct {
	take  string // its name
	repl  string
	class results.Class
	rates []float64
	mean  float64 // geometric, of rates
}

// byItself marks a mode that needs no operator when a node is dead.
const byItself = "by itself"

// failsOver returns how the service goes on when a node is dead.
func (m *mode) failsOver() string {
	switch {
	case modes.Named(m.repl).Elects:
		return byItself
	case !modes.Named(m.repl).HasSlaves():
		return "no"
	}
	return "by hand"
}

// modes returns the modes that were measured at the most settings of the other factors. The means of the rest would
// not be comparable.
func (r *Renderer) modes() []*mode {
	var out []*mode
	known := map[[2]string]*mode{}
	for _, v := range r.cells {
		// A recommendation needs a usable rate, a class that the target has confirmed, and stored messages.
		if !v.ran() || !v.usable() {
			continue
		}
		if v.any().Claimed || !v.Cell.Stores() {
			continue
		}

		key := [2]string{v.Cell.Flush, v.Cell.Repl}
		m := known[key]
		if m == nil {
			m = &mode{
				take:  phrase("flush", v.Cell.Flush),
				repl:  v.Cell.Repl,
				class: v.any().Class,
			}
			if slices.Contains(r.varying, "repl") {
				m.take += ", " + strings.TrimSuffix(phrase("repl", v.Cell.Repl), ", 3 nodes")
			}
			known[key] = m
			out = append(out, m)
		}
		m.rates = append(m.rates, v.rate().Median)
	}

	most := 0
	for _, m := range out {
		most = max(most, len(m.rates))
	}
	out = slices.DeleteFunc(out, func(m *mode) bool {
		return len(m.rates) < most
	})
	for _, m := range out {
		m.mean = results.GeometricMean(m.rates)
	}
	return out
}

// choices returns the best settings for each failure to survive. It returns none for a run of one flush and
// replication mode, and for one that compares systems.
func (r *Renderer) choices() []choice {
	modes := r.modes()
	if len(modes) < 2 || r.comparesSystems() {
		return nil
	}

	slices.SortStableFunc(modes, func(a, b *mode) int {
		return cmp.Compare(b.mean, a.mean)
	})
	fastest := modes[0].mean
	var out []choice
	var best [4]float64 // the rate of the fastest mode for each entry of survived
	for i, s := range survived {
		automatic := false // a mode that was named for s fails over by itself
		for _, m := range modes {
			// Messages that survive are of little use while no node serves them, so the fastest setting that fails over
			// by itself is named too.
			firstAutomatic := !automatic && m.failsOver() == byItself
			worth := m.mean >= nearTie*best[i] || firstAutomatic
			if !slices.Contains(s.classes, m.class) || !worth {
				continue
			}
			automatic = automatic || m.failsOver() == byItself

			if best[i] == 0 {
				best[i] = m.mean
				// Leave out a setting if one that survives more is as fast. The first entry of survived includes all
				// others, and all include the last. But surviving a dead node does not include surviving a power cut,
				// or the other way round.
				beatenByFirst := best[0] >= m.mean && i > 0
				beatenAsLast := i == len(best)-1 && slices.Max(best[:i]) >= m.mean
				if beatenByFirst || beatenAsLast {
					break
				}
				out = append(out, choice{Survives: s.what})
			} else {
				out = append(out, choice{})
			}

			c := &out[len(out)-1]
			c.Take = m.take
			c.FailsOver = m.failsOver()
			c.Rate = rateRange(m.rates)
			c.Share = fmt.Sprintf("%.0f %%", 100*m.mean/fastest)
		}
	}
	return out
}

// rateRange prints the least and the largest rate, with a unit that they share only once.
func rateRange(rates []float64) string {
	lo := results.FormatCount(slices.Min(rates))
	hi := results.FormatCount(slices.Max(rates))
	if lo == hi {
		return lo
	}
	n := strings.LastIndexByte(lo, ' ')
	if n > 0 && strings.HasSuffix(hi, lo[n:]) {
		lo = lo[:n] // "37.9 .. 42.3 k"
	}
	return lo + " .. " + hi
}

// choiceTable returns the table above the matrix.
func (r *Renderer) choiceTable() *table {
	t := &table{class: "choices", bare: true}
	for _, c := range r.choices() {
		row := t.row()
		row.left("To survive", c.Survives)
		row.left("take", c.Take)
		row.left("msg/s", c.Rate)
		row.left("of best", c.Share)

		line := fmt.Sprintf("%s, %s msg/s, %s of the fastest", c.Take, c.Rate, c.Share)
		if c.Survives != "" {
			line = "To survive " + c.Survives + ": " + line
		}
		if slices.Contains(r.varying, "repl") {
			row.left("fails over", c.FailsOver)
			line += "; fails over: " + c.FailsOver
		}
		t.narrow = append(t.narrow, line+".")
	}
	return t
}
