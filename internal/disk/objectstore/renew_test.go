package objectstore

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// sessions is a transport that dials nothing. It plays a token service with keys for an hour, and their bucket.
type sessions struct {
	issued, revoked atomic.Int64
	hangs           atomic.Bool
}

func (s *sessions) RoundTrip(q *http.Request) (*http.Response, error) {
	next := success
	switch session, _ := strconv.ParseInt(q.Header.Get("X-Amz-Security-Token"), 10, 64); {
	case q.Method == http.MethodPost && s.hangs.Load():
		next = reply{}
	case q.Method == http.MethodPost:
		next.body = fmt.Sprintf(`<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
			<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>a</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
			<SessionToken>%d</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult>
			</AssumeRoleWithWebIdentityResponse>`, s.issued.Add(1), time.Now().Add(time.Hour).Format(time.RFC3339))
	case session <= s.revoked.Load():
		next = failure(http.StatusForbidden, "AccessDenied")
	}
	return (&recorder{replies: []reply{next}}).RoundTrip(q)
}

// Proves that rejected keys are renewed, but not for each request, and that a renewal which hangs holds up no request
// while the keys are valid.
func TestRenewal(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(token, []byte("token"), 0o600))
	synctest.Test(t, func(t *testing.T) {
		var server sessions
		s, err := openS3(S3Options{Endpoint: "s3.invalid", Bucket: "bucket", TokenFile: token, STSEndpoint: "sts.invalid"}, &server)
		require.NoError(t, err)
		defer s.Close()
		put := func() error { return s.Put(t.Context(), "k", Bytes(nil)) }
		require.NoError(t, put())

		server.revoked.Store(1)
		for range 3 {
			require.ErrorContains(t, put(), "kms:Decrypt")
		}
		time.Sleep(rejectedPause)
		require.NoError(t, put())
		require.EqualValues(t, 2, server.issued.Load())

		server.hangs.Store(true)
		time.Sleep(50 * time.Minute)
		began := time.Now()
		for range 3 {
			require.NoError(t, put())
		}
		require.Equal(t, renewWait, time.Since(began))

		time.Sleep(time.Hour)
		began = time.Now()
		for range 3 {
			require.ErrorContains(t, put(), "objectStoreStsEndpoint")
		}
		require.Equal(t, stsTimeout, time.Since(began))

		server.hangs.Store(false)
		time.Sleep(hungPause)
		require.NoError(t, put())
	})
}
