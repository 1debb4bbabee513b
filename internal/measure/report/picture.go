package report

import (
	"cmp"
	"fmt"
	"io"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// Picture writes the main figure of all systems as a self-contained SVG image: bars with their spreads, and a scale for
// each guarantee and load.
func (r *Renderer) Picture(w io.Writer) error {
	tables := r.published()
	var all []strip
	for _, t := range tables {
		all = append(all, r.bars(t)...)
	}
	left, right := stripMargins(all)

	s := newChart(max(imageWidth, left+300+right), pictured(tables)+" of each system")
	s.paragraph("axis", "Dot: one round. Band: their spread. Stroke and figure: their median.")
	for _, t := range tables {
		f := t.mainFigure()
		better := "higher"
		if f.Lower {
			better = "lower"
		}
		s.h += 8
		s.paragraph("value", fmt.Sprintf("%s: %s, %s is better", page.UpperFirst(t.class.Means()), f.name, better))
		s.paragraph("axis", cmp.Or(t.load, wholeLoad(t.systems[0].of, nil, f.Lower)))
		drawStrips(s, r.bars(t), "", left, s.w-right)
	}
	return s.writeImage(w)
}

// pictured names the figure of the bars.
func pictured(tables []*systemsTable) string {
	for _, t := range tables {
		switch f := t.mainFigure(); {
		case f.name == toConsumer.name:
			return "Latency to the consumer (p99)"
		case f.Lower:
			return "Latency (p99)"
		}
	}
	return "Throughput"
}

// bars returns a row for each system of a table, from the entries that wins and losses are counted by.
func (r *Renderer) bars(t *systemsTable) (all []strip) {
	f := t.mainFigure()
	entries, failed := t.entries(f)
	for _, e := range entries {
		b := strip{name: e.name, format: f.format, colour: r.colour(e.of), est: e.value}
		switch {
		case !e.sustained:
			b.caveat = "not sustained"
			if f.Lower {
				b.est = results.Estimate{}
			}
		case !e.ranked:
			b.caveat = "not ranked"
		}
		b.values = dots(b.est.Values)
		all = append(all, b)
	}
	for _, s := range failed {
		all = append(all, strip{name: s.name, format: f.format, caveat: cmp.Or(r.caveat(f.cell(s)), "not measured")})
	}
	return all
}
