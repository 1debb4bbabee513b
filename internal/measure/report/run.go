package report

import (
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// Text writes the report for a terminal: the answer first, no line wider than the terminal. The other forms have the
// details.
func (r *Renderer) Text(w io.Writer) error {
	return page.ForTerminal.Write(w, r.answer(page.ForTerminal, false))
}

// Details is like [Renderer.Text], with every verdict, the costs and bottlenecks, the durability classes and the breakdown of time.
func (r *Renderer) Details(w io.Writer) error {
	return page.ForTerminal.Write(w, r.answer(page.ForTerminal, true))
}

// Markdown writes the report as Markdown: the content of the HTML page without its charts.
func (r *Renderer) Markdown(w io.Writer) error {
	doc := r.answer(page.ForMarkdown, true)
	for _, b := range r.details(nil, nil) {
		doc.Add(b)
	}
	return page.ForMarkdown.Write(w, doc)
}

// HTML writes the page. It is one file that fetches nothing.
func (r *Renderer) HTML(w io.Writer, o HTMLOptions) error {
	cells, err := r.cellBlocks(o)
	if err != nil {
		return err
	}

	var nav page.Links
	var details []page.Part
	for _, b := range r.details(cells, r.rawData(o)) {
		b.Fold = page.Folded
		details = append(details, b)
		if !b.Empty() {
			nav = append(nav, page.Link{Text: b.Title, ID: b.ID})
		}
	}

	doc := r.answer(page.ForHTML, true)
	doc.Add(page.Group("nav", nav))
	doc.Add(details...)
	return page.ForHTML.Write(w, doc)
}

// HTMLOptions configures a page. The zero value is for a page in the run's directory.
type HTMLOptions struct {
	// LinkBase is the relative path, with slashes, from the page's directory to the run's. "" is the same directory.
	// "-" leaves out the links to raw data.
	LinkBase string
}

// LinkBase returns the relative path from a page at file to the run's directory, for HTMLOptions. It returns "-" when
// there is none, for instance on another volume.
func LinkBase(file, dir string) string {
	from, err := filepath.Abs(filepath.Dir(file))
	if err != nil {
		return "-"
	}
	to, err := filepath.Abs(dir)
	if err != nil {
		return "-"
	}
	rel, err := filepath.Rel(from, to)
	if err != nil {
		return "-"
	}
	if rel == "." {
		return ""
	}
	return filepath.ToSlash(rel)
}

// answer returns the part of the page that every form has: what was measured, the figures, the verdicts, and the caveats.
func (r *Renderer) answer(f page.Form, detailed bool) *page.Block {
	if r.onlyFaults() {
		doc := page.Titled(r.name(), page.Aside(status(r.run.Manifest.Complete, r.run.Manifest.Reason)), r.faultsPage(faultsTitle, faultsLead))
		if detailed {
			doc.Add(r.verdictBlock(f, detailed))
		}
		if f != page.ForTerminal {
			doc.Add(r.circumstances()...).Add(r.again())
		}
		return doc
	}
	doc := page.Titled(r.subject())
	if f != page.ForTerminal {
		doc = page.Titled(r.question(), page.Aside(r.subject()))
	}
	works := page.Text{Text: r.works(), Class: "works"}
	if strings.HasPrefix(works.Text, "BROKEN") { // nobody should read the figures without it
		doc.Add(page.Text{Text: works.Text, Class: "works bad"})
		works.Text = ""
	}
	doc.Add(page.Group("", r.fitSentences()), r.checkBlock(f))
	if d := r.durability(); d != nil {
		d.addTo(doc, f, detailed)
	} else {
		doc.Add(r.faultBlock())
		r.addSpeed(doc, r.verdictBlock(f, detailed), f, detailed)
	}
	doc.Add(r.billBlock(detailed), works, page.Aside(r.title()), r.findings(detailed))
	if f != page.ForTerminal {
		doc.Add(r.circumstances()...)
	}
	if detailed {
		doc.Add(r.triedBlock(), page.Titled("Durability classes: what an acknowledgement guarantees", r.promises()), r.breakdownBlock(f))
	}
	return doc
}

// findings lists the reasons to doubt the figures.
func (r *Renderer) findings(detailed bool) page.List {
	var said []sentence
	if detailed {
		said = append(r.tails(), r.probeTroubles()...)
	}
	said = append(said, r.troubles()...)

	// The kernel's write-back does not begin within a short round, but it decides what a power cut loses.
	const shortS = 2
	m := r.run.Manifest
	writesBack := !m.Smoke() && m.DurS > shortS || slices.ContainsFunc(m.Cells, func(c results.Cell) bool { return c.Fault() == results.FaultPowerCut })
	for _, n := range r.warnings() {
		if detailed || writesBack || !slices.Contains(r.kernelNotes(), n) {
			said = append(said, sentence{Text: page.UpperFirst(n), Trouble: true})
		}
	}
	return page.List{Items: said, Mark: "- "}
}

// addSpeed adds the main figures, the advice and the verdicts.
func (r *Renderer) addSpeed(doc, verdicts *page.Block, f page.Form, detailed bool) {
	figures := page.Group("", r.headline(f, detailed), r.trafficBlock(f, detailed), r.steadyBlock(f))
	// A run of builds or systems asks for the winner, and one of modes for advice.
	answer := r.choiceTables()
	rest := verdicts
	if slices.Contains(r.varying, results.FactorBroker) || r.comparesSystems() && f == page.ForHTML {
		answer, rest = rest, answer
	}
	if f == page.ForHTML { // charts would push the answer off the first screen
		doc.Add(answer, page.ListOf("", r.run.Distortions()), figures, rest)
	} else {
		doc.Add(figures, answer, rest)
	}
	doc.Add(r.hostsBlock())
}

// headline returns the main figures in the shape that fits the run: tables of systems, one cell, curves, or the matrix.
func (r *Renderer) headline(f page.Form, detailed bool) *page.Block {
	b := page.Group("")
	switch {
	case r.comparesSystems():
		b.Add(r.objectiveTables())
		for _, t := range r.systems() {
			card := &page.Block{Title: t.title(), Class: "card"}
			table := t.table()
			if !detailed {
				table.Columns = filter(table.Columns, func(c *page.Column) bool { return !slices.Contains(costColumns, c.Head) })
			}
			card.Add(table, page.ListOf("  ", t.remarks()))
			b.Add(card)
		}
		return b.Add(page.Aside(r.legend()), page.Aside(r.floorLine()), r.curveBlock(detailed), page.Group("", r.meritCharts()...))
	case f == page.ForTerminal && len(r.cells) == 1 && r.cells[0].ran():
		return b.Add(r.objectiveTables(), r.cells[0].screen(detailed), r.curveBlock(detailed))
	}

	// Where curves show all cells, the matrix would only repeat them.
	g := r.grid()
	if len(g.rows) == 0 || r.onlyCurves() {
		return b.Add(r.curveBlock(detailed))
	}
	b.Add(r.neighbourTable(), r.objectiveTables())
	legend := page.Group("", page.Aside(r.legend()), page.Aside(r.floorLine()))
	if len(r.cells) > besideMatrix {
		return b.Add(g.part(f), legend, r.curveBlock(detailed)).Add(r.meritCharts()...)
	}
	return b.Add(page.Group("first", g.part(f)).Add(r.meritCharts()...), legend, r.curveBlock(detailed))
}

// circumstances describes when, where and for how long the run was measured.
func (r *Renderer) circumstances() []page.Part {
	m := r.run.Manifest
	when := fmt.Sprintf("Run %s: %s, %s, after %s of warm-up, seed %d. Started %s",
		m.RunID,
		count(len(m.Cells), "setting"),
		r.rounds(),
		seconds(m.WarmupS),
		m.Seed,
		m.Started.UTC().Format("2006-01-02 15:04 UTC"))
	if !m.Ended.IsZero() {
		when += ", took " + longDuration(m.Ended.Sub(m.Started))
	}

	parts := []page.Part{page.Aside(when + "."), page.Aside(hostLine(r.run.Env))}
	if fixed := r.fixedFactors(); len(fixed) > 0 {
		parts = append(parts, page.Aside("The same in all: "+strings.Join(fixed, ", ")+"."))
	}
	return parts
}

const (
	replicasLead = "Bytes that were not synced and not copied: at most, of all looks at the leader while measuring. " +
		"The columns after them are means as the leader sees them; appends that travel together count once."
	effectsLead = "What one factor does with all others equal, round by round: the ratio of the figures and, from four rounds on, its 99 % interval."
	checksLead  = "These failed or could not be made. " +
		"Only a broken measurement is left out. “Unverified”: this host offers no such counter."
)

// details returns the blocks below the answer; some may be empty. Only HTML has cells and raw data.
func (r *Renderer) details(cells []page.Part, raw page.Links) []*page.Block {
	if r.onlyFaults() {
		return nil
	}
	section := func(id, title, lead string, parts ...page.Part) *page.Block {
		b := &page.Block{
			ID:    id,
			Title: title,
			Lead:  lead,
		}
		return b.Add(parts...)
	}

	return []*page.Block{
		section("settings", "All settings", "", r.settingsTable()),
		section("replicas", "Replicas", replicasLead, r.replicaTable()),
		section("target", "Consumers and buckets", "", r.consumerTable()),
		section("effects", "Effects", effectsLead,
			r.effectTable(r.mainEffects()),
			page.Folding("All ratios, latencies included", r.effectTable(r.effects))),
		section("cells", "Each setting", "", cells...),
		section("limits", "Limits of this machine", "", page.Plain(r.probeNote()), r.probeTable()),
		section("checks", "Checks", checksLead, r.gateTable()),
		section("cost", "Cost", "Per million acknowledged messages.", r.costTable()),
		section("env", "Environment", "",
			r.envTable(),
			page.Titled("Not controlled", page.ListOf("", r.run.Manifest.NotControlled)),
			page.Titled("Notes", page.ListOf("", r.notes()))),
		section("repeat", "Repeat", "", r.repeats(), page.Titled("Raw data", raw)),
	}
}

// probeNote returns the paragraph above the table of limits.
func (r *Renderer) probeNote() string {
	p := r.run.Probe
	if p == nil {
		return "No probe was taken: no number above can be read as a share of a limit."
	}
	note := "Measured by rmqbench probe in " + results.FormatUS(p.Start.TookS*1e6)
	if p.End != nil {
		note += ", and again in " + results.FormatUS(p.End.TookS*1e6) + " at the end"
	}
	return note + ". It shares no code with the engine. “At the end” below 1: the machine became slower."
}

// repeats returns the commands that measure the run and each of its cells again.
func (r *Renderer) repeats() page.Commands {
	all := page.Commands{{What: "The whole run", Line: strings.Join(r.run.Manifest.Command, " ")}}
	for _, v := range r.cells {
		all = append(all, page.Command{
			What: page.UpperFirst(v.Name),
			Line: r.RepeatCommand(v.Cell),
		})
	}
	return all
}

// rawData returns links to the files of the run that exist.
func (r *Renderer) rawData(o HTMLOptions) (files page.Links) {
	if o.LinkBase == "-" {
		return nil
	}
	for _, name := range []string{results.ManifestFile, results.EnvFile, results.ProbeFile, results.HistoryFile} {
		if _, err := os.Stat(filepath.Join(r.run.Dir, name)); err == nil {
			files = append(files, page.Link{
				Text: name,
				Path: path.Join(o.LinkBase, name),
			})
		}
	}
	return files
}

// title is the name of the run and its rounds, with its state if it is incomplete.
func (r *Renderer) title() string {
	if r.run.Manifest.Complete {
		return r.name() + ": " + r.rounds()
	}
	return r.name() + ": " + r.rounds() + "   " + status(r.run.Manifest.Complete, r.run.Manifest.Reason)
}

// works returns the sentence on correctness, which holds whatever the figures are worth. It returns "" where nothing
// was stored.
func (r *Renderer) works() string {
	var acked int64 // messages that were read back
	var bad int64   // parts that did not read back as they were sent
	var early int64 // parts with acks before the promised flush
	full := false   // a disk ran out of space
	cells := 0      // that stored messages
	for _, v := range r.cells {
		stored := false
		for _, part := range v.Runs.Measurements {
			full = full || part.DiskFull()
			if part.EarlyAcks() {
				early++
			}
			if part.Verify == nil {
				continue
			}
			stored = true
			// Messages that retention had removed were not read back.
			acked += part.Verify.Acked - part.Verify.Expired
			if !part.Verify.OK() {
				bad++
			}
		}
		if stored {
			cells++
		}
	}

	switch {
	case full && bad > 0:
		return "BROKEN: the disk was full, and not every acknowledged message could be read back."
	case full:
		return "BROKEN: the disk was full."
	case cells == 0:
		return ""
	case bad > 0:
		return "BROKEN: not every message that was acknowledged could be read back as it was sent."
	case early > 0:
		return "BROKEN: messages were acknowledged before the flush that their acknowledgement guarantees."
	}

	ran := len(r.ran())
	late := len(filter(r.cells, func(v *cellView) bool { return v.unsustained() != nil }))

	where := count(cells, "setting")
	if slices.Contains(r.varying, results.FactorFault) {
		where += " without a fault"
	}
	kept := results.FormatCount(float64(acked)) + " messages written and read back in " + where + ", none lost."
	unbroken := func(v *cellView) bool {
		return v.ran() && !v.broken()
	}
	if !slices.ContainsFunc(r.cells, unbroken) {
		// Nothing was lost, yet no figure may be used. The page gives the reasons further down.
		return page.UpperFirst(kept)
	}
	switch late {
	case 0:
		return "Works: " + kept
	case ran:
		return "Not sustained: the load was more than the target took. " + kept
	}
	return fmt.Sprintf("Works: %s %d of %d settings did not take their load.", kept, late, ran)
}

// longDuration prints minutes and hours where three digits of seconds do not read well.
func longDuration(d time.Duration) string {
	if d < 2*time.Minute {
		return results.FormatDuration(d)
	}
	return strings.Replace(d.Round(time.Second).String(), "m0s", "m", 1)
}

// hostLine describes the machine in one line.
func hostLine(e *results.Env) string {
	if e == nil {
		return "environment not recorded"
	}

	device := orDash(strings.TrimSpace(e.Disk.Device + " " + e.Disk.Model))
	parts := []string{
		fmt.Sprintf("%d × %s", e.Host.CPUs, orDash(e.Host.CPUModel)),
		results.FormatBytes(float64(e.Host.RAMBytes)) + " RAM",
		e.Host.OS + " " + e.Host.Kernel,
		strings.TrimSpace(e.Disk.FSType + " on " + device),
		e.Toolchain.Go,
	}
	return strings.Join(parts, " · ")
}

// anyBroken reports whether a measurement of the run must not be used.
func (r *Renderer) anyBroken() bool {
	return slices.ContainsFunc(r.sum.Cells, func(s *results.CellSummary) bool {
		return s.Valid < s.Reps
	})
}
