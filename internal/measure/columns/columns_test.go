package columns

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that columns line up on a terminal with wide characters, accents and rows of different lengths.
func TestText(t *testing.T) {
	got := Text([][]string{
		{"topic", "p99", "note"},
		{"订单", "9 µs", ""},
		{"cafe\u0301"},
		{"a", "b", "c"},
	})
	want := "" +
		"topic  p99   note\n" +
		"订单   9 µs\n" +
		"cafe\u0301\n" +
		"a      b     c\n"
	require.Equal(t, want, got)
	require.Equal(t, 4, Width("cafe\u0301"))
}

// Proves that only the chosen columns are aligned to the right.
func TestPad(t *testing.T) {
	got := Pad([][]string{{"a", "1", "x"}, {"bb", "22", "yy"}}, []bool{false, true})
	require.Equal(t, [][]string{{"a ", " 1", "x "}, {"bb", "22", "yy"}}, got)
}
