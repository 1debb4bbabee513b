package report

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"rmq/internal/page"
	"rmq/results"
)

// bar is one row of the picture.
type bar struct {
	name   string
	colour int
	value  results.Estimate // without values where there is no figure
	caveat string           // why it takes no place; "" if it does
}

// Picture writes the main figure of all systems as a self-contained SVG image: bars with their spreads, and a scale for
// each guarantee and load.
func (r *Renderer) Picture(w io.Writer) error {
	const (
		headH = 40.0
		gap   = 12.0 // below a table
		keyH  = 20.0
	)
	tables := r.published()

	// Measure first: the image needs its height when it is opened, and the bars begin after the longest name.
	left := 120.0
	h := keyH
	for _, t := range tables {
		h += headH + gap
		for _, b := range r.bars(t) {
			h += barH
			left = max(left, textWidth(b.name)*1.2+20)
		}
	}

	s := newImage(h, pictured(tables)+" of each system")
	s.text("axis", "start", 0, 12, "Bar and figure: median of the rounds. Whisker: their spread; one round has none. A pale bar is not ranked.")
	y := keyH
	for _, t := range tables {
		f := t.mainFigure()
		better := "higher"
		if f.lowerWins {
			better = "lower"
		}
		s.text("value", "start", 0, y+18, fmt.Sprintf("%s: %s, %s is better", page.UpperFirst(t.class.Means()), f.name, better))
		s.text("axis", "start", 0, y+33, cmp.Or(t.load, wholeLoad(t.systems[0].of, nil, f.lowerWins)))
		bars := r.bars(t)
		drawBars(s, bars, f.format, left, y+headH)
		y += headH + barH*float64(len(bars)) + gap
	}
	_, err := io.WriteString(w, string(s.close())+"\n")
	return err
}

// pictured names the figure of the bars.
func pictured(tables []*systemsTable) string {
	for _, t := range tables {
		switch f := t.mainFigure(); {
		case f.name == toConsumer.name:
			return "Latency to the consumer (p99)"
		case f.lowerWins:
			return "Latency (p99)"
		}
	}
	return "Throughput"
}

// bars returns a row for each system of a table, from the entries that wins and losses are counted by.
func (r *Renderer) bars(t *systemsTable) (all []bar) {
	f := t.mainFigure()
	entries, failed := t.entries(f)
	for _, e := range entries {
		b := bar{name: e.name, colour: r.colour(e.of), value: e.value}
		switch {
		case !e.sustained:
			b.caveat = "not sustained"
			if f.lowerWins {
				b.value = results.Estimate{}
			}
		case !e.ranked:
			b.caveat = "not ranked"
		}
		all = append(all, b)
	}
	for _, s := range failed {
		all = append(all, bar{name: s.name, caveat: cmp.Or(r.caveat(f.cell(s)), "not measured")})
	}
	return all
}

// barH is the height of a row of the picture.
const barH = 22.0

// drawBars draws bars from x on, in rows from y on. They have a scale of their own: other tables are not comparable.
func drawBars(s *svg, bars []bar, format func(float64) string, x, y float64) {
	const right = 225.0 // for the figures
	along := scale{hi: 1, from: x, to: imageWidth - right}
	for _, b := range bars {
		along.hi = max(along.hi, b.value.Interval.Hi)
	}
	for i, b := range bars {
		mid := y + barH*(float64(i)+0.5)
		s.text("label", "end", x-8, mid+4, b.name)
		if b.value.N == 0 {
			s.text("none", "start", x, mid+4, b.caveat)
			continue
		}

		class := fmt.Sprint("dot", b.colour)
		text := format(b.value.Median)
		if b.caveat != "" {
			class += " pale"
			text += ", " + b.caveat
		}
		s.rect(class, x, mid-7, max(1, along.at(b.value.Median)-x), 14, 2)
		if lo, hi, ok := spread(b.value); ok {
			s.whisker("whisker", point{along.at(lo), mid}, point{along.at(hi), mid}, point{0, 4})
		}
		s.text("value", "start", along.to+14, mid+4, text)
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
	colours, rest, _ := strings.Cut(page.Style, "* {")
	var b strings.Builder
	b.WriteString(colours)
	for line := range strings.Lines(rest) {
		if strings.HasPrefix(line, ".chart") {
			b.WriteString(line)
		}
	}
	return b.String()
}
