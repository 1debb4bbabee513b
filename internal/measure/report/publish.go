package report

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// ErrNotPublishable is wrapped with the reason why a run does not belong in the documentation.
var ErrNotPublishable = errors.New("this run cannot be published")

// misleads reports whether the row of a system must stay out of the documentation. A client that waits for each answer
// never has a second message to send together with the first, so lingering only delays it.
func (s system) misleads() bool {
	return s.of.Extra["linger"] != "" && s.of.Window <= 1
}

// published returns the tables for the documentation.
func (r *Renderer) published() (tables []*systemsTable) {
	for _, t := range r.systems() {
		t.systems = slices.DeleteFunc(t.systems, system.misleads)
		if len(t.systems) > 0 {
			tables = append(tables, t)
		}
	}
	return tables
}

// loadOf is the key that groups tables by their load.
func loadOf(t *systemsTable) string { return t.load }

// opening describes the conditions of a run, and how far a reader can trust its figures.
func (r *Renderer) opening() *page.Block {
	m := r.run.Manifest
	text := fmt.Sprintf("**Taken on %s in %s for each figure",
		m.Started.UTC().Format("2006-01-02"), r.rounds())
	if n := r.scheduled(); n > 0 && n < m.Reps {
		text += fmt.Sprintf(", %s for latencies", count(n, "round"))
	}

	text += ".**"
	for _, note := range r.kernelNotes() {
		text += "\n" + page.MdText(page.UpperFirst(note)) + "."
	}
	load := "Load: " + strings.Join(r.fixedFactors(), ", ") + "."
	return page.Group("", lines(text, load, r.where()), page.ListOf("", m.Notes))
}

// where is a sentence on the machines.
func (r *Renderer) where() string {
	if n := len(r.run.Manifest.Machines); n > 0 {
		return fmt.Sprintf("It ran on %s, the first of them: %s.", count(n, "host"), r.machine())
	}
	return "Clients and all nodes share one machine: " + r.machine() + "."
}

// scheduled returns the number of rounds in which the common schedules were measured; 0 without any.
func (r *Renderer) scheduled() (rounds int) {
	for _, v := range r.cells {
		if v.schedule() > 0 {
			rounds = max(rounds, len(v.Runs.Reps))
		}
	}
	return rounds
}

// batching describes how clients treat many messages in flight.
func (r *Renderer) batching() string {
	manyInFlight := func(v *cellView) bool {
		return v.Cell.Window > 1
	}
	if !slices.ContainsFunc(r.cells, manyInFlight) {
		return "Synchronous producers say little about clients that keep many messages in flight."
	}
	text := "With many messages in flight the clients of rmq, RocketMQ, Kafka and Pulsar send batches; " +
		"*linger* is how long they wait for more."
	slower := slices.ContainsFunc(factor.NeedsSearch.Drivers(), r.measured)
	if slower && len(r.run.Manifest.Searches) == 0 {
		text += "\nNATS gets single publishes and RabbitMQ quorum queues, although both have faster ways for this load."
	}
	return text
}

// recommendations returns a table for each load, with the fastest system for each promise and its settings.
// A reader starts from a load, then chooses the promise, and only then the system.
func recommendations(tables []*systemsTable) *page.Block {
	b := &page.Block{Title: "The fastest for each load and guarantee", Lead: "A system is better only if it beats every other one."}
	for load, some := range groupBy(tables, loadOf) {
		out := &page.Table{}
		for _, t := range some {
			f := t.mainFigure()
			entries, failed := t.entries(f)
			ranked := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.tool || !e.sustained })
			if len(ranked) == 0 {
				continue
			}

			row := out.Row()
			row.Left("an acknowledgement means", t.class.Means())
			row.Left("what can be lost", t.class.Loses())
			row.Left("fastest", ranked[0].name)
			row.Right(f.name, f.format(ranked[0].value.Median))
			itself := func(e entry) bool { return e.cell == ranked[0].cell }
			if rivals := slices.DeleteFunc(entries, itself); len(rivals) > 0 {
				s := t.stand(f, ranked[0], rivals, failed)
				said := joined(", ", s.word(), s.figures()) + " vs " + s.rival.name
				row.Left("verdict", strings.Join(append([]string{said}, s.caveats...), "; "))
			}
			row.Left("with", results.SettingText(f.cell(ranked[0].system).settings()))
			if len(ranked) > 1 {
				row.Left("next", ranked[1].name+", "+f.format(ranked[1].value.Median))
			}
			// Its figure is a lower bound, and must not be hidden when even that is ahead.
			if first := entries[0]; !first.ranked {
				row.Left("faster, but not ranked", first.name+", "+f.format(first.value.Median))
			}
		}
		b.Add(page.Titled(load, out))
	}
	return b
}

