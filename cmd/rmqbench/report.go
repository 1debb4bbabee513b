package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/internal/base/host"
	"rmq/internal/bench/sweep"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

const detailsUsage = "also print every verdict, costs, bottlenecks, durability classes and the latency breakdown"

// keepForFlag declares --keep-for, which also takes days.
func keepForFlag(fl *pflag.FlagSet, to *time.Duration) {
	parse := func(text string) (time.Duration, error) {
		unit := time.Duration(1)
		if days, ok := strings.CutSuffix(text, "d"); ok {
			text = days + "h"
			unit = 24
		}
		d, err := time.ParseDuration(text)
		if err != nil || d < 0 || d > math.MaxInt64/unit {
			return 0, errors.New("is no time: use one such as 72h or 7d")
		}
		return d * unit, nil
	}
	fl.Var(typed(to, parse, "0s"), "keep-for", "print the disk that each node needs to keep the load for this `time`, such as 7d")
}

func newReportCmd(stdout, stderr io.Writer) *cobra.Command {
	var html, md, svg, x, y string
	var keepFor time.Duration
	var publish publication
	var asJSON, details bool
	cmd := &cobra.Command{
		Use:   "report DIR",
		Short: "Print the report of a run",
		Long:  "Print the report of a run, or write it as HTML, Markdown or JSON.\n\nDIR is the --out of a run, or its archive.",
		Example: `  rmqbench report results/mine --details
  rmqbench report results/mine --html report.html
  rmqbench report results/mine --svg charts/
  rmqbench report results/mine --x=topics --y=p99 --svg figure.svg --md table.md
  rmqbench report results/mine --keep-for=7d`,
		Args: args(cobra.ExactArgs(1), "the directory of one run, or its archive"),
		RunE: func(_ *cobra.Command, dirs []string) error {
			var tmp scratch
			defer tmp.remove()
			dir, err := tmp.open(dirs[0])
			if err != nil {
				return err
			}
			if publish.page != "" {
				return publish.write(stderr, dir)
			}
			if publish.section != "" || publish.overview != "" {
				return usage("--section and --overview need --publish=PAGE.md")
			}

			if (x == "") != (y == "") || x != "" && (html != "" || asJSON) {
				return usage("--x and --y make one figure together: use both, with --svg or --md")
			}

			show, err := openReport(dir, html, dir != dirs[0], details, keepFor)
			if err != nil {
				return &exitError{exitUsage, err}
			}
			if svg != "" || x != "" {
				r, err := show.run()
				if err != nil {
					return &exitError{exitUsage, err}
				}
				if x != "" {
					return writeFigure(stdout, stderr, r, x, y, svg, md)
				}
				images, main := chartsOf(r)
				if err := writeCharts(stderr, svg, images, main); err != nil {
					return err
				}
			}
			if err := writeFile(stderr, html, show.html); err != nil {
				return err
			}
			if err := writeFile(stderr, md, show.md); err != nil {
				return err
			}
			switch {
			case asJSON:
				return show.json(stdout)
			case html == "" && md == "" && svg == "":
				return show.text(stdout)
			}
			return nil
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&html, "html", "", "write a self-contained HTML report to this `file`")
	cmd.Flags().StringVar(&md, "md", "", "write Markdown to this `file`")
	cmd.Flags().StringVar(&svg, "svg", "", svgUsage)
	cmd.Flags().StringVar(&x, "x", "", "with --y: one figure and one table, over this `factor` or broker key")
	cmd.Flags().StringVar(&y, "y", "", "their `metric`, such as tput, p99, cpu, syncs or stored")
	keepForFlag(cmd.Flags(), &keepFor)
	cmd.Flags().BoolVar(&details, "details", false, detailsUsage)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().StringVar(&publish.page, "publish", "",
		"write the finished rounds to this Markdown `page`, with charts and the run's archive beside it. "+
			"A page with a generated section \"benchmarks\" gets a summary there")
	cmd.Flags().StringVar(&publish.section, "section", "",
		"with --publish: `name` of the generated section that gets the summary, even for a run of rmq alone; "+
			"a section \""+overviewSection+"\" of the page is made from all its runs")
	cmd.Flags().StringVar(&publish.overview, "overview", "", "with --publish: another `page` that gets the section \""+overviewSection+"\", such as README.md")
	addHelpAll(cmd, "publish", "section", "overview")
	return cmd
}

// scratch holds the temporary folders of unpacked archives.
type scratch []string

func (s *scratch) remove() {
	for _, dir := range *s {
		_ = host.RemoveAll(dir) // a copy
	}
}

// unpack returns a new folder with the content of an archive that was read or made from source.
func (s *scratch) unpack(source string, packed []byte) (string, error) {
	dir, err := os.MkdirTemp("", "rmqbench-")
	if err != nil {
		return "", err
	}
	*s = append(*s, dir)
	if err := results.Unpack(bytes.NewReader(packed), dir); err != nil {
		return "", usage("%s: %v: name an archive that rmqbench report --publish has written", source, err)
	}
	return dir, nil
}

// open returns path, or a folder with its content if it is an archive, or a folder inside one.
func (s *scratch) open(path string) (string, error) {
	archive, inside, found := strings.Cut(filepath.ToSlash(path)+"/", results.ArchiveSuffix+"/")
	if !found {
		return path, nil
	}
	archive += results.ArchiveSuffix
	packed, err := os.ReadFile(archive)
	if err != nil {
		return "", usage("%v: name the folder of a run, or its archive", err)
	}
	dir, err := s.unpack(archive, packed)
	if err == nil && !results.Has(dir, inside) {
		err = usage("%s has no run %s: rmqbench report %[1]s names them", archive, strings.TrimSuffix(inside, "/"))
	}
	return filepath.Join(dir, inside), err
}

// writeFile writes the output of render to path. It does nothing if path is empty.
func writeFile(stderr io.Writer, path string, render func(io.Writer) error) error {
	if path == "" {
		return nil
	}
	var b bytes.Buffer
	if err := render(&b); err != nil {
		return err
	}
	if err := results.WriteFileAtomic(path, b.Bytes()); err != nil {
		return usage("%v: choose a file that can be written", err)
	}
	fmt.Fprintln(stderr, "rmqbench: wrote", path)
	return nil
}

// shown holds a function for each output format of one run.
type shown struct {
	text, md, html, json func(io.Writer) error
	run                  func() (*report.Renderer, error)
}

// openRun reads the results of any command as a run, and checks all its files.
func openRun(dir string) (*report.Renderer, error) {
	st, err := results.Find(dir)
	if errors.Is(err, results.ErrNoRun) && results.Has(dir, sweep.TablesFile) {
		return nil, usage("%s has the tables of scenarios, and no rounds: print them with rmqbench report, or with --md", dir)
	}
	if err != nil {
		return nil, err
	}
	r, err := report.New(st)
	if err != nil {
		return nil, err
	}
	return r, st.Check(r.Run())
}

// openReport returns the report of dir: the tables of a sweep or of the steps of make report, and otherwise those of a run.
// Its HTML page will be written to page. That page gets no links if dir is the temporary folder of an archive (packed).
func openReport(dir, page string, packed, details bool, keepFor time.Duration) (*shown, error) {
	links := report.HTMLOptions{LinkBase: "-"}
	if !packed && results.Has(dir, results.ManifestFile) {
		links.LinkBase = report.LinkBase(page, dir)
	}
	open := sync.OnceValues(func() (*report.Renderer, error) {
		r, err := openRun(dir)
		if err == nil {
			r.KeepFor(keepFor)
		}
		return r, err
	})
	ofRun := func(write func(*report.Renderer, io.Writer) error) func(io.Writer) error {
		return func(w io.Writer) error {
			r, err := open()
			if err != nil {
				return &exitError{exitUsage, err}
			}
			return write(r, w)
		}
	}
	html := ofRun(func(r *report.Renderer, w io.Writer) error { return r.HTML(w, links) })
	json := ofRun((*report.Renderer).JSON)

	switch {
	case isRun(dir):
	case results.Has(dir, sweep.TablesFile):
		tables, err := os.ReadFile(filepath.Join(dir, sweep.TablesFile))
		return &shown{copyOf(tables), copyOf(tables), html, json, open}, err
	case hasSteps(dir):
		tables := tablesOfSteps(dir)
		return &shown{copyOf(tables), copyOf(tables), html, json, open}, nil
	}

	text := (*report.Renderer).Text
	if details {
		text = (*report.Renderer).Details
	}
	return &shown{ofRun(text), ofRun((*report.Renderer).Markdown), html, json, open}, nil
}
