package report

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"rmq/internal/factor"
	"rmq/internal/page"
	"rmq/results"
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

// loadsOf returns the loads of the tables, each once and in their order.
func loadsOf(tables []*systemsTable) (loads []string) {
	for _, t := range tables {
		if !slices.Contains(loads, t.load) {
			loads = append(loads, t.load)
		}
	}
	return loads
}

// introduction describes the figures: above all whether clients wait for each answer.
func (r *Renderer) introduction(tables []*systemsTable) string {
	const what = "the throughput of rmq and other brokers in acknowledged msg/s, on one machine with the servers"
	loads := slices.DeleteFunc(loadsOf(tables), func(load string) bool {
		return load == ""
	})
	if len(loads) == 0 {
		text := page.UpperFirst(loadText(r.cells[0].Cell)) + ": " + what + "."
		if r.cells[0].Cell.Window <= 1 {
			text += "\nThis says little about clients that keep many messages in flight."
		}
		return text
	}

	text := page.UpperFirst(what) + ", under each of these loads:\n"
	for _, l := range loads {
		text += "\n* " + l
	}
	return text + "\n"
}

// conditions describes the conditions of a run, and how far a reader can trust its figures.
func (r *Renderer) conditions() string {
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
	return text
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

// loadedThrough names the clients that make the load.
func (r *Renderer) loadedThrough() string {
	if !slices.ContainsFunc(r.run.Manifest.Cells, results.Cell.Networked) {
		return logsLegend
	}
	text := "Each system is loaded through the Go client of its users, " +
		"rmq and Apache RocketMQ through package `client`.\n" +
		"**client CPU** is what that takes of the machine for a message, with the load generator."
	raw := func(v *cellView) bool {
		return v.Cell.Driver == "wire"
	}
	if slices.ContainsFunc(r.cells, raw) {
		text += "\nRows with *raw requests* get requests that the benchmark encodes itself, " +
			"which takes less of the machine: they measure the server alone."
	}
	if batching := r.batching(); batching != "" {
		text += "\n" + batching
	}
	return text
}

// batching describes how clients treat many messages in flight; "" if no load has them.
func (r *Renderer) batching() string {
	manyInFlight := func(v *cellView) bool {
		return v.Cell.Window > 1
	}
	if !slices.ContainsFunc(r.cells, manyInFlight) {
		return ""
	}
	text := "With many messages in flight the clients of rmq, RocketMQ, Kafka and Pulsar send batches; " +
		"*linger* is how long they wait for more."
	slower := slices.ContainsFunc(factor.NeedsSearch.Drivers(), r.measured)
	if slower && len(r.run.Manifest.Searches) == 0 {
		text += "\nNATS gets single publishes and RabbitMQ quorum queues, although both have faster ways for this load."
	}
	return text
}

// promise is a durability class with its tables, one for each load.
type promise struct {
	class  results.Class
	tables []*systemsTable
}

// promises groups tables, which must be sorted by class.
func promises(tables []*systemsTable) (all []*promise) {
	for _, t := range tables {
		if len(all) == 0 || all[len(all)-1].class != t.class {
			all = append(all, &promise{class: t.class})
		}
		p := all[len(all)-1]
		p.tables = append(p.tables, t)
	}
	return all
}

// block returns the tables of a promise, and below them the settings of its systems. all lists the promises of the
// page.
func (p *promise) block(all []*promise) *page.Block {
	loses := page.Plain(page.UpperFirst(p.class.Loses()) + ".")
	b := page.Titled(p.class.Means(), loses, p.advice(all))
	var whys []string
	for _, t := range p.tables {
		if t.load == "" {
			b.Add(t.table())
		} else {
			b.Add(page.Titled(p.class.Means()+", "+t.load, t.table()))
		}
		for _, s := range t.systems {
			for _, why := range []string{s.why, s.unranked()} {
				if why != "" && !slices.Contains(whys, why) {
					whys = append(whys, why)
				}
			}
		}
	}
	settings := page.Titled(p.class.Means()+", settings", p.settings())
	return b.Add(settings, page.ListOf("", whys))
}

// names returns the systems of a promise that have a figure, the fastest under the first load first.
func (p *promise) names() (names []string) {
	for _, t := range p.tables {
		for _, s := range t.systems {
			if s.usable() && !slices.Contains(names, s.name) {
				names = append(names, s.name)
			}
		}
	}
	return names
}

// settings has a row for each system: the settings that it has under every load, then those that each load adds.
func (p *promise) settings() *page.Table {
	out := &page.Table{}
	for _, name := range p.names() {
		byLoad := map[string]map[string]string{}
		var common map[string]string
		for _, t := range p.tables {
			i := slices.IndexFunc(t.systems, func(s system) bool {
				return s.name == name
			})
			if i < 0 {
				continue
			}
			own := t.systems[i].settings
			// common starts as the settings under the first load, and keeps those that every other load shares.
			if len(byLoad) == 0 {
				common = maps.Clone(own)
			}
			// Clone them, because the common ones are deleted from this map below.
			byLoad[t.load] = maps.Clone(own)
			maps.DeleteFunc(common, func(key, value string) bool {
				return own[key] != value
			})
		}

		row := out.Row()
		row.Left("system", name)
		row.Left("always", orDash(results.SettingText(common)))
		for _, t := range p.tables {
			own := byLoad[t.load]
			maps.DeleteFunc(own, func(key, _ string) bool {
				return common[key] != ""
			})
			if len(p.tables) > 1 {
				row.Left("for "+t.load, orDash(results.SettingText(own)))
			}
		}
	}
	return out
}

// unusual lists settings that a system needs for a promise, but that its makers do not recommend.
var unusual = []struct {
	key, value string
	text       string        // %s stands for the rows with the setting
	rows       string        // names them where all promises share a table
	usual      results.Class // of the setting that they recommend
	flags      string        // that measure the recommended setting
}{
	{
		key:   "flush.messages",
		value: "1",
		text: "Kafka's documentation advises against `flush.messages=1`, which it needs for %s, " +
			"and recommends replication without fsync.",
		rows:  "the classes with fsync",
		usual: results.ClassD4,
		flags: "--flush=async --repl=group",
	},
	{
		key:   "wal_sync_method",
		value: "none",
		text: "RabbitMQ syncs its quorum queues by default; " +
			"`wal_sync_method=none` switches that off for %s.",
		rows:  "the classes without fsync",
		usual: results.ClassD5,
		flags: "--flush=sync --repl=group",
	},
}

// advice points from the unusual settings of a promise to the tables with the usual ones. It also names systems that
// wait for more nodes than the promise needs.
func (p *promise) advice(all []*promise) page.Markup {
	var said []string
	for _, u := range unusual {
		if !p.sets(u.key, u.value) {
			continue
		}
		where := "This run has not measured its usual setting: `" + u.flags + "` does."
		measured := slices.ContainsFunc(all, func(o *promise) bool {
			return o.class == u.usual
		})
		if measured {
			anchor := strings.NewReplacer(",", "", " ", "-").Replace(u.usual.Means())
			where = fmt.Sprintf("Its usual setting is measured under [%s](#%s).", page.UpperFirst(u.usual.Means()), anchor)
		}
		said = append(said, fmt.Sprintf(u.text, "this guarantee"), where)
	}
	return lines(append(said, p.waitsForAll()...)...)
}

// waitsForAll names the systems that wait for more nodes than the promise needs.
func (p *promise) waitsForAll() (said []string) {
	if p.sets("min.insync.replicas", "2") {
		said = append(said, "Kafka waits for every replica that is in sync, here all three; "+
			"a raft group waits for two of three.")
	}
	if p.sets("allAckInSyncStateSet", "true") {
		said = append(said, "Apache RocketMQ waits for every replica that is in sync, here all three.")
	}
	return said
}

// sets reports whether a system of the promise has a setting.
func (p *promise) sets(key, value string) bool {
	return slices.ContainsFunc(p.tables, func(t *systemsTable) bool {
		return slices.ContainsFunc(t.systems, func(s system) bool {
			return s.settings[key] == value
		})
	})
}

// recommendations returns a table for each load, with the fastest system for each promise and its settings.
// A reader starts from a load, then chooses the promise, and only then the system.
func recommendations(tables []*systemsTable) *page.Block {
	b := &page.Block{Title: "The fastest for each load and guarantee", Lead: "A system is better only if it beats every other one."}
	for _, load := range loadsOf(tables) {
		out := &page.Table{}
		for _, t := range tables {
			f := t.mainFigure()
			entries, failed := t.entries(f)
			ranked := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.tool || !e.sustained })
			if t.load != load || len(ranked) == 0 {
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
				said := fmt.Sprintf("%s, %s vs %s", s.decision.Verdict, s.figures(), s.rival.name)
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

// Publish is [Renderer.PublishPage] for a page that has one picture beside it.
func (r *Renderer) Publish(w io.Writer, picture string) error {
	return r.PublishPage(w, Beside{Rates: picture})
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
	case len(r.sound()) == 0:
		return fmt.Errorf("%w: every measurement is broken", ErrNotPublishable)
	}
	return nil
}

// PublishPage writes the comparison of systems as a page of the documentation, with links to the files beside it. The
// page has everything that a reader needs to judge the figures and to measure them again.
func (r *Renderer) PublishPage(w io.Writer, beside Beside) error {
	tables := r.published()
	if err := r.publishable(tables); err != nil {
		return err
	}

	doc := page.Titled("Benchmarks",
		page.Markup("<!-- Written by `make report`. -->"),
		lines(r.introduction(tables),
			"The systems ran one after the other, and every message was read back.",
			"Systems share a table only where an acknowledgement guarantees the same."),
		page.Markup(r.conditions()),
		page.ListOf("", r.run.Manifest.Notes),
		page.Markup("!["+pictured(tables)+" of each system, one chart for each guarantee]("+beside.Rates+")"),
	)
	if beside.Curves != "" {
		doc.Add(
			page.Plain(curvesLegend),
			page.Markup("![Latency over load of all systems, one chart for each guarantee and load]("+beside.Curves+")"),
		)
	}

	all := promises(tables)
	if len(all) > 1 {
		doc.Add(recommendations(tables))
	}
	for _, p := range all {
		doc.Add(p.block(all))
	}

	doc.Add(r.triedBlock(), r.steadyBlock(page.ForMarkdown))
	if beside.OverTime != "" {
		doc.Add(page.Markup("![" + steadyTitle + "](" + beside.OverTime + ")"))
	}

	// The same folder may hold power cuts of these systems. The page then shows whether they keep their promises.
	if r.cuts != nil {
		cuts := NewPowerCuts(r.cuts).page("After a power cut", page.ForMarkdown)
		cuts.Add(page.Plain(r.onlyCut()))
		doc.Add(cuts)
	}
	return page.ForMarkdown.Write(w, doc.Add(r.method(beside.Run)))
}

// measured reports whether the run has a cell of a driver.
func (r *Renderer) measured(driver string) bool {
	return slices.ContainsFunc(r.cells, func(v *cellView) bool {
		return v.Cell.Driver == driver
	})
}

// onlyCut names the systems whose power was cut and whose rates were not measured; "" where there are none.
func (r *Renderer) onlyCut() string {
	var names []string
	for _, c := range r.cuts.Systems {
		if !r.measured(c.Cell.Driver) && !slices.Contains(names, cutName(c)) {
			names = append(names, cutName(c))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "This run has not measured the throughput of " + strings.Join(names, " and ") + "."
}

// lines returns a paragraph with a sentence a line; it leaves out empty ones.
func lines(sentences ...string) page.Markup {
	sentences = slices.DeleteFunc(sentences, func(s string) bool {
		return s == ""
	})
	return page.Markup(strings.Join(sentences, "\n"))
}

// usualSegment is the size of log segments that brokers have by default. A short run fits into the first.
const usualSegment = "1GiB"

// method describes how the figures were measured, and how to measure them again.
func (r *Renderer) method(archive string) *page.Block {
	m := r.run.Manifest

	// These sentences apply to some runs only; lines drops those that stay empty.
	var cuts, latencies, segments, run string
	again := r.again()
	if r.cuts != nil {
		cuts = shownLegend(r.cuts)
		for _, args := range append([][]string{r.cuts.Command}, r.cuts.Added...) {
			again = append(again, page.Command{Line: strings.Join(args, " ")})
		}
	}
	if !r.equalLoads() {
		latencies = "Each system has its p50 and p99 at half of its own speed, so they belong to different loads."
		if r.run.HasNeighbour() {
			latencies = neighbourLead
		}
	} else if r.scheduled() > 0 {
		latencies = "Latencies at given loads come from a schedule that does not wait for responses. " +
			"So a system can take more there than from synchronous producers."
	}
	if size := m.Config["segment"]; size != "" && size != usualSegment {
		segments = "The log of rmq has segments of " + size + " here, " +
			"so that it makes new ones while it is measured, as the files of others grow."
	}
	if archive != "" {
		run = fmt.Sprintf("[%s](%s) is the run itself: `rmqbench report docs/%s` shows more of it.",
			archive, archive, archive)
	}

	b := page.Titled("How this was measured", lines(
		r.legend(),
		"**of rmq** is a system's throughput as a share of rmq's.",
		"**msg/flush** is how many messages were acknowledged for each flush at the device.",
		"**limited by** is what limited the throughput, as far as counters show it: "+
			"the CPU of the server or of the client, the disk, other processes, or the window, the linger or the generator of the load.",
		"A system that the load has not saturated, or that gets more from its own tool, is **not ranked**.",
		cuts,
		latencies,
		r.loadedThrough(),
		segments,
	))
	for _, s := range r.troubles() {
		b.Add(page.Plain(s.Text))
	}
	howToRepeat := lines(run, "`make peers` installs the other systems. To measure again:")
	return b.Add(r.setupTable(), howToRepeat, again)
}

// setupTable names the load, the builds and the machine.
func (r *Renderer) setupTable() *page.Table {
	m := r.run.Manifest
	t := &page.Table{}
	t.Named("when", m.Started.UTC().Format("2006-01-02"))
	t.Named("load", strings.Join(r.fixedFactors(), ", "))
	t.Named("name of the load", strings.Join(r.workloads(), ", "))
	t.Named("measured", fmt.Sprintf("%s each, after %s of warm-up", seconds(m.DurS), seconds(m.WarmupS)))
	t.Named("rmq", m.Version)
	if r.cuts != nil {
		t.Named("power cuts", r.cuts.Started.UTC().Format("2006-01-02")+", rmq "+r.cuts.Version)
	}

	wanted := []string{"CPU", "RAM", "kernel", "virtualisation", "file system", "device", "write cache", "Go", "commit"}
	env := r.envTable()
	for i := range env.Rows {
		if row := env.Line(i); slices.Contains(wanted, row[0]) {
			t.Named(row[0], row[1])
		}
	}
	return t
}

// workloads returns the names of all loads of the run.
func (r *Renderer) workloads() (names []string) {
	for _, v := range r.cells {
		if name := r.run.Manifest.Workload(v.Cell); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// heading names the promise and the load of the table.
func (t *systemsTable) heading() string {
	if t.load == "" {
		return t.class.Means()
	}
	return t.class.Means() + "; " + t.load
}
