package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

// Proves that the flags of the user replace those of durability, that only loads which allow it get short rounds, and
// that a host leaves out the faults that it does not allow, and records why.
func TestDurabilityFlags(t *testing.T) {
	for _, c := range []struct {
		flags, noDrive, noMachine string
		cells                     int
		faults, duration          string
	}{
		{"", "", "", 30, "none,powercut,machine", "1s"},
		{"", "it needs root", "", 20, "none,machine", "1s"},
		{"", "", "it needs Linux", 30, "none,powercut,kill", "1s"},
		{"--repl=sync --write=mmap,direct --duration=5s --fault=none,kill", "", "", 8, "none,kill", "5s"},
		{"--load=streaming", "", "", 30, "none,powercut,machine", "10s"},
		{"--budget=1m", "", "", 30, "none,powercut,machine", "1s"},
		{"--max-rounds=8", "", "", 30, "none,powercut,machine", "1s"},
	} {
		var f runFlags
		f.declare(pflag.NewFlagSet("", pflag.ContinueOnError))
		require.NoError(t, f.all.Parse(strings.Fields(c.flags)))
		f.forDurability(c.noDrive, c.noMachine)
		require.NoError(t, f.chooseMethod())
		cells, err := f.allCells()
		require.NoError(t, err)
		require.Len(t, cells, c.cells, c.flags)
		require.Equal(t, c.duration, f.text("duration"), c.flags)
		require.Equal(t, c.faults, f.text("fault"), c.flags)
		require.Contains(t, strings.Join(f.notes, ""), c.noDrive+c.noMachine)
	}
}
