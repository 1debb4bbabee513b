package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmq/bench"
	"rmq/results"
	"rmq/results/report"
)

// figure is one table of the page.
type figure struct {
	short  string // name in progress lines
	title  string
	about  string // text under the title
	of     func(*outcome) float64
	format func(float64) string
}

func formatSeconds(s float64) string { return results.FormatSig3(s) + " s" }

var (
	rate = figure{
		short:  "rate",
		title:  "Messages a second",
		about:  "A cross in the picture marks the last point of a system that does not get further.",
		of:     func(o *outcome) float64 { return o.Throughput.AckedPerS },
		format: results.FormatCount,
	}
	p99 = figure{
		short:  "p99",
		title:  "p99",
		about:  "From a send to its acknowledgement, at full speed.",
		of:     func(o *outcome) float64 { return o.Latency.Response.P99 },
		format: results.FormatUS,
	}

	figures = []figure{
		rate,
		p99,
		{
			short: "memory",
			title: "Memory",
			about: "The most that all processes of a system had under load, without the page cache. " +
				"A Java broker has a heap of 1 GiB.",
			of:     func(o *outcome) float64 { return float64(o.Resources.TargetRSSAnonMaxBytes) },
			format: results.FormatBytes,
		},
		{
			short: "start",
			title: "Start after a kill",
			about: "From the start of all processes after `kill -9` until a message is acknowledged. " +
				"For rmq, routes, queues and the index of lite topics must be complete as well.",
			of:     func(o *outcome) float64 { return o.seconds(bench.PhaseRestart) },
			format: formatSeconds,
		},
		{
			short: "making",
			title: "Making the topics",
			about: "From the first start until every topic has a message.",
			of: func(o *outcome) float64 {
				return o.seconds(results.PhasePrepare) + o.seconds(bench.PhaseFirstMessages)
			},
			format: formatSeconds,
		},
	}
)

// grouped prints 1000000 as 1,000,000.
func grouped(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}

// row holds all measurements of one system.
type row struct {
	*system
	at  map[int][]*outcome // the turns, by the number of topics
	end int                // smallest number of topics that it cannot handle; 0: not known
	why string
}

// median returns the median of a figure over the turns.
func (r row) median(f figure, topics int) float64 {
	var all []float64
	for _, o := range r.at[topics] {
		all = append(all, f.of(o))
	}
	return results.Median(all)
}

// rows reads all runs. A system that was never tried has no row.
func (c *curve) rows() (rows []row) {
	for _, s := range systems {
		r := row{system: s, at: map[int][]*outcome{}}
		tried := false
		for _, topics := range decades {
			for turn := range max(1, c.turns) {
				o := c.read(point{s, topics, turn})
				tried = tried || o != nil
				if o != nil && o.stopped == "" {
					r.at[topics] = append(r.at[topics], o)
				}
			}
		}
		r.end, r.why = c.end(s)
		if tried {
			rows = append(rows, r)
		}
	}
	return rows
}

// write writes the page and its picture from the existing runs.
func (c *curve) write() error {
	rows := c.rows()
	if len(rows) == 0 {
		return fmt.Errorf("%s holds no run: %s stays as it is", c.out, c.page)
	}

	var b strings.Builder
	b.WriteString("# From one topic to a million\n\n" +
		"`make topics` measures this and writes the page.\n\n" +
		"![Messages a second over the number of topics](topics.svg)\n")
	c.ratios(&b)
	for _, f := range figures {
		table(&b, f, rows)
	}
	ends(&b, rows)
	c.method(&b, rows)

	var picture bytes.Buffer
	if err := report.RateLines(&picture, "topics", lines(rows)); err != nil {
		return err
	}
	picturePath := filepath.Join(filepath.Dir(c.page), "topics.svg")
	return errors.Join(
		os.WriteFile(c.page, []byte(b.String()), 0o644),
		os.WriteFile(picturePath, picture.Bytes(), 0o644),
	)
}

// ratios writes the section that compares the most lite topics with one topic, turn by turn.
func (c *curve) ratios(b *strings.Builder) {
	// The ratios are paired, so a turn counts only if all its points have a result.
	var turns [][]*outcome
	for turn := range c.turns {
		var whole []*outcome
		pairs := c.pairs(turn)
		for _, p := range pairs {
			if o := c.read(p); o != nil && o.stopped == "" {
				whole = append(whole, o)
			}
		}
		if len(whole) == len(pairs) {
			turns = append(turns, whole)
		}
	}
	if len(turns) == 0 {
		return
	}

	const many = 2 // index of the point with the most topics, see pairs
	fmt.Fprintf(b, "\n## %s lite topics against one topic\n\n"+
		"| against | messages a second, times | p99, times |\n"+
		"|---|---|---|\n", grouped(c.most))
	for i, name := range []string{"one ordinary topic", "one lite topic"} {
		fmt.Fprintf(b, "| %s |", name)
		for _, f := range []figure{rate, p99} {
			var one, all []float64
			for _, t := range turns {
				one = append(one, f.of(t[i]))
				all = append(all, f.of(t[many]))
			}
			r := results.PairedRatio(one, all, 0.03)
			fmt.Fprintf(b, " %.2f (%.2f–%.2f) |", r.Value, r.Interval.Lo, r.Interval.Hi)
		}
		b.WriteString("\n")
	}

	lag := 0.0
	for _, t := range turns {
		lag = max(lag, t[many].indexLagUS())
	}
	fmt.Fprintf(b, "\nTurns: %d, each in an order drawn by lot.\n"+
		"Brackets hold the interval of 95 %%, with fewer than 6 turns the least and the most.\n", len(turns))
	fmt.Fprintf(b, "The index of lite topics had caught up at most %s after the load.\n", results.FormatUS(lag))
	b.WriteString("These runs are short, each on a new broker, and differ much.\n")
}

