package report

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"rmq/results"
)

// Picture writes the rates of all systems as a self-contained SVG image: bars, with a scale for each promise and load.
// Two loads are drawn side by side. Under a given load with consumers the bars are latencies, as all rates are the same.
func (r *Renderer) Picture(w io.Writer) error {
	const (
		width = imageWidth
		rowH  = 24.0
		headH = 26.0
		gap   = 18.0 // below a block
	)
	tables := r.published()
	loads := loadsOf(tables)

	// More than two loads have no room beside each other. Each table then becomes a block of its own.
	blocks := promises(tables)
	columns := len(loads)
	if columns > 2 {
		blocks = nil
		columns = 1
		for _, t := range tables {
			blocks = append(blocks, &promise{
				class:  t.class,
				tables: []*systemsTable{t},
			})
		}
	}

	// Measure first: the image needs its height when it is opened, and the bars begin after the longest name.
	left := 120.0
	top := 0.0
	h := 0.0
	if columns == 2 {
		top = headH
	}
	for _, p := range blocks {
		names := p.names()
		h += headH + rowH*float64(len(names)) + gap
		for _, name := range names {
			left = math.Max(left, textWidth(name)*1.15+20)
		}
	}
	h += top

	s := newImage(h, pictured(tables, "Throughput (msg/s)")+" of each system")
	each := (width - left) / float64(columns)
	if columns == 2 {
		for i, load := range loads {
			s.text("label", "start", left+float64(i)*each, headH-9, load)
		}
	}

	y := top
	for _, p := range blocks {
		title := p.class.Means()
		if columns == 1 {
			title = p.tables[0].heading()
		}
		s.text("value", "start", 0, y+headH-9, upperFirst(title))
		y += headH
		names := p.names()
		for i, name := range names {
			s.text("label", "end", left-8, y+float64(i)*rowH+rowH/2+4, name)
		}
		for _, t := range p.tables {
			x := left
			if columns == 2 {
				x += float64(slices.Index(loads, t.load)) * each
			}
			t.bars(s, names, x, y, each, rowH)
		}
		y += rowH*float64(len(names)) + gap
	}
	_, err := io.WriteString(w, string(s.close())+"\n")
	return err
}

// pictured names the figure of the bars; throughput is its name for a rate.
func pictured(tables []*systemsTable, throughput string) string {
	for _, t := range tables {
		if slices.ContainsFunc(t.systems, system.byLatency) {
			return "Latency to the consumer (p99)"
		}
	}
	return throughput
}

// bar returns the figure that the picture has for a system, and its text.
func (s system) bar() (float64, string) {
	if s.byLatency() {
		return s.cell.Open.E2EP99, usText(s.cell.Open.E2EP99)
	}
	return s.rate(), results.FormatRate(s.rate())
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

// bars draws the figure of each system in the row of its name.
func (t *systemsTable) bars(s *svg, names []string, x, y, width, rowH float64) {
	const right = 112.0 // for the figures
	most := 0.0
	for _, sys := range t.systems {
		if sys.usable() {
			figure, _ := sys.bar()
			most = max(most, figure)
		}
	}

	// Each promise has a scale of its own, since rates of different promises are not comparable.
	along := scale{
		hi:   max(most, 1),
		from: x,
		to:   x + width - right,
	}
	for _, sys := range t.systems {
		if !sys.usable() {
			continue
		}
		class := "amount"
		if sys.cell.ours() {
			class = "swatch1"
		}
		at := y + rowH*float64(slices.Index(names, sys.name))
		figure, text := sys.bar()
		end := along.at(figure)
		s.rect(class, x, at+4, math.Max(1, end-x), rowH-8, 2)
		s.text("value", "start", end+8, at+rowH/2+4, text)
	}
}

// imageWidth is that of every image.
const imageWidth = 860.0

// newImage opens a chart that is a file of its own, so it carries its style.
func newImage(h float64, title string) *svg {
	const w = imageWidth
	attrs := fmt.Sprintf(`xmlns="http://www.w3.org/2000/svg" width="%s" height="%s"`, num(w), num(h))
	s := newSVG(w, h, "chart", title, attrs)
	s.b.WriteString("<style>" + chartStyle() + "</style>")
	return s
}

// chartStyle returns the part of the page's style that charts need: the colours, and the rules for .chart.
func chartStyle() string {
	colours, rest, _ := strings.Cut(pageStyle, "* {")
	var b strings.Builder
	b.WriteString(colours)
	for line := range strings.Lines(rest) {
		if strings.HasPrefix(line, ".chart") {
			b.WriteString(line)
		}
	}
	return b.String()
}
