package page

import (
	"fmt"
	"slices"
	"strings"

	"rmq/internal/measure/texttable"
)

// Terminal writes pages as text whose lines are no wider than width.
type Terminal struct {
	strings.Builder
	Width int
}

func terminalPage(page *Block, width int) string {
	t := &Terminal{Width: width}
	t.block(page)
	return strings.TrimRight(t.String(), "\n") + "\n"
}

// block puts an empty line before and after a block, and none between its other parts.
func (t *Terminal) block(b *Block) {
	t.Gap()
	if b.Title != "" {
		t.Say(b.Title)
	}
	if b.Lead != "" {
		t.Say(b.Lead)
	}
	for _, p := range b.Parts {
		t.part(p)
	}
	t.Gap()
}

// part writes one part of a block. Parts for other forms are skipped.
func (t *Terminal) part(p Part) {
	switch p := p.(type) {
	case *Block:
		t.block(p)
	case Text:
		t.Say(p.Text)
	case List:
		for _, s := range p.Items {
			mark := p.Mark
			if s.Trouble {
				mark = "! "
			}
			t.Item(mark, s.Text)
		}
	case *Facts:
		for _, f := range p.Items {
			t.Item(fmt.Sprintf("%-*s ", p.Width, f.Name), f.Value)
		}
	case *Table:
		t.table(p)
	case Sketch:
		p(t)
	}
}

// Gap ends the text with one empty line.
func (t *Terminal) Gap() {
	if t.Len() > 0 && !strings.HasSuffix(t.String(), "\n\n") {
		t.WriteString("\n")
	}
}

// Say writes a paragraph.
func (t *Terminal) Say(text string) {
	t.Item("", text)
}

// Item writes text after a name or a mark. Further lines begin below the text.
func (t *Terminal) Item(name, text string) {
	indent := strings.Repeat(" ", len(name))
	lines := Wrap(Printable(text), t.Width-len(name), "")
	t.WriteString(name + strings.ReplaceAll(lines, "\n", "\n"+indent) + "\n")
}

// table writes a table, without its spare columns if it is too wide. If it still does not fit, its narrow lines or
// bands replace it.
func (t *Terminal) table(tb *Table) {
	for _, head := range tb.Spare {
		if !t.fits(tb) {
			others := slices.DeleteFunc(slices.Clone(tb.Columns), func(c *Column) bool {
				return c.Head == head
			})
			tb = tb.with(others)
		}
	}

	switch {
	case t.fits(tb):
		t.WriteString(tb.Drawn())
	case len(tb.Narrow) > 0:
		for _, line := range tb.Narrow {
			t.WriteString(Wrap(line, t.Width, "  ") + "\n")
		}
	default:
		t.bands(tb)
	}
}

// bands writes the columns that do not fit below the others. Each band repeats the columns of words at the left, which
// name the rows.
func (t *Terminal) bands(tb *Table) {
	names := slices.IndexFunc(tb.Columns, func(c *Column) bool {
		return !c.Left
	})
	if tb.Grid {
		names = 1
	} else if names < 0 {
		names = len(tb.Columns) - 1
	}
	for rest := tb.Columns[names:]; len(rest) > 0; {
		band := func(n int) *Table {
			return tb.with(slices.Concat(tb.Columns[:names], rest[:n]))
		}
		n := len(rest)
		for n > 1 && !t.fits(band(n)) {
			n--
		}
		t.WriteString(band(n).Drawn())
		rest = rest[n:]
	}
}

// fits reports whether no line of the table is wider than the terminal.
func (t *Terminal) fits(tb *Table) bool {
	for line := range strings.SplitSeq(tb.Drawn(), "\n") {
		if texttable.Width(line) > t.Width {
			return false
		}
	}
	return true
}

// Drawn returns the table for a terminal at its full width, with a rule under the head and no other lines.
func (t *Table) Drawn() string {
	cells := t.cells(Printable)
	if !t.Bare {
		return texttable.Ruled(cells, t.flushRight())
	}
	if t.Grid {
		for _, row := range cells {
			for i := range row {
				row[i] += " "
			}
		}
	}
	return strings.TrimLeft(texttable.Bare(cells), "\n") // the line of heads may be empty
}
