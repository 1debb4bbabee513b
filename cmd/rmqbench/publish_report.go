package main

import (
	"bytes"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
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
	files, err := p.reportFiles(packed)
	if err != nil {
		return usage("%s: %v", source, err)
	}

	for _, path := range slices.Sorted(maps.Keys(files)) {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return usage("%v: choose a page that can be written", err)
		}
		if err := writeFile(stderr, path, copyOf(files[path])); err != nil {
			return err
		}
	}
	return nil
}

// reportFiles returns the content of each file by its path. All come from the archive, so that anybody can make them again.
func (p publication) reportFiles(packed []byte) (map[string][]byte, error) {
	dir, remove, err := unpackTemp(bytes.NewReader(packed))
	defer remove()
	if err != nil {
		return nil, err
	}
	r, err := performance.Open(dir)
	if err != nil {
		return nil, err
	}

	docs := filepath.Dir(p.page)
	renderers := map[string]func(io.Writer) error{
		p.page: r.Page,
		filepath.Join(docs, performance.TablesFile):  r.Tables,
		filepath.Join(docs, performance.ChartFile):   r.Chart,
		filepath.Join(docs, performance.ArchiveFile): copyOf(packed),
	}
	if p.overview != "" {
		page, err := needSection("overview", p.overview, overviewSection)
		if err != nil {
			return nil, err
		}
		renderers[p.overview] = inSection(page, overviewSection, r.Overview)
	}
	files := map[string][]byte{}
	for path, render := range renderers {
		var b bytes.Buffer
		if err := render(&b); err != nil {
			return nil, err
		}
		files[path] = b.Bytes()
	}
	return files, nil
}
