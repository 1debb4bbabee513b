package results

import (
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
)

// Effect is the change of a number by one step of one factor, all other factors equal.
type Effect struct {
	Factor   string `json:"factor"`
	From     string `json:"from"`
	To       string `json:"to"`
	Metric   Metric `json:"metric"`
	Where    string `json:"where"` // the levels of the other factors that vary; "" when none does
	Ratio    Ratio  `json:"ratio"`
	FromID   string `json:"from_id"`
	ToID     string `json:"to_id"`
	FromSide Class  `json:"from_class"`
	ToSide   Class  `json:"to_class"`
	// Cells counts the settings of the other factors in a main effect, and Least and Most are the
	// range of their ratios. All are zero for the effect at one setting.
	Cells int     `json:"cells,omitempty"`
	Least float64 `json:"least,omitempty"`
	Most  float64 `json:"most,omitempty"`

	logs byBlock // of the ratio, in which above one is better
}

// SameClass reports whether both sides promise the same. Where they do not, the ratio is a price,
// not a rank.
func (e *Effect) SameClass() bool { return e.FromSide == e.ToSide }

// Effects compares, within each block, every level of every factor with that factor's first level, and every
// replication mode with all modes before it, all other factors equal. Invalid repetitions take no part. Each verdict
// is that of [Run.Decide].
func (r *Run) Effects(s *Summary, m Metric, band float64) []*Effect {
	varying := varyingFactors(r.Manifest.Cells)
	var es []*Effect
	part := s.having(m)
	cells := make([]Cell, len(part))
	for i, c := range part {
		cells[i] = c.Cell
	}

	for _, step := range stepsBetween(cells, varying) {
		f := step.factor
		from, to := part[step.from], part[step.to]
		a, b := from.figures(m), to.figures(m)
		if a == nil || b == nil {
			continue
		}
		if m.Lower {
			a, b = b, a
		}
		es = append(es, &Effect{
			Factor:   f,
			From:     from.Cell.Level(f),
			To:       to.Cell.Level(f),
			Metric:   m,
			Where:    where(to.Cell, varying, f),
			Ratio:    r.decide(from, to, m, band).ratio(true),
			FromID:   from.ID,
			ToID:     to.ID,
			FromSide: from.Class,
			ToSide:   to.Class,
			logs:     logRatios(a, b),
		})
	}

	correct(es)
	return es
}

// step leads from one cell to another that differs in one factor; from and to are indexes.
type step struct {
	factor   string
	from, to int
}

// stepsBetween lists the steps whose effects a report judges.
func stepsBetween(cells []Cell, varying []string) []step {
	var steps []step
	for _, f := range varying {
		before := map[string][]int{} // earlier cells, by the levels of all other factors
		for to, c := range cells {
			key := otherLevels(c, f)
			from := before[key]
			before[key] = append(from, to)

			// Each step between replication modes has a price of its own. Other factors start from their first level.
			if f != "repl" {
				from = from[:min(1, len(from))]
			}
			for _, i := range from {
				steps = append(steps, step{factor: f, from: i, to: to})
			}
		}
	}
	return steps
}

// otherLevels returns a key that is equal for cells that differ at most in the factor except.
func otherLevels(c Cell, except string) string {
	var b strings.Builder
	for _, f := range c.Factors() {
		if f.Name != except && f.Level != "" && f.Level != factor.Named(f.Name).Unnamed() {
			b.WriteString(f.Name + "=" + f.Level + "\x00")
		}
	}
	return b.String()
}

// MainEffects condenses effects to one for each step of each factor within each pair of durability classes. That
// effect is the mean log-ratio over the settings of the other factors, block by block, over the blocks that all of
// them have.
func MainEffects(es []*Effect) []*Effect {
	es = slices.DeleteFunc(slices.Clone(es), func(e *Effect) bool { return e.Ratio.Value == 0 })
	key := func(e *Effect) [6]any { return [...]any{e.Factor, e.From, e.To, e.Metric.Name, e.FromSide, e.ToSide} }

	var out []*Effect
	for _, group := range groupBy(es, key) {
		// Copy it: the correction below must not change the caller's effect.
		m := new(*es[group[0]])
		if len(group) == 1 {
			out = append(out, m)
			continue
		}

		m.Where = ""
		m.Cells = len(group)
		m.Least = math.Inf(1)
		var logs []byBlock
		for _, i := range group {
			e := es[i]
			logs = append(logs, e.logs)
			m.Least = min(m.Least, e.Ratio.Value)
			m.Most = max(m.Most, e.Ratio.Value)
		}
		// A block that lacks a setting would shift the mean by that setting, not by the factor.
		m.logs = meanByBlock(logs)
		if len(m.logs) == 0 {
			continue
		}
		m.Ratio = ratioOfLogs(m.logs.sorted(), m.Ratio.Band)
		out = append(out, m)
	}
	correct(out)
	return out
}

// correct applies Holm's correction within each metric.
func correct(es []*Effect) {
	byMetric := map[string][]*Ratio{}
	for _, e := range es {
		byMetric[e.Metric.Name] = append(byMetric[e.Metric.Name], &e.Ratio)
	}
	for _, rs := range byMetric {
		holmOver(rs)
	}
}
