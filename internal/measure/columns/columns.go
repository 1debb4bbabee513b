// Package columns aligns the tables of mqadmin and of Markdown reports. internal/measure/texttable draws the terminal tables of
// rmqbench.
//
// text/tabwriter cannot align single columns to the right, and counts a Chinese character as one place.
package columns

import (
	"strings"
	"unicode"

	"golang.org/x/text/width"
)

// Width returns the number of places that s takes on a terminal.
func Width(s string) int {
	n := 0
	for _, r := range s {
		switch kind := width.LookupRune(r).Kind(); {
		case unicode.Is(unicode.Mn, r): // an accent on the character before it
		case kind == width.EastAsianWide || kind == width.EastAsianFullwidth:
			n += 2
		default:
			n++
		}
	}
	return n
}

// Pad returns rows with all cells of a column at the same width.
// The columns for which right is true get their blanks in front; right may be shorter than a row.
func Pad(rows [][]string, right []bool) [][]string {
	widths := map[int]int{}
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], Width(cell))
		}
	}

	padded := make([][]string, len(rows))
	for r, row := range rows {
		for i, cell := range row {
			blanks := strings.Repeat(" ", widths[i]-Width(cell))
			if i < len(right) && right[i] {
				cell = blanks + cell
			} else {
				cell += blanks
			}
			padded[r] = append(padded[r], cell)
		}
	}
	return padded
}

// Text returns a line for each row, aligned to the left, with two blanks between columns and none at the end.
func Text(rows [][]string) string {
	var b strings.Builder
	for _, row := range Pad(rows, nil) {
		b.WriteString(strings.TrimRight(strings.Join(row, "  "), " "))
		b.WriteByte('\n')
	}
	return b.String()
}
