package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/cmd/internal/helptest"
	"rmq/cmd/internal/process"
)

// Proves that the help of mqnamesrv and mqshutdown has the common style.
func TestHelp(t *testing.T) {
	for _, program := range []func([]string, io.Writer, io.Writer) int{realMain, process.Shutdown} {
		var out strings.Builder
		require.Zero(t, program([]string{"--help"}, &out, io.Discard))
		helptest.Text(t, out.String(), process.HelpWidth)
	}
}