// Beside holds the names of the files beside a published page.
type Beside struct {
	Rates    string // the image of [Renderer.Picture]
	Curves   string // the image of [Renderer.Curves]; "" where that draws nothing
	OverTime string // the image of [Renderer.OverTime]; "" where that draws nothing
	Run      string // the archive with the run; "" without one
}

// publishable returns why the run, which has these tables, cannot be published as a comparison; nil if it can.
func (r *Renderer) publishable(tables []*systemsTable) error {
	if len(tables) == 0 && r.run.Manifest.Complete {
		return fmt.Errorf("%w: it compares no systems, use rmqbench run --driver=ours,kafka,nats", ErrNotPublishable)
	}
	return r.finished()
}

// finished returns why the run has no figures to publish; nil if it has.
func (r *Renderer) finished() error {
	switch {
	case !r.run.Manifest.Complete:
		return fmt.Errorf("%w: it is incomplete (%s)", ErrNotPublishable, orUnknown(r.run.Manifest.Reason))
	case len(r.sound()) == 0 && !r.onlyFaults():
		return fmt.Errorf("%w: every measurement is broken", ErrNotPublishable)
	}
	return nil
}

// PublishPage writes [Renderer.PublishSummary] as a page of its own, with all columns. It adds everything that a reader
// needs to judge the figures and to measure them again.
func (r *Renderer) PublishPage(w io.Writer, beside Beside) error {
	tables := r.published()
	if err := r.publishable(tables); err != nil {
		return err
	}

	doc := page.Titled("Benchmarks", page.Markup("<!-- Written by `make report`. -->"), r.opening(), beside.images(tables))
	if !oneClass(tables) {
		doc.Add(recommendations(tables))
	}
	for _, t := range tables {
		doc.Add(page.Titled(t.heading(), page.Plain(page.UpperFirst(t.class.Loses())+"."), t.table()))
	}
	doc.Add(r.triedBlock(), r.steadyBlock(page.ForMarkdown))

	// The same folder may hold power cuts of these systems. The page then shows whether they keep their promises.
	if r.cuts != nil {
		doc.Add(page.Titled("After a power cut", r.cuts.faultsPage("", faultsLead)))
	}

	method := page.Titled("How this was measured", r.method(), page.Markup(detailsLegend), setups(tables), r.caveats(tables), r.setupTable())
	if beside.Run != "" {
		method.Add(lines(fmt.Sprintf("[%s](%[1]s) is the run itself: `rmqbench report` shows more of it.", beside.Run)))
	}
	method.Add(page.Markup("`make peers` installs the other systems. To measure again:"), r.again())
	return page.ForMarkdown.Write(w, doc.Add(method))
}

// detailsLegend explains the columns that a summary leaves out.
const detailsLegend = "**client CPU** includes the load generator.\n" +
	"**msg/flush** is how many messages were acknowledged for each flush at the device."

// images shows the pictures that exist.
func (b Beside) images(tables []*systemsTable) *page.Block {
	all := page.Group("", page.Markup("!["+pictured(tables)+" of each system, one chart for each durability class]("+b.Rates+")"))
	if b.Curves != "" {
		all.Add(page.Plain(curvesLegend), page.Markup("![Latency over load of all systems]("+b.Curves+")"))
	}
	if b.OverTime != "" {
		all.Add(page.Markup("![" + steadyTitle + "](" + b.OverTime + ")"))
	}
	return all
}

// oneClass reports whether all tables have the same durability class.
func oneClass(tables []*systemsTable) bool {
	return !slices.ContainsFunc(tables, func(t *systemsTable) bool { return t.class != tables[0].class })
}

