package report_test

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// rates writes a run in which each cell has the rate of a function, give or take a hundredth.
func rates(t *testing.T, cells []results.Cell, rate func(results.Cell) float64, edit func(*results.Manifest)) *report.Renderer {
	t.Helper()
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Cells: cells, DurS: 3, Reps: 4, Edit: func(r *results.Rep) {
		if r.Cell.Rate != "max" {
			r.Closed = nil
			return
		}
		r.Open = nil
		r.Closed.Throughput.AckedPerS = rate(r.Cell) * (1 + (float64(r.Block)-1.5)/150)
		r.Closed.Resources.ProcCPUS, r.Closed.Resources.TargetCPUS = new(2.0), new(3.9)
		if name := map[string]string{"kafka": "Apache Kafka", "nats": "NATS JetStream"}[r.Cell.Driver]; name != "" {
			r.Closed.Target = &results.Target{Name: name}
		}
	}})
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	edit(run.Manifest)
	require.NoError(t, st.WriteManifest(run.Manifest))
	r, err := report.New(st)
	require.NoError(t, err)
	return r
}

func atFullSpeed(driver string, size int) results.Cell {
	c := resultstest.Matrix([]string{"async"}, []int{1}, []int{64})[0]
	c.Driver, c.Rate, c.SizeBytes = driver, "max", size
	return c
}

// Proves that the overview has each verdict, that a tool is one more side and no veto; and that the report shows what was tried.
func TestOverview(t *testing.T) {
	labtest.Long(t)
	kafka := map[int]float64{100: 50e3, 200: 99.5e3, 300: 120e3, 400: 50e3, 500: 130e3, 600: 50e3}
	var cells []results.Cell
	for size := 100; size <= 600; size += 100 {
		cells = append(cells, atFullSpeed("ours", size), atFullSpeed("kafka", size))
	}
	r := rates(t, cells, func(c results.Cell) float64 {
		if c.Driver == "kafka" {
			return kafka[c.SizeBytes]
		}
		return 100e3
	}, func(m *results.Manifest) {
		for size, tool := range map[int]float64{400: 200e3, 500: 130e3, 600: 80e3} {
			m.Searches = append(m.Searches, &results.Search{
				Cell: atFullSpeed("kafka", size).ID(), Won: 1,
				Tries:   []results.Try{{PerS: []float64{40e3}}, {Setting: map[string]string{"linger": "1ms"}, PerS: []float64{50e3}}},
				Referee: &results.Referee{Tool: "its tool", ToolPerS: []float64{tool}, OursPerS: []float64{50e3}},
			})
		}
	})

	var b bytes.Buffer
	require.NoError(t, report.Overview(&b, []*report.Renderer{r}, nil))
	for _, row := range []string{
		`100B .* better: rmq wins, 2.00 ×`, `200B .* tied, 1.01 ×`, `300B .* worse: rmq loses, 0.83 ×`, `400B .*with its tool, 200 k msg/s . 0.50 ×`,
		`500B .* worse: rmq loses, 0.77 ×`, `600B .* better: rmq wins, 2.00 ×.*slower under rmqbench than under its own tool`,
	} {
		require.Regexp(t, row, b.String())
	}

	b.Reset()
	require.NoError(t, r.PublishSummary(&b, report.Beside{}))
	require.Regexp(t, `\| 400B bodies \| rmq .*\n\|  \| Apache Kafka \| 50 k .*\| not ranked \|`, b.String())

	b.Reset()
	t.Setenv("COLUMNS", "200")
	require.NoError(t, r.Details(&b))
	require.Regexp(t, `Apache Kafka +50 k .*not ranked .* 0.25 ×`, b.String())
	require.Contains(t, b.String(), "Apache Kafka is not ranked: rmqbench got only 0.25 of the 200 k msg/s that its tool got")
	require.Contains(t, b.String(), "400B bodies: linger=1ms (50 k msg/s); defaults (40 k msg/s). Its own tool")
}

// Proves that a comparison in which rmq has no figure is no loss, and that a rival without one is only a caveat.
func TestOverviewOfFailures(t *testing.T) {
	cells := []results.Cell{atFullSpeed("kafka", 100)}
	for _, size := range []int{200, 300} {
		cells = append(cells, atFullSpeed("ours", size), atFullSpeed("kafka", size))
	}
	r := rates(t, cells, func(c results.Cell) float64 {
		if c.Driver == "kafka" {
			return 50e3
		}
		return map[int]float64{200: 0, 300: 100e3}[c.SizeBytes]
	}, func(m *results.Manifest) {
		m.Absent = []results.Absent{{Cell: atFullSpeed("ours", 100), Why: "no start"}, {Cell: atFullSpeed("nats", 300), Why: "no start"}}
	})

	var b bytes.Buffer
	require.NoError(t, report.Overview(&b, []*report.Renderer{r}, nil))
	require.NotContains(t, b.String(), "worse")
	require.Regexp(t, `300B .* better: rmq wins, .*nats: no figure`, b.String())
	require.Regexp(t, `100B bodies .*\| failed \| Apache Kafka, 50 k`, b.String())
}

// Proves that a row has the settings of its throughput, although the search chose others for a fixed rate.
func TestSettingsOfARow(t *testing.T) {
	full := atFullSpeed("ours", 100)
	scheduled := full
	scheduled.Rate = "1000"
	r := rates(t, []results.Cell{full, scheduled, atFullSpeed("kafka", 100)}, func(results.Cell) float64 { return 50e3 }, func(m *results.Manifest) {
		batching := results.Try{Setting: map[string]string{results.FactorAutoBatch: "true"}}
		m.Searches = []*results.Search{{Cell: scheduled.ID(), Tries: []results.Try{batching}}}
	})

	var b bytes.Buffer
	require.NoError(t, r.PublishSummary(&b, report.Beside{}))
	require.Contains(t, b.String(), "- rmq: always `flushDiskType=ASYNC_FLUSH`\n")
}

// Proves that a run of rmq alone has a column for each link delay, and says where synchronous dual write is cheap.
func TestPublishMatrix(t *testing.T) {
	var cells []results.Cell
	for _, repl := range []string{"async", "sync"} {
		for _, delay := range []string{"", "30ms"} {
			c := atFullSpeed("ours", 1024)
			c.Repl = repl
			cells = append(cells, c.With(map[string]string{results.FactorLinkDelay: delay}))
		}
	}
	r := rates(t, cells, func(c results.Cell) float64 {
		switch {
		case c.Repl == "async":
			return 100e3
		case c.Linked():
			return 2e3
		}
		return 90e3
	}, func(*results.Manifest) {})

	var b bytes.Buffer
	require.NoError(t, r.PublishMatrix(&b))
	require.Contains(t, b.String(), "| setting | no link delay | 30ms link delay |")
	require.Regexp(t, `\| sync slave \| 90 k \(.*\) \| 2 k \(`, b.String())
	require.Contains(t, b.String(), "| worse, 0.90 × (0.90 to 0.90) | worse, 0.020 ×")
	require.Contains(t, b.String(), "at most 15 % with: no link delay.")
}
