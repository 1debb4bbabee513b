package report

import (
	"fmt"
	"io"
	"math"

	"rmq/results"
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
	const (
		width, height = imageWidth, 420.0
		left, right   = 58.0, 250.0 // margins; the right one holds the key
		top, bottom   = 28.0, 42.0
		keyH          = 20.0 // of one line of the key
	)
	most := 10.0 // the largest level of the factor
	slowest, fastest := math.Inf(1), 0.0
	for _, l := range lines {
		for i, rate := range l.Rate {
			most = max(most, l.X[i])
			slowest = min(slowest, rate)
			fastest = max(fastest, rate)
		}
	}
	if fastest == 0 {
		slowest = 0
	}

	x0, x1 := left, width-right
	y0, y1 := height-bottom, top
	xs := logScale(1, most, x0, x1)
	ys := logScale(slowest, fastest, y0, y1)
	s := newImage(height, "Throughput over "+factor)
	s.text("axis", "start", 0, top-14, "throughput (msg/s)")
	for _, y := range ys.ticks(7) {
		s.line("grid", x0, ys.at(y), x1, ys.at(y))
		s.text("tick", "end", x0-6, ys.at(y)+3.5, results.FormatCount(y))
	}
	for _, x := range decades(xs, []float64{1}) {
		s.line("grid", xs.at(x), y1, xs.at(x), y0)
		s.text("tick", "middle", xs.at(x), y0+15, results.FormatCount(x))
	}
	s.text("axis", "middle", (x0+x1)/2, y0+33, factor)

	for i, l := range lines {
		// Systems beyond the palette share its last colour.
		colour := min(l.Colour, systemColours-1)
		class := fmt.Sprintf("system of%d", colour)
		if l.Dashed {
			class += " dashed"
		}

		var ps []point
		for j, rate := range l.Rate {
			p := point{xs.at(l.X[j]), ys.at(rate)}
			ps = append(ps, p)
			tip := fmt.Sprintf("%s, %s %s: %s", l.Name, results.FormatCount(l.X[j]), factor, results.FormatRate(rate))
			if j < len(l.Rounds) {
				drawSpread(s, fmt.Sprint("of", colour), results.EstimateOf(l.Rounds[j]), p.x, ys)
			}
			s.dot(fmt.Sprintf("dot%d", colour), p.x, p.y, 3, tip)
		}
		s.path(class, ps)
		if l.Stopped && len(ps) > 0 {
			last := ps[len(ps)-1]
			s.cross(fmt.Sprintf("system of%d", colour), last.x, last.y, 6, "it does not get further")
		}

		y := top + float64(i)*keyH
		s.path(class, []point{{x1 + 24, y}, {x1 + 46, y}})
		s.text("label", "start", x1+52, y+4, l.Name)
	}
	_, err := io.WriteString(w, string(s.close())+"\n")
	return err
}
