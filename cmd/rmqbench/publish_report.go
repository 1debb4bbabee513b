package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"rmq/cmd/rmqbench/internal/performance"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// writeReport publishes the directory of make report, or its archive: the page, the files beside it, and the overview.
func (p publication) writeReport(stderr io.Writer, source string) error {
	if p.section != "" {
		return usage("--section=%s takes one run, and %s has several: name one of its directories", p.section, source)
	}
	if _, err := p.check(); err != nil {
		return err
	}
	read := performance.Pack
	if strings.HasSuffix(source, results.ArchiveSuffix) {
		read = os.ReadFile
	}
	packed, err := read(source)
	if err != nil {
		return &exitError{exitUsage, err}
	}

	// All files come from the archive, so that anybody can make them again.
	var tmp scratch
	defer tmp.remove()
	dir, err := tmp.unpack(source, packed)
	if err != nil {
		return err
	}
	r, err := performance.Open(dir)
	if err != nil {
		return usage("%s: %v", source, err)
	}

	docs := filepath.Dir(p.page)
	renderers := map[string]func(io.Writer) error{
		p.page: r.Page,
		filepath.Join(docs, performance.TablesFile):  r.Tables,
		filepath.Join(docs, performance.ChartFile):   r.Chart,
		filepath.Join(docs, performance.ArchiveFile): copyOf(packed),
	}
	if chart := r.Durability(); chart != nil {
		renderers[filepath.Join(docs, performance.DurabilityFile)] = chart
	}
	if p.overview != "" {
		page, err := needSection("overview", p.overview, overviewSection)
		if err != nil {
			return err
		}
		if page, err = fillReadme(page, r); err != nil {
			return usage("--overview=%s: %v", p.overview, err)
		}
		renderers[p.overview] = copyOf(page)
	}
	return writeFiles(stderr, source, renderers)
}

// fillReadme fills those of the README's sections that a page has.
func fillReadme(page []byte, r *performance.Report) ([]byte, error) {
	for _, section := range performance.ReadmeSections {
		var filled bytes.Buffer
		switch err := inSection(page, section, r.Section(section))(&filled); {
		case err == nil:
			page = filled.Bytes()
		case !errors.Is(err, report.ErrNoSection):
			return nil, err
		}
	}
	return page, nil
}
