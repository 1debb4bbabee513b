package keyhelp

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// The layout of --help-all.
const (
	lineWidth  = 100
	keyIndent  = "  "
	textIndent = "      "
)

// Usage returns the reference as plain text, for --help-all.
func (r Reference) Usage() string {
	var b strings.Builder
	wrap(&b, "", AboutSizes)
	wrap(&b, "", "A key marked (live) can be changed without a restart.")
	for _, section := range r.Sections {
		fmt.Fprintf(&b, "\n%s:\n", section.Title)
		for _, k := range section.Keys {
			k.usage(&b)
		}
	}

	b.WriteString("\nIgnored keys:\n")
	wrap(&b, keyIndent, AboutIgnored)
	for _, g := range r.Ignored {
		b.WriteByte('\n')
		wrap(&b, keyIndent, strings.Join(g.Keys, ", "))
		wrap(&b, textIndent, g.Why)
	}
	return b.String()
}

// usage writes the facts on the line of the name, however long, so that grep finds them together.
func (k Key) usage(b *strings.Builder) {
	line := keyIndent + k.Name
	if k.Live {
		line += " (live)"
	}
	line += "  [default: " + k.Default + "]"
	if k.Unit != "" {
		line += " [unit: " + k.Unit + "]"
	}
	line += " [values: " + k.Values + "]"
	fmt.Fprintln(b, plain(line))
	wrap(b, textIndent, k.Meaning)
}

// wrap writes a paragraph in indented lines of at most lineWidth characters.
func wrap(b *strings.Builder, indent, paragraph string) {
	line := ""
	for word := range strings.FieldsSeq(plain(paragraph)) {
		switch {
		case line == "":
			line = indent + word
		case utf8.RuneCountInString(line+" "+word) > lineWidth:
			fmt.Fprintln(b, line)
			line = indent + word
		default:
			line += " " + word
		}
	}
	fmt.Fprintln(b, line)
}

func plain(marked string) string {
	return strings.ReplaceAll(marked, "`", "")
}
