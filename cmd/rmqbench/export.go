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

	"rmq/results/report"
)

func newExportCmd(stdout, stderr io.Writer) *cobra.Command {
	var format, out string
	cmd := &cobra.Command{
		Use:   "export DIR",
		Short: "Export a run as CSV, for benchstat, or for other tools",
		Long: `Export a run as CSV, for benchstat, or for other tools.

  csv                    spreadsheets: a line for each measurement, with every metric
  series                 spreadsheets: a line for each second
  benchstat              golang.org/x/perf/cmd/benchstat
  omb                    result files and charts of the OpenMessaging Benchmark
  hgrm                   HdrHistogram's plotter: latency by percentile, in milliseconds
  bencher                Bencher (--adapter=json)
  github-action          github-action-benchmark, tool customBiggerIsBetter: rates
  github-action-latency  github-action-benchmark, tool customSmallerIsBetter: latencies, outage, loss`,
		Example: `  rmqbench export results/mine --format=csv > mine.csv
  rmqbench export results/peers --format=omb --out peers`,
		Args: args(cobra.ExactArgs(1), "the directory of one run"),
		RunE: func(_ *cobra.Command, dirs []string) error {
			done, err := unpack(dirs)
			defer done()
			if err != nil {
				return err
			}
			if !slices.Contains(report.ExportFormats(), format) {
				return usage("--format=%s is unknown: use %s", format, strings.Join(report.ExportFormats(), ", "))
			}
			r, err := openRun(dirs[0])
			if err != nil {
				return &exitError{exitUsage, err}
			}

			// omb and hgrm have a file for each setting, so for them --out is a folder.
			switch {
			case format == "omb":
				err = exportOMB(r, out, stdout, stderr)
			case format == "hgrm":
				err = exportHgrm(r, out, stdout, stderr)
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

	cmd.Flags().StringVar(&format, "format", "csv", "one of "+strings.Join(report.ExportFormats(), ", "))
	cmd.Flags().StringVar(&out, "out", "",
		"write to this file; with omb and hgrm a folder, which gets a file for each setting")
	return cmd
}

// exportOMB writes a file for each setting, or prints the only one.
func exportOMB(r *report.Renderer, out string, stdout, stderr io.Writer) error {
	all, err := r.OMB()
	if err != nil {
		return err
	}
	if out == "" && len(all) > 1 {
		return usage("--format=omb has a file for each of the %d settings: name a folder with --out", len(all))
	}

	// A setting that was measured with both loops exports the rate of the open one, which is easy to misread.
	for _, c := range r.Run().Cells {
		bothLoops := len(c.Reps) > 0 && c.Reps[0].Closed != nil && c.Reps[0].Open != nil
		if bothLoops {
			fmt.Fprintln(stderr, "rmqbench: publishRate is the load of the latencies, a part of full speed: "+
				"run with --rate=max to export full speed")
			break
		}
	}

	for i, o := range all {
		write := func(w io.Writer) error {
			enc := json.NewEncoder(w)
			enc.SetIndent("", "  ")
			return enc.Encode(o)
		}
		if out == "" {
			return write(stdout)
		}
		path := filepath.Join(out, fmt.Sprintf("%03d.json", i+1))
		if err := writeFile(stderr, path, write); err != nil {
			return err
		}
	}
	return nil
}

// exportHgrm writes a file for each setting, or prints the only one.
func exportHgrm(r *report.Renderer, out string, stdout, stderr io.Writer) error {
	all, err := r.Hgrm()
	if err != nil {
		return err
	}
	if out == "" && len(all) > 1 {
		return usage("--format=hgrm has a file for each of the %d settings: name a folder with --out", len(all))
	}
	for _, x := range all {
		write := func(w io.Writer) error {
			_, err := io.WriteString(w, x.Text)
			return err
		}
		if out == "" {
			return write(stdout)
		}
		path := filepath.Join(out, x.Name+".hgrm")
		if err := writeFile(stderr, path, write); err != nil {
			return err
		}
	}
	return nil
}
