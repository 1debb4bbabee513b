package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"rmq/internal/measure/columns"
)

// shown is a result that prints itself as text. A slice of structs with col tags needs no such method: it is printed
// as columns.
type shown interface{ text(p *page) }

// page collects the text of a result.
type page struct{ strings.Builder }

func (p *page) line(format string, args ...any) {
	p.WriteString(textf(format, args...) + "\n")
}

// show writes a result: as JSON by its json tags, or as the text that stock tools print.
func show(w io.Writer, result any, asJSON bool) error {
	if asJSON {
		return printJSON(w, result)
	}
	var p page
	p.result(result)
	_, err := io.WriteString(w, p.String())
	return err
}

// result writes a result with its own text method if it has one, or else as columns.
func (p *page) result(result any) {
	if s, ok := result.(shown); ok {
		s.text(p)
		return
	}
	p.columns(result)
}

// several collects the results of a command that works on more than one thing.
type several []any

// and adds a result; nil is ignored.
func (s several) and(result any) several {
	if isNil(result) {
		return s
	}
	return append(s, result)
}

// result returns the value to show. A single result is not wrapped in a list.
func (s several) result() any {
	if len(s) == 1 {
		return s[0]
	}
	return s
}

func (s several) text(p *page) {
	for _, result := range s {
		p.result(result)
	}
}

// isNil reports whether there is no result. It also detects a nil pointer, slice or map inside the interface, which
// does not compare equal to nil.
func isNil(result any) bool {
	v := reflect.ValueOf(result)
	switch v.Kind() {
	case reflect.Invalid:
		return true
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return v.IsNil()
	}
	return false
}

// columns writes rows, a slice of structs, below their titles. A field with the tag col:"#Title" is a column, in
// the format of the tag fmt (default %v). Titles in without are left out.
func (p *page) columns(rows any, without ...string) {
	v := reflect.ValueOf(rows)
	cols := columnsOf(v.Type().Elem())
	cols = slices.DeleteFunc(cols, func(c column) bool {
		return slices.Contains(without, c.title)
	})

	table := [][]string{make([]string, len(cols))}
	for j, c := range cols {
		table[0][j] = c.title
	}
	for i := range v.Len() {
		cells := make([]string, len(cols))
		for j, c := range cols {
			field := v.Index(i).FieldByIndex(c.index)
			cells[j] = fmt.Sprintf(c.format, field.Interface())
		}
		table = append(table, cells)
	}
	p.grid(table)
}

// grid aligns cells in columns, with two blanks between columns and none at the end of a line.
func (p *page) grid(table [][]string) {
	for _, row := range table {
		for i, cell := range row {
			row[i] = escaped(cell, "\t")
		}
	}
	p.WriteString(columns.Text(table))
}

type column struct {
	title  string
	format string
	index  []int // for reflect.Value.FieldByIndex
}

// columnsOf returns a column for each field of the struct type t that has a col tag, embedded fields included.
func columnsOf(t reflect.Type) []column {
	var out []column
	for _, f := range reflect.VisibleFields(t) {
		title, ok := f.Tag.Lookup("col")
		if !ok {
			continue
		}
		format := cmp.Or(f.Tag.Get("fmt"), "%v")
		out = append(out, column{title, format, f.Index})
	}
	return out
}

// report is a result that prints data as JSON, and lines as text.
type report struct {
	data  any
	lines []string
}

// newReport returns a report of data with one line of text.
func newReport(data any, format string, args ...any) *report {
	r := &report{data: data}
	return r.and(format, args...)
}

// and adds a line.
func (r *report) and(format string, args ...any) *report {
	r.lines = append(r.lines, textf(format, args...))
	return r
}

func (r *report) text(p *page) {
	for _, l := range r.lines {
		p.line("%s", multiline(l))
	}
}

// MarshalJSON encodes only the data.
func (r *report) MarshalJSON() ([]byte, error) {
	return marshal(r.data)
}

// stamp formats milliseconds since 1970 as stock tools do. It returns "" if there is no time.
func stamp(ms int64) string {
	if ms <= 0 {
		return ""
	}
	return time.UnixMilli(ms).Format("2006-01-02 15:04:05,000")
}

// stampSeconds is [stamp] without the milliseconds.
func stampSeconds(ms int64) string {
	if ms <= 0 {
		return ""
	}
	return time.UnixMilli(ms).Format("2006-01-02 15:04:05")
}

// marshal is [json.Marshal] that leaves < and > as they are.
func marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	return bytes.TrimSpace(b.Bytes()), nil
}

// javaMap formats a map as Java does, {a=1, b=2}, but sorted by key.
func javaMap[K cmp.Ordered, V any](m map[K]V) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%v=%v", k, m[k]))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}
