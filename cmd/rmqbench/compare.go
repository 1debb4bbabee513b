package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"rmq/internal/measure/page"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

func newCompareCmd(stdout, stderr io.Writer) *cobra.Command {
	var metrics, format, by, html, svg string
	var opt results.CompareOptions
	var slower float64
	failIfSlower := typed(&slower, orWord(parseShare, "", 0), "")
	var strict []string
	cmd := &cobra.Command{
		Use:   "compare A [B]",
		Short: "Compare run B with run A, cell by cell",
		Example: `  rmqbench compare results/before results/after --fail-if-slower=5%
  rmqbench compare results/before results/after --html difference.html
  rmqbench compare results/modes --by=repl=raft,sync
  rmqbench compare results/powercut --by=write`,
		Long: `Compare run B with run A, cell by cell: better, worse, tied or undecided, with the ratio and its 99 % interval.
Below four rounds it prints only the figures and their ratio.

With --fail-if-slower=5% it exits 1 when B is shown to be slower by more than that, 0 when it is shown not to be,
and 3 without a verdict, as after one round.

With --by=FACTOR=LEVEL it compares within one run: B is the cells with that level, and A the others.
--by=repl=raft,sync names both B and A. B is then ranked even where it guarantees more durability than A.`,
		Args: args(cobra.RangeArgs(1, 2), "two directories of runs, or one with --by"),
		RunE: func(_ *cobra.Command, named []string) (err error) {
			var tmp scratch
			defer tmp.remove()
			dirs := slices.Clone(named)
			for i := range dirs {
				if dirs[i], err = tmp.open(named[i]); err != nil {
					return err
				}
			}
			if (by == "") != (len(dirs) == 2) {
				return usage("compare takes two directories of runs, or one with --by=FACTOR=LEVEL")
			}

			if metrics != "" {
				if opt.Metrics, err = results.ParseMetrics(metrics); err != nil {
					return usage("--metric: %v", err)
				}
			}
			renderers := map[string]func(io.Writer, *results.Comparison) error{
				"text": report.CompareText,
				"md":   report.CompareMarkdown,
				"json": report.CompareJSON,
			}
			render, ok := renderers[format]
			if !ok {
				return usage("--format=%s is unknown: use text, md or json", format)
			}

			var runs [2]*results.Run
			for i, d := range dirs {
				r, err := openRun(d)
				if err != nil {
					return &exitError{exitUsage, err}
				}
				runs[i] = r.Run()
				if err := strictly(runs[i], strict); err != nil {
					return err
				}
			}
			if by != "" {
				opt.Stricter = true
				if runs[1], runs[0], err = splitBy(runs[0], by); err != nil {
					return &exitError{exitUsage, err}
				}
			}

			c := results.Compare(runs[0], runs[1], opt)
			c.DirA, c.DirB = named[0], named[len(named)-1] // not the temporary copy of an archive
			if err := render(stdout, c); err != nil {
				return err
			}
			if by != "" && len(c.Cells) == 0 && !strings.Contains(by, ",") {
				fmt.Fprintf(stderr, "rmqbench: name the level of A too: --by=%s,LEVEL\n", by)
			}
			whole := func(w io.Writer) error {
				return report.CompareHTML(w, c)
			}
			if err := writeFile(stderr, html, whole); err != nil {
				return err
			}
			if svg != "" {
				var text strings.Builder
				if err := cmp.Or(whole(&text), writeCharts(stderr, svg, page.Images(text.String()), 0)); err != nil {
					return err
				}
			}
			if failIfSlower.text != "" {
				code, why := c.SlowerBy(slower)
				fmt.Fprintln(stderr, "rmqbench:", why)
				if code != exitOK {
					return &exitError{code: code}
				}
			}
			return nil
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().Var(failIfSlower, "fail-if-slower",
		"exit 1 when B is slower by more than this `share`, 3 without a verdict")
	cmd.Flags().StringVar(&by, "by", "",
		"compare within one run: `FACTOR=LEVEL` with the other levels, FACTOR=B,A, or a FACTOR of two levels")
	cmd.Flags().StringVar(&html, "html", "", "also write a self-contained HTML report to this `file`")
	cmd.Flags().StringVar(&svg, "svg", "", "also write the chart of the ratios to this `file`")
	cmd.Flags().StringVar(&format, "format", "text", "output `format`: text, md, json")
	cmd.Flags().Var(typed(&opt.Band, orWord(parseShare, "", 0), "5%"), "band",
		"two sides are tied if the interval of their ratio is within this `share`")
	cmd.Flags().StringVar(&metrics, "metric", "", "`metrics` that decide the exit code: "+metricNames()+" (default outage, objective, tput or p99)")
	strictFlag(cmd.Flags(), &strict, "leave out measurements that failed a check")
	return cmd
}

// parseShare reads a share below 1, as 5% or 0.05.
func parseShare(s string) (float64, error) {
	num, isPercent := strings.CutSuffix(s, "%")
	v, err := strconv.ParseFloat(num, 64)
	if isPercent {
		v /= 100
	}
	// !(v >= 0) also refuses NaN.
	if err != nil || !(v >= 0) || v >= 1 {
		return 0, errors.New("is not a share: use one such as 5%")
	}
	return v, nil
}

func metricNames() string {
	var names []string
	for _, m := range results.Metrics() {
		names = append(names, m.Name)
	}
	return strings.Join(names, ", ")
}