// table writes the section of one figure.
func table(b *strings.Builder, f figure, rows []row) {
	fmt.Fprintf(b, "\n## %s\n\n%s\n\n| topics |", f.title, f.about)
	for _, topics := range decades {
		fmt.Fprintf(b, " %s |", grouped(topics))
	}
	b.WriteString("\n|---|" + strings.Repeat("--:|", len(decades)) + "\n")

	for _, r := range rows {
		fmt.Fprintf(b, "| %s |", r.name)
		for _, topics := range decades {
			switch {
			case len(r.at[topics]) > 0:
				fmt.Fprintf(b, " %s |", f.format(r.median(f, topics)))
			case r.end > 0 && topics >= r.end:
				b.WriteString(" ✗ |")
			default:
				b.WriteString(" |")
			}
		}
		b.WriteString("\n")
	}
}

// mostReason bounds a reason, in bytes. For a server that has exited, the reason includes its last lines of output.
const mostReason = 240

// ends lists where systems stopped, and the messages that were refused or not found.
func ends(b *strings.Builder, rows []row) {
	var list strings.Builder
	add := func(r row, topics int, what string) {
		what = strings.NewReplacer("\n", "; ", "|", "/").Replace(what)
		if len(what) > mostReason {
			what = strings.ToValidUTF8(what[:mostReason], "") + "…"
		}
		fmt.Fprintf(&list, "| %s | %s | %s |\n", r.name, grouped(topics), what)
	}

	for _, r := range rows {
		for _, topics := range decades {
			for _, o := range r.at[topics] {
				if n := o.Counts.FailedTotal(); n > 0 {
					add(r, topics, fmt.Sprintf("%d of %d messages failed", n, o.Counts.Sent))
				}
				if damage := o.damage(); damage != "" {
					add(r, topics, "after the kill: "+damage)
				}
			}
		}
		if r.end > 0 {
			add(r, r.end, "✗ "+r.why)
		}
	}
	if list.Len() > 0 {
		b.WriteString("\n## Where systems stopped\n\n" +
			"| system | topics | what happened |\n" +
			"|---|--:|---|\n" + list.String())
	}
}

// method writes the section on how the points are measured.
func (c *curve) method(b *strings.Builder, rows []row) {
	runs := 0
	disturbed := 0
	machine := "one machine"
	var versions []string
	for _, r := range rows {
		for _, topics := range decades {
			for _, o := range r.at[topics] {
				runs++
				if len(o.FailedGates()) > 0 {
					disturbed++
				}
				if o.env != nil {
					host := o.env.Host
					machine = fmt.Sprintf("%d cores (%s) and %s", host.CPUs, host.CPUModel, o.env.Disk.FSType)
				}
				if t := o.Target; t != nil && !slices.Contains(versions, t.Name+" "+t.Version) {
					versions = append(versions, t.Name+" "+t.Version)
				}
			}
		}
	}

	fmt.Fprintf(b, `
## How it is measured

Each point is a new single server that acknowledges from the page cache, under `+"`rmqbench run %s`"+`.
Every topic has one queue, and gets a small message before the load.
Then 4 connections keep 64 messages of 1 KiB in flight each, to topics drawn at random.
The load is measured for %v, after a warm-up of %v; Java servers get %v, and would gain from more.
At last the servers are killed and started again, and every message is read back.

rmq gets one message a request; the clients of the others batch as they can, without waiting for more.
No system is tuned for this load: compare the points of one row, not the rows.
A system stops where making the topics, their first messages or the start take longer than %v.
The points of the turns are medians, all others are one run.
An empty cell was not measured yet: `+"`make topics`"+` keeps its runs, and goes on where it ended.

Clients and servers share %s.
Runs that failed a [gate](BENCHMARKING.md) against disturbances: %d of %d.
`, strings.Join(load, " "), c.duration, warmup, c.jitWarmup, c.patience, machine, disturbed, runs)
	if len(versions) > 0 {
		fmt.Fprintf(b, "The others are %s.\n", strings.Join(versions, ", "))
	}
}

// lines returns the picture's line for each row.
func lines(rows []row) (all []report.Line) {
	for _, r := range rows {
		l := report.Line{Name: r.name, Colour: r.colour, Dashed: !r.lite}
		for _, topics := range decades {
			if len(r.at[topics]) > 0 {
				l.X = append(l.X, float64(topics))
				l.Rate = append(l.Rate, r.median(rate, topics))
				l.Stopped = 10*topics == r.end
			}
		}
		all = append(all, l)
	}
	return all
}
