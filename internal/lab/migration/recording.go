package migration

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

const expectedName = "expected.json"

// unread matches the large files of Apache's store that this broker never reads.
var unread = regexp.MustCompile(`^(timerwheel|timerlog/|dledger-[^/]*/index/|rocksdbstore/[^C])`)

// Pack writes the store in dir, and e, into an archive.
func (e *Expected) Pack(t *testing.T, dir, file string) {
	t.Helper()
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	w := tar.NewWriter(z)
	add := func(name string, content []byte) {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content)), Mode: 0o644}))
		_, err := w.Write(content)
		require.NoError(t, err)
	}

	text, err := json.Marshal(e)
	require.NoError(t, err)
	add(expectedName, text)
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || unread.MatchString(name) {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		add(name, content)
		return err
	}))
	require.NoError(t, errors.Join(w.Close(), z.Close()))
	require.NoError(t, os.WriteFile(file, b.Bytes(), 0o644))
}

// Unpack reverses Pack, into a new directory.
func Unpack(t *testing.T, file string) (dir string, e *Expected) {
	t.Helper()
	packed, err := os.ReadFile(file)
	require.NoError(t, err)
	z, err := gzip.NewReader(bytes.NewReader(packed))
	require.NoError(t, err)

	dir = t.TempDir()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return dir, e
		}
		require.NoError(t, err)
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		if h.Name == expectedName {
			require.NoError(t, json.Unmarshal(content, &e))
			continue
		}
		name := filepath.Join(dir, h.Name)
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, content, 0o644))
	}
}
