package main

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"rmq/cmd/internal/helptest"
	"rmq/internal/measure/report"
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

// Proves that --help has the common flags, and --help-all every flag that the command can use.
func TestHelpAll(t *testing.T) {
	t.Setenv("COLUMNS", "80")
	listed := func(args ...string) (names []string) {
		var help strings.Builder
		require.Equal(t, exitOK, realMain(args, &help, io.Discard))
		helptest.Text(t, help.String(), 80)
		for _, m := range regexp.MustCompile(`(?m)^ {2,6}--([a-z-]+)`).FindAllStringSubmatch(help.String(), -1) {
			names = append(names, m[1])
		}
		return names
	}
	require.Less(t, len(listed("run", "--help")), 25)
	all := listed("--help-all")
	newRunCmd(io.Discard, io.Discard).Flags().VisitAll(func(f *pflag.Flag) {
		require.Contains(t, all, f.Name)
	})
	for command, rare := range map[string]string{"run": "against", "report": "publish", "failover": "java-client", "powercut": "add"} {
		require.NotContains(t, listed(command, "--help"), rare)
		require.Contains(t, listed(command, "--help-all"), rare)
	}
	require.NotContains(t, listed("failover", "--help-all"), "retain")
	require.NotContains(t, listed("powercut", "--help-all"), "masters")
}
