package report_test

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/perf/benchfmt"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// exported is a made-up run of four settings and three runs each in a format; one measurement of the first setting is
// broken.
func exported(t *testing.T, format string) string {
	t.Helper()
	var b bytes.Buffer
	require.NoError(t, open(t, resultstest.Options{Reps: 3, DurS: 2, Edit: func(r *results.Rep) {
		if r.Block == 1 && r.Cell.Flush == "async" && r.Cell.Topics == 1 {
			r.Closed.Counts.Failed = map[string]int64{"refused": 1000}
		}
	}}).Export(&b, format))
	return b.String()
}

// strict decodes JSON as a reader does that refuses what it does not know.
func strict(t *testing.T, text string, to any) {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	d.DisallowUnknownFields()
	require.NoError(t, d.Decode(to))
}

// Proves that benchstat's own parser takes every line, with units and settings that it can group by.
func TestExportBenchstat(t *testing.T) {
	r := benchfmt.NewReader(strings.NewReader(exported(t, "benchstat")), "run")
	lines := map[string]int{}
	for r.Scan() {
		switch rec := r.Result().(type) {
		case *benchfmt.Result:
			lines[string(rec.Name)]++
			for _, unit := range []string{"msg/s", "p50-sec", "p99-sec"} {
				v, ok := rec.Value(unit)
				require.True(t, ok && v > 0, "%s of %s", unit, rec.Name)
			}
		case *benchfmt.SyntaxError:
			t.Fatal(rec)
		}
	}
	require.NoError(t, r.Err())
	require.Equal(t, map[string]int{
		"Send/driver=embedded/flush=async/repl=none/topics=1/size=1KiB/producers=64/entropy=0": 2, "Send/driver=embedded/flush=async/repl=none/topics=256/size=1KiB/producers=64/entropy=0": 3,
		"Send/driver=embedded/flush=sync/repl=none/topics=1/size=1KiB/producers=64/entropy=0": 3, "Send/driver=embedded/flush=sync/repl=none/topics=256/size=1KiB/producers=64/entropy=0": 3,
	}, lines)
	require.Equal(t, "higher", r.Units().Get("msg/s", "better").Value)
	require.Equal(t, "lower", r.Units().Get("p99-sec", "better").Value)
}

// Proves that there are a value for each setting and the range of its runs, in the fields of Bencher and of
// github-action-benchmark.
func TestExportForTrackers(t *testing.T) {
	labtest.Long(t)
	type metric struct {
		Value float64 `json:"value"`
		Lower float64 `json:"lower_value"`
		Upper float64 `json:"upper_value"`
	}
	var bencher map[string]map[string]metric
	strict(t, exported(t, "bencher"), &bencher)
	require.Len(t, bencher, 4)
	for name, measures := range bencher {
		require.Len(t, measures, 3, name)
		for _, m := range measures {
			require.True(t, 0 < m.Lower && m.Lower <= m.Value && m.Value <= m.Upper, "%s: %+v", name, m)
		}
		require.Less(t, measures["latency"].Value, measures["latency-p99"].Value)
	}
	for format, want := range map[string]int{"github-action": 4, "github-action-latency": 8} {
		var entries []struct {
			Name, Unit, Range, Extra string
			Value                    float64
		}
		strict(t, exported(t, format), &entries)
		require.Len(t, entries, want)
		for _, e := range entries {
			require.NotEmpty(t, e.Unit)
			require.Positive(t, e.Value)
			if e.Unit == "msg/s" {
				require.InDelta(t, bencher[e.Name]["throughput"].Value, e.Value, 1)
			}
		}
	}
}

// Proves that CSV has a line for each measurement, the broken one with its grade.
func TestExportCSV(t *testing.T) {
	rows, err := csv.NewReader(strings.NewReader(exported(t, "csv"))).ReadAll()
	require.NoError(t, err)
	require.Len(t, rows, 1+4*3*2)
	grades := map[string]int{}
	for _, row := range rows[1:] {
		for i, name := range rows[0] {
			if name == "grade" {
				grades[row[i]]++
			}
		}
	}
	require.Equal(t, 1, grades["broken"])
}

