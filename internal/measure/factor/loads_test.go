package factor

import (
	"cmp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// cellWith returns the only cell of a run with these flags.
func cellWith(t *testing.T, load string, flags Levels) Levels {
	t.Helper()
	var choices []Choice
	for _, f := range Table {
		levels, err := f.Levels(cmp.Or(flags[f.Name], f.Default))
		require.NoError(t, err)
		if f.Name == "load" {
			levels = []string{load}
		}
		choices = append(choices, Choice{f, levels})
	}
	cells, err := Matrix(choices, func(name string) bool { return flags[name] != "" })
	require.NoError(t, err)
	require.Len(t, cells, 1)
	return cells[0]
}

// Proves that a row is all that a load needs: no default replaces its levels, a flag does, and reports find its name again.
func TestLoadIsOneRow(t *testing.T) {
	builtIn := Loads
	t.Cleanup(func() { Loads = builtIn })
	Loads = append(slices.Clone(Loads), Load{Name: "new", levels: Levels{"size": "100B", "arrival": "poisson"}})

	for _, load := range Loads {
		cell := cellWith(t, load.Name, nil)
		require.Subset(t, cell, load.levels)
		require.Equal(t, load.Name, loadOf(func(name string) string { return cell[name] }))
		require.Subset(t, cellWith(t, "", load.levels), load.levels, "the levels have the form that flags give them")
	}
	flags := Levels{"size": "4KiB", "arrival": "uniform"}
	require.Subset(t, cellWith(t, "new", flags), flags)
}
