package performance

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"rmq/internal/base/host"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// Publish writes the page, the files beside it, and the sections of readme unless that is "". source is the directory of
// make report, or its archive. If a file cannot be made, none is written.
func Publish(source, page, readme string) error {
	read := Pack
	if strings.HasSuffix(source, results.ArchiveSuffix) {
		read = os.ReadFile
	}
	packed, err := read(source)
	if err != nil {
		return err
	}

	// All files come from the archive, so that anybody can make them again.
	dir, err := os.MkdirTemp("", "rmq-report-")
	if err != nil {
		return err
	}
	defer func() { _ = host.RemoveAll(dir) }() // a copy
	if err := results.Unpack(bytes.NewReader(packed), dir); err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}
	r, err := Open(dir)
	if err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}

	docs := filepath.Dir(page)
	files := map[string][]byte{filepath.Join(docs, ArchiveFile): packed}
	add := func(path string, render func(io.Writer) error) {
		var b bytes.Buffer
		err = errors.Join(err, render(&b))
		files[path] = b.Bytes()
	}
	add(page, r.Page)
	add(filepath.Join(docs, TablesFile), r.Tables)
	add(filepath.Join(docs, ChartFile), r.Chart)
	if chart := r.Durability(); chart != nil {
		add(filepath.Join(docs, DurabilityFile), chart)
	}
	if err == nil && readme != "" {
		files[readme], err = r.fillReadme(readme)
	}
	for path, content := range files {
		if err == nil {
			err = results.WriteFileAtomic(path, content)
		}
	}
	return err
}

// fillReadme returns a page with those of the README's sections filled that it has.
func (r *Report) fillReadme(path string) ([]byte, error) {
	page, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for _, section := range ReadmeSections {
		var text bytes.Buffer
		if err := r.Section(section)(&text); err != nil {
			return nil, err
		}
		switch filled, err := report.ReplaceSection(page, section, text.Bytes()); {
		case err == nil:
			page = filled
		case !errors.Is(err, report.ErrNoSection):
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return page, nil
}
