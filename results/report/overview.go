package report

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"rmq/results"
)

// Contest is rmq against the best other system, in one figure of one durability class and load.
type Contest struct {
	Figure string       // such as "throughput"
	Cell   results.Cell // of the best system
	Class  results.Class
	Ours   string  // the figure of rmq, or why it has none
	Rival  string  // with its figure
	Lead   float64 // above 1: rmq is better
	Proven bool    // rmq is beyond the spread of every rival, and every system is ranked

	what string // the figure and the load
}

// judge returns the contest among entries, the best first; false without rmq or without a rival. Any rival can beat rmq: an unranked
// figure is too low, if anything. A failure of rmq is a loss, and that of a rival is no proof of a win.
func judge(entries []entry, failed []system, lowerWins bool, format func(float64) string) (c Contest, ok bool) {
	i := slices.IndexFunc(entries, func(e entry) bool { return e.cell.ours() })
	j := slices.IndexFunc(entries, func(e entry) bool { return !e.cell.ours() })
	if j < 0 {
		return c, false
	}
	rival := entries[j].value
	c.Rival = entries[j].name + ", " + format(rival.Median)
	if lowerWins && !entries[j].sustained {
		c.Rival = entries[j].name + ", not sustained"
	}
	if i < 0 {
		c.Ours = "failed"
		return c, slices.ContainsFunc(failed, func(s system) bool { return isRMQ(s.of.Driver) })
	}
	if lowerWins && !entries[i].sustained {
		c.Ours = "not sustained"
		return c, true
	}
	ours := entries[i].value
	c.Ours = format(ours.Median)
	c.Lead = ours.Median / rival.Median
	if lowerWins {
		c.Lead = 1 / c.Lead
	}
	if lowerWins && !entries[j].sustained {
		c.Lead = max(1, c.Lead)
		return c, true // no rival has a latency to measure a lead by
	}

	rivals := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.cell.ours() })
	c.Proven = len(failed) == 0 && entries[i].wins(rivals, lowerWins)
	return c, true
}

// Contests returns every comparison of rmq with other systems in the run.
func (r *Renderer) Contests() (all []Contest) {
	for _, t := range r.published() {
		for _, f := range t.figures() {
			entries, failed := t.entries(f)
			if c, ok := judge(entries, failed, f.lowerWins, f.format); ok {
				c.what = f.name + ", " + wholeLoad(entries[0].of, r.varying, f.lowerWins && len(t.schedules) > 0)
				c.Figure = f.name
				c.Cell = entries[0].cell.Cell
				c.Class = t.class
				all = append(all, c)
			}
		}
	}
	return all
}

// wholeLoad names a load without reference to others. A schedule has no window.
func wholeLoad(c results.Cell, varying []string, scheduled bool) string {
	words := []string{loadText(c), phrase("size", c.Level("size"))}
	if scheduled {
		words[0] = count(c.Producers, "connection")
	}
	if c.Consumers > 0 {
		words = append(words, phrase("consumers", c.Level("consumers")))
	}
	for _, f := range c.Factors() {
		named := slices.Contains(slices.Concat(ofSystems, ofLoads, []string{"size", "consumers", "rate"}), f.Name)
		if f.Name == results.FactorRetain || f.Name == results.FactorLinkDelay || !named && slices.Contains(varying, f.Name) {
			words = append(words, phrase(f.Name, f.Level))
		}
	}
	return strings.Join(words, ", ")
}

// Overview writes where rmq loses and where it wins in some runs, on which machine, and how disturbed they were.
// Every loss is named; a win counts only if it is beyond the spread of every rival and all systems are ranked.
// The headlines, in Markdown, come last.
func Overview(w io.Writer, runs []*Renderer, headlines []string) error {
	var contests []Contest
	var machines, days []string
	var touched, of int
	for _, r := range runs {
		contests = append(contests, r.Contests()...)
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
		case c.Lead < 1:
			row := losses.row()
			row.left("in", c.what)
			row.left("an ack means", c.Class.Means())
			row.right("rmq", c.Ours)
			row.left("the best", c.Rival)
		case !c.Proven:
			open++
		case leads[c.what] == nil:
			whats = append(whats, c.what)
			fallthrough
		default:
			leads[c.what] = append(leads[c.what], c.Lead)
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
