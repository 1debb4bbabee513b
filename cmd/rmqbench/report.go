package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"rmq/internal/host"
	"rmq/results"
	"rmq/results/report"
)

func newReportCmd(stdout, stderr io.Writer) *cobra.Command {
	var html, md, publish string
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "report DIR",
		Short: "Show a run again",
		Args:  args(cobra.ExactArgs(1), "the directory of one run, or its archive"),
		RunE: func(_ *cobra.Command, dirs []string) error {
			// Look at the name first: unpack replaces it by that of a temporary folder.
			packed := strings.HasSuffix(dirs[0], results.ArchiveSuffix)
			done, err := unpack(dirs)
			defer done()
			if err != nil {
				return err
			}
			if publish != "" {
				return publishRun(stderr, dirs[0], publish)
			}

			show, err := openReport(dirs[0], html, packed)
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
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().StringVar(&publish, "publish", "",
		"write the comparison of systems as a page of the documentation, "+
			"with pictures and the run as an archive beside it; of an interrupted run the rounds that it finished; "+
			"a page with a generated section \""+summarySection+"\" gets a summary there")
	return cmd
}

// archiveBytes bounds the archive of a published run, because every clone of the repository gets it.
const archiveBytes = 4_900_000

// summarySection is the generated section that takes the summary of a run. The files beside its page have its name.
const summarySection = "benchmarks"

// pageWithSummary returns the page at path if it has a summarySection; nil if it has none or does not exist.
func pageWithSummary(path string) ([]byte, error) {
	page, err := os.ReadFile(path)
	if err == nil {
		_, err = report.ReplaceSection(page, summarySection, nil)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, report.ErrNoSection):
		return nil, nil
	case err != nil:
		return nil, usage("--publish=%s: %v", path, err)
	}
	return page, nil
}

// writeSummary writes page with the summary of a run in its summarySection.
func writeSummary(w io.Writer, page []byte, r *report.Renderer, beside report.Beside) error {
	var summary bytes.Buffer
	if err := r.PublishSummary(&summary, beside); err != nil {
		return err
	}
	page, err := report.ReplaceSection(page, summarySection, summary.Bytes())
	if err != nil {
		return err
	}
	_, err = w.Write(page)
	return err
}

// publishRun writes the page of a run at path, a Markdown file, and its pictures and the run itself beside it. If the
// file has a summarySection, only that is replaced.
func publishRun(stderr io.Writer, dir, path string) error {
	name, ok := strings.CutSuffix(path, ".md")
	if !ok {
		return usage("--publish=%s is no Markdown file: use a name such as docs/PERFORMANCE.md", path)
	}
	page, err := pageWithSummary(path)
	if err != nil {
		return err
	}
	st, err := results.Open(dir)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	var packed bytes.Buffer
	if err := st.Archive(&packed, archiveBytes); err != nil {
		return &exitError{exitUsage, err}
	}

	// Make the page from the archive instead of from dir, so that anybody can make it again.
	archived, err := os.MkdirTemp("", "rmqbench-")
	if err != nil {
		return err
	}
	defer func() {
		_ = host.RemoveAll(archived) // a copy
	}()
	archive := bytes.NewReader(packed.Bytes())
	if err := results.Unpack(archive, archived); err != nil {
		return err
	}
	r, err := report.Open(archived)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	if r, err = r.Whole(); err != nil {
		return err
	}

	short := strings.ToLower(filepath.Base(name))
	if page != nil {
		short = summarySection
	}
	beside := report.Beside{
		Rates:  short + ".svg",
		Curves: short + "-latency.svg",
		Run:    short + "-run" + results.ArchiveSuffix,
	}
	var curves bytes.Buffer
	if err := r.Curves(&curves); err != nil {
		return err
	}
	if curves.Len() == 0 {
		beside.Curves = ""
	}

	// The page comes first, so that a run that cannot be published leaves no files behind.
	err = writeFile(stderr, path, func(w io.Writer) error {
		if page != nil {
			return writeSummary(w, page, r, beside)
		}
		return r.PublishPage(w, beside)
	})
	if errors.Is(err, report.ErrNotPublishable) {
		return usage("%s: %v", dir, err)
	}
	if err != nil {
		return err
	}

	at := func(name string) string {
		return filepath.Join(filepath.Dir(path), name)
	}
	if beside.Curves != "" {
		write := copyOf(curves.Bytes())
		if err := writeFile(stderr, at(beside.Curves), write); err != nil {
			return err
		}
	}
	return errors.Join(
		writeFile(stderr, at(beside.Rates), r.Picture),
		writeFile(stderr, at(beside.Run), copyOf(packed.Bytes())),
	)
}

// copyOf returns a function for writeFile that writes b.
func copyOf(b []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	}
}

// unpack replaces each archive in dirs by a temporary folder with its content. done removes those folders; call it also
// after an error.
func unpack(dirs []string) (done func(), err error) {
	var made []string
	done = func() {
		for _, dir := range made {
			_ = host.RemoveAll(dir) // a copy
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
		dir, err := os.MkdirTemp("", "rmqbench-")
		if err != nil {
			return done, errors.Join(err, f.Close())
		}
		made = append(made, dir)
		unpackErr := results.Unpack(f, dir)
		if err := errors.Join(unpackErr, f.Close()); err != nil {
			return done, usage("%s: %v: name an archive that rmqbench report --publish has written", path, err)
		}
		dirs[i] = dir
	}
	return done, nil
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

// openReport reads the run in dir, of any kind. Its HTML page will be written to page. That page gets no links if dir
// is the temporary folder of an archive (packed).
func openReport(dir, page string, packed bool) (*shown, error) {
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
	return &shown{r.Text, r.Markdown, html, r.JSON}, nil
}
