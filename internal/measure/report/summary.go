package report

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

// PublishSummary writes the comparison of systems as a short section for a page that has other contents too, see
// [ReplaceSection]. [Renderer.PublishPage] has the full tables. Both reject the same runs.
func (r *Renderer) PublishSummary(w io.Writer, beside Beside) error {
	tables := r.published()
	if err := r.publishable(tables); err != nil {
		return err
	}

	section := page.Group("", r.opening(), beside.images(tables), summaryTables(tables))
	section.Add((&page.Block{Lead: steadyLead}).Add(steadyTable(r.steadyParts())))
	section.Add(r.method(), setups(tables), r.caveats(tables), r.again())
	return page.ForMarkdown.Write(w, section)
}

// PublishTables writes the verdicts and tables of [Renderer.PublishSummary] with their settings, searches and caveats. It is for
// a page that has several runs, and describes the machine and the columns itself. A run of rmq alone gets its whole report.
func (r *Renderer) PublishTables(w io.Writer) error {
	if err := r.finished(); err != nil {
		return err
	}
	if r.onlyFaults() {
		return page.ForMarkdown.Write(w, page.Titled("", r.faultsPage("", "")))
	}
	tables := r.published()
	if len(tables) == 0 {
		return r.Markdown(w)
	}
	verdicts := page.Titled("")
	if contests := r.Contests(); len(contests) > 0 {
		verdicts.Add(page.Rows(ContestTable(contests, func(c Contest) string { return c.what })).Table())
	}
	tried := r.triedBlock()
	tried.Title = ""
	tried.Lead = "Settings that were tried, the winner first:"
	return page.ForMarkdown.Write(w,
		page.Titled("", verdicts, summaryTables(tables), steadyTable(r.steadyParts()), setups(tables), r.caveats(tables), tried))
}

// summaryTables has a table for each load, or one for all loads if they have the same durability class.
func summaryTables(tables []*systemsTable) *page.Block {
	if len(tables) > 1 && oneClass(tables) {
		return page.Titled("", page.Plain("An ack means: "+tables[0].class.Means()+"."),
			summaryTable(tables, "load", loadOf))
	}
	b := page.Titled("")
	for load, some := range groupBy(tables, loadOf) {
		if load != "" {
			b.Add(page.Plain(page.UpperFirst(load) + ":"))
		}
		b.Add(summaryTable(some, "an ack means", func(t *systemsTable) string { return "**" + t.class.Means() + "**" }))
	}
	return b
}

// summaryTable joins tables, and keeps their main columns. The first column has the name of each.
func summaryTable(tables []*systemsTable, head string, nameOf func(*systemsTable) string) *page.Table {
	details := []string{"client CPU", "msg/flush"}
	out := &page.Table{Unpadded: true}
	for _, t := range tables {
		full := t.table()
		name := nameOf(t)
		for i := range full.Rows {
			row := out.Row()
			row.Left(head, name)
			name = "" // only the first row has it
			for _, c := range full.Columns {
				if !slices.Contains(details, c.Head) {
					row.Set(c.Head, c.Left, c.Cell(i))
				}
			}
		}
	}
	return out
}

// setup is a row of a system with the settings that [setups] has not printed yet.
type setup struct {
	system
	in   *systemsTable
	left map[string]string
}

// scopes divide the rows of a system into groups, the largest first. Each returns the name of a row's group.
var scopes = []func(setup) string{
	func(setup) string { return "always" },
	func(s setup) string { return s.of.Flush + " flush" },
	func(s setup) string { return count(modes.Named(s.of.Repl).Nodes, "node") },
	func(s setup) string { return s.in.load },
	func(s setup) string { return s.in.heading() },
}

