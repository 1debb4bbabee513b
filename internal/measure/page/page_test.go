package page

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a column which only some rows have takes its place among the others, and that a head may occur twice.
func TestColumnsOfSomeRows(t *testing.T) {
	tb := &Table{}
	for _, consumed := range []bool{false, true, false} {
		row := tb.Row()
		row.Left("system", "a")
		row.Right("p99", "1")
		if consumed {
			row.Right("consumed", "2")
			row.Right("p99", "3")
		}
		row.Left("grade", "clean")
	}
	require.Equal(t, []string{"system", "p99", "consumed", "p99", "grade"}, tb.heads())
	require.Equal(t, []string{"a", "1", "–", "–", "clean"}, tb.Line(0))
	require.Equal(t, []string{"a", "1", "2", "3", "clean"}, tb.Line(1))
	require.Equal(t, tb.Line(0), tb.Line(2))
}

// Proves that no writer lets the text of a user, such as a label, act as markup or as a command for the terminal; and that a block
// without content leaves no title behind.
func TestWritersEscape(t *testing.T) {
	const label = "<b>\"[x](y)\x1b[2J"
	tb := &Table{}
	tb.Named(label, label)
	named := &Facts{}
	named.Add("label", label)
	page := Titled(label, Plain(label), ListOf("- ", []string{label}), named, Titled("Nothing", Plain(""), &Table{}))
	write := func(f Form) string {
		var b strings.Builder
		require.NoError(t, f.Write(&b, page))
		require.NotContains(t, b.String(), "Nothing")
		return b.String()
	}
	require.Equal(t, 4, strings.Count(write(ForMarkdown), `\<b\>"[x\](y) [2J`))

	page.Chips = []Chip{{Text: label, Tip: label}}
	page.Add(tb, Chart{Title: label, Picture: "<svg/>"}, Commands{{label, label}}, Links{{Text: label, Path: "javascript:" + label}})
	require.NotContains(t, write(ForTerminal), "\x1b")
	html := write(ForHTML)
	require.NotContains(t, html, "<b>")
	require.NotContains(t, html, `"[x]`)
	require.NotContains(t, html, `href="javascript:`)
}

// Proves that rows by position align by what most cells hold, and that neither a short row nor a bar breaks the table.
func TestRows(t *testing.T) {
	rows := Rows{{"name", "rate"}}
	rows.Add("a|b", "failed")
	rows.Add("c", 12)
	rows.Add("d")
	require.Equal(t, "| name | rate |\n|:--|--:|\n| a\\|b | failed |\n| c | 12 |\n| d | – |", rows.String())
}
