package report

import (
	"fmt"
	"slices"
	"strings"

	"rmq/internal/texttable"
)

// terminal writes pages as text whose lines are no wider than width.
type terminal struct {
	strings.Builder
	width int
}

func terminalPage(page *block, width int) string {
	t := &terminal{width: width}
	t.block(page)
	return strings.TrimRight(t.String(), "\n") + "\n"
}

// block puts an empty line before and after a block, and none between its other parts.
func (t *terminal) block(b *block) {
	t.gap()
	if b.title != "" {
		t.say(b.title)
	}
	if b.lead != "" {
		t.say(b.lead)
	}
	for _, p := range b.parts {
		t.part(p)
	}
	t.gap()
}

// part writes one part of a block. Parts for other forms are skipped.
func (t *terminal) part(p part) {
	switch p := p.(type) {
	case *block:
		t.block(p)
	case text:
		t.say(p.text)
	case list:
		for _, s := range p.items {
			mark := p.mark
			if s.Trouble {
				mark = "! "
			}
			t.item(mark, s.Text)
		}
	case *facts:
		for _, f := range p.items {
			t.item(fmt.Sprintf("%-*s ", p.width, f.name), f.value)
		}
	case *table:
		t.table(p)
	case *grid:
		p.draw(t)
	case sketch:
		p(t)
	}
}

// gap ends the text with one empty line.
func (t *terminal) gap() {
	if t.Len() > 0 && !strings.HasSuffix(t.String(), "\n\n") {
		t.WriteString("\n")
	}
}

// say writes a paragraph.
func (t *terminal) say(text string) {
	t.item("", text)
}

// item writes text after a name or a mark. Further lines begin below the text.
func (t *terminal) item(name, text string) {
	indent := strings.Repeat(" ", len(name))
	lines := wrapped(printable(text), t.width-len(name), "")
	t.WriteString(name + strings.ReplaceAll(lines, "\n", "\n"+indent) + "\n")
}

// table writes a table, without its spare columns if it is too wide. If it still does not fit, its narrow lines or
// bands replace it.
func (t *terminal) table(tb *table) {
	for _, head := range tb.spare {
		if !t.fits(tb) {
			others := slices.DeleteFunc(slices.Clone(tb.columns), func(c *column) bool {
				return c.head == head
			})
			tb = tb.with(others)
		}
	}

	switch {
	case t.fits(tb):
		t.WriteString(t.drawn(tb))
	case len(tb.narrow) > 0:
		for _, line := range tb.narrow {
			t.WriteString(wrapped(line, t.width, "  ") + "\n")
		}
	default:
		t.bands(tb)
	}
}

// bands writes the columns that do not fit below the others. Each band repeats the columns of words at the left, which
// name the rows.
func (t *terminal) bands(tb *table) {
	names := slices.IndexFunc(tb.columns, func(c *column) bool {
		return !c.left
	})
	if names < 0 {
		names = len(tb.columns) - 1
	}
	for rest := tb.columns[names:]; len(rest) > 0; {
		band := func(n int) *table {
			return tb.with(slices.Concat(tb.columns[:names], rest[:n]))
		}
		n := len(rest)
		for n > 1 && !t.fits(band(n)) {
			n--
		}
		t.WriteString(t.drawn(band(n)))
		rest = rest[n:]
	}
}

// fits reports whether no line of the table is wider than the terminal.
func (t *terminal) fits(tb *table) bool {
	for line := range strings.SplitSeq(t.drawn(tb), "\n") {
		if texttable.Width(line) > t.width {
			return false
		}
	}
	return true
}

// drawn returns a table at its full width, with a rule under the head and no other lines.
func (t *terminal) drawn(tb *table) string {
	if tb.bare {
		return texttable.Bare(tb.cells(printable))
	}
	return texttable.Ruled(tb.cells(printable), tb.flushRight())
}
