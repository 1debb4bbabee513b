package main

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"

	"rmq/cmd/internal/helptest"
)

// Proves that the help of every command has the common style, and that its example has all required flags.
func TestHelp(t *testing.T) {
	helptest.Commands(t, newRootCmd(io.Discard, io.Discard), helpWidth, func(t *testing.T, args []string) {
		var warnings strings.Builder
		cmd := helptest.Parse(t, newRootCmd(io.Discard, &warnings), args)
		assert.Empty(t, warnings.String())
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if strings.HasSuffix(f.Usage, "(required)") {
				assert.True(t, f.Changed, "the example lacks --%s", f.Name)
			}
		})
	})
}
