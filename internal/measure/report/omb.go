package report

import (
	"cmp"
	"strconv"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// OMBResult is a result file of the OpenMessaging Benchmark, by field. Its Java reader refuses unknown fields.
type OMBResult map[string]any

// ombPeriodS is the time between two values of a series in the scripts that draw them.
const ombPeriodS = 10

// OMB returns a result for each setting, from the repetition that is nearest to the median. It takes the open part, or
// full speed where no schedule ran. Publish latencies count from the due time. Delays and end-to-end latencies cover
// the whole repetition.
func (r *Renderer) OMB() ([]OMBResult, error) {
	loadFactors := r.without(ofSystems...)
	var all []OMBResult
	for _, v := range r.sound() {
		s := cmp.Or(v.Open, v.Closed)
		rep := typical(s)
		res := rep.Part(s.Part)
		if res.Latency.Response.N == 0 {
			continue // the format cannot leave out a latency
		}
		hists, err := r.store.Hists(v.Cell, rep.Block)
		if err != nil {
			return nil, err
		}
		rows, err := r.store.Series(v.Cell, rep.Block)
		if err != nil {
			return nil, err
		}

		// OMB names a result by workload and driver, so the factors are divided between the two.
		workload := joined(", ", r.run.Manifest.Label, levelWords(v.Cell, loadFactors))
		if workload == "" && len(loadFactors) == 0 {
			workload = shortName(v.Cell, []string{"topics", "size", "producers"})
		}
		o := OMBResult{
			"workload":          workload,
			"driver":            v.system() + ", " + shortName(v.Cell, []string{"linger", "flush", "repl"}),
			"messageSize":       v.Cell.SizeBytes,
			"topics":            v.Cell.Topics,
			"partitions":        v.Cell.Queues,
			"producersPerTopic": max(1, v.Cell.Producers/v.Cell.Topics),
			"consumersPerTopic": v.Cell.Consumers / v.Cell.Topics,
			"consumeRate":       []float64{res.Throughput.ConsumedPerS},
			"backlog":           []int64{},
		}
		o.rates(rows, res)

		var periods []*hdrhistogram.Histogram
		for _, h := range hists {
			// Times before zero are warm-up.
			skip := h.Whole || h.TS < 0
			if skip || h.Part != s.Part || h.Name != results.HistResponse {
				continue
			}
			i := int(h.TS / ombPeriodS)
			for len(periods) <= i {
				periods = append(periods, results.NewHistogram())
			}
			periods[i].Merge(h.H)
		}
		response := results.FindHist(hists, s.Part, results.HistResponse)
		queueing := results.FindHist(hists, s.Part, results.HistQueueing)
		endToEnd := results.FindHist(hists, s.Part, results.HistE2E)
		o.latencies("publishLatency", response, periods, 1e6, false)
		o.latencies("publishDelayLatency", queueing, nil, 1e3, true)
		o.latencies("endToEndLatency", endToEnd, nil, 1e6, false)
		all = append(all, o)
	}
	if len(all) == 0 {
		return nil, ErrNothingToExport
	}
	return all, nil
}

// rates adds the acknowledged and the failed messages per second, for each period.
func (o OMBResult) rates(rows []results.Row, res *results.Result) {
	type period struct {
		acked   float64 // messages
		failed  float64 // messages
		seconds float64 // that the rows cover
	}
	var periods []period
	for _, row := range rows {
		if row.Part != res.Part || row.Phase != results.PhaseMeasure || row.TS < 0 {
			continue
		}
		i := int(row.TS / ombPeriodS)
		for len(periods) <= i {
			periods = append(periods, period{})
		}
		p := &periods[i]
		p.acked += row.Acked * row.DurS
		p.failed += float64(row.Errors)
		p.seconds += row.DurS
	}

	rate := []float64{}
	failed := []float64{}
	for _, p := range periods {
		if p.seconds > 0 {
			rate = append(rate, p.acked/p.seconds)
			failed = append(failed, p.failed/p.seconds)
		}
	}
	// A run that is shorter than one row of the series gets its totals as the only period.
	if len(rate) == 0 {
		rate = []float64{res.Throughput.AckedPerS}
		failed = []float64{float64(res.Counts.FailedTotal()) / max(res.MeasuredS, 1e-9)}
	}
	o["publishRate"] = rate
	o["publishErrorRate"] = failed
}

// ombPercentiles lists the percentiles of a result, each with the suffix of its field.
var ombPercentiles = []struct {
	name string
	p    float64
}{
	{"50pct", 50},
	{"75pct", 75},
	{"95pct", 95},
	{"99pct", 99},
	{"999pct", 99.9},
	{"9999pct", 99.99},
	{"Max", 100},
}

// latencies adds one kind of latency, by period and aggregated. Without periods the whole run is one. unit is in
// nanoseconds.
func (o OMBResult) latencies(
	name string,
	whole *hdrhistogram.Histogram,
	periods []*hdrhistogram.Histogram,
	unit float64,
	integers bool,
) {
	if whole == nil {
		whole = results.NewHistogram()
	}
	if len(periods) == 0 {
		periods = []*hdrhistogram.Histogram{whole}
	}

	at := func(h *hdrhistogram.Histogram, p float64) any {
		v := float64(h.ValueAtPercentile(p)) / unit
		if integers {
			return int64(v + 0.5)
		}
		return v
	}
	mean := func(h *hdrhistogram.Histogram) float64 {
		if h.TotalCount() == 0 {
			return 0
		}
		return h.Mean() / unit
	}

	total := "aggregated" + page.UpperFirst(name)
	var means []float64
	for _, h := range periods {
		means = append(means, mean(h))
	}
	o[name+"Avg"] = means
	o[total+"Avg"] = mean(whole)
	for _, x := range ombPercentiles {
		var values []any
		for _, h := range periods {
			values = append(values, at(h, x.p))
		}
		o[name+x.name] = values
		o[total+x.name] = at(whole, x.p)
	}

	// The steps shrink towards the tail: 0, 10, … 90, 91, … 99, 99.1, …
	quantiles := map[string]any{"100": at(whole, 100)}
	for p, step := 0.0, 10.0; step > 1e-4; step /= 10 {
		for range 9 {
			key := strconv.FormatFloat(p, 'f', -1, 32)
			quantiles[key] = at(whole, p)
			p += step
		}
	}
	o[total+"Quantiles"] = quantiles
}
