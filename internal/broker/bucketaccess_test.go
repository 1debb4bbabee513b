package broker

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/tiering"
	"rmq/internal/broker/core/conf"
	"rmq/internal/disk/objectstore"
	"rmq/internal/disk/objectstore/s3test"
)

// Proves that the keys for credentials and encryption reach the requests, and that contradictions are rejected.
func TestBucketAccessSettings(t *testing.T) {
	s3 := s3test.Start(t)
	seen := make(chan *http.Request, 1)
	s3.Choose(func(r *http.Request) s3test.Fault {
		_ = r.ParseForm() // a wrong form fails below
		seen <- r
		return s3test.Full
	})
	put := func(lines ...string) error {
		text := strings.Join(append(s3.Keys()[:2], lines...), "\n")
		c, _, err := conf.LoadConfig(conf.LoadOptions{Text: []byte(text)})
		if err != nil {
			return err
		}
		b, err := tiering.OpenBucket(c.Get(), nil)
		require.NoError(t, err)
		defer tiering.CloseBucket(b)
		return b.Put(t.Context(), "k", objectstore.Bytes(nil))
	}
	for text, want := range map[string]string{
		"objectStoreCredentialsFile=/k\nobjectStoreWebIdentityTokenFile=/t": "use one of them",
		"objectStoreWebIdentityTokenFile=/t":                                "needs the token service",
		"objectStoreRoleArn=r":                                              "name the file",
		"objectStoreEncryption=yes":                                         "use AES256 or aws:kms",
		"objectStoreKmsKeyId=k":                                             "set objectStoreEncryption",
	} {
		require.ErrorContains(t, put(text), want)
	}

	t.Setenv("AWS_PROFILE", "")
	file := filepath.ToSlash(filepath.Join(t.TempDir(), "keys"))
	require.NoError(t, os.WriteFile(file, []byte("[default]\naws_access_key_id=a\naws_secret_access_key=s\n"), 0o600))
	require.ErrorContains(t, put("objectStoreCredentialsFile="+file, "objectStoreEncryption=aws:kms", "objectStoreKmsKeyId=k"), "507")
	r := <-seen
	require.Contains(t, r.Header.Get("Authorization"), "Credential=a/")
	require.Equal(t, "k", r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"))

	err := put("objectStoreWebIdentityTokenFile="+file, "objectStoreStsEndpoint="+s3.Options.Endpoint, "objectStoreRoleArn=r")
	require.ErrorContains(t, err, "no keys from")
	require.Equal(t, "r", (<-seen).Form.Get("RoleArn"))
}
