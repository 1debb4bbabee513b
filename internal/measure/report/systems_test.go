package report_test

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// compared is a run of two systems and one that could not be measured.
func compared(t *testing.T) *results.Store {
	t.Helper()
	var cells []results.Cell
	for _, driver := range []string{"ours", "kafka"} {
		for _, c := range resultstest.Matrix([]string{"async", "sync"}, []int{1}, []int{64}) {
			c.Driver = driver
			cells = append(cells, c)
		}
	}
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Cells: cells, DurS: 3})
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	for _, c := range run.Cells {
		for _, rep := range c.Reps {
			for _, part := range rep.Parts() {
				if c.Cell.Flush == "async" {
					*part.Resources.ProcCPUS /= 3
					part.Resources.TargetCPUS = new(2 * *part.Resources.ProcCPUS)
				}
				if c.Cell.Driver == "kafka" {
					part.Target = &results.Target{Name: "Apache Kafka", Version: "4.4.0", Config: map[string]string{"acks": "all"}}
					part.Throughput.AckedPerS /= 4
					part.Throughput.OfferedPerS /= 4
				}
			}
			require.NoError(t, st.WriteResult(rep))
		}
	}
	absent := cells[0]
	absent.Driver = "nats"
	run.Manifest.Absent = []results.Absent{{Cell: absent, Why: "nats is not installed: run `make peers`"}}
	require.NoError(t, st.WriteManifest(run.Manifest))
	return st
}

// Proves that a comparison shows what consumers got, where there were some.
func TestSystemsWithConsumers(t *testing.T) {
	labtest.Long(t)
	st := compared(t)
	run, err := st.Load()
	require.NoError(t, err)
	for _, c := range run.Cells {
		for _, rep := range c.Reps {
			for _, part := range rep.Parts() {
				part.Latency.EndToEnd = &results.Latency{N: 9, P50: 100, P99: 7000}
				part.Backlog = &results.Backlog{Messages: 5, DrainS: 1, ConsumedPerS: 21000, P99BeforeUS: 2000, P99DuringUS: 9000}
				part.Throughput.ConsumedPerS = part.Throughput.AckedPerS
			}
			require.NoError(t, st.WriteResult(rep))
		}
	}
	r, err := report.New(st)
	require.NoError(t, err)
	var b bytes.Buffer
	t.Setenv("COLUMNS", "200")
	require.NoError(t, r.Text(&b))
	require.Regexp(t, `to consumer p99 +drained`, b.String())
	require.Regexp(t, `Apache Kafka 4.4.0 .* 7 ms +21 k msg/s +2 ms, 9 ms`, b.String())
	require.Regexp(t, `nats +– +not measured +–`, b.String())
}

// Proves that the picture of a given load with consumers has their latency, not the rate that all systems share.
func TestPictureOfEndToEndLatency(t *testing.T) {
	st := compared(t)
	run, err := st.Load()
	require.NoError(t, err)
	for _, c := range run.Cells {
		for _, rep := range c.Reps {
			rep.Closed = nil
			rep.Open.Latency.EndToEnd = &results.Latency{N: 9, P50: 100, P99: 7000}
			rep.Open.Throughput.ConsumedPerS = rep.Open.Throughput.AckedPerS
			require.NoError(t, st.WriteResult(rep))
		}
	}
	r, err := report.New(st)
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, r.Picture(&b))
	require.Contains(t, b.String(), "Latency to the consumer (p99) of each system")
	require.Contains(t, b.String(), ">7 ms<")
	require.NotContains(t, b.String(), "msg/s")
}

// Proves the screen and the Markdown of a run that compares systems: a table for each durability class, the fastest
// first, with a row for what could not be measured.
func TestSystems(t *testing.T) {
	labtest.Long(t)
	r, err := report.New(compared(t))
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, r.Text(&b))
	golden(t, "systems.txt", b.Bytes())
	b.Reset()
	require.NoError(t, r.Markdown(&b))
	require.Contains(t, b.String(), "| Apache Kafka 4.4.0 |")
	b.Reset()
	require.NoError(t, r.HTML(&b, report.HTMLOptions{}))
	require.Contains(t, b.String(), "nats is not installed")
}

