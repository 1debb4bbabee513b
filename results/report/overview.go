package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"rmq/results"
)

// contest is rmq against the best other system, in one figure of one table.
type contest struct {
	what   string // the figure and the load
	class  results.Class
	ours   string
	rival  string  // with its figure
	lead   float64 // above 1: rmq is better
	proven bool    // rmq is beyond the spread of every rival, and every system is ranked
}

// entry is the figure of one system in a contest.
type entry struct {
	system
	value  results.Estimate
	ranked bool
}

// judge returns the contest among entries; false without rmq or without a rival. Any rival can beat rmq: an unranked
// figure is too low, if anything. A failure of rmq is a loss, and that of a rival is no proof of a win.
func judge(entries []entry, failed []system, lowerWins bool, format func(float64) string) (c contest, ok bool) {
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(b.value.Median, a.value.Median) })
	if lowerWins {
		slices.Reverse(entries)
	}
	i := slices.IndexFunc(entries, func(e entry) bool { return e.cell.ours() })
	j := slices.IndexFunc(entries, func(e entry) bool { return !e.cell.ours() })
	if j < 0 {
		return c, false
	}
	rival := entries[j].value
	c.rival = entries[j].name + ", " + format(rival.Median)
	if i < 0 {
		c.ours = "failed"
		return c, slices.ContainsFunc(failed, func(s system) bool { return s.of.Driver == "ours" || s.of.Driver == "wire" })
	}
	ours := entries[i].value
	c.ours = format(ours.Median)
	c.lead = ours.Median / rival.Median
	if lowerWins {
		c.lead = 1 / c.lead
	}

	// A rival with a worse median can have a wider spread, so the best one alone proves nothing.
	leavesDoubt := func(e entry) bool {
		return !e.ranked || !e.cell.ours() && !beyondSpread(ours, e.value, lowerWins)
	}
	c.proven = len(failed) == 0 && !slices.ContainsFunc(entries, leavesDoubt)
	return c, true
}

// beyondSpread reports whether the whole spread of a is better than that of b. A single value has no spread.
func beyondSpread(a, b results.Estimate, lowerWins bool) bool {
	if min(len(a.Values), len(b.Values)) < 2 {
		return false
	}
	if lowerWins {
		return a.Interval.Hi < b.Interval.Lo
	}
	return a.Interval.Lo > b.Interval.Hi
}

// figure is something that the systems of a table are compared by.
type figure struct {
	name      string
	lowerWins bool
	cell      func(system) *cellView        // nil where the system has none
	of        func(*results.Result) float64 // 0: the result has none
}

func (t *systemsTable) figures() []figure {
	own := func(s system) *cellView { return s.cell }
	all := []figure{
		{"throughput", false, own, func(r *results.Result) float64 {
			if r.Part == results.PartOpen {
				return 0
			}
			return r.RatePerS()
		}},
		{"p99 to the consumer", true, own, func(r *results.Result) float64 {
			if r.Part == results.PartClosed || r.Backlog != nil {
				return 0
			}
			return cmp.Or(r.Latency.EndToEnd, &results.Latency{}).P99
		}},
		{"catch-up rate", false, own, func(r *results.Result) float64 { return cmp.Or(r.Backlog, &results.Backlog{}).ConsumedPerS }},
		{"p99 during a catch-up", true, own, func(r *results.Result) float64 { return cmp.Or(r.Backlog, &results.Backlog{}).P99DuringUS }},
	}
	for _, rate := range t.schedules {
		all = append(all, figure{
			"p99 at " + results.FormatRate(rate), true,
			func(s system) *cellView { return s.under(rate) }, func(r *results.Result) float64 { return r.Latency.Response.P99 },
		})
	}
	return all
}

// entries returns the systems that have a figure, and those whose measurement of it was broken or did not take place.
// A system whose own tool got more than rmqbench has that figure too.
func (t *systemsTable) entries(f figure) (entries []entry, failed []system) {
	for _, s := range t.systems {
		v := f.cell(s)
		if v == nil || v.broken() {
			failed = append(failed, s)
			continue
		}
		var values []float64
		for _, rep := range v.any().Counted() {
			values = append(values, f.of(rep.Part(v.any().Part)))
		}
		e := results.EstimateOf(values)
		if e.Median <= 0 {
			failed = append(failed, s)
			continue
		}
		// A load that was not sustained has lost on latency, which is no reason to doubt the others.
		entries = append(entries, entry{s, e, v.any().Ranked() || v.Closed == nil && !v.ours() && v.any().Unranked == ""})

		// A referee only produces, and only at full speed.
		if search := v.Search; search != nil && search.Referee.Objection() != "" && v.Cell.Consumers == 0 {
			s.name += " with " + search.Referee.Tool
			entries = append(entries, entry{system: s, value: results.EstimateOf(search.Referee.ToolPerS)})
		}
	}
	return entries, failed
}

