// Package texttable draws the terminal tables of rmqbench with tablewriter.
//
// The servers and mqadmin must not link tablewriter; they and the Markdown reports pad cells with internal/measure/columns.
package texttable

import (
	"strings"

	"github.com/olekukonko/tablewriter"
	"github.com/olekukonko/tablewriter/pkg/twwidth"
	"github.com/olekukonko/tablewriter/renderer"
	"github.com/olekukonko/tablewriter/tw"
)

// In a Chinese, Japanese or Korean locale tablewriter counts characters of ambiguous width, such as "–" and "─", as
// two places. A report must look the same in every locale, and the setting is global.
func init() {
	twwidth.SetEastAsian(false)
}

// Width returns the number of places that s takes on a terminal. A Chinese character takes two.
func Width(s string) int {
	return twwidth.Width(s)
}

// Bare returns a line for each row, aligned to the left, with two blanks between columns and none at the end.
func Bare(rows [][]string) string {
	return draw(nil, rows, nil, tw.Padding{Right: "  ", Overwrite: true})
}

// Ruled returns a table with a margin of one blank, and a rule under its first row.
// The columns for which right is true are aligned to the right. rows holds the heads and at least one more row.
func Ruled(rows [][]string, right []bool) string {
	return draw(rows[0], rows[1:], right, tw.Padding{Left: " ", Right: " ", Overwrite: true})
}

// draw prints cells as they are: it does not wrap, trim or capitalise them.
func draw(head []string, rows [][]string, right []bool, padding tw.Padding) string {
	cells := tw.CellConfig{
		Formatting: tw.CellFormatting{AutoWrap: tw.WrapNone, AutoFormat: tw.Off},
		Padding:    tw.CellPadding{Global: padding},
		Alignment:  tw.CellAlignment{Global: tw.AlignLeft},
	}
	for _, r := range right {
		align := tw.AlignLeft
		if r {
			align = tw.AlignRight
		}
		cells.Alignment.PerColumn = append(cells.Alignment.PerColumn, align)
	}
	look := tw.Rendition{
		Borders: tw.BorderNone,
		Symbols: tw.NewSymbols(tw.StyleLight),
		Settings: tw.Settings{
			Separators: tw.Separators{BetweenColumns: tw.Off, BetweenRows: tw.Off},
			Lines:      tw.Lines{ShowHeaderLine: tw.On},
		},
	}

	var drawn strings.Builder
	table := tablewriter.NewTable(&drawn,
		tablewriter.WithRenderer(renderer.NewBlueprint(look)),
		tablewriter.WithHeaderConfig(cells),
		tablewriter.WithRowConfig(cells),
		tablewriter.WithTrimSpace(tw.Off),
	)
	if len(head) > 0 {
		table.Header(head)
	}
	// Rows of strings need no conversion, and a strings.Builder accepts every write.
	for _, row := range rows {
		_ = table.Append(row)
	}
	_ = table.Render()

	var b strings.Builder
	for line := range strings.Lines(drawn.String()) {
		b.WriteString(strings.TrimRight(line, " \n") + "\n")
	}
	return b.String()
}
