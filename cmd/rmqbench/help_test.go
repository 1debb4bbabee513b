package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/cmd/internal/helptest"
	"rmq/results/report"
)

// Proves that the help of every command has the common style and fits the terminal, and that its examples parse.
func TestHelp(t *testing.T) {
	t.Setenv("COLUMNS", "80")
	helptest.Commands(t, newRootCmd(io.Discard, io.Discard), 80, func(t *testing.T, args []string) {
		helptest.Parse(t, newRootCmd(io.Discard, io.Discard), withDefaultVerb(args))
	})
}

// Proves that wrapping leaves the table of formats a table, and that it has every format.
func TestHelpListsFormats(t *testing.T) {
	var help strings.Builder
	require.Equal(t, exitOK, realMain([]string{"export", "--help"}, &help, io.Discard))
	for _, format := range report.ExportFormats() {
		require.Contains(t, help.String(), "\n  "+format+"  ")
	}
}
