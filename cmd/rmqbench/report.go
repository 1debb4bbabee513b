package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"rmq/cmd/rmqbench/internal/outage"
	"rmq/cmd/rmqbench/internal/performance"
	"rmq/internal/host"
	"rmq/results"
	"rmq/results/report"
)

func newReportCmd(stdout, stderr io.Writer) *cobra.Command {
	var html, md string
	var publish publication
	var asJSON, details bool
	cmd := &cobra.Command{
		Use:   "report DIR",
		Short: "Print the report of a run",
		Args:  args(cobra.ExactArgs(1), "the directory of one run, or its archive"),
		RunE: func(_ *cobra.Command, dirs []string) error {
			// Look at the name first: unpack replaces it by that of a temporary folder.
			named := dirs[0]
			packed := strings.HasSuffix(named, results.ArchiveSuffix)
			done, err := unpack(dirs)
			defer done()
			if err != nil {
				return err
			}
			if publish.page != "" && performance.IsReport(dirs[0]) {
				return publish.writeReport(stderr, named)
			}
			if publish.page != "" {
				return publish.write(stderr, dirs[0])
			}
			if publish.section != "" || publish.overview != "" {
				return usage("--section and --overview need --publish=PAGE.md")
			}

			show, err := openReport(dirs[0], html, packed, details)
			if err != nil {
				return &exitError{exitUsage, err}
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
			case html == "" && md == "":
				return show.text(stdout)
			}
			return nil
		},
	}

	cmd.Flags().StringVar(&html, "html", "", "write one self-contained page to this file")
	cmd.Flags().StringVar(&md, "md", "", "write Markdown to this file")
	cmd.Flags().BoolVar(&details, "details", false, "also print every verdict, the durability classes and where the time went")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().StringVar(&publish.page, "publish", "",
		"write the comparison of systems as a page of the documentation, "+
			"with pictures and the run as an archive beside it; of an interrupted run the rounds that it finished; "+
			"a page with a generated section \""+summarySection+"\" gets a summary there; the directory of make report replaces the whole page")
	cmd.Flags().StringVar(&publish.section, "section", "",
		"with --publish: the generated section that gets the summary, of a run of rmq alone too; "+
			"a section \""+overviewSection+"\" of the page is made from all its runs")
	cmd.Flags().StringVar(&publish.overview, "overview", "", "with --publish: another `page` that gets the section \""+overviewSection+"\", such as README.md")
	return cmd
}

// unpack replaces each archive in dirs by a temporary folder with its content. done removes those folders; call it also
// after an error.
func unpack(dirs []string) (done func(), err error) {
	var removals []func()
	done = func() {
		for _, remove := range removals {
			remove()
		}
	}
	for i, path := range dirs {
		if !strings.HasSuffix(path, results.ArchiveSuffix) {
			continue
		}
		f, err := os.Open(path)
		if err != nil {
			return done, usage("%v: name the folder of a run, or its archive", err)
		}
		dir, remove, unpackErr := unpackTemp(f)
		if dir == "" {
			return done, errors.Join(unpackErr, f.Close())
		}
		removals = append(removals, remove)
		if err := errors.Join(unpackErr, f.Close()); err != nil {
			return done, usage("%s: %v: name an archive that rmqbench report --publish has written", path, err)
		}
		dirs[i] = dir
	}
	return done, nil
}

// unpackTemp unpacks an archive into a temporary directory; dir is empty if it cannot make one. Call remove also after
// an error.
func unpackTemp(archive io.Reader) (dir string, remove func(), err error) {
	dir, err = os.MkdirTemp("", "rmqbench-")
	if err != nil {
		return "", func() {}, err
	}
	remove = func() { _ = host.RemoveAll(dir) } // a copy
	return dir, remove, results.Unpack(archive, dir)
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
type shown struct{ text, md, html, json func(io.Writer) error }

// onlyMarkdown is for results that have no other format.
func onlyMarkdown(md func(io.Writer) error, fix string) *shown {
	none := func(io.Writer) error { return usage("these results have no --html and no --json: %s", fix) }
	return &shown{text: md, md: md, html: none, json: none}
}

// openReport reads the run in dir, of any kind. Its HTML page will be written to page. That page gets no links if dir
// is the temporary folder of an archive (packed).
func openReport(dir, page string, packed, details bool) (*shown, error) {
	if performance.IsReport(dir) {
		r, err := performance.Open(dir)
		return onlyMarkdown(r.Page, "name the directory of one of its steps, after tar xf if it is an archive"), err
	}
	if run, err := outage.Read(dir); err == nil {
		return onlyMarkdown(run.Headlined().Markdown, "use --md, or read "+outage.File), nil
	} else if _, statErr := os.Stat(filepath.Join(dir, outage.File)); statErr == nil {
		return nil, err
	}

	f, env, err := results.ReadFailover(dir)
	if err == nil {
		r := report.NewFailover(f, env)
		return &shown{r.Text, r.Markdown, r.HTML, r.JSON}, nil
	}
	if !errors.Is(err, results.ErrNoRun) {
		return nil, err
	}

	r, err := report.Open(dir)
	if errors.Is(err, results.ErrNoRun) {
		if cuts, cutErr := results.ReadPowerCuts(dir); cutErr == nil {
			r := report.NewPowerCuts(cuts)
			return &shown{r.Text, r.Markdown, r.HTML, r.JSON}, nil
		}
	}
	if err != nil {
		return nil, err
	}

	html := func(w io.Writer) error {
		base := "-"
		if !packed {
			base = report.LinkBase(page, dir)
		}
		return r.HTML(w, report.HTMLOptions{LinkBase: base})
	}
	if details {
		return &shown{r.Details, r.Markdown, html, r.JSON}, nil
	}
	return &shown{r.Text, r.Markdown, html, r.JSON}, nil
}
