package report

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// The widths of the columns of the durability chart.
const (
	speedW   = 125.0
	latencyW = 95.0
	lossW    = 165.0
	outageW  = 85.0
)

// Durability writes a self-contained SVG image with the throughput and the latency of each setting, beside the loss and the
// outage that faults have caused. It writes nothing unless the run has a setting both with and without a fault.
func (r *Renderer) Durability(w io.Writer) error {
	d := r.durability()
	if d == nil {
		return nil
	}
	s := newImage(d.width(), durabilityTitle)
	m := r.run.Manifest
	s.paragraph("axis", fmt.Sprintf("%s; %s. rmq %s, %s.", d.subject(), d.rounds(), m.Version, m.Started.UTC().Format(time.DateOnly)))
	// The image travels without the report, so it needs the report's warnings.
	setting := []string{r.where()}
	for _, warning := range r.warnings() {
		setting = append(setting, page.UpperFirst(strings.TrimSuffix(warning, "."))+".")
	}
	s.paragraph("axis", joined(" ", setting...))
	d.draw(s)
	for _, note := range d.footnotes() {
		s.paragraph("axis", note)
	}
	return s.writeImage(w)
}

// footnotes returns the paragraphs below the image. There are two, unless the run had trouble or unequal loads.
func (d *durability) footnotes() []string {
	faults, figures := d.explanations()
	notes := []string{faults, figures}
	marks := d.whole.footnotes()
	for _, s := range d.whole.troubles() {
		if slices.Contains(marks, s) {
			notes[1] += " " + s.Text
		} else {
			notes = append(notes, page.UpperFirst(s.Text))
		}
	}
	if d.equalLoad() == 0 {
		notes = append(notes, d.speedLegend())
	}
	return append(notes, d.failures()...)
}

// namesW returns the width of the first column.
func (d *durability) namesW() (w float64) {
	for _, v := range d.cells {
		w = max(w, textWidth(v.Name)*1.2+16)
	}
	return w
}

func (d *durability) width() float64 {
	return d.namesW() + speedW + 2*latencyW + float64(len(d.faults))*(lossW+outageW)
}

// durabilityRowH has room for a figure above its bar.
const durabilityRowH = 38.0

// draw appends the chart: a row for each setting, and a group of columns for each fault.
func (d *durability) draw(s *svg) {
	top := s.h + 50
	s.h = top + float64(len(d.cells))*durabilityRowH + 8
	var rates, medians, tails []strip
	for i, v := range d.cells {
		y := top + float64(i)*durabilityRowH
		s.line("base", 0, y, s.w, y)
		s.text("label", "start", 0, y+23, v.Name)
		rate, p50, p99 := d.speed(v)
		rates = append(rates, rate)
		medians = append(medians, p50)
		tails = append(tails, p99)
	}
	s.line("base", 0, s.h-8, s.w, s.h-8)

	x := d.namesW()
	if load := d.equalLoad(); load > 0 {
		s.text("value", "start", x, top-24, "Full speed")
		s.text("value", "start", x+speedW, top-24, "Latency at "+results.FormatRate(load))
	} else {
		s.text("value", "start", x, top-24, "Without a fault")
	}
	drawColumn(s, "throughput (msg/s)", rates, point{x, top}, speedW, 0)
	drawColumn(s, "p50", medians, point{x + speedW, top}, latencyW, 0)
	drawColumn(s, "p99", tails, point{x + speedW + latencyW, top}, latencyW, 0)
	for i, fault := range d.faults {
		d.drawFault(s, fault, point{x + speedW + 2*latencyW + float64(i)*(lossW+outageW), top})
	}
}

// drawFault draws the loss and the outage of each setting, from the top left corner of the first row on.
func (d *durability) drawFault(s *svg, fault string, at point) {
	s.line("base", at.x-10, at.y-38, at.x-10, s.h-8)
	s.text("value", "start", at.x, at.y-24, page.UpperFirst(phrase(results.FactorFault, fault)))
	s.text("axis", "start", at.x, at.y-8, "acked messages")
	outages := make([]strip, len(d.cells))
	for i, v := range d.cells {
		y := at.y + float64(i)*durabilityRowH
		sum := d.trials(v, fault)
		if sum.trials == 0 {
			s.text("none", "start", at.x, y+23, notMeasured)
			continue
		}

		class := "value"
		switch {
		case sum.Lost+sum.Unread+sum.Corrupted > 0:
			class += " lost"
		case sum.Acked > 0 && !sum.mayLose:
			class += " kept"
		}
		s.text(class, "start", at.x, y+16, sum.lostText()+" lost"+sum.luck())
		if sum.LostS > 0 && sum.Unread+sum.Corrupted == 0 && !sum.lostAll() {
			s.text("axis", "end", at.x+lossW-14, y+16, "last "+results.FormatUS(sum.LostS*1e6))
		}
		s.text("axis", "start", at.x, y+31, "of "+results.FormatCount(float64(sum.Acked))+" in "+count(sum.trials, "trial"))

		outages[i] = strip{caveat: sum.outageText()}
		if sum.allBack() {
			outages[i] = strip{est: results.EstimateOf(sum.outagesUS), format: usText, colour: d.colour(v.Cell)}
		}
	}
	drawColumn(s, "outage", outages, point{at.x + lossW, at.y}, outageW, d.longestOutageUS())
}

// longestOutageUS gives the columns of all faults one scale.
func (d *durability) longestOutageUS() (longest float64) {
	for _, fault := range d.faults {
		for _, v := range d.cells {
			longest = max(longest, results.EstimateOf(d.trials(v, fault).outagesUS).Interval.Hi)
		}
	}
	return longest
}

// drawColumn draws each figure above its bar and its spread, on a linear scale that reaches at least to end.
func drawColumn(s *svg, head string, rows []strip, at point, w, end float64) {
	s.text("axis", "start", at.x, at.y-8, head)
	sc := scale{hi: max(1, end), from: at.x, to: at.x + w - 20}
	for _, r := range rows {
		sc.hi = max(sc.hi, r.est.Median, r.est.Interval.Hi)
	}
	for i, r := range rows {
		y := at.y + float64(i)*durabilityRowH
		if r.caveat == untilOperator { // too wide for one line
			s.text("none lost", "start", at.x, y+16, "until an")
			s.text("none lost", "start", at.x, y+31, "operator acts")
			continue
		}
		if r.est.N == 0 {
			s.text("none", "start", at.x, y+23, r.text())
			continue
		}
		s.text("value", "start", at.x, y+16, r.format(r.est.Median)+r.marks)
		if r.caveat != "" {
			s.text("none", "start", at.x, y+31, r.caveat)
			continue
		}
		s.rect(fmt.Sprint("bar dot", r.colour), at.x, y+22, max(1, sc.at(r.est.Median)-at.x), 10, 2)
		if lo, hi, ok := spread(r.est); ok {
			s.whisker("whisker", point{sc.at(lo), y + 27}, point{sc.at(hi), y + 27}, point{0, 2.5})
		}
	}
}
