package sweep

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/internal/measure/results"
)

// matrix is a row of a table that one call of rmqbench run measures, in interleaved rounds.
type matrix struct {
	name  string
	title string
	flags string // of rmqbench run, separated by blanks
}

// growthRows each begin with the factor that grows. Its second level is ten times the first.
var growthRows = []matrix{
	{"connections", "connections, one message in flight each", "--connections=50,500"},
	{"window", "messages in flight, on 4 connections", "--window=16,160 --producers=4"},
	{"groups", "consumer groups of one topic", "--groups=10,100 --producers=4 --window=16 --consumers=1"},
	{"backlog", "backlog of a consumer", "--backlog=200MiB,2000MiB --producers=4 --window=16 --consumers=1"},
	{"topics", "topics, of 8 queues each", "--topics=1000,10000 --producers=4 --window=64"},
}

var growthSweep = &Sweep{
	Name:  "growth",
	Short: "Measure the cost of ten times the connections, topics or backlog",
	Long: "Measure how the broker scales. " +
		"Make one factor ten times as large, leave the others unchanged, and compare the broker's " +
		"CPU per message, memory and throughput. Messages count when they are sent and when they are consumed. " +
		"Takes about 15 minutes.",
	Rows:     matrixNames(growthRows),
	Defaults: Options{Out: "results/growth", Reps: 6, Duration: 3 * time.Second},
	RunFlags: true,
	points: func(o *Options) []point {
		return matrixPoints(o, growthRows, "--driver=wire", "--rate=max")
	},
	tables: growthTables,
}

func matrixNames(rows []matrix) (names []string) {
	for _, m := range rows {
		names = append(names, m.name)
	}
	return names
}

// matrixPoints returns a point for each row. The flags of a row override the shared ones, and the user's both.
func matrixPoints(o *Options, rows []matrix, shared ...string) (points []point) {
	for _, m := range rows {
		measure := func(ctx context.Context, dir string) error {
			args := []string{
				"run",
				fmt.Sprint("--reps=", o.Reps),
				fmt.Sprint("--duration=", o.Duration),
				fmt.Sprint("--warmup=", min(warmup, o.Duration)),
				fmt.Sprint("--settle=", min(time.Second, o.Duration)),
				"--segment=256MiB",
				"--no-probe",
				"--out=" + dir,
			}
			err := Child(ctx, o.Program, slices.Concat(args, shared, strings.Fields(m.flags), o.RunFlags)...)
			if err != nil && strings.HasPrefix(err.Error(), Broken) && m.rounds(o) != nil {
				return nil // the other rounds count
			}
			return err
		}
		done := func() bool {
			return m.rounds(o) != nil
		}
		points = append(points, point{name: m.name, row: m.name, done: done, measure: measure})
	}
	return points
}

// rounds returns the results of a complete run by cell, then by round, or nil if there are none.
// Ratios are paired, so a round counts only if all its cells are valid.
func (m matrix) rounds(o *Options) (cells [][]*results.Result) {
	run, err := results.ReadRun(filepath.Join(o.Out, m.name))
	if err != nil || !run.Manifest.Complete {
		return nil
	}
	for block := range run.Manifest.Reps {
		var round []*results.Result
		for rep, r := range run.Measurements {
			if rep.Block == block && r.Valid && r.Resources.TargetCPUS != nil {
				round = append(round, r)
			}
		}
		if len(round) != len(run.Cells) {
			continue
		}
		if cells == nil {
			cells = make([][]*results.Result, len(round))
		}
		for i, r := range round {
			cells[i] = append(cells[i], r)
		}
	}
	return cells
}

var (
	cpuPerMessage = figureOf("cpu-handled", "")
	handledPerS   = figureOf("handled", "")
)

func growthTables(o *Options) ([]table, error) {
	t := newTable("Cost of ten times as many",
		"factor", "from, to", "CPU per message", "ratio", "memory", "ratio", "throughput, ratio")
	t.Note = aboutRatios
	for _, m := range growthRows {
		cells := m.rounds(o)
		if len(cells) != 2 {
			continue
		}
		small, large := cells[0], cells[1]
		_, levels, _ := strings.Cut(strings.Fields(m.flags)[0], "=")
		row := []string{m.title, strings.ReplaceAll(levels, ",", ", ")}
		for _, f := range []figure{cpuPerMessage, memory} {
			row = append(row, f.median(small)+", "+f.median(large), f.ratio(small, large))
		}
		t.add(append(row, handledPerS.ratio(small, large))...)
	}
	return []table{t}, nil
}