// Proves that the documentation says first what was compared, and has no row that would mislead: of a client that lingers though it has
// one message in flight.
func TestPublishNothingUnfair(t *testing.T) {
	var cells []results.Cell
	for _, driver := range []string{"ours", "kafka", "kafka"} {
		c := resultstest.Matrix([]string{"async"}, []int{1}, []int{64})[0]
		c.Driver = driver
		if len(cells) == 2 {
			c.Extra = map[string]string{"linger": "5ms"}
		}
		cells = append(cells, c)
	}
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Cells: cells, Edit: func(r *results.Rep) {
		for _, part := range r.Parts() {
			if r.Cell.Driver != "ours" {
				part.Target = &results.Target{Name: "System " + r.Cell.Driver}
			}
		}
	}})
	require.NoError(t, err)
	r, err := report.New(st)
	require.NoError(t, err)
	var text, page, picture bytes.Buffer
	require.NoError(t, r.Text(&text))
	require.Contains(t, text.String(), "linger 5ms", "the report of the run itself has everything")
	require.NoError(t, r.PublishPage(&page, report.Beside{Rates: "benchmarks.svg"}))
	require.NoError(t, r.Picture(&picture))
	require.Regexp(t, `(?s)^# Benchmarks\n.*\nLoad: [^\n]*64 producers.*Synchronous producers say little`, page.String())
	require.NotContains(t, page.String(), "linger 5ms")
	require.NotContains(t, picture.String(), "linger")
	require.Contains(t, picture.String(), "System kafka")
}

// Proves that a comparison becomes a page with every system, what was not measured, and the command, and an image that
// stands alone; and that a run which is not whole does not.
func TestPublish(t *testing.T) {
	labtest.Long(t)
	st := compared(t)
	r, err := report.New(st)
	require.NoError(t, err)
	var page, picture bytes.Buffer
	require.NoError(t, r.PublishPage(&page, report.Beside{Rates: "benchmarks.svg"}))
	require.NoError(t, r.Picture(&picture))
	for _, want := range []string{"](benchmarks.svg)", "## Fsync, 1 node", "| Apache Kafka 4.4.0 |", "- nats is not installed", "\nrmqbench run --flush", "Sapphire Rapids"} {
		require.Contains(t, page.String(), want)
	}
	d := xml.NewDecoder(&picture)
	bars := 0
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		if e, ok := token.(xml.StartElement); ok && e.Name.Local == "g" {
			require.Equal(t, "http://www.w3.org/2000/svg", e.Name.Space)
			bars++
		}
	}
	require.Equal(t, 5, bars, "two systems, two promises, and one that is absent")

	m, err := st.Manifest()
	require.NoError(t, err)
	m.Complete, m.Reason = false, "interrupted"
	require.NoError(t, st.WriteManifest(m))
	r, err = report.New(st)
	require.NoError(t, err)
	require.ErrorIs(t, r.PublishPage(&page, report.Beside{}), report.ErrNotPublishable)
	require.ErrorIs(t, r.PublishSummary(&page, report.Beside{}), report.ErrNotPublishable)

	// What an interrupted run has finished can be published: not the round in which one part is missing.
	run, err := st.Load()
	require.NoError(t, err)
	m.Order = append(m.Order, m.Order[0])
	m.Reps = len(m.Order)
	require.NoError(t, st.WriteManifest(m))
	for _, c := range run.Cells {
		if len(c.Reps) > 0 {
			rep := *c.Reps[0]
			rep.Block, rep.Open = 3, nil
			require.NoError(t, st.WriteResult(&rep))
		}
	}
	r, err = report.New(st)
	require.NoError(t, err)
	r, err = r.Whole()
	require.NoError(t, err)
	page.Reset()
	require.NoError(t, r.PublishPage(&page, report.Beside{}))
	require.Contains(t, page.String(), "in 3 rounds of 3s")
}

// loaded is a run of two systems under two loads, at full speed and on three schedules, of which the slower system does not take the last.
func loaded(t *testing.T) *report.Renderer {
	t.Helper()
	var cells []results.Cell
	for _, driver := range []string{"ours", "kafka"} {
		for _, load := range [][2]int{{64, 1}, {4, 256}} {
			for _, rate := range []string{"max", "1000", "4000", "16000"} {
				c := resultstest.Matrix([]string{"sync"}, []int{1}, []int{64})[0]
				c.Driver, c.Producers, c.Window, c.Rate = driver, load[0], load[1], rate
				cells = append(cells, c)
			}
		}
	}
	return open(t, resultstest.Options{Cells: cells, Reps: 2, DurS: 2, Edit: func(r *results.Rep) {
		if r.Cell.Driver == "kafka" {
			for _, part := range r.Parts() {
				part.Target = &results.Target{Name: "Apache Kafka", Version: "4.4.0", Config: map[string]string{"acks": "all"}}
			}
		}
		r.Closed.Resources.TargetCPUS = new(1.0)
		if r.Cell.Rate == "max" {
			r.Open = nil
			return
		}
		rate, err := strconv.ParseFloat(r.Cell.Rate, 64)
		require.NoError(t, err)
		r.Closed, r.Open.Load.RatePerS, r.Open.Throughput.OfferedPerS, r.Open.Throughput.AckedPerS = nil, rate, rate, rate
		r.Open.Latency.Response.P50, r.Open.Latency.Response.P99 = rate/10, rate
		if r.Cell.Driver == "kafka" && rate > 10_000 {
			r.Open.Throughput.AckedPerS = rate / 2
		}
	}})
}