// ombResult are the fields that the Java reader of the OpenMessaging Benchmark knows.
type ombResult struct {
	Workload, Driver                                                                string
	MessageSize, Topics, Partitions, ProducersPerTopic, ConsumersPerTopic           int
	PublishRate, PublishErrorRate, ConsumeRate, PublishLatencyAvg                   []float64
	Backlog                                                                         []int64
	PublishLatency50pct, PublishLatency75pct, PublishLatency95pct                   []float64
	PublishLatency99pct, PublishLatency999pct, PublishLatency9999pct                []float64
	PublishLatencyMax, PublishDelayLatencyAvg                                       []float64
	PublishDelayLatency50pct, PublishDelayLatency75pct, PublishDelayLatency95pct    []int64
	PublishDelayLatency99pct, PublishDelayLatency999pct, PublishDelayLatency9999pct []int64
	PublishDelayLatencyMax                                                          []int64
	EndToEndLatencyAvg, EndToEndLatency50pct, EndToEndLatency75pct                  []float64
	EndToEndLatency95pct, EndToEndLatency99pct, EndToEndLatency999pct               []float64
	EndToEndLatency9999pct, EndToEndLatencyMax                                      []float64

	AggregatedPublishLatencyAvg, AggregatedPublishLatency50pct, AggregatedPublishLatency75pct                     float64
	AggregatedPublishLatency95pct, AggregatedPublishLatency99pct, AggregatedPublishLatency999pct                  float64
	AggregatedPublishLatency9999pct, AggregatedPublishLatencyMax, AggregatedPublishDelayLatencyAvg                float64
	AggregatedPublishDelayLatency50pct, AggregatedPublishDelayLatency75pct, AggregatedPublishDelayLatency95pct    int64
	AggregatedPublishDelayLatency99pct, AggregatedPublishDelayLatency999pct, AggregatedPublishDelayLatency9999pct int64
	AggregatedPublishDelayLatencyMax                                                                              int64
	AggregatedEndToEndLatencyAvg, AggregatedEndToEndLatency50pct, AggregatedEndToEndLatency75pct                  float64
	AggregatedEndToEndLatency95pct, AggregatedEndToEndLatency99pct, AggregatedEndToEndLatency999pct               float64
	AggregatedEndToEndLatency9999pct, AggregatedEndToEndLatencyMax                                                float64
	AggregatedPublishLatencyQuantiles, AggregatedPublishDelayLatencyQuantiles                                     map[string]float64
	AggregatedEndToEndLatencyQuantiles                                                                            map[string]float64
}

// Proves that a result has the fields of the OpenMessaging Benchmark and no others, a value for every ten seconds, and
// the units that its charts expect.
func TestExportOMB(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	st, err := resultstest.Write(dir, resultstest.Options{Reps: 1, DurS: 25, Label: "orders"})
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	for _, c := range run.Cells { // a histogram a second, slower from second to second
		rep := c.Reps[0]
		hists, err := st.Hists(c.Cell, rep.Block)
		require.NoError(t, err)
		rows, err := st.Series(c.Cell, rep.Block)
		require.NoError(t, err)
		for s := range 25 {
			h := results.NewHistogram()
			require.NoError(t, h.RecordValue(int64(s+1)*1e6))
			hists = append(hists, results.Hist{Part: results.PartOpen, Name: results.HistResponse, TS: float64(s), DurS: 1, H: h})
		}
		require.NoError(t, st.WriteRep(rep, hists, rows))
	}
	r, err := report.Open(dir)
	require.NoError(t, err)
	all, err := r.OMB()
	require.NoError(t, err)
	require.Len(t, all, 4)
	require.ErrorContains(t, r.Export(&bytes.Buffer{}, "omb"), "4 settings")
	for i, x := range all {
		text, err := json.Marshal(x)
		require.NoError(t, err)
		var o ombResult
		strict(t, string(text), &o)
		fields := map[string]any{}
		require.NoError(t, json.Unmarshal(text, &fields))
		require.Len(t, fields, reflect.TypeFor[ombResult]().NumField())
		require.True(t, strings.HasPrefix(o.Workload, "orders, "), o.Workload)
		require.Len(t, o.PublishRate, 3)
		for s, want := range []float64{10, 20, 25} {
			require.InDelta(t, want, o.PublishLatencyMax[s], 0.05)
		}
		open := run.Cells[i].Reps[0].Open
		require.InEpsilon(t, open.Latency.Response.P99/1e3, o.AggregatedPublishLatency99pct, 0.01)
		require.InEpsilon(t, open.Latency.Response.P50/1e3, o.AggregatedPublishLatencyQuantiles["50"], 0.01)
		require.InDelta(t, open.Latency.Queueing.P99, o.AggregatedPublishDelayLatency99pct, 2)
	}
}

// Proves that the spectrum which HdrHistogram's plotter reads has the percentiles of the run, in milliseconds.
func TestExportHgrm(t *testing.T) {
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{1}, []int{64}), Reps: 1, DurS: 1})
	require.NoError(t, err)
	r, err := report.New(st)
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, r.Export(&b, "hgrm"))
	want := r.Summary().Part(results.PartOpen)[0].P50.Median / 1000
	for line := range strings.Lines(b.String()) {
		if f := strings.Fields(line); len(f) == 4 && f[1] == "0.500000" {
			got, err := strconv.ParseFloat(f[0], 64)
			require.NoError(t, err)
			require.InEpsilon(t, want, got, 0.01)
			return
		}
	}
	t.Fatalf("no median in %s", b.String())
}
