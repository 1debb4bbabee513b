package labtest

import (
	"os"
	"path/filepath"
	"testing"

	"rmq/internal/base/vfs"
)

// HasDirectIO reports whether the temporary directory can be written past the page cache.
func HasDirectIO(t testing.TB) bool {
	f, err := vfs.OS.OpenFile(filepath.Join(t.TempDir(), "direct"), os.O_RDWR|os.O_CREATE|vfs.ODirect, 0o600)
	return err == nil && f.Close() == nil
}
