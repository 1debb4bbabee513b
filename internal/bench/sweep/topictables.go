package sweep

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/bench/harness"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

var (
	throughput = figureOf("acked", "throughput (msg/s)")
	p99        = figureOf("p99", "p99 latency")
	memory     = figureOf("memory", "")
	restart    = figureOf("restart", "")
	creation   = figureOf("creation", "")

	topicFigures = []figure{throughput, p99, memory, restart, creation}
)

// grouped prints 1000000 as 1,000,000.
func grouped(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}

// curve holds all measurements of one system.
type curve struct {
	*system
	at   map[int][]*results.Result // the rounds, by the number of topics
	runs map[int]*results.Run      // of the last round
	end  int                       // smallest number of topics that it cannot handle; 0: not known
	why  string
}

// readCurves reads all runs, and describes the machine and the versions. A system that was never tried has no curve.
func readCurves(o *Options) (curves []curve, about string) {
	machine := "one machine"
	var versions []string
	for _, s := range systems {
		c := curve{system: s, at: map[int][]*results.Result{}, runs: map[int]*results.Run{}}
		tried := false
		for _, topics := range decades {
			for round := range o.Reps {
				got := topicRun{s, topics, round}.read(o)
				tried = tried || got != nil
				if got == nil || got.result == nil {
					continue
				}
				c.at[topics] = append(c.at[topics], got.result)
				c.runs[topics] = got.run
				if e := got.run.Env; e != nil {
					machine = fmt.Sprintf("%d cores (%s) and %s", e.Host.CPUs, e.Host.CPUModel, e.Disk.FSType)
				}
				if t := got.result.Target; t != nil && !slices.Contains(versions, t.Name+" "+t.Version) {
					versions = append(versions, t.Name+" "+t.Version)
				}
			}
		}
		if tried {
			c.end, c.why = s.end(o)
			curves = append(curves, c)
		}
	}

	about = fmt.Sprintf("Each point is a new single server under `rmqbench run %s`.\n"+
		"Clients and servers share %s.\n", topicsLoad, machine)
	if len(versions) > 0 {
		about += "The other brokers are " + strings.Join(versions, ", ") + ".\n"
	}
	for _, c := range curves {
		about += c.settings()
	}
	return curves, about
}

// settings returns a line with the settings that have won over the defaults, and one for each point that a report would not rank.
func (c curve) settings() string {
	var won, objections []string
	where := map[string][]string{}
	for _, topics := range decades {
		run := c.runs[topics]
		if run == nil {
			continue
		}
		if why := run.Summarize().Cells[0].Unranked; why != "" {
			objections = append(objections, fmt.Sprintf("%s at %s: %s.\n", c.name, grouped(topics), why))
		}
		search := run.Manifest.SearchOf(run.Cells[0].Reps[0].Cell)
		if search == nil {
			continue
		}
		if text := results.SettingText(search.Setting()); text != "" {
			if where[text] == nil {
				won = append(won, text)
			}
			where[text] = append(where[text], grouped(topics))
		}
	}
	for i, text := range won {
		won[i] = fmt.Sprintf("`%s` at %s", text, strings.Join(where[text], " / "))
	}
	if len(won) == 0 {
		return strings.Join(objections, "")
	}
	return fmt.Sprintf("The search chose for %s: %s.\n", c.name, strings.Join(won, "; ")) + strings.Join(objections, "")
}

// topicTables returns all tables, and writes the main ones to Options.Page.
func topicTables(o *Options) ([]table, error) {
	curves, about := readCurves(o)
	if len(curves) == 0 {
		return nil, fmt.Errorf("%s holds no run of this sweep", o.Out)
	}

	tables, headline := curveTables(o, curves, about)
	if o.Page == "" {
		return tables, nil
	}
	return tables, writePage(o.Page, headline, curves, tables[0], tables[1], atMost(curves), limits(curves))
}

// curveTables returns the ratios, a table for each figure, and the limits.
func curveTables(o *Options, curves []curve, about string) (tables []table, headline string) {
	ratios, headline := liteRatios(o)
	tables = []table{ratios}
	for _, f := range topicFigures {
		tables = append(tables, overTopics(f, curves))
	}
	tables[1].Note = about
	return append(tables, limits(curves)), headline
}

