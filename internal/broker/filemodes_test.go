package broker

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that a broker in a directory that is open to all gives other users no right to what it creates, that its group can
// back the log up, and that it starts again on files with wider modes.
func TestFileModes(t *testing.T) {
	labtest.NeedsLinux(t, "modes of files")
	dir := t.TempDir()
	log := filepath.Join(dir, "commitlog")
	require.NoError(t, os.Mkdir(log, 0o755))
	b := startBroker(t, Options{Settings: settings(t, dir)})
	connect(t, b).send("T", 0, "x", "KEYS", "k")
	require.NoError(t, stopBroker(b))

	require.NoError(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == dir || name == log {
			return err
		}
		info, err := e.Info()
		require.NoError(t, err)
		require.Zero(t, info.Mode()&0o007, name)
		if filepath.Dir(name) == log {
			require.NotZero(t, info.Mode()&0o040, name)
		}
		return os.Chmod(name, info.Mode()|0o044)
	}))
	again := connect(t, startBroker(t, Options{Settings: settings(t, dir)}))
	require.Equal(t, "x", string(again.await("T", 0, 0).Body))
}
