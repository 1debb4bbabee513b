package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// archiveBytes bounds the archive of a published run, because every clone of the repository gets it. A page has several
// sections, so the run of one keeps less detail if it then fits into sectionBytes.
const (
	archiveBytes = 4_900_000
	sectionBytes = 950_000
)

const (
	// summarySection is the generated section that takes the summary of a run, unless another is named. The files beside
	// the page have the name of the section.
	summarySection = "benchmarks"
	// overviewSection says where rmq wins and loses in all runs of the page.
	overviewSection = "overview"
	runSuffix       = "-run" + results.ArchiveSuffix
)

var sectionName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]*$`)

// publication has the flags of report that write documentation.
type publication struct{ page, section, overview string }

// pageWith returns the page at path if it has a generated section; nil if it has none or does not exist.
func pageWith(path, section string) ([]byte, error) {
	page, err := os.ReadFile(path)
	if err == nil {
		_, err = report.ReplaceSection(page, section, nil)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, report.ErrNoSection):
		return nil, nil
	case err != nil:
		return nil, usage("--publish=%s: %v", path, err)
	}
	return page, nil
}

// needSection returns the page that a flag names, which must have a generated section.
func needSection(flag, path, section string) ([]byte, error) {
	page, err := pageWith(path, section)
	if page == nil && err == nil {
		err = usage("--%s: %s has no such section: add the lines <!-- begin generated: %s --> and <!-- end generated: %[3]s -->",
			flag, path, section)
	}
	return page, err
}

// inSection returns a function for writeFile that writes page with the output of render in a section.
func inSection(page []byte, section string, render func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		var text bytes.Buffer
		if err := render(&text); err != nil {
			return err
		}
		page, err := report.ReplaceSection(page, section, text.Bytes())
		if err != nil {
			return err
		}
		return copyOf(page)(w)
	}
}

// check rejects flags that name something which is not there. It returns the page if that has the section.
func (p publication) check() (page []byte, err error) {
	if !strings.HasSuffix(p.page, ".md") {
		return nil, usage("--publish=%s is no Markdown file: use a name such as docs/PERFORMANCE.md", p.page)
	}
	if p.section != "" && (!sectionName.MatchString(p.section) || p.section == overviewSection) {
		return nil, usage("--section=%s cannot name a run: use small letters, digits and dashes, and not %s", p.section, overviewSection)
	}
	if p.section == "" {
		page, err = pageWith(p.page, summarySection)
	} else {
		page, err = needSection("section", p.page, p.section)
	}
	return page, cmp.Or(err, p.checkOverview())
}

// overviewUsage is that of --overview beside --page.
const overviewUsage = "Markdown `file` that gets a copy of the generated section \"overview\" of --page"

// checkOverview rejects a file for the overview that would not get one.
func (p publication) checkOverview() error {
	if p.overview == "" {
		return nil
	}
	if p.page == "" {
		return usage("--overview=%s repeats a part of a page: add --page", p.overview)
	}
	_, err := needSection("overview", p.overview, overviewSection)
	return err
}

// write publishes the run in dir, with its pictures and its archive beside the page. If the page has the section, only
// that is replaced.
func (p publication) write(stderr io.Writer, dir string) error {
	page, err := p.check()
	if err != nil {
		return err
	}
	st, err := results.Open(dir)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	var packed bytes.Buffer
	if p.section == "" || st.Archive(&packed, sectionBytes) != nil {
		if err := st.Archive(&packed, archiveBytes); err != nil {
			return &exitError{exitUsage, err}
		}
	}

	// Make the page from the archive instead of from dir, so that anybody can make it again.
	var tmp scratch
	defer tmp.remove()
	r, err := wholeRounds(tmp.unpack(dir, packed.Bytes()))
	if err != nil {
		return err
	}
	stem := cmp.Or(p.section, summarySection)
	if page == nil {
		stem = strings.ToLower(strings.TrimSuffix(filepath.Base(p.page), ".md"))
	}
	beside := report.Beside{Run: stem + runSuffix}
	docs := filepath.Dir(p.page)
	files := map[string]func(io.Writer) error{filepath.Join(docs, beside.Run): copyOf(packed.Bytes())}
	render := r.PublishMatrix
	if r.ComparesSystems() {
		for _, picture := range []struct {
			name *string
			file string
			draw func(io.Writer) error
		}{
			{&beside.Rates, stem + ".svg", r.Picture},
			{&beside.Curves, stem + "-latency.svg", r.Curves},
			{&beside.OverTime, stem + "-time.svg", r.OverTime},
		} {
			var image bytes.Buffer
			if err := picture.draw(&image); err != nil {
				return err
			}
			if image.Len() > 0 {
				*picture.name = picture.file
				files[filepath.Join(docs, picture.file)] = copyOf(image.Bytes())
			}
		}
		render = func(w io.Writer) error { return r.PublishSummary(w, beside) }
	}
	files[p.page] = func(w io.Writer) error { return r.PublishPage(w, beside) }
	if page != nil {
		files[p.page] = inSection(page, stem, render)
	} else if !r.ComparesSystems() {
		if images, main := chartsOf(r); len(images) > 0 {
			beside.Rates = stem + ".svg"
			files[filepath.Join(docs, beside.Rates)] = copyOf([]byte(images[main].SVG))
		}
		files[p.page] = func(w io.Writer) error { return r.PublishReport(w, beside) }
	}
	for _, name := range slices.Sorted(maps.Keys(r.Run().Manifest.Kept)) {
		if _, err := os.Stat(filepath.Join(r.Run().Dir, results.InputsDir, r.Run().Manifest.Kept[name])); err == nil {
			fmt.Fprintf(stderr, "rmqbench: the archive has a copy of %s; to keep it private, remove it from %s and publish again\n",
				name, filepath.Join(dir, results.InputsDir))
		}
	}
	if err := writeFiles(stderr, dir, files); err != nil || page == nil {
		return err
	}
	return p.writeOverviews(stderr)
}

// writeFiles renders all files before it writes one, so that a source that cannot be published leaves none behind.
func writeFiles(stderr io.Writer, source string, files map[string]func(io.Writer) error) error {
	contents := map[string][]byte{}
	for path, render := range files {
		var b bytes.Buffer
		if err := render(&b); err != nil {
			return usage("%s: %v", source, err)
		}
		contents[path] = b.Bytes()
	}
	for _, path := range slices.Sorted(maps.Keys(contents)) {
		if err := writeFile(stderr, path, copyOf(contents[path])); err != nil {
			return err
		}
	}
	return nil
}

// wholeRounds returns the finished rounds of a run that has just been unpacked into dir, or the error of that.
func wholeRounds(dir string, err error) (*report.Renderer, error) {
	if err != nil {
		return nil, err
	}
	r, err := report.Open(dir)
	if err != nil {
		return nil, &exitError{exitUsage, err}
	}
	return r.Whole()
}

// writeOverviews makes the overview from the archives and the headlines of the page, for the pages that have one.
func (p publication) writeOverviews(stderr io.Writer) error {
	entries, err := os.ReadDir(filepath.Dir(p.page))
	if err != nil {
		return err
	}
	var tmp scratch
	defer tmp.remove()
	var runs []*report.Renderer
	for _, e := range entries {
		section, isRun := strings.CutSuffix(e.Name(), runSuffix)
		if page, _ := pageWith(p.page, section); !isRun || page == nil { // a wrong section has no run
			continue
		}
		r, err := wholeRounds(tmp.open(filepath.Join(filepath.Dir(p.page), e.Name())))
		if err != nil {
			return err
		}
		runs = append(runs, r)
	}

	own, err := os.ReadFile(p.page)
	if err != nil {
		return err
	}
	var headlines []string
	for _, section := range []string{"topics", loadedFailoverSection, failoverSection} {
		if line := report.Headline(own, section); line != "" {
			headlines = append(headlines, line)
		}
	}

	for _, path := range []string{p.page, p.overview} {
		page, err := pageWith(path, overviewSection)
		if page != nil {
			err = writeFile(stderr, path, inSection(page, overviewSection, func(w io.Writer) error { return report.Overview(w, runs, headlines) }))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// copyOf returns a function for writeFile that writes b.
func copyOf(b []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	}
}