// liteRatios compares the most lite topics with one topic. The headline has the lower of the two ratios.
func liteRatios(o *Options) (_ table, headline string) {
	// The ratios are paired, so a round counts only if all its runs have a result.
	var ordinary, one, many []*results.Result
	for round := range o.Reps {
		var whole []*results.Result
		for _, r := range paired(o, round) {
			if got := r.read(o); got != nil && got.result != nil {
				whole = append(whole, got.result)
			}
		}
		if len(whole) == len(paired(o, round)) {
			ordinary = append(ordinary, whole[0])
			one = append(one, whole[1])
			many = append(many, whole[2])
		}
	}

	title := fmt.Sprintf("%s lite topics against one topic, in %d interleaved rounds", grouped(o.Most), len(many))
	t := newTable(title, "against", "throughput, ratio", "p99 latency, ratio")
	if len(many) == 0 {
		return t, "The most lite topics were not compared with one topic."
	}
	t.add("one ordinary topic", throughput.ratio(ordinary, many), p99.ratio(ordinary, many))
	t.add("one lite topic", throughput.ratio(one, many), p99.ratio(one, many))

	lagUS := 0.0
	for _, r := range many {
		for _, e := range r.Events {
			if e.Kind == harness.EventLiteIndex {
				lagUS = max(lagUS, e.TookUS)
			}
		}
	}
	t.Note = aboutRatios + "The index of lite topics caught up at most " + results.FormatUS(lagUS) + " after the load.\n"

	share := func(few []*results.Result) float64 {
		return results.PairedRatio(throughput.all(few), throughput.all(many), verdict.Band).Value
	}
	faster := ordinary
	if share(one) < share(ordinary) {
		faster = one
	}
	return t, fmt.Sprintf("The throughput of a broker with %s lite topics, as a share of that with one topic: %s.",
		grouped(o.Most), throughput.ratio(faster, many))
}

// overTopics returns the table of one figure. A cell that was not measured is empty.
func overTopics(f figure, curves []curve) table {
	heads := []string{"topics"}
	for _, topics := range decades {
		heads = append(heads, grouped(topics))
	}
	t := newTable(strings.ToUpper(f.title[:1])+f.title[1:], heads...)
	for _, c := range curves {
		row := []string{c.name}
		for _, topics := range decades {
			cell := ""
			if len(c.at[topics]) > 0 {
				cell = f.median(c.at[topics])
			} else if c.end > 0 && topics >= c.end {
				cell = "✗"
			}
			row = append(row, cell)
		}
		t.add(row...)
	}
	return t
}

// atMost returns the figures beside throughput at the last point of each system.
func atMost(curves []curve) table {
	t := newTable("At the most topics that each system reached", "system", "topics")
	for _, f := range topicFigures[1:] {
		t.Rows[0] = append(t.Rows[0], f.title)
	}
	for _, c := range curves {
		for _, topics := range slices.Backward(decades) {
			if len(c.at[topics]) == 0 {
				continue
			}
			row := []string{c.name, grouped(topics)}
			for _, f := range topicFigures[1:] {
				row = append(row, f.median(c.at[topics]))
			}
			t.add(row...)
			break
		}
	}
	return t
}

// mostReason bounds a reason, in bytes. For a server that has exited, the reason includes its last lines of output.
const mostReason = 240

// limits lists where systems stopped, and the messages that were rejected or not found.
func limits(curves []curve) table {
	t := newTable("Where systems stopped", "system", "topics", "what happened")
	add := func(c curve, topics int, what string) {
		what = strings.ReplaceAll(what, "\n", "; ")
		if len(what) > mostReason {
			what = strings.ToValidUTF8(what[:mostReason], "") + "…"
		}
		t.add(c.name, grouped(topics), what)
	}
	for _, c := range curves {
		for _, topics := range decades {
			for _, r := range c.at[topics] {
				if n := r.Counts.FailedTotal(); n > 0 {
					add(c, topics, fmt.Sprintf("%d of %d messages failed", n, r.Counts.Sent))
				}
				if found := corruption(r); found != "" {
					add(c, topics, "after the kill: "+found)
				}
			}
		}
		if c.end > 0 {
			add(c, c.end, "✗ "+c.why)
		}
	}
	return t
}

// WithSection returns the page with text as its section "topics".
func WithSection(path string, text []byte) ([]byte, error) {
	page, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return report.ReplaceSection(page, "topics", text)
}

// rateLines returns the throughput of each curve.
func rateLines(curves []curve) []report.Line {
	var lines []report.Line
	for _, c := range curves {
		l := report.Line{Name: c.name, Colour: c.colour, Dashed: !c.lite}
		for _, topics := range decades {
			if len(c.at[topics]) > 0 {
				l.X = append(l.X, float64(topics))
				l.Rate = append(l.Rate, results.Median(throughput.all(c.at[topics])))
				l.Rounds = append(l.Rounds, throughput.all(c.at[topics]))
				l.Stopped = 10*topics == c.end
			}
		}
		lines = append(lines, l)
	}
	return lines
}

// writePage puts the tables into a page, and the picture of the curves beside it.
func writePage(path, headline string, curves []curve, tables ...table) error {
	const picture = "topics.svg"
	var svg bytes.Buffer
	if err := report.RateLines(&svg, "topics", rateLines(curves)); err != nil {
		return err
	}

	section := fmt.Appendf(nil, "%s\n\n![Throughput over the number of topics](%s)\n%s", headline, picture, markdown(tables))
	page, err := WithSection(path, section)
	if err != nil {
		return err
	}
	if err := results.WriteFileAtomic(filepath.Join(filepath.Dir(path), picture), svg.Bytes()); err != nil {
		return err
	}
	return results.WriteFileAtomic(path, page)
}
