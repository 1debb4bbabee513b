package page

import (
	"fmt"
	"strings"

	"rmq/internal/measure/columns"
)

// markdown writes pages as Markdown. Every part ends with an empty line.
type markdown struct {
	strings.Builder
}

// Markdown returns a page, or a part of one, as Markdown.
func Markdown(p Part) string {
	m := &markdown{}
	m.part(p, 1)
	return strings.TrimRight(m.String(), "\n") + "\n"
}

// block writes a block whose title is a heading of that level.
func (m *markdown) block(b *Block, level int) {
	if b.Title != "" {
		text := MdText(heading(b.Title, level))
		fmt.Fprintf(m, "%s %s\n\n", strings.Repeat("#", level), text)
		level++
	}
	if b.Lead != "" {
		m.part(Plain(b.Lead), level)
	}
	for _, p := range b.Parts {
		m.part(p, level)
	}
}

// part writes one part of a block; a heading in it gets the given level. It skips parts for other forms.
func (m *markdown) part(p Part, level int) {
	switch p := p.(type) {
	case *Block:
		m.block(p, level)
	case Text:
		m.WriteString(MdText(p.Text) + "\n\n")
	case Markup:
		if p != "" {
			m.WriteString(string(p) + "\n\n")
		}
	case List:
		for _, s := range p.Items {
			fmt.Fprintf(m, "- %s\n", MdText(s.Text))
		}
		m.WriteString("\n")
	case *Facts:
		for _, f := range p.Items {
			fmt.Fprintf(m, "- **%s**: %s\n", f.Name, MdText(f.Value))
		}
		m.WriteString("\n")
	case *Table:
		m.table(p)
	case Commands:
		m.WriteString("```\n")
		for _, c := range p {
			m.WriteString(c.Line + "\n")
		}
		m.WriteString("```\n\n")
	}
}

// table writes a table whose columns line up in the source too, unless it is unpadded.
func (m *markdown) table(t *Table) {
	cells := t.cells(func(s string) string {
		return strings.ReplaceAll(s, "|", `\|`)
	})
	if !t.Unpadded {
		cells = columns.Pad(cells, t.flushRight())
	}
	for i, row := range cells {
		m.WriteString("| " + strings.Join(row, " | ") + " |\n")
		if i > 0 {
			continue
		}

		// The rule below the heads sets the alignment: its colon is on the flush side.
		for j, head := range row {
			dashes := strings.Repeat("-", columns.Width(head)+1)
			if t.Unpadded {
				dashes = "--"
			}
			if t.Columns[j].Left {
				m.WriteString("|:" + dashes)
			} else {
				m.WriteString("|" + dashes + ":")
			}
		}
		m.WriteString("|\n")
	}
	m.WriteString("\n")
}

// heading begins a title with a capital. The title of a page stays as it is: it may be a name.
func heading(title string, level int) string {
	if level == 1 {
		return title
	}
	return UpperFirst(title)
}

// mdEscapes leaves brackets alone unless they would make a link: every interval has a pair.
var mdEscapes = strings.NewReplacer(
	`\`, `\\`,
	"*", `\*`,
	"_", `\_`,
	"`", "\\`",
	"](", `\](`,
	"]:", `\]:`,
	"<", `\<`,
	">", `\>`,
	"|", `\|`,
	"#", `\#`,
)

// MdText escapes text from users, such as a label, so that it is not read as Markdown.
func MdText(s string) string {
	return mdEscapes.Replace(Printable(s))
}
