// Package report writes the reports of rmqbench. The implementation is in internal/measure/report.
package report

import (
	"io"

	"rmq/internal/measure/report"
	stored "rmq/internal/measure/results"
	"rmq/results"
)

// Renderer writes one run in several forms.
type Renderer struct{ r *report.Renderer }

// New reads a run. The error names a file that is corrupt or of another schema.
func New(st *results.Store) (*Renderer, error) {
	files, err := stored.Open(st.Dir())
	if err != nil {
		return nil, err
	}
	r, err := report.New(files)
	if err != nil {
		return nil, err
	}
	return &Renderer{r}, nil
}

// Text writes the report for a terminal.
func (r *Renderer) Text(w io.Writer) error { return r.r.Text(w) }

// Markdown writes the content of the HTML page without its charts.
func (r *Renderer) Markdown(w io.Writer) error { return r.r.Markdown(w) }

// HTML writes a page that fetches nothing. Its links to raw data assume that it is saved in the directory of the run.
func (r *Renderer) HTML(w io.Writer) error { return r.r.HTML(w, report.HTMLOptions{}) }

// JSON writes the manifest, the figures and the verdicts as one object.
func (r *Renderer) JSON(w io.Writer) error { return r.r.JSON(w) }

// Export writes the figures for another tool, in a format of docs/reference/exports.md such as "csv" or "benchstat".
func (r *Renderer) Export(w io.Writer, format string) error { return r.r.Export(w, format) }
