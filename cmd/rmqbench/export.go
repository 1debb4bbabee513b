package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

func newExportCmd(stdout, stderr io.Writer) *cobra.Command {
	var format, out string
	cmd := &cobra.Command{
		Use:   "export DIR",
		Short: "Export a run as CSV, for benchstat, or for other tools",
		Long: `Export a run as CSV, for benchstat, or for other tools.

  csv                    spreadsheets: a line for each measurement
  series                 spreadsheets: a line for each second
  benchstat              golang.org/x/perf/cmd/benchstat
  omb                    results and charts of the OpenMessaging Benchmark
  hgrm                   HdrHistogram's plotter: latency by percentile, in ms
  bencher                Bencher (--adapter=json)
  github-action          github-action-benchmark (customBiggerIsBetter):
                         throughput
  github-action-latency  github-action-benchmark (customSmallerIsBetter):
                         latencies, outage, loss`,
		Example: `  rmqbench export results/mine --format=csv > mine.csv
  rmqbench export results/peers --format=omb --out peers`,
		Args: args(cobra.ExactArgs(1), "the directory of one run"),
		RunE: func(_ *cobra.Command, dirs []string) error {
			var tmp scratch
			defer tmp.remove()
			dir, err := tmp.open(dirs[0])
			if err != nil {
				return err
			}
			if !slices.Contains(report.ExportFormats(), format) {
				return usage("--format=%s is unknown: use %s", format, strings.Join(report.ExportFormats(), ", "))
			}
			r, err := openRun(dir)
			if err != nil {
				return &exitError{exitUsage, err}
			}

			// omb and hgrm have a file for each setting, so for them --out is a folder.
			switch {
			case format == "omb" || format == "hgrm":
				err = exportEach(r, format, out, stdout, stderr)
			case out != "":
				err = writeFile(stderr, out, func(w io.Writer) error {
					return r.Export(w, format)
				})
			default:
				err = r.Export(stdout, format)
			}
			if errors.Is(err, report.ErrNothingToExport) {
				return &exitError{exitFailed, fmt.Errorf("%s: %w: rmqbench report says why", dirs[0], err)}
			}
			return err
		},
	}

	cmd.Flags().StringVar(&format, "format", "csv", "output `format`: "+strings.Join(report.ExportFormats(), ", "))
	cmd.Flags().StringVar(&out, "out", "",
		"`file` to write; with omb and hgrm a directory, which gets a file for each cell")
	return cmd
}

// exportEach writes a file for each setting, or prints the only one.
func exportEach(r *report.Renderer, format, out string, stdout, stderr io.Writer) error {
	files, err := filesOf(r, format, out)
	if err != nil {
		return err
	}
	if out == "" && len(files) > 1 {
		return usage("--format=%s has a file for each of the %d settings: name a folder with --out", format, len(files))
	}

	// A setting that was measured with both loops exports the rate of the open one, which is easy to misread.
	bothLoops := func(c *results.CellRuns) bool { return len(c.Reps) > 0 && len(c.Reps[0].Parts()) == 2 }
	if format == "omb" && slices.ContainsFunc(r.Run().Cells, bothLoops) {
		fmt.Fprintln(stderr, "rmqbench: publishRate is the load of the latencies, a part of full speed: "+
			"run with --rate=max to export full speed")
	}
	if out == "" {
		for _, write := range files {
			return write(stdout)
		}
	}
	return writeFiles(stderr, r.Run().Dir, files)
}

// filesOf returns the files of omb or hgrm, by their path in dir.
func filesOf(r *report.Renderer, format, dir string) (map[string]func(io.Writer) error, error) {
	files := map[string]func(io.Writer) error{}
	if format == "hgrm" {
		all, err := r.Hgrm()
		for _, x := range all {
			files[filepath.Join(dir, x.Name+".hgrm")] = copyOf([]byte(x.Text))
		}
		return files, err
	}
	all, err := r.OMB()
	for i, o := range all {
		files[filepath.Join(dir, fmt.Sprintf("%03d.json", i+1))] = func(w io.Writer) error { return writeJSON(w, o) }
	}
	return files, err
}

func writeJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}
