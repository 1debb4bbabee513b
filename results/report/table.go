package report

import (
	"slices"
	"strings"
)

// table is a grid of text. It is filled row by row, and a column exists once a row has a value in it:
//
//	row := t.row()
//	row.left("system", name)
//	if consumed {
//		row.right("to consumer p99", p99) // other rows get "–"
//	}
type table struct {
	columns []*column
	rows    int

	unpadded bool // Markdown does not line up the columns, which takes half of the bytes

	class  string   // in HTML
	bare   bool     // a terminal draws no rule and no margin
	spare  []string // heads of columns that a narrow terminal leaves out, in this order
	narrow []string // lines that replace a table that is still too wide; without them its columns continue below
}

type column struct {
	head  string
	left  bool           // flush left; else flush right
	cells map[int]string // by row
}

// cell returns the value in a row, "–" where the row has none.
func (c *column) cell(row int) string {
	if s, ok := c.cells[row]; ok {
		return s
	}
	return "–"
}

func (t *table) empty() bool {
	return t.rows == 0
}

// row adds a row.
func (t *table) row() *row {
	t.rows++
	return &row{table: t, index: t.rows - 1}
}

// row takes its values from left to right.
type row struct {
	table *table
	index int
	next  int // the first column that it has not passed
}

// left sets a value that is flush left: words.
func (r *row) left(head, value string) {
	r.set(head, true, value)
}

// right sets a value that is flush right: a number.
func (r *row) right(head, value string) {
	r.set(head, false, value)
}

// set looks for the column only to the right of the last one, so a head such as "p99" may occur several times.
func (r *row) set(head string, left bool, value string) {
	t := r.table
	i := slices.IndexFunc(t.columns[r.next:], func(c *column) bool {
		return c.head == head
	})
	if i >= 0 {
		r.next += i
	} else {
		c := &column{
			head:  head,
			left:  left,
			cells: map[int]string{},
		}
		t.columns = slices.Insert(t.columns, r.next, c)
	}
	t.columns[r.next].cells[r.index] = value
	r.next++
}

// named adds a row to a table of names and values.
func (t *table) named(name, value string) {
	row := t.row()
	row.left("", name)
	row.left("", value)
}

// line returns the values of a row.
func (t *table) line(row int) (cells []string) {
	for _, c := range t.columns {
		cells = append(cells, c.cell(row))
	}
	return cells
}

func (t *table) heads() (heads []string) {
	for _, c := range t.columns {
		heads = append(heads, c.head)
	}
	return heads
}

// with returns a copy of the table with other columns.
func (t *table) with(others []*column) *table {
	part := *t
	part.columns = others
	return &part
}

// cells returns the heads, and then each row with its values passed through escape.
func (t *table) cells(escape func(string) string) [][]string {
	rows := [][]string{t.heads()}
	for i := range t.rows {
		row := t.line(i)
		for j := range row {
			row[j] = escape(strings.TrimSpace(row[j]))
		}
		rows = append(rows, row)
	}
	return rows
}

// flushRight reports for each column whether it is flush right.
func (t *table) flushRight() (right []bool) {
	for _, c := range t.columns {
		right = append(right, !c.left)
	}
	return right
}
