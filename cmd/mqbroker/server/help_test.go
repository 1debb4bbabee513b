package server

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/cmd/internal/helptest"
	"rmq/cmd/internal/process"
)

// Proves that the help of mqbroker and mqproxy fits a screen and names --help-all, and that its examples parse.
func TestHelp(t *testing.T) {
	t.Chdir("../../..") // the examples read conf/
	for args, h := range map[string]process.Help{"--help": brokerHelp, "--mqproxy -h": proxyHelp} {
		var help strings.Builder
		require.Zero(t, realMain(strings.Fields(args), &help, io.Discard))
		helptest.Text(t, help.String(), process.HelpWidth)
		require.LessOrEqual(t, strings.Count(help.String(), "\n"), 36)
		require.Contains(t, help.String(), h.Program+" --help-all")

		for _, example := range h.Examples {
			require.Zero(t, realMain(strings.Fields(example + " --version")[1:], io.Discard, t.Output()), example)
		}
	}
}
