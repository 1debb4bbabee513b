package objectstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
)

// reply is a scripted response. Status 0 hangs.
type reply struct {
	status       int
	body         string
	contentRange string
	cut          bool
}

// recorder is a transport that dials nothing. It repeats its last reply.
type recorder struct {
	replies []reply
	seen    []*http.Request
}

func (r *recorder) RoundTrip(q *http.Request) (*http.Response, error) {
	next := r.replies[min(len(r.seen), len(r.replies)-1)]
	r.seen = append(r.seen, q)
	if next.status == 0 {
		<-q.Context().Done()
		return nil, q.Context().Err()
	}
	var body io.Reader = strings.NewReader(next.body)
	if next.cut {
		body = io.MultiReader(body, iotest.ErrReader(io.ErrUnexpectedEOF))
	}
	header := http.Header{
		"Last-Modified":    {time.Now().UTC().Format(http.TimeFormat)},
		"Content-Range":    {next.contentRange},
		"X-Amz-Version-Id": {"1"},
	}
	return &http.Response{StatusCode: next.status, Header: header, Body: io.NopCloser(body), Request: q}, nil
}

func recorded(t *testing.T, o S3Options, replies ...reply) (*S3, *recorder) {
	t.Helper()
	if o.Endpoint == "" {
		o.Endpoint = "s3.invalid"
	}
	if o.Bucket == "" {
		o.Bucket = "bucket"
	}
	r := &recorder{replies: replies}
	s, err := openS3(o, r)
	require.NoError(t, err)
	return s, r
}

func readAll(ctx context.Context, b Bucket, off, n int64) (string, error) {
	body, err := b.Get(ctx, "dir/key", off, n)
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(body)
	return string(text), err
}

func failure(status int, code string) reply {
	return reply{status: status, body: "<Error><Code>" + code + "</Code></Error>"}
}

var success = reply{status: http.StatusOK}

// Proves that a request goes to the configured endpoint, and that a bucket without keys sends no other, whatever the
// environment offers.
func TestOnlyConfiguredEndpoint(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", filepath.Join(t.TempDir(), "token"))
	for _, c := range [][3]string{
		{"s3.eu-west-1.amazonaws.com", "rmq", "rmq."},
		{"s3.dualstack.eu-west-1.amazonaws.com", "rmq", "rmq."},
		{"s3.xx-new-9.amazonaws.com:8443", "rmq", "rmq."},
		{"s3.amazonaws.com", "rmq", "rmq."},
		{"s3.eu-west-1.amazonaws.com", "with.dot", ""},
		{"s3.dualstack.eu-west-1.amazonaws.com", "with.dot", ""},
		{"cos.ap-guangzhou.myqcloud.com", "rmq-125", "rmq-125."},
		{"s3.invalid:9000", "rmq", ""},
	} {
		s, r := recorded(t, S3Options{Endpoint: c[0], Bucket: c[1]}, success)
		require.NoError(t, s.Put(t.Context(), "k", Bytes(nil)))
		require.Len(t, r.seen, 1)
		require.Equal(t, c[2]+c[0], r.seen[0].URL.Host)
	}
}

// Proves that only the server's own statement makes an object missing or short.
func TestResponsesAsEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read := func(r reply) (string, error) {
			s, _ := recorded(t, S3Options{}, r)
			return readAll(t.Context(), s, 2, 4)
		}
		_, err := read(failure(404, "NoSuchKey"))
		require.ErrorIs(t, err, ErrNotFound)
		for want, r := range map[string]reply{
			"23": {status: 206, body: "23", contentRange: "bytes 2-3/4"},
			"":   failure(416, "InvalidRange"),
		} {
			got, err := read(r)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}

		for _, r := range []reply{
			{status: 404},
			{status: 404, body: "<html>no route</html>"},
			{status: 416},
			failure(404, "NoSuchBucket"),
			{status: 503, body: "<Err", cut: true},
			{status: 206, body: "23", contentRange: "bytes 2-5/10", cut: true},
			{status: 206, body: "23", contentRange: "bytes 2-5/10"},
			{status: 200, body: "0123456789"},
		} {
			_, err := read(r)
			require.Error(t, err, r)
			for _, fact := range []error{ErrNotFound, io.EOF, io.ErrUnexpectedEOF} {
				require.NotErrorIs(t, err, fact, r)
			}
		}

		s, _ := recorded(t, S3Options{}, reply{status: 404}, reply{status: 200, body: "<html>welcome</html>"})
		require.Error(t, s.Delete(t.Context(), "k"))
		for _, failed := range s.List(t.Context(), "dir/") {
			err = failed
		}
		require.ErrorContains(t, err, "not a listing")
	})
}

// Proves that an empty mount point has no missing objects.
func TestUnmountedDir(t *testing.T) {
	d := Dir{FS: vfstest.NewHeap(), Root: "/mnt"}
	require.NoError(t, d.FS.MkdirAll(d.Root, 0o700))
	_, err := readAll(t.Context(), d, 0, 0)
	require.ErrorIs(t, err, ErrNoDirectory)
	require.ErrorIs(t, d.Delete(t.Context(), "dir/key"), ErrNoDirectory)
}