// measured reports whether the run has a cell of a driver.
func (r *Renderer) measured(driver string) bool {
	return slices.ContainsFunc(r.cells, func(v *cellView) bool {
		return v.Cell.Driver == driver
	})
}

// lines returns a paragraph with a sentence a line; it leaves out empty ones.
func lines(sentences ...string) page.Markup {
	return page.Markup(joined("\n", sentences...))
}

// usualSegment is the size of log segments that brokers have by default. A short run fits into the first.
const usualSegment = "1GiB"

// method describes how the figures were measured, and explains the main columns.
func (r *Renderer) method() page.Markup {
	m := r.run.Manifest
	said := []string{
		"Compare systems only within one durability class.",
		r.legend(),
		"CPU is per message, and **of rmq** is a system's throughput as a share of rmq's.",
		"**limited by** is what limited the throughput, as far as counters show it.",
		"A system that the load has not saturated, or that gets more from its own tool, is **not ranked**.",
	}
	if r.cuts != nil {
		said = append(said, shownLegend, r.cuts.cutMethod())
	}

	switch {
	case r.scheduled() > 0:
		said = append(said, "Latencies at given loads come from a schedule that does not wait for responses. "+
			"So a system can take more there than from synchronous producers.")
	case r.run.HasNeighbour():
		said = append(said, neighbourLead)
	default:
		said = append(said, "Each system has its latency at a rate of its own.")
	}

	if slices.ContainsFunc(m.Cells, results.Cell.Networked) {
		said = append(said, "Each system is loaded through the Go client of its users, rmq and Apache RocketMQ through package `client`.")
	} else {
		said = append(said, logsLegend)
	}
	if r.measured(factor.Wire) {
		said = append(said, "Rows with *raw requests* get requests that the benchmark encodes itself, "+
			"which takes less of the machine: they measure the server alone.")
	}
	if size := m.Config["segment"]; size != "" && size != usualSegment {
		said = append(said, "The log of rmq has segments of "+size+" here, "+
			"so that it makes new ones while it is measured, as the files of others grow.")
	}
	return lines(said...)
}

// setupTable names the loads, the builds and the machine.
func (r *Renderer) setupTable() *page.Table {
	m := r.run.Manifest
	loads := appendNew(nil, distinct(m.Cells, m.Workload)...)
	t := &page.Table{}
	t.Named("name of the load", strings.Join(loads, ", "))
	t.Named("measured", fmt.Sprintf("%s each, after %s of warm-up", seconds(m.DurS), seconds(m.WarmupS)))
	t.Named("rmq", m.Version)
	if r.cuts != nil {
		cuts := r.cuts.run.Manifest
		t.Named("power cuts", cuts.Started.UTC().Format("2006-01-02")+", rmq "+cuts.Version)
	}
	for _, name := range []string{"kernel", "file system", "device", "write cache", "Go", "commit"} {
		t.Named(name, orDash(r.envValues(name)))
	}
	return t
}

// envValues joins some values of envTable.
func (r *Renderer) envValues(names ...string) string {
	var values []string
	env := r.envTable()
	for i := range env.Rows {
		if row := env.Line(i); slices.Contains(names, row[0]) {
			values = append(values, row[1])
		}
	}
	return strings.Join(values, ", ")
}

// machine describes the machine in a few words.
func (r *Renderer) machine() string {
	return cmp.Or(r.envValues("CPU", "RAM", "virtualisation"), "not recorded")
}

// heading names the promise and the load of the table.
func (t *systemsTable) heading() string {
	return joined("; ", t.class.Means(), t.load)
}

// PublishReport writes a page for a run that compares no systems: its report, with the files beside it.
func (r *Renderer) PublishReport(w io.Writer, beside Beside) error {
	if err := r.finished(); err != nil {
		return err
	}
	doc := r.answer(page.ForMarkdown, true)
	if beside.Rates != "" {
		doc.Add(page.Markup("![" + page.MdText(r.question()) + "](" + beside.Rates + ")"))
	}
	method := page.Titled("How this was measured", r.setupTable(),
		lines(fmt.Sprintf("[%s](%[1]s) is the run itself: `rmqbench report` shows more of it, and `rmqbench repeat` measures it again.", beside.Run)))
	return page.ForMarkdown.Write(w, doc.Add(method))
}
