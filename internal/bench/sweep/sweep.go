// Package sweep measures a series of points, each in a directory of its own, and makes tables of them.
//
// sweep.go has the loop and the tables. Most points are calls of rmqbench run: topics.go, growth.go, grpc.go.
// The others are scenarios, which take one broker through steps: scenario.go, with timers.go, invisible.go and lite.go.
package sweep

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// Options are the settings of one invocation. A sweep reads only those for which it has a default.
type Options struct {
	Program string        // rmqbench; the servers are in its directory
	Out     string        // holds a directory for each point
	Only    []string      // some of Sweep.Rows; empty: all
	Budget  time.Duration // no point begins after it

	Reps     int
	Duration time.Duration
	RunFlags []string // more flags for each call of rmqbench run

	Messages int // of a scenario

	Most         int   // topics
	Topics       []int // some of Decades; empty: all
	Seed         uint64
	ServerWarmup time.Duration
	Patience     time.Duration
	Page         string // Markdown file with a section for the tables; "": none
}

// Sweep is a named series of points.
type Sweep struct {
	Name     string
	Short    string
	Long     string
	Rows     []string
	Defaults Options
	RunFlags bool // it reads Options.RunFlags

	points func(o *Options) []point
	tables func(o *Options) ([]table, error)
}

// All lists the sweeps.
var All = []*Sweep{topicsSweep, growthSweep, grpcSweep, timersSweep, transactionsSweep, invisibleSweep, liteSweep}

// point is one measurement.
type point struct {
	name string // of its directory
	row  string // of Sweep.Rows
	// done reports whether the point needs no measurement, given the points that are in Options.Out.
	done    func() bool
	measure func(ctx context.Context, dir string) error
	// optional is true for another broker. Its first error leaves its row out, and the sweep continues.
	optional bool
}

// TablesFile in Options.Out has the tables as Markdown.
const TablesFile = "tables.md"

// Run measures the points that are missing and prints the tables. It prints them after an error too, with the points
// that are there.
func (s *Sweep) Run(ctx context.Context, o *Options, stdout, log io.Writer) error {
	failed := s.measure(ctx, o, log)
	tables, err := s.tables(o)
	tables = slices.DeleteFunc(tables, table.empty)
	if err != nil || len(tables) == 0 {
		return errors.Join(failed, err)
	}

	for _, t := range tables {
		fmt.Fprintf(stdout, "%s\n%s%s\n", t.Title, t.Rows.Table().Drawn(), t.Note)
	}
	return errors.Join(failed, results.WriteFileAtomic(filepath.Join(o.Out, TablesFile), markdown(tables)))
}

// measure measures the points that are missing, until the budget is spent.
func (s *Sweep) measure(ctx context.Context, o *Options, log io.Writer) error {
	began := time.Now()
	leftOut := map[string]bool{}
	for _, p := range s.points(o) {
		wanted := len(o.Only) == 0 || slices.Contains(o.Only, p.row)
		if !wanted || leftOut[p.row] || p.done() {
			continue
		}
		if time.Since(began) >= o.Budget {
			fmt.Fprintf(log, "rmqbench: --budget=%v is spent: the same command resumes with %s\n", o.Budget, p.name)
			return nil
		}

		// An interrupted measurement may have left a run. Any other directory of that name is the user's.
		dir := filepath.Join(o.Out, p.name)
		if _, err := results.Open(dir); err == nil {
			if err := host.RemoveAll(dir); err != nil {
				return err
			}
		}
		fmt.Fprintf(log, "%6s measuring %s\n", time.Since(began).Round(time.Second), dir)
		err := p.measure(ctx, dir)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && !p.optional:
			return fmt.Errorf("%s: %w", p.name, err)
		case err != nil:
			fmt.Fprintf(log, "rmqbench: %s is left out: %v\n", p.row, err)
			leftOut[p.row] = true
		}
	}
	return nil
}

// Child runs a build of rmqbench. If that fails, the error is its last line on stderr.
func Child(ctx context.Context, program string, args ...string) error {
	var stderr bytes.Buffer
	c := exec.CommandContext(ctx, program, args...)
	c.Stderr = &stderr
	// A process group of its own keeps Ctrl-C from the program. It gets one interrupt, from Cancel; a second one would
	// end it at once.
	c.SysProcAttr = host.OwnGroup()
	c.Cancel = func() error {
		return c.Process.Signal(os.Interrupt)
	}
	c.WaitDelay = 30 * time.Second
	err := c.Run()
	said := strings.TrimSpace(stderr.String())
	if err == nil || said == "" {
		return err
	}
	last := said[strings.LastIndexByte(said, '\n')+1:]
	return errors.New(strings.TrimPrefix(last, "rmqbench: "))
}

// Broken begins the error of a run whose only fault is that some measurements are broken.
const Broken = "broken measurements"

// table is one table of a sweep, and the content of a scenarioFile.
type table struct {
	Title string    `json:"title"`
	Rows  page.Rows `json:"rows"`
	Note  string    `json:"note,omitempty"` // whole lines of Markdown
}

func newTable(title string, heads ...string) table {
	return table{Title: title, Rows: page.Rows{heads}}
}

func (t *table) add(cells ...string) {
	t.Rows = append(t.Rows, cells)
}

func (t table) empty() bool {
	return len(t.Rows) < 2
}

// markdown returns the tables that have rows.
func markdown(tables []table) (text []byte) {
	for _, t := range tables {
		if !t.empty() {
			b := page.Group("", page.Plain(t.Title+":"), t.Rows.Table(), page.Markup(t.Note))
			text = append(text, "\n"+page.Markdown(b)...)
		}
	}
	return text
}

// figure is a metric with its title in a sweep.
type figure struct {
	results.Metric
	title string
}

// figureOf returns a metric of package results. An empty title is the metric's own.
func figureOf(metric, title string) figure {
	m, _ := results.MetricByName(metric) // it exists
	return figure{m, cmp.Or(title, m.Title())}
}

func (f figure) all(rounds []*results.Result) (values []float64) {
	for _, r := range rounds {
		values = append(values, f.Value(r))
	}
	return values
}

func (f figure) median(rounds []*results.Result) string {
	return f.Format(results.Median(f.all(rounds)))
}

// ratio formats b/a, paired by round, with the verdict on b.
func (f figure) ratio(a, b []*results.Result) string {
	var logRatios []float64
	for i := range min(len(a), len(b)) {
		if from, to := f.Value(a[i]), f.Value(b[i]); from > 0 && to > 0 {
			logRatios = append(logRatios, math.Log(to/from))
		}
	}
	v := verdict.Rule{Lower: f.Lower}.Paired(logRatios)
	switch v.Rounds {
	case 0:
		return "–"
	case 1:
		return fmt.Sprintf("%.2f (one round), %s", v.Ratio, v.Outcome)
	}
	return fmt.Sprintf("%.2f (%.2f–%.2f), %s", v.Ratio, v.Low, v.High, v.Outcome)
}

// aboutRatios explains the cells that [figure.ratio] formats.
const aboutRatios = "Brackets hold the 99 % interval of a ratio.\n"
