package main

import (
	"io"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Proves that no line of any help is wider than the terminal. Examples stay whole, so that they can be copied.
func TestHelpFits(t *testing.T) {
	t.Setenv("COLUMNS", "80")
	commands := newRootCmd(io.Discard, io.Discard).Commands()
	for _, cmd := range commands {
		commands = append(commands, cmd.Commands()...)
	}
	for _, cmd := range commands {
		path := strings.Fields(cmd.CommandPath())[1:]
		var help strings.Builder
		require.Equal(t, exitOK, realMain(append(path, "--help"), &help, io.Discard))
		require.Contains(t, help.String(), "Flags:")
		for line := range strings.SplitSeq(strings.Replace(help.String(), cmd.Example, "", 1), "\n") {
			assert.LessOrEqual(t, utf8.RuneCountInString(line), 80, "%s: %s", cmd.Name(), line)
		}
	}
}