// Proves that systems under two loads stand in a table for each load, with latencies at loads that are the same for all; that a chart
// has a line for each system which ends where it takes no more; and that each row says whether a power cut has shown its promise.
func TestSystemsUnderLoads(t *testing.T) {
	labtest.Long(t)
	r := loaded(t)
	cut := func(lost int64) []results.Fault { return []results.Fault{{Acked: 1000, Lost: lost, OutageS: new(1.0)}} }
	cuts := results.Manifest{Tool: results.ToolPowerCut, Command: []string{"rmqbench", "powercut"}}
	require.NoError(t, resultstest.WriteTrials(r.Run().Dir+"/runs/a", cuts, "sync", map[string][]results.Fault{"ours": cut(0), "kafka": cut(25), "pulsar": cut(0)}))
	r, err := report.Open(r.Run().Dir)
	require.NoError(t, err)
	var text, page, curves, rates bytes.Buffer
	t.Setenv("COLUMNS", "200")
	require.NoError(t, r.Text(&text))
	golden(t, "loads.txt", text.Bytes())
	require.NoError(t, r.HTML(&page, report.HTMLOptions{}))
	require.Equal(t, 2, strings.Count(page.String(), `aria-label="p99 latency over load: `))
	require.NotContains(t, page.String(), "limited by: flush", "the tables of systems call that the disk")
	require.Contains(t, page.String(), "limited by: disk")
	require.NoError(t, r.Curves(&curves))
	require.NoError(t, r.Picture(&rates))
	require.Equal(t, 2*(3+2), strings.Count(curves.String(), "<circle"), "two charts, three loads of ours and two of the other system")
	require.Equal(t, 4, strings.Count(rates.String(), `class="amount"`), "two systems, two loads")
	page.Reset()
	require.NoError(t, r.PublishPage(&page, report.Beside{Rates: "rates.svg", Curves: "curves.svg", Run: "run.tar.gz"}))
	golden(t, "loads.md", page.Bytes())
	page.Reset()
	require.NoError(t, r.PublishSummary(&page, report.Beside{Rates: "rates.svg", Curves: "curves.svg"}))
	golden(t, "summary.md", page.Bytes())
}

// Proves that the published page sends a reader from Kafka with fsync to the setting that its makers recommend, and names the
// fastest system of each promise with its settings.
func TestPublishPointsToUsualSetting(t *testing.T) {
	publish := func(repls ...string) string {
		var cells []results.Cell
		for _, driver := range []string{"ours", "kafka"} {
			for _, c := range resultstest.Replicated([]string{"async", "sync"}, repls, []int{1}) {
				c.Driver = driver
				cells = append(cells, c)
			}
		}
		r := open(t, resultstest.Options{Cells: cells, Reps: 1, DurS: 1, Edit: func(r *results.Rep) {
			if r.Cell.Driver != "kafka" {
				return
			}
			for _, part := range r.Parts() {
				part.Target = &results.Target{Name: "Apache Kafka"}
				if r.Cell.Flush == "sync" {
					part.Target.Config = map[string]string{"flush.messages": "1", "min.insync.replicas": "2"}
					part.Throughput.AckedPerS *= 2
				}
			}
		}})
		var page strings.Builder
		require.NoError(t, r.PublishPage(&page, report.Beside{Rates: "rates.svg"}))
		return page.String()
	}
	page := publish("none", "raft")
	require.Equal(t, 1, strings.Count(page, "advises against"), "for one node and a group together")
	require.Contains(t, page, "\n## Page cache, majority\n")
	require.Regexp(t, `\| fsync, 1 node .*\| Apache Kafka +\|.*\| flush.messages=1, .*\| rmq, `, page)
	require.Contains(t, page, "Kafka waits for every replica that is in sync")
	require.Contains(t, publish("none"), "recommends replication without fsync (`--flush=async --repl=group`")
}
