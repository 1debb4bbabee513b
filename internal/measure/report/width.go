package report

import (
	"strings"

	"rmq/internal/measure/page"
)

// Wrapped breaks text of several paragraphs so that no line is wider than width.
func Wrapped(text string, width int) string {
	paragraphs := strings.Split(text, "\n\n")
	for i, p := range paragraphs {
		paragraphs[i] = page.Wrap(p, width, "")
	}
	return strings.Join(paragraphs, "\n\n")
}
