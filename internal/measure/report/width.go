package report

import (
	"io"
	"strings"

	"rmq/internal/measure/page"
)

// Width returns the number of columns for lines written to w: the width of the terminal, else COLUMNS, else 80.
func Width(w io.Writer) int {
	return page.Width(w)
}

// Wrapped breaks text of several paragraphs so that no line is wider than width.
func Wrapped(text string, width int) string {
	paragraphs := strings.Split(text, "\n\n")
	for i, p := range paragraphs {
		paragraphs[i] = page.Wrap(p, width, "")
	}
	return strings.Join(paragraphs, "\n\n")
}