// setups lists the settings of each system. A setting appears once, under the largest group of rows that all have it.
func setups(tables []*systemsTable) page.Markup {
	var all []setup
	for _, t := range tables {
		for _, s := range t.systems {
			all = append(all, setup{system: s, in: t, left: maps.Clone(s.settings)})
		}
	}

	var items []string
	for name, rows := range groupBy(all, func(s setup) string { return s.name }) {
		var parts []string
		for _, scope := range scopes {
			for where, some := range groupBy(rows, scope) {
				if common := takeCommon(some); len(common) > 0 {
					parts = append(parts, where+" `"+results.SettingText(common)+"`")
				}
			}
		}
		if len(parts) > 0 {
			items = append(items, "- "+page.MdText(name)+": "+strings.Join(parts, "; "))
		}
	}
	if len(items) == 0 {
		return ""
	}
	return "Settings:\n\n" + lines(items...)
}

// takeCommon removes the settings that all rows have left, and returns them.
func takeCommon(rows []setup) map[string]string {
	common := maps.Clone(rows[0].left)
	for _, s := range rows {
		maps.DeleteFunc(common, func(key, value string) bool {
			return s.left[key] != value
		})
	}
	for _, s := range rows {
		for key := range common {
			delete(s.left, key)
		}
	}
	return common
}

// settingCaveats are for the settings that a system needs for a durability class, but that its makers do not recommend
// or that make it do more than the class needs.
var settingCaveats = map[string]string{
	"flush.messages=1": "Kafka's documentation advises against `flush.messages=1`, which it needs for the classes with fsync, " +
		"and recommends replication without fsync (`--flush=async --repl=group`).",
	"wal_sync_method=none": "RabbitMQ syncs its quorum queues by default (`--flush=sync --repl=group`); " +
		"`wal_sync_method=none` switches that off for the classes without fsync.",
	"min.insync.replicas=2":     "Kafka waits for every replica that is in sync, here all three; a raft group waits for two of three.",
	"allAckInSyncStateSet=true": "Apache RocketMQ waits for every replica that is in sync, here all three.",
}

// caveats lists what the table does not show and the makers of a system would want a reader to know.
func (r *Renderer) caveats(tables []*systemsTable) *page.Block {
	var said []string
	if len(tables) > 0 {
		said = strings.Split(r.batching(), "\n")
	}
	for _, t := range tables {
		for _, s := range t.systems {
			for _, key := range slices.Sorted(maps.Keys(s.settings)) {
				said = append(said, settingCaveats[key+"="+s.settings[key]])
			}
			said = append(said, page.MdText(s.why))
			if why := s.unranked(); why != "" {
				said = append(said, page.MdText(page.UpperFirst(t.heading())+": "+why+"."))
			}
		}
	}
	for _, s := range r.troubles() {
		said = append(said, page.MdText(s.Text))
	}
	if r.cuts != nil {
		said = append(said, r.cutCaveats()...)
	}

	items := appendNew(nil, said...)
	for i := range items {
		items[i] = "- " + items[i]
	}
	return (&page.Block{Lead: "Caveats:"}).Add(lines(items...))
}

// brief shortens the error of a server to one line of a page.
func brief(text string) string {
	return shorten(strings.Join(strings.Fields(text), " "), 160)
}

// cutCaveats gives the outcome of power cuts that have no row, and the reason why a system could not be read afterwards.
func (r *Renderer) cutCaveats() (said []string) {
	for name, cells := range groupBy(r.cuts.ran(), (*cellView).system) {
		var outcomes []string
		for _, v := range cells {
			sum := sumFaults(v)
			if !r.measured(v.Cell.Driver) {
				outcomes = append(outcomes, fmt.Sprintf("%s (%s)", shown(sum.class, &sum), sum.class.Means()))
			}
			if len(sum.whys) > 0 {
				said = append(said, page.MdText(name+", "+sum.class.Means()+": "+brief(sum.whys[0])))
			}
		}
		if len(outcomes) > 0 {
			said = append(said, page.MdText(name)+" had power cuts only: "+strings.Join(outcomes, ", ")+".")
		}
	}
	return said
}
