package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"

	"rmq/cmd/rmqbench/internal/performance"
	"rmq/results"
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
		renderers[p.overview] = inSection(page, overviewSection, r.Overview)
	}
	return writeFiles(stderr, source, renderers)
}
