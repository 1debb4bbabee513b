package report

import (
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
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
	d := &durability{whole: r, faults: []string{results.FaultPowerCut}}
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
	c := v.Cell.With(map[string]string{results.FactorFault: fault})
	sum := sumFaults(d.whole.byID[c.ID()])
	// rmqbench promotes a slave within milliseconds. Beside an election that would make failover look useless.
	if c.NeedsOperator() {
		sum.untimed = true
		sum.outagesUS = nil
	}
	return sum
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

// block returns the chart for HTML, and tables for the other forms.
func (d *durability) block(f page.Form) *page.Block {
	b := &page.Block{ID: "durability", Title: durabilityTitle, Class: "card"}
	if f == page.ForHTML {
		s := newChart(d.width(), durabilityTitle)
		d.draw(s)
		b.Add(page.Chart{Picture: s.close(), Wide: true})
	} else {
		b.Add(page.Group("", d.speedTable()))
		for _, fault := range d.faults {
			b.Add(page.Group("", d.faultTable(fault)))
		}
	}
	faults, figures := d.explanations()
	for _, note := range append([]string{d.speedLegend(), joined(" ", faults, figures)}, d.failures()...) {
		b.Add(page.Aside(note))
	}
	return b
}

func (d *durability) speedTable() *page.Table {
	t := &page.Table{}
	for _, v := range d.cells {
		rate, p50, p99 := d.speed(v)
		row := t.Row()
		row.Left("setting", v.Name)
		row.Right("msg/s", rate.text())
		row.Right("p50", p50.text())
		row.Right("p99", p99.text())
	}
	return t
}

// faultTable has the loss and the outage of each setting, within 80 columns.
func (d *durability) faultTable(fault string) *page.Table {
	lostHead := "lost"
	trials := estimateOf(d.cells, func(v *cellView) float64 { return float64(d.trials(v, fault).trials) }).Values
	if len(trials) > 0 {
		lostHead = "lost in " + rangeText(trials, results.FormatCount) + " trials"
		if slices.Max(trials) == 1 {
			lostHead = "lost in 1 trial"
		}
	}

	t := &page.Table{}
	for _, v := range d.cells {
		lost, outage := notMeasured, ""
		if sum := d.trials(v, fault); sum.trials > 0 {
			lost = sum.lostText() + sum.luck() + " of " + results.FormatCount(float64(sum.Acked))
			outage = sum.outageText()
		}
		row := t.Row()
		row.Left(phrase(results.FactorFault, fault), v.Name)
		row.Right(lostHead, lost)
		row.Right("outage", orDash(outage))
	}
	return t
}

// faultMeanings describe what rmqbench does, and so what a figure does not show.
var faultMeanings = map[string]string{
	results.FaultPowerCut: "Power cut: all nodes at once, on a simulated drive; the outage omits the boot.",
	results.FaultMachine:  "Machine lost: the leader falls silent, and its disk and unsent bytes are gone.",
	results.FaultKill:     "Leader killed: its disk and socket buffers survive; a single node restarts.",
	results.FaultFreeze:   "Leader frozen: it resumes after some seconds.",
}

// explanations returns two paragraphs: on the faults, and on the figures.
func (d *durability) explanations() (faults, figures string) {
	var meanings []string
	luck := ""
	for _, fault := range d.faults {
		for _, v := range d.cells {
			sum := d.trials(v, fault)
			if sum.trials > 0 {
				meanings = appendNew(meanings, faultMeanings[fault])
			}
			if sum.luck() != "" {
				luck = "* Not guaranteed: this mode can lose messages."
			}
		}
	}
	return joined(" ", meanings...), joined(" ", "Losses are sums, other figures medians.", luck)
}

// failures returns why figures are missing.
func (d *durability) failures() (said []string) {
	for _, fault := range d.faults {
		for _, v := range d.cells {
			for _, why := range d.trials(v, fault).whys {
				said = append(said, page.UpperFirst(v.Name)+", "+phrase(results.FactorFault, fault)+": "+brief(why))
			}
		}
	}
	for _, a := range d.run.Manifest.Absent {
		said = appendNew(said, "Not measured: "+brief(a.Why))
	}
	return said
}

// speedLegend explains the figures without a fault.
func (d *durability) speedLegend() string {
	return joined(" ", "Without a fault:", strings.Replace(d.legend(), "Throughput", "throughput", 1), d.floorLine())
}

// equalLoad returns the load at which all latencies were measured beside full speed; 0 unless there is one.
func (d *durability) equalLoad() float64 {
	loads := distinct(filter(d.ran(), func(v *cellView) bool { return v.Open != nil }), (*cellView).sharedLoad)
	if len(loads) != 1 {
		return 0
	}
	return loads[0]
}
