package credentials

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
)

// Proves that a file reads as its user sees it, whatever editor or web page it is from.
func TestLoad(t *testing.T) {
	name := filepath.Join(t.TempDir(), "tools.yml")
	for _, text := range []string{
		"accessKey: rmq\nsecretKey: 1：2\n",
		"\xef\xbb\xbfaccessKey: rmq\r\nsecretKey: 1：2\r\n",
		"accessKey:\u00a0rmq\u200b\nsecretKey：1：2\n",
	} {
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
		got, err := Load(name)
		require.NoError(t, err)
		require.Equal(t, auth.Credentials{AccessKey: "rmq", SecretKey: "1：2"}, got, "%q", text)
	}
	require.NoError(t, os.WriteFile(name, []byte("\xff\xfea\x00"), 0o600))
	_, err := Load(name)
	require.ErrorContains(t, err, "the text is not UTF-8: save the file as UTF-8")
}
