package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

// Proves that the flags of the user replace those of durability, that only loads which allow it get short rounds, and
// that a machine without a drive leaves the power cuts out and records why.
func TestDurabilityFlags(t *testing.T) {
	for _, c := range []struct {
		flags, noDrive string
		cells          int
		duration       string
	}{
		{"", "", 24, "2s"},
		{"", "it needs root", 16, "2s"},
		{"--repl=sync --write=mmap,direct --duration=5s", "", 12, "5s"},
		{"--load=streaming", "", 24, "10s"},
		{"--budget=1m", "", 24, "2s"},
	} {
		var f runFlags
		f.declare(pflag.NewFlagSet("", pflag.ContinueOnError))
		require.NoError(t, f.all.Parse(strings.Fields(c.flags)))
		f.forDurability(c.noDrive)
		require.NoError(t, f.chooseMethod())
		cells, err := f.allCells()
		require.NoError(t, err)
		require.Len(t, cells, c.cells, c.flags)
		require.Equal(t, c.duration, f.text("duration"), c.flags)
		require.Contains(t, strings.Join(f.notes, ""), c.noDrive)
	}
}
