package report

import (
	"fmt"
	"strings"

	"rmq/internal/columns"
)

// markdown writes pages as Markdown. Every part ends with an empty line.
type markdown struct {
	strings.Builder
}

func markdownPage(page *block) string {
	m := &markdown{}
	m.block(page, 1)
	return strings.TrimRight(m.String(), "\n") + "\n"
}

// block writes a block whose title is a heading of that level.
func (m *markdown) block(b *block, level int) {
	if b.title != "" {
		text := mdText(heading(b.title, level))
		fmt.Fprintf(m, "%s %s\n\n", strings.Repeat("#", level), text)
		level++
	}
	if b.lead != "" {
		m.part(plain(b.lead), level)
	}
	for _, p := range b.parts {
		m.part(p, level)
	}
}

// part writes one part of a block; a heading in it gets the given level. It skips parts for other forms.
func (m *markdown) part(p part, level int) {
	switch p := p.(type) {
	case *block:
		m.block(p, level)
	case text:
		m.WriteString(mdText(p.text) + "\n\n")
	case markup:
		if p != "" {
			m.WriteString(string(p) + "\n\n")
		}
	case list:
		for _, s := range p.items {
			fmt.Fprintf(m, "- %s\n", mdText(s.Text))
		}
		m.WriteString("\n")
	case *facts:
		for _, f := range p.items {
			fmt.Fprintf(m, "- **%s**: %s\n", f.name, mdText(f.value))
		}
		m.WriteString("\n")
	case *table:
		m.table(p)
	case *grid:
		m.block(p.tables(), level)
	case commands:
		m.WriteString("```\n")
		for _, c := range p {
			m.WriteString(c.line + "\n")
		}
		m.WriteString("```\n\n")
	}
}

// table writes a table whose columns line up in the source too, unless it is unpadded.
func (m *markdown) table(t *table) {
	cells := t.cells(func(s string) string {
		return strings.ReplaceAll(s, "|", `\|`)
	})
	if !t.unpadded {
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
			if t.unpadded {
				dashes = "--"
			}
			if t.columns[j].left {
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
	return upperFirst(title)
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

// mdText escapes text from users, such as a label, so that it is not read as Markdown.
func mdText(s string) string {
	return mdEscapes.Replace(printable(s))
}
