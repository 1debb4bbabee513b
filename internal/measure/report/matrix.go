package report

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

// ComparesSystems reports whether the run compares the speed of other systems with rmq.
func (r *Renderer) ComparesSystems() bool { return r.comparesSystems() && !r.onlyFaults() }

// PublishMatrix writes a run of rmq alone as a section of a page: throughput by setting, with a column for each link delay.
func (r *Renderer) PublishMatrix(w io.Writer) error {
	if err := r.finished(); err != nil {
		return err
	}
	if r.onlyFaults() {
		return page.ForMarkdown.Write(w, page.Titled("", r.faultsPage("", faultsLead), r.opening(), r.again()))
	}
	if d := r.durability(); d != nil {
		table := d.block(page.ForMarkdown)
		table.Title = "" // the page has its own headings
		return page.ForMarkdown.Write(w, page.Group("", r.opening(), table, page.List{Items: r.troubles()}, r.again()))
	}
	section := page.Titled("", r.opening(),
		page.Plain("Throughput (msg/s) and its spread:"), r.delayTable(), r.objectiveTables(), r.neighbourTable())
	if shares, cheap := r.dualWrite(); !shares.Empty() {
		section.Add(page.Plain("Synchronous dual write as a share of asynchronous replication:"), shares, page.Plain(cheap))
	}
	return page.ForMarkdown.Write(w, section.Add(page.List{Items: r.troubles()}, r.again()))
}

// again returns the commands of the run, and of the power cuts beside it.
func (r *Renderer) again() (all page.Commands) {
	commands := [][]string{r.run.Manifest.Command}
	if r.cuts != nil {
		commands = append(commands, r.cuts.run.Manifest.Command)
	}
	for _, args := range commands {
		all = append(all, page.Command{Line: strings.Join(args, " ")})
	}
	return all
}

// without returns the varying factors less some.
func (r *Renderer) without(factors ...string) []string {
	return slices.DeleteFunc(slices.Clone(r.varying), func(f string) bool { return slices.Contains(factors, f) })
}

// byDelay fills a table that has a row for each name and a column for each link delay.
type byDelay struct {
	page.Table
	rows map[string]*page.Row
}

func (t *byDelay) put(name string, c results.Cell, value string) {
	if t.rows[name] == nil {
		t.rows[name] = t.Row()
		t.rows[name].Left("setting", name)
	}
	t.rows[name].Right(phrase(results.FactorLinkDelay, c.Level(results.FactorLinkDelay)), value)
}

func (r *Renderer) delayTable() *page.Table {
	t := byDelay{page.Table{Unpadded: true}, map[string]*page.Row{}}
	for _, v := range r.ran() {
		text := v.rateText()
		if v.broken() {
			text = "BROKEN"
		} else if v.Closed == nil {
			text += ", " + joined(" ", v.tail(), v.spread())
		} else if spread := v.spread(); spread != "" {
			text += " (" + spread + ")"
		}
		t.put(shortName(v.Cell, r.without(results.FactorLinkDelay)), v.Cell, text)
	}
	return &t.Table
}

// cheapShare is the share from which on synchronous dual write costs "about 10 %", as RocketMQ's guides have it.
const cheapShare = 0.85

// dualWrite sets each cell with a sync slave against that with an async one, and says where the difference is small.
// Only full speed counts: at a fixed rate both have the offered load.
func (r *Renderer) dualWrite() (shares *page.Table, cheap string) {
	t := byDelay{page.Table{Unpadded: true}, map[string]*page.Row{}}
	var where, open []string
	for _, v := range r.cells {
		other := v.Cell
		other.Repl = modes.Async
		async := r.byID[other.ID()]
		if v.Cell.Repl != modes.Sync || async == nil || v.Closed == nil || async.Closed == nil || !v.usable() || !async.usable() {
			continue
		}
		share := ofDecision(r.run.Decide(async.Closed, v.Closed, throughput.Metric))
		t.put(shortName(v.Cell, r.without("repl", results.FactorLinkDelay)), v.Cell, share.String())
		switch name := shortName(v.Cell, r.without("repl")); {
		case share.low >= cheapShare:
			where = append(where, name)
		case share.high == 0 || share.high >= cheapShare:
			open = append(open, name)
		}
	}
	cheap = fmt.Sprintf("RocketMQ's guides say that it costs about 10 %%. Here it is shown to cost at most %.0f %% ", 100*(1-cheapShare))
	if len(where) == 0 {
		cheap += "in no setting."
	} else {
		cheap += "with: " + strings.Join(where, "; ") + "."
	}
	if len(open) > 0 {
		cheap += " It is undecided with: " + strings.Join(open, "; ") + "."
	}
	return &t.Table, cheap
}
