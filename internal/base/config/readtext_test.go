package config_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
)

// Proves that a bare CR ends a line, so that a password or a comment does not swallow the next one.
func TestReadTextLineEnds(t *testing.T) {
	name := filepath.Join(t.TempDir(), "passwords")
	require.NoError(t, os.WriteFile(name, []byte("\ufeffa:1\rb:2\r\nc:3\r"), 0o600))
	text, err := config.ReadText(name, config.NoComments)
	require.NoError(t, err)
	require.Equal(t, "a:1\nb:2\r\nc:3\n", string(text))
}

// Proves that a comment may be in any encoding, and that other text is rejected with its line unless it is UTF-8.
func TestReadTextEncodings(t *testing.T) {
	const gbk = "\xd6\xd0\xce\xc4"
	for _, c := range []struct {
		text     string
		comments config.Comments
		line     string // of the error
	}{
		{"# " + gbk + "\na: 中文\t# " + gbk, config.HashComments, ""},
		{"a: 1\rb: x#" + gbk, config.HashComments, "2"},
		{"pass #\xe9", config.NoComments, "1"},
		{"friendlyName: \xe9\n-----BEGIN", config.PEMComments, ""},
		{"\xff\xfe-\x00-\x00", config.PEMComments, "1"},
		{"\xff\xfe#\x00", config.HashComments, "1"},
		{"#\x00\n\x00a\x00", config.HashComments, "2"},
	} {
		name := filepath.Join(t.TempDir(), "file")
		require.NoError(t, os.WriteFile(name, []byte(c.text), 0o600))
		_, err := config.ReadText(name, c.comments)
		if c.line == "" {
			require.NoError(t, err, "%q", c.text)
			continue
		}
		require.EqualError(t, err, name+":"+c.line+": the text is not UTF-8: save the file as UTF-8", "%q", c.text)
	}
}

// Proves the same for a configuration file, whose comments may also follow a value.
func TestFileSettingsEncodings(t *testing.T) {
	settings, err := config.FileSettings("f", []byte("# \xd6\xd0\na=数据 # \xce\xc4\nb=\\u00e9 // \xe9"))
	require.NoError(t, err)
	require.Equal(t, "数据", settings[0].Value)
	require.Equal(t, "é", settings[1].Value)

	for _, text := range []string{"a=1\nb=/data/\xe9", "\n\xe9=1", "#\x00\n\x00a\x00=\x001\x00"} {
		_, err = config.FileSettings("f", []byte(text))
		require.EqualError(t, err, "read f: line 2: the text is not UTF-8: save the file as UTF-8", "%q", text)
	}
}