// contests returns those of all tables of the run.
func (r *Renderer) contests() (all []contest) {
	for _, t := range r.published() {
		for _, f := range t.figures() {
			entries, failed := t.entries(f)
			format := results.FormatRate
			if f.lowerWins {
				format = usText
			}
			if c, ok := judge(entries, failed, f.lowerWins, format); ok {
				c.what = f.name + ", " + wholeLoad(entries[0].of, f.lowerWins && len(t.schedules) > 0)
				c.class = t.class
				all = append(all, c)
			}
		}
	}
	return all
}

// wholeLoad names a load without reference to others. A schedule has no window.
func wholeLoad(c results.Cell, scheduled bool) string {
	words := []string{loadText(c), phrase("size", c.Level("size"))}
	if scheduled {
		words[0] = count(c.Producers, "connection")
	}
	if c.Consumers > 0 {
		words = append(words, phrase("consumers", c.Level("consumers")))
	}
	for _, f := range []string{results.FactorRetain, results.FactorLinkDelay} {
		if c.Extra[f] != "" {
			words = append(words, phrase(f, c.Extra[f]))
		}
	}
	return strings.Join(words, ", ")
}

// Overview writes where rmq loses and where it wins in some runs, on which machine, and how disturbed they were.
// Every loss is named; a win counts only if it is beyond the spread of every rival and all systems are ranked.
// The headlines, in Markdown, come last.
func Overview(w io.Writer, runs []*Renderer, headlines []string) error {
	var contests []contest
	var machines, days []string
	var touched, of int
	for _, r := range runs {
		contests = append(contests, r.contests()...)
		machines = append(machines, r.machine())
		days = append(days, r.run.Manifest.Started.UTC().Format("2006-01-02"))
		d := r.run.Disturbance()
		touched += d.Touched
		of += d.Of
	}
	distinct := func(all []string) string {
		all = slices.Compact(slices.Sorted(slices.Values(all)))
		if last := len(all) - 1; last > 0 {
			return strings.Join(all[:last], ", ") + " and " + all[last]
		}
		return strings.Join(all, "")
	}

	losses := &table{unpadded: true}
	var whats []string
	leads := map[string][]float64{}
	open := 0
	for _, c := range contests {
		switch {
		case c.lead < 1:
			row := losses.row()
			row.left("in", c.what)
			row.left("an ack means", c.class.Means())
			row.right("rmq", c.ours)
			row.left("the best", c.rival)
		case !c.proven:
			open++
		case leads[c.what] == nil:
			whats = append(whats, c.what)
			fallthrough
		default:
			leads[c.what] = append(leads[c.what], c.lead)
		}
	}
	var wins []string
	for _, what := range whats {
		by := ratioText(slices.Min(leads[what]))
		if most := ratioText(slices.Max(leads[what])); most != by {
			by += " to " + most
		}
		wins = append(wins, fmt.Sprintf("%s: %s times as good as the best other, in %d of the durability classes.", what, by, len(leads[what])))
	}

	last := markup(strings.Join(headlines, "\n"))
	if len(runs) == 0 {
		return forMarkdown.write(w, titled("", last))
	}
	return forMarkdown.write(w, titled("",
		lines(fmt.Sprintf("Measured on %s, with clients and all nodes on one machine: %s.", distinct(days), distinct(machines)),
			fmt.Sprintf("Other work disturbed %d of %d measurements.", touched, of),
			fmt.Sprintf("Of %d comparisons with other brokers rmq loses %d and wins %d; in %d it leads within the spread, in a single round, or against a system that is not ranked.",
				len(contests), losses.rows, len(contests)-losses.rows-open, open)),
		(&block{lead: "Where rmq loses:"}).add(losses),
		(&block{lead: "Where rmq wins:"}).add(listOf("", wins)),
		last))
}
