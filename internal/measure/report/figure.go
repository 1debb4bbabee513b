package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// Figure is one metric over one factor, with a line for each combination of the other factors.
type Figure struct {
	r      *Renderer
	x      string
	y      results.Metric
	levels []string
	lines  []figureLine
}

type figureLine struct {
	name   string
	values map[string]results.Estimate // by level
}

// Figure returns that of a factor, which may be a broker key, and a metric.
func (r *Renderer) Figure(x, y string) (*Figure, error) {
	m, err := results.MetricByName(y)
	if err != nil {
		return nil, fmt.Errorf("--y: %w", err)
	}
	i := slices.IndexFunc(r.varying, func(name string) bool { return name == x || name == "set."+x || factor.Named(name).Flag() == x })
	if i < 0 {
		have := strings.ReplaceAll(strings.Join(r.varying, ", "), "set.", "")
		return nil, fmt.Errorf("--x=%s does not vary in this run: use %s", x, cmp.Or(have, "a run with a list of its values"))
	}
	f := &Figure{r: r, x: r.varying[i], y: m}
	others := r.without(f.x)
	for name, cells := range groupBy(r.ran(), func(v *cellView) string { return levelWords(v.Cell, others) }) {
		line := figureLine{name, map[string]results.Estimate{}}
		for _, v := range cells {
			level := cmp.Or(v.Cell.Level(f.x), factor.Named(f.x).Neutral, "default")
			f.levels = appendNew(f.levels, level)
			// As in every table, a broken measurement and the latency of a load that was not taken are no figures.
			if s := r.sum.Of(v.ID, m); s != nil && !s.OnlyInvalid && (s.Comparable() || !m.Lower) && s.Estimate(m).N > 0 {
				line.values[level] = s.Estimate(m)
			}
		}
		f.lines = append(f.lines, line)
	}
	if !slices.ContainsFunc(f.lines, func(l figureLine) bool { return len(l.values) > 0 }) {
		return nil, fmt.Errorf("--y=%s was not measured in this run: rmqbench export shows what was", y)
	}
	return f, nil
}

func (f *Figure) xName() string { return strings.TrimPrefix(f.x, "set.") }

func (f *Figure) title() string { return page.UpperFirst(f.y.Title()) + " by " + f.xName() }

// caption describes the load and the rounds.
func (f *Figure) caption() string {
	return f.r.subject() + ". Medians of " + f.r.rounds() + ", with their spread."
}

// Table writes the values, with a row for each line.
func (f *Figure) Table(w io.Writer, form page.Form) error {
	t := &page.Table{}
	for _, line := range f.lines {
		row := t.Row()
		row.Left(f.xName(), cmp.Or(line.name, f.y.Title()))
		for _, level := range f.levels {
			text := noFigure
			if e, ok := line.values[level]; ok {
				text = joined(" ", f.y.Format(e.Median), interval(e.Interval, f.y.Format))
			}
			row.Right(level, text)
		}
	}
	return form.Write(w, page.Titled(f.title(), t, page.Aside(f.caption())))
}

// SVG writes the figure as a self-contained image.
func (f *Figure) SVG(w io.Writer) error {
	x, places := f.axis()
	p := &plot{x: x, y: axis{title: f.y.Title(), format: f.y.Format, binary: f.y.Unit == "B"}, height: 260, notes: []string{f.caption()}}
	order := slices.SortedFunc(slices.Values(f.levels), func(a, b string) int { return cmp.Compare(places[a], places[b]) })
	const colours = 8
	for i, line := range f.lines {
		s := series{name: line.name, colour: i % colours, dash: i / colours % len(dashes)}
		for _, level := range order {
			if e, ok := line.values[level]; ok {
				s.add(places[level], e)
			}
		}
		p.lines = append(p.lines, s)
	}
	image := newChart(imageWidth, f.title())
	image.paragraph("value", f.title())
	p.draw(image)
	return image.writeImage(w)
}

// axis returns the horizontal axis, and the place of each level on it. Numbers keep their distances, and words get equal ones.
func (f *Figure) axis() (axis, map[string]float64) {
	places := map[string]float64{}
	for _, level := range f.levels {
		if n, unit := factor.Named(f.x).Number(level); unit != "" {
			places[level] = n
		} else if n, err := strconv.ParseFloat(level, 64); err == nil && n >= 0 {
			places[level] = n
		}
	}
	numbers := len(places) == len(f.levels)
	a := axis{title: f.xName(), tight: true}
	for i, level := range f.levels {
		if !numbers {
			places[level] = float64(i) + 0.5
			a.hi = float64(len(f.levels))
		}
		a.ticks = append(a.ticks, places[level])
	}
	ticks := slices.Clone(a.ticks)
	slices.Sort(a.ticks)
	a.log = numbers && a.ticks[0] > 0 && a.ticks[len(ticks)-1] > 20*a.ticks[0]
	a.format = func(v float64) string { return f.levels[slices.Index(ticks, v)] }
	return a, places
}
