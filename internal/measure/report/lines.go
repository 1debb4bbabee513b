package report

import (
	"io"

	"rmq/internal/measure/results"
)

// Line is the rate of one system over a factor. X ascends; all values are above zero.
type Line struct {
	Name    string
	X       []float64   // the levels of the factor
	Rate    []float64   // msg/s at each of them
	Rounds  [][]float64 // the rates of which each is the median, for its spread; may be nil
	Colour  int         // 0 is ours
	Dashed  bool
	Stopped bool // the system does not get further: a cross ends the line
}

// RateLines writes lines as a self-contained SVG image. Both axes are logarithmic; factor names the horizontal one.
func RateLines(w io.Writer, factor string, lines []Line) error {
	p := &plot{
		x:      axis{title: factor, format: results.FormatCount, log: true, lo: 1, hi: 10},
		y:      axis{title: "throughput (msg/s)", format: results.FormatCount, log: true},
		height: 330,
	}
	for _, l := range lines {
		// Systems beyond the palette share its last colour.
		line := series{name: l.Name, colour: min(l.Colour, systemColours-1), stopped: l.Stopped}
		if l.Dashed {
			line.dash = dashed
		}
		for i, rate := range l.Rate {
			var rounds results.Estimate
			if i < len(l.Rounds) {
				rounds = results.EstimateOf(l.Rounds[i])
			}
			rounds.Median = rate
			line.add(l.X[i], rounds)
		}
		p.lines = append(p.lines, line)
	}
	s := newImage(imageWidth, "Throughput over "+factor)
	p.draw(s)
	return s.writeImage(w)
}
