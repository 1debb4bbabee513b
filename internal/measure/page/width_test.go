package page

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

// Proves that lines break at blanks, in characters and not in bytes, and that what goes nowhere stays whole.
func TestWrapped(t *testing.T) {
	require.Equal(t, "µµ µµ µµ\n  µµ", Wrap("µµ  µµ µµ µµ", 8, "  "))
	require.Equal(t, "a\nlong/path/of/a/file\nb", Wrap("a long/path/of/a/file b", 10, ""))
	for _, l := range strings.Split(Wrap(strings.Repeat("word ", 100), 33, "    "), "\n") {
		require.LessOrEqual(t, utf8.RuneCountInString(l), 33)
	}
}

// Proves that a reader that is no terminal gets the width that COLUMNS names, and one of 80 without it.
func TestWidth(t *testing.T) {
	var b strings.Builder
	t.Setenv("COLUMNS", "")
	require.Equal(t, 80, Width(&b))
	t.Setenv("COLUMNS", "132")
	require.Equal(t, 132, Width(&b))
	t.Setenv("COLUMNS", "7")
	require.Equal(t, 40, Width(&b), "no table fits into less")
}
