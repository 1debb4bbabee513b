package report

import (
	"fmt"
	"slices"
	"strings"

	"rmq/internal/factor"
	"rmq/internal/page"
	"rmq/results"
)

const (
	durabilityTitle = "What durability costs, and what a fault loses"
	notMeasured     = "not measured"
)

// durability sets the speed of each setting beside the effects of faults on it. The speed is always that of the cell
// without a fault: a power cut needs a simulated drive, which is no measure of a disk.
type durability struct {
	*Renderer // of the cells without a fault
	whole     *Renderer
	faults    []string // one column each
	unpaired  bool     // some cell with a fault has no row
}

// durability returns nil unless the run has a setting both with and without a fault.
func (r *Renderer) durability() *durability {
	d := &durability{whole: r, faults: []string{results.FaultPowerCut, results.FaultKill}}
	paired := false
	for _, v := range r.cells {
		switch {
		case v.Cell.Fault() == "":
		case r.byID[v.Cell.WithoutFault().ID()] == nil:
			d.unpaired = true
		default:
			paired = true
			d.faults = appendNew(d.faults, v.Cell.Fault())
		}
	}
	if !paired {
		return nil
	}
	d.Renderer = r.withoutFaults()
	return d
}

// withoutFaults returns a renderer of the cells that have no fault. Their names always have both modes.
func (r *Renderer) withoutFaults() *Renderer {
	part := *r
	part.varying = r.without(results.FactorFault)
	part.cells = nil
	for _, v := range r.cells {
		if v.Cell.Fault() == "" {
			renamed := *v
			renamed.Name = v.nameBy(appendNew(slices.Clone(part.varying), "flush", "repl"))
			part.cells = append(part.cells, &renamed)
		}
	}
	return &part
}

// trials returns the trials of a fault on the setting of v.
func (d *durability) trials(v *cellView, fault string) faultSum {
	return sumFaults(d.whole.byID[v.Cell.With(map[string]string{results.FactorFault: fault}).ID()])
}

// speed returns the throughput and the latencies of a cell. A broken one has none.
func (d *durability) speed(v *cellView) (rate, p50, p99 strip) {
	rate = strip{format: results.FormatCount, colour: d.colour(v.Cell), caveat: d.caveat(v)}
	p99 = strip{format: usText, colour: rate.colour}
	p50 = p99
	if !v.ran() || v.broken() {
		return rate, p50, p99
	}
	rate.est = v.rate()
	rate.marks = v.rateMarks()
	if v.latencies().Comparable() {
		p50.est = v.latencies().P50
		p50.marks = v.latencyMarks(p50Latency)
		p99.est = v.p99()
		p99.marks = v.latencyMarks(p99Latency)
	} else if rate.caveat == "" {
		p99.caveat = string(v.latencies().Grade)
	}
	return rate, p50, p99
}

// addTo adds the chart to a page, and then the figures that it leaves out.
func (d *durability) addTo(doc *page.Block, f page.Form, detailed bool) {
	doc.Add(d.block(f))
	if detailed || d.unpaired {
		doc.Add(d.whole.faultBlock())
	}
	// With these the run has a further question.
	further := len(d.without("flush", "repl")) > 0 || len(d.objectives()) > 0 || d.run.HasNeighbour() || d.comparesSystems()
	if detailed || further || d.run.Manifest.BudgetS > 0 {
		d.addSpeed(doc, d.whole.verdictBlock(f, detailed), f, detailed)
	}
}

// block returns the chart for HTML, and a table for the other forms.
func (d *durability) block(f page.Form) *page.Block {
	b := &page.Block{ID: "durability", Title: durabilityTitle, Class: "card"}
	switch f {
	case page.ForHTML:
		s := newChart(d.width(), durabilityTitle)
		d.draw(s)
		b.Add(page.Chart{Picture: s.close(), Wide: true})
	case page.ForMarkdown:
		b.Add(d.table(true, d.faults...))
	default:
		// One fault fits into 80 columns.
		b.Add(page.Group("", d.table(true)))
		for _, fault := range d.faults {
			b.Add(page.Group("", d.table(false, fault)))
		}
	}
	for _, note := range d.explanations() {
		b.Add(page.Aside(note))
	}
	return b
}

// table has a row for each setting, and three columns for each of the faults.
func (d *durability) table(withSpeed bool, faults ...string) *page.Table {
	t := &page.Table{}
	for _, v := range d.cells {
		row := t.Row()
		row.Left("setting", v.Name)
		if withSpeed {
			rate, p50, p99 := d.speed(v)
			row.Right("msg/s", rate.text())
			row.Right("p50", p50.text())
			row.Right("p99", p99.text())
		}
		for _, fault := range faults {
			lost, outage := notMeasured, ""
			sum := d.trials(v, fault)
			if sum.trials > 0 {
				lost = sum.lostText() + sum.luck() + " of " + results.FormatCount(float64(sum.Acked))
				outage = sum.outageText()
			}
			row.Right(phrase(results.FactorFault, fault)+": lost", lost)
			row.Right("outage", orDash(outage))
			row.Right("trials", fmt.Sprint(sum.trials))
		}
	}
	return t
}

// faultMeanings describe what rmqbench does, and so what a figure does not show.
var faultMeanings = map[string]string{
	results.FaultPowerCut: "Power cut: all nodes at once, on a simulated drive that was synced before the round. " +
		"The outage counts from the return of the power, without a boot.",
	results.FaultKill:   "Kill: SIGKILL of the leader; its disk, page cache and sent data survive, unlike those of a dead machine.",
	results.FaultFreeze: "Freeze: SIGSTOP of the leader, which resumes after some seconds.",
}

// explanations returns the paragraphs below the figures.
func (d *durability) explanations() []string {
	said := []string{
		joined(" ", "Without a fault:", strings.Replace(d.legend(), "Throughput", "throughput", 1), d.floorLine()),
		"Lost: acknowledged and not read back, in all trials; a few trials can show a loss, but not rule one out.",
		"Outage: the median time to the next acknowledgement.",
	}
	var remarks []string
	for _, fault := range d.faults {
		var sentences []string
		for _, v := range d.cells {
			sum := d.trials(v, fault)
			if sum.trials > 0 {
				sentences = appendNew(sentences, faultMeanings[fault], intervention(v.Cell, fault))
			}
			if sum.luck() != "" {
				remarks = appendNew(remarks, "* Not guaranteed: this mode may lose messages in this fault.")
			}
			if sum.Lost > 0 {
				remarks = appendNew(remarks, "A fault takes the end of the log, so the share of lost messages holds only for rounds of this length.")
			}
			for _, why := range sum.whys {
				remarks = append(remarks, page.UpperFirst(v.Name)+", "+fault+": "+brief(why))
			}
		}
		said = appendNew(said, strings.Join(sentences, " "))
	}
	for _, a := range d.run.Manifest.Absent {
		remarks = appendNew(remarks, "Not measured: "+brief(a.Why))
	}
	return append(said, remarks...)
}

// intervention names what rmqbench does in place of an operator, who would take far longer; "" if nothing.
func intervention(c results.Cell, fault string) string {
	switch mode := c.Mode(); {
	case fault != results.FaultKill || mode.FailsOver():
		return ""
	case !mode.Replicated():
		return "rmqbench restarts a lone node at once."
	case !factor.IsRMQ(c.Driver) || !mode.HasSlaves():
		return ""
	case mode.WaitsForSlave():
		return "rmqbench promotes a sync slave at once, and restarts the old master as its slave."
	}
	return "rmqbench promotes an async slave at once."
}
