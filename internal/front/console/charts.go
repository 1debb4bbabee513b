package console

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// chart is a line over the last hours. The template draws it as SVG: it stretches the shapes to the width of the page,
// but not the text. The colours are in the style sheet.
type chart struct {
	Title string // a key of [texts]

	Line, Area string // paths in a box of 1000 × 100
	Top, Half  string // values at the upper line and the one in the middle
	Last, Most string
	Times      []chartTime
	Parts      []chartPart
}

// chartTime is a label below the chart.
type chartTime struct{ X, Text string }

// chartPart is a section of the chart that shows its value when the pointer rests on it.
type chartPart struct{ X, Width, Text string }

// chartParts is the most sections that a chart has.
const chartParts = 72

// lines holds series of one value per minute. All series that are not empty have the same length.
type lines struct {
	end          time.Time // of the last value
	in, out, lag []float64
}

// askHistory sums the history of a topic or a group over all leaders. If about names neither, it sums their totals.
// A broker that has just started, or one of Apache's, has no history.
func askHistory(ctx context.Context, v *visit, about *codec.HistoryHeader) lines {
	short, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	nodes, err := overview.Nodes(short, v.Admin, "")
	if err != nil {
		return lines{}
	}
	nodes = slices.DeleteFunc(nodes, func(n overview.Node) bool {
		return n.ID != protocol.MasterID
	})

	// Ignore errors: charts are an extra, and the rest of the page reports brokers that fail.
	var mu sync.Mutex
	var all []codec.History
	_ = overview.Each(short, len(nodes), func(ctx context.Context, i int) error {
		resp, err := codec.Invoke(ctx, v, nodes[i].Addr, codec.RequestGetHistory, about, nil)
		if err == nil {
			err = resp.Err()
		}
		var h codec.History
		if err == nil {
			err = codec.DecodeBody(resp.Body, &h)
		}
		usable := h.StepMillis == time.Minute.Milliseconds() && h.At > 0
		if err == nil && usable {
			mu.Lock()
			all = append(all, h)
			mu.Unlock()
		}
		return err
	})
	return sum(all)
}

// sum adds up the histories of brokers, aligned by minute.
func sum(all []codec.History) (s lines) {
	if len(all) == 0 {
		return s
	}
	minute := func(h codec.History) int {
		return int(h.At / h.StepMillis)
	}
	length := func(h codec.History) int {
		return max(len(h.In), len(h.Out), len(h.Lag))
	}

	// Brokers take their values at different seconds of a minute. Leave the newest minute out while a broker still
	// lacks it, or the sum would end with a dip.
	latest := slices.MaxFunc(all, func(a, b codec.History) int {
		return minute(a) - minute(b)
	})
	newest := minute(latest)
	first, end := newest, newest
	for _, h := range all {
		if minute(h) == newest-1 {
			end = newest - 1
		}
		first = min(first, minute(h)-length(h)+1)
	}

	add := func(to *[]float64, h codec.History, values []float64) {
		if len(values) == 0 {
			return
		}
		if *to == nil {
			*to = make([]float64, end-first+1)
		}
		// The last of the values belongs to minute(h).
		start := minute(h) - len(values) + 1 - first
		for i, x := range values {
			at := start + i
			if at >= 0 && at < len(*to) {
				(*to)[at] += x
			}
		}
	}
	for _, h := range all {
		add(&s.in, h, h.In)
		add(&s.out, h, h.Out)
		add(&s.lag, h, h.Lag)
	}
	s.end = time.UnixMilli(int64(end) * time.Minute.Milliseconds())
	return s
}

// draw returns one chart of the values for this reader, or none if there are fewer than two.
func (r reader) draw(title string, values []float64, end time.Time) []chart {
	if len(values) < 2 {
		return nil
	}

	most := slices.Max(values)
	top := roundUp(most)
	step := 1000 / float64(len(values)-1)
	var path strings.Builder
	for i, x := range values {
		// Move to the first point and draw lines to the others. In SVG, y grows downwards.
		command := "ML"[min(i, 1)]
		fmt.Fprintf(&path, "%c%.1f %.1f", command, float64(i)*step, 100-100*x/top)
	}
	c := chart{
		Title: title,
		Line:  path.String(),
		Area:  path.String() + "L1000 100L0 100Z",
		Top:   short(top),
		Half:  short(top / 2),
		Last:  short(values[len(values)-1]),
		Most:  short(most),
	}

	// Label the round times, at the shortest interval that gives about six labels at most. Keep clear of the edges.
	at := func(i int) time.Time {
		offset := time.Duration(i-len(values)+1) * time.Minute
		return end.Add(offset).In(r.zone)
	}
	every := 60
	for _, minutes := range []int{30, 15, 5, 1} {
		if len(values)/minutes <= 6 {
			every = minutes
		}
	}
	for i := range values {
		x := float64(i) * step / 10 // in percent
		t := at(i)
		round := (t.Hour()*60+t.Minute())%every == 0
		if round && x > 3 && x < 97 {
			c.Times = append(c.Times, chartTime{
				X:    fmt.Sprintf("%.1f%%", x),
				Text: t.Format("15:04"),
			})
		}
	}

	// Each section shows the highest of its values.
	size := (len(values) + chartParts - 1) / chartParts
	for i := 0; i < len(values); i += size {
		part := values[i:min(i+size, len(values))]
		c.Parts = append(c.Parts, chartPart{
			X:     fmt.Sprintf("%.1f", float64(i)*step),
			Width: fmt.Sprintf("%.1f", float64(size)*step),
			Text:  at(i).Format("15:04") + "  " + short(slices.Max(part)),
		})
	}
	return []chart{c}
}

// short formats a value of a chart: 12, 1,200 or 0.5.
func short(x float64) string {
	if x == math.Trunc(x) {
		return count(int64(x))
	}
	return rate(x)
}

// roundUp rounds x up to the next of 1, 2, 5, 10, 20 and so on.
func roundUp(x float64) float64 {
	if x <= 1 {
		return 1
	}
	unit := math.Pow(10, math.Floor(math.Log10(x)))
	for _, m := range []float64{1, 2, 5} {
		if x <= m*unit {
			return m * unit
		}
	}
	return 10 * unit
}

// withoutLast removes the newest values from the captions, for a page that shows the present figures. Those values are
// up to a minute old, and would contradict it.
func withoutLast(charts []chart) []chart {
	for i := range charts {
		charts[i].Last = ""
	}
	return charts
}
