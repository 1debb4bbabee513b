package report

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"rmq/internal/page"
	"rmq/replication/modes"
	"rmq/results"
)

// PublishSummary writes the comparison of systems as a short section for a page that has other contents too, see
// [ReplaceSection]. [Renderer.PublishPage] has the full tables. Both reject the same runs.
func (r *Renderer) PublishSummary(w io.Writer, beside Beside) error {
	tables := r.published()
	if err := r.publishable(tables); err != nil {
		return err
	}

	section := page.Titled("",
		lines(r.conditions(), r.summarySetup()),
		page.ListOf("", r.run.Manifest.Notes),
		page.Markup("!["+pictured(tables)+" of each system, one chart for each durability class]("+beside.Rates+")"),
	)
	section.Add(summaryTables(tables))
	if beside.OverTime != "" {
		section.Add(page.Markup("!["+steadyTitle+"]("+beside.OverTime+")"), page.Plain(steadyLead), steadyTable(r.steadyParts()))
	}
	section.Add(r.summaryLegend(beside), setups(tables), r.caveats(tables), r.again())
	return page.ForMarkdown.Write(w, section)
}

// PublishTables writes the tables of [Renderer.PublishSummary] with their settings, searches and caveats. It is for a page
// that has several runs, and describes the machine and the columns itself. A run of rmq alone has only caveats.
func (r *Renderer) PublishTables(w io.Writer) error {
	if err := r.finished(); err != nil {
		return err
	}
	tables := r.published()
	tried := r.triedBlock()
	tried.Title = ""
	tried.Lead = "Settings that were tried, the winner first:"
	return page.ForMarkdown.Write(w, page.Titled("", summaryTables(tables), steadyTable(r.steadyParts()), setups(tables), r.caveats(tables), tried))
}

// summarySetup names the load and the machine.
func (r *Renderer) summarySetup() string {
	where := "Clients and all nodes share one machine: " + r.machine()
	if n := len(r.run.Manifest.Machines); n > 0 {
		where = fmt.Sprintf("It ran on %s, the first of them: %s", count(n, "host"), r.machine())
	}
	return fmt.Sprintf("Load: %s.\n%s.", strings.Join(r.fixedFactors(), ", "), where)
}

// machine describes the machine in a few words.
func (r *Renderer) machine() string {
	wanted := []string{"CPU", "RAM", "virtualisation"}
	var machine []string
	env := r.envTable()
	for i := range env.Rows {
		if row := env.Line(i); slices.Contains(wanted, row[0]) {
			machine = append(machine, row[1])
		}
	}
	return orUnknown(strings.Join(machine, ", "))
}

// summaryTables has a table for each load, or one for all loads if they have the same durability class.
func summaryTables(tables []*systemsTable) *page.Block {
	if len(tables) > 1 && len(promises(tables)) == 1 {
		return page.Titled("", page.Plain("An ack means: "+tables[0].class.Means()+"."),
			summaryTable(tables, "load", func(t *systemsTable) string { return t.load }))
	}
	b := page.Titled("")
	for _, load := range loadsOf(tables) {
		if load != "" {
			b.Add(page.Plain(page.UpperFirst(load) + ":"))
		}
		some := slices.DeleteFunc(slices.Clone(tables), func(t *systemsTable) bool { return t.load != load })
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

// summaryLegend explains the columns of summaryTable.
func (r *Renderer) summaryLegend(beside Beside) page.Markup {
	said := []string{
		"Compare systems only within one durability class.",
		"CPU is per message; the spread is the range of the rounds, from six on a 95 % interval of their median.",
	}
	if r.scheduled() > 0 {
		said = append(said, "Latency is measured at fixed rates in msg/s.")
	} else if r.run.HasNeighbour() {
		said = append(said, neighbourLead)
	} else {
		said = append(said, "Each system has its latency at a rate of its own.")
	}
	if beside.Curves != "" {
		said = append(said, "[A chart]("+beside.Curves+") shows latency over load.")
	}
	if r.cuts != nil && r.cuts.SettleS > 0 {
		said = append(said, shownLegend(r.cuts))
	} else if r.cuts != nil {
		said = append(said,
			fmt.Sprintf("**power cut**: all nodes lose power %s after the first message; "+
				"*shown* means that every acknowledged message survived.", seconds(r.cuts.LoadS)),
			"A system that has synced nothing by then loses 100 %, which says nothing about a long log.")
	}
	return lines(said...)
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
	var names []string
	rows := map[string][]setup{}
	for _, t := range tables {
		for _, s := range t.systems {
			if rows[s.name] == nil {
				names = append(names, s.name)
			}
			rows[s.name] = append(rows[s.name], setup{system: s, in: t, left: maps.Clone(s.settings)})
		}
	}

	var items []string
	for _, name := range names {
		var parts []string
		for _, scope := range scopes {
			for _, s := range rows[name] {
				others := func(o setup) bool {
					return scope(o) != scope(s)
				}
				if common := takeCommon(slices.DeleteFunc(slices.Clone(rows[name]), others)); len(common) > 0 {
					parts = append(parts, scope(s)+" `"+results.SettingText(common)+"`")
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

// caveats lists what the table does not show and the makers of a system would want a reader to know.
func (r *Renderer) caveats(tables []*systemsTable) *page.Block {
	said := strings.Split(r.batching(), "\n")
	for _, p := range promises(tables) {
		for _, u := range unusual {
			if p.sets(u.key, u.value) {
				said = append(said, fmt.Sprintf(u.text, u.rows))
			}
		}
		said = append(said, p.waitsForAll()...)
	}
	for _, t := range tables {
		for _, s := range t.systems {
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

	var items []string
	for _, text := range said {
		if text != "" && !slices.Contains(items, "- "+text) {
			items = append(items, "- "+text)
		}
	}
	return (&page.Block{Lead: "Caveats:"}).Add(lines(items...))
}

// brief shortens the error of a server to one line of a page.
func brief(text string) string {
	return shorten(strings.Join(strings.Fields(text), " "), 160)
}

// cutCaveats gives the outcome of power cuts that have no row, and the reason why a system could not be read afterwards.
func (r *Renderer) cutCaveats() (said []string) {
	var names []string
	outcomes := map[string][]string{}
	for _, c := range r.cuts.Systems {
		name := page.MdText(cutName(c))
		if len(c.Trials) > 0 && !r.measured(c.Cell.Driver) {
			if outcomes[name] == nil {
				names = append(names, name)
			}
			outcomes[name] = append(outcomes[name], fmt.Sprintf("%s (%s)", shown(c.Class, c), c.Class.Means()))
		}

		if down := slices.IndexFunc(c.Trials, unread); down >= 0 {
			said = append(said, fmt.Sprintf("%s, %s: %s", name, c.Class.Means(), page.MdText(brief(c.Trials[down].Why))))
		}
	}
	for _, name := range names {
		said = append(said, name+" had power cuts only: "+strings.Join(outcomes[name], ", ")+".")
	}
	return said
}
