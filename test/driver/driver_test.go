// Package driver measures through a driver that is no part of this module.
package driver

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that a module outside this repository can measure its own queue: the example builds outside of this repository, runs,
// and reads back what it has sent.
func TestDriverOfAnotherModule(t *testing.T) {
	labtest.Long(t)
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	dir := t.TempDir()
	for from, to := range map[string]string{"testdata/queue/main.go": "main.go", "../../go.sum": "go.sum"} {
		b, err := os.ReadFile(from)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, to), b, 0o644))
	}
	mod, err := os.ReadFile("../../go.mod")
	require.NoError(t, err)
	text := strings.Replace(string(mod), "module rmq", "module example.com/queue", 1) + "\nrequire rmq v0.0.0\nreplace rmq => " + root + "\n"
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte(text), 0o644))
	cmd := exec.CommandContext(t.Context(), "go", "run", "-mod=mod", ".", filepath.Join(dir, "run"))
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "messages written and read back in 1 setting, none lost")
}
