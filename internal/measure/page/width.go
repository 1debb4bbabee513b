package page

import (
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

const (
	usualWidth = 80 // of a terminal that reports none
	leastWidth = 40
)

// Width returns the number of columns for lines written to w: the width of the terminal, else COLUMNS, else 80.
func Width(w io.Writer) int {
	if f, ok := w.(*os.File); ok {
		n, _, err := term.GetSize(int(f.Fd()))
		if err == nil && n > 0 {
			return max(n, leastWidth)
		}
	}

	n, err := strconv.Atoi(os.Getenv("COLUMNS"))
	if err == nil && n > 0 {
		return max(n, leastWidth)
	}
	return usualWidth
}

// Wrap breaks text at blanks so that no line is wider than width; further lines begin with indent. A word that is
// wider stays whole: a path is of no use in pieces.
func Wrap(text string, width int, indent string) string {
	var b strings.Builder
	at := 0 // the width of the current line so far
	for i, word := range strings.Fields(text) {
		n := utf8.RuneCountInString(word)
		switch {
		case i == 0:
		case at+1+n > width:
			b.WriteString("\n" + indent)
			at = utf8.RuneCountInString(indent)
		default:
			b.WriteByte(' ')
			at++
		}
		b.WriteString(word)
		at += n
	}
	return b.String()
}

// Printable replaces control characters and invalid UTF-8 with blanks, so that a terminal does not interpret them.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || r == utf8.RuneError {
			return ' '
		}
		return r
	}, s)
}

// UpperFirst begins s with a capital. It looks at the first byte only, which must be ASCII. The name rmq, keys and
// paths keep their spelling.
func UpperFirst(s string) string {
	word, _, _ := strings.Cut(s, " ")
	if s == "" || strings.HasPrefix(s, "rmq") || word != strings.ToLower(word) || strings.ContainsAny(strings.TrimRight(word, "."), "=_./") {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}