// Proves that a tool gets through passing failures, and gives up on lasting ones.
func TestRetrying(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := failure(503, "SlowDown")
		s, _ := recorded(t, S3Options{},
			reply{}, busy, reply{status: 206, body: "23", contentRange: "bytes 2-5/10", cut: true},
			busy, reply{status: 206, body: "45", contentRange: "bytes 4-5/10"},
			reply{status: 200, body: "23", cut: true}, reply{status: 200, body: "2", cut: true}, reply{status: 200, body: "2345"})
		for _, span := range [][2]int64{{2, 4}, {0, 0}} {
			got, err := readAll(t.Context(), Retrying{s}, span[0], span[1])
			require.NoError(t, err)
			require.Equal(t, "2345", got)
		}

		const page = "<ListBucketResult><Contents><Key>%s</Key></Contents><IsTruncated>%t</IsTruncated>" +
			"<NextContinuationToken>t</NextContinuationToken></ListBucketResult>"
		first := reply{status: 200, body: fmt.Sprintf(page, "a", true)}
		s, _ = recorded(t, S3Options{}, reply{}, first, busy, first, reply{status: 200, body: fmt.Sprintf(page, "b", false)})
		var keys []string
		for o, err := range (Retrying{s}).List(t.Context(), "dir/") {
			require.NoError(t, err)
			keys = append(keys, o.Key)
		}
		require.Equal(t, []string{"a", "b"}, keys)

		for lasting, requests := range map[reply]int{busy: 1 + maxRetries, failure(403, "AccessDenied"): 1, failure(404, "NoSuchKey"): 1} {
			s, r := recorded(t, S3Options{}, lasting)
			_, err := readAll(t.Context(), Retrying{s}, 0, 0)
			require.Error(t, err)
			require.Len(t, r.seen, requests)
		}
	})
}

// Proves that uploads request the configured encryption, and that a versioned bucket gets one warning.
func TestEncryptionAndVersions(t *testing.T) {
	for _, o := range []S3Options{{}, {Encryption: "AES256"}, {Encryption: "aws:kms", KMSKeyID: "key"}} {
		s, r := recorded(t, o, success)
		var log bytes.Buffer
		s.Log = slog.New(slog.NewTextHandler(&log, nil))
		for range 2 {
			require.NoError(t, s.Put(t.Context(), "k", Bytes(nil)))
		}
		require.Equal(t, o.Encryption, r.seen[0].Header.Get("X-Amz-Server-Side-Encryption"))
		require.Equal(t, o.KMSKeyID, r.seen[0].Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"))
		require.Equal(t, 1, strings.Count(log.String(), "noncurrent"))
	}
}

// Proves that keys and session token follow their file, outlast a broken one, and appear in no error.
func TestCredentialsFile(t *testing.T) {
	t.Setenv("AWS_PROFILE", "")
	name := filepath.Join(t.TempDir(), "keys")
	synctest.Test(t, func(t *testing.T) {
		s, r := recorded(t, S3Options{CredentialsFile: name}, success)
		var log bytes.Buffer
		s.Log = slog.New(slog.NewTextHandler(&log, nil))
		putWith := func(text string) error {
			require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
			time.Sleep(keyFilePause)
			return s.Put(t.Context(), "k", Bytes(nil))
		}
		err := putWith("hush-hush\n")
		require.ErrorContains(t, err, "objectStoreCredentialsFile")
		require.NotContains(t, err.Error(), "hush-hush")

		const keys = "[default]\naws_access_key_id=%[1]s\naws_secret_access_key=s\naws_session_token=%[1]s\n"
		for i, step := range [][2]string{{fmt.Sprintf(keys, "one"), "one"}, {"[default]\n", "one"}, {fmt.Sprintf(keys, "two"), "two"}} {
			require.NoError(t, putWith(step[0]))
			require.Contains(t, r.seen[i].Header.Get("Authorization"), "Credential="+step[1])
			require.Equal(t, step[1], r.seen[i].Header.Get("X-Amz-Security-Token"))
		}
		require.Equal(t, 1, strings.Count(log.String(), "has no keys"))
	})
}

// Proves that the newest token is exchanged for keys whenever those have expired, and only then.
func TestWebIdentity(t *testing.T) {
	lifetimes := map[string]time.Duration{"brief": 0, "lasting": time.Hour}
	signed := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := r.FormValue("WebIdentityToken")
		switch lifetime, ok := lifetimes[token]; {
		case r.Method == http.MethodPut:
			signed <- r.Header.Get("X-Amz-Security-Token")
		case ok && r.FormValue("RoleArn") == "role":
			fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
				<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>a</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
				<SessionToken>%s</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult>
				</AssumeRoleWithWebIdentityResponse>`, token, time.Now().Add(lifetime).Format(time.RFC3339))
		default:
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, "<Error><Code>InvalidIdentityToken</Code><Message>%s</Message></Error>", token)
		}
	}))
	defer server.Close()
	name := filepath.Join(t.TempDir(), "token")
	s, err := OpenS3(S3Options{Endpoint: server.URL, Bucket: "bucket", TokenFile: name, RoleARN: "role", STSEndpoint: server.URL})
	require.NoError(t, err)
	defer s.Close()
	putWith := func(token string) error {
		require.NoError(t, os.WriteFile(name, []byte(token+"\n"), 0o600))
		return s.Put(t.Context(), "k", Bytes(nil))
	}

	require.ErrorContains(t, putWith(""), "the file is empty")
	err = putWith("hush-hush")
	require.ErrorContains(t, err, "InvalidIdentityToken")
	require.NotContains(t, err.Error(), "hush-hush")
	for _, step := range [][2]string{{"brief", "brief"}, {"lasting", "lasting"}, {"brief", "lasting"}} {
		require.NoError(t, putWith(step[0]))
		require.Equal(t, step[1], <-signed)
	}
}
