package page

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// Table is a grid of text. It is filled row by row, and a column exists once a row has a value in it:
//
//	row := t.Row()
//	row.Left("system", name)
//	if consumed {
//		row.Right("to consumer p99", p99) // other rows get "–"
//	}
type Table struct {
	Columns []*Column
	Rows    int

	Unpadded bool // Markdown does not line up the columns, which takes half of the bytes

	Class  string   // in HTML
	Bare   bool     // a terminal draws no rule and no margin
	Grid   bool     // with Bare: only the first column names the rows, and the columns are further apart
	Spare  []string // heads of columns that a narrow terminal leaves out, in this order
	Narrow []string // lines that replace a table that is still too wide; without them its columns continue below
}

// Column holds the values below one head.
type Column struct {
	Head  string
	Left  bool           // flush left; else flush right
	cells map[int]string // by row
}

// Cell returns the value in a row, "–" where the row has none.
func (c *Column) Cell(row int) string {
	if s, ok := c.cells[row]; ok {
		return s
	}
	return "–"
}

// Empty implements [Part].
func (t *Table) Empty() bool {
	return t.Rows == 0
}

// Row adds a row.
func (t *Table) Row() *Row {
	t.Rows++
	return &Row{Table: t, index: t.Rows - 1}
}

// Row takes its values from left to right.
type Row struct {
	Table *Table
	index int
	next  int // the first column that it has not passed
}

// Left sets a value that is flush left: words.
func (r *Row) Left(head, value string) {
	r.Set(head, true, value)
}

// Right sets a value that is flush right: a number.
func (r *Row) Right(head, value string) {
	r.Set(head, false, value)
}

// Set looks for the column only to the right of the last one, so a head such as "p99" may occur several times.
func (r *Row) Set(head string, left bool, value string) {
	t := r.Table
	i := slices.IndexFunc(t.Columns[r.next:], func(c *Column) bool {
		return c.Head == head
	})
	if i >= 0 {
		r.next += i
	} else {
		c := &Column{
			Head:  head,
			Left:  left,
			cells: map[int]string{},
		}
		t.Columns = slices.Insert(t.Columns, r.next, c)
	}
	t.Columns[r.next].cells[r.index] = value
	r.next++
}

// Named adds a row to a table of names and values.
func (t *Table) Named(name, value string) {
	row := t.Row()
	row.Left("", name)
	row.Left("", value)
}

// Line returns the values of a row.
func (t *Table) Line(row int) (cells []string) {
	for _, c := range t.Columns {
		cells = append(cells, c.Cell(row))
	}
	return cells
}

func (t *Table) heads() (heads []string) {
	for _, c := range t.Columns {
		heads = append(heads, c.Head)
	}
	return heads
}

// with returns a copy of the table with other columns.
func (t *Table) with(others []*Column) *Table {
	part := *t
	part.Columns = others
	return &part
}

// cells returns the heads, and then each row with its values passed through escape.
func (t *Table) cells(escape func(string) string) [][]string {
	rows := [][]string{t.heads()}
	for i := range t.Rows {
		row := t.Line(i)
		for j := range row {
			row[j] = escape(strings.TrimSpace(row[j]))
		}
		rows = append(rows, row)
	}
	return rows
}

// flushRight reports for each column whether it is flush right.
func (t *Table) flushRight() (right []bool) {
	for _, c := range t.Columns {
		right = append(right, !c.Left)
	}
	return right
}

// Rows is a table that is filled by position. The first row has the heads.
type Rows [][]string

// Add appends a row, and prints each value as [fmt.Sprint] does.
func (r *Rows) Add(values ...any) {
	var cells []string
	for _, v := range values {
		cells = append(cells, fmt.Sprint(v))
	}
	*r = append(*r, cells)
}

// Table returns the rows as an unpadded table. A column is flush left if more of its cells begin with a word than with a number.
func (r Rows) Table() *Table {
	t := &Table{Rows: len(r) - 1, Unpadded: true}
	for i, head := range r[0] {
		c := &Column{Head: head, cells: map[int]string{}}
		words, numbers := 0, 0
		for j, row := range r[1:] {
			if i >= len(row) {
				continue
			}
			c.cells[j] = row[i]
			if strings.IndexFunc(row[i], unicode.IsDigit) == 0 {
				numbers++
			} else if strings.ContainsFunc(row[i], unicode.IsLetter) {
				words++
			}
		}
		c.Left = words > numbers
		t.Columns = append(t.Columns, c)
	}
	return t
}

// String returns the table as Markdown, without a final line break.
func (r Rows) String() string {
	return strings.TrimSpace(Markdown(r.Table()))
}
