package config_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/config"
)

// Proves that a bare CR ends a line, so that a password or a comment does not swallow the next one.
func TestReadTextLineEnds(t *testing.T) {
	name := filepath.Join(t.TempDir(), "passwords")
	require.NoError(t, os.WriteFile(name, []byte("\ufeffa:1\rb:2\r\nc:3\r"), 0o600))
	text, err := config.ReadText(name)
	require.NoError(t, err)
	require.Equal(t, "a:1\nb:2\r\nc:3\n", string(text))
}
