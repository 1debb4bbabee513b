package traffic

import (
	"bytes"
	"fmt"
	"regexp"
)

// rowCount matches the last line of psql and sqlcmd: (60 rows).
var rowCount = regexp.MustCompile(`^\(\d+ [\pL ]+\)$`)

// table reads the text of each column, row by row.
type table struct {
	sheet  *sheet
	header *header
	fields [][]byte
	moment []byte          // a date and a time from two columns
	values [columns][]byte // of the current row; nil where the file lacks the column
}

func openTable(path string, h *header) (*table, error) {
	s, err := openSheet(path)
	if err != nil {
		return nil, err
	}
	for s.line < h.line {
		if _, err := s.next(); err != nil {
			s.close()
			return nil, err
		}
	}
	s.separator = h.separator
	return &table{sheet: s, header: h}, nil
}

func (t *table) close() { t.sheet.close() }

// next moves to the next row that has a message, or returns io.EOF.
func (t *table) next() error {
	for {
		record, err := t.sheet.next()
		if err != nil {
			return err
		}
		t.fields = split(t.fields[:0], record, t.header.separator)
		if usedWidth(t.fields) > 0 && !t.isDecoration(record) {
			return t.pickValues()
		}
	}
}

// isDecoration recognizes the rules and the row count of a SQL shell, and the header of an appended export.
func (t *table) isDecoration(record []byte) bool {
	switch record[0] {
	case '-', '+', '|':
		if len(bytes.Trim(record, "-+ "+separators)) == 0 {
			return true
		}
	case '(':
		return rowCount.Match(record)
	}
	return string(bytes.TrimPrefix(record, []byte("\ufeff"))) == t.header.text
}

func (t *table) pickValues() error {
	for column := range columns {
		c := &t.header.columns[column]
		if c.rank == unrelated {
			continue
		}
		// An unquoted 1,024 would shift the later columns, and so would a missing field.
		if usedWidth(t.fields) > t.header.width || c.place >= len(t.fields) {
			return badLine(t.sheet.line, "it has %d fields, and the header has %d: correct or remove it", len(t.fields), t.header.width)
		}
		t.values[column] = t.fields[c.place]
	}
	// A time of day has at most two digits before its colon.
	day := &t.header.day
	clock := t.values[colTime]
	if colon := bytes.IndexByte(clock, ':'); day.rank != unrelated && day.place < len(t.fields) && 0 < colon && colon <= 2 &&
		day.place != t.header.columns[colTime].place && len(t.fields[day.place]) > 0 {
		t.moment = append(append(append(t.moment[:0], t.fields[day.place]...), ' '), clock...)
		t.values[colTime] = t.moment
	}
	return nil
}

// cell is a copy of a value for an error message. The zero value has line 0.
type cell struct {
	line  int
	title string
	text  string
}

func (t *table) cell(column int) cell {
	return cell{line: t.sheet.line, title: t.header.columns[column].title, text: string(t.values[column])}
}

func (c cell) reject(format string, args ...any) error {
	return badLine(c.line, "%.40s is %.40q: %s", c.title, c.text, fmt.Sprintf(format, args...))
}
