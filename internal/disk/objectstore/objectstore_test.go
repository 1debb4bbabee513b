package objectstore_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/objectstore"
	"rmq/internal/disk/objectstore/s3test"
)

func get(ctx context.Context, b objectstore.Bucket, key string, off, n int64) (string, error) {
	body, err := b.Get(ctx, key, off, n)
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(body)
	return string(text), err
}

// Proves that both kinds of bucket behave alike.
func TestBuckets(t *testing.T) {
	for name, b := range map[string]objectstore.Bucket{
		"directory": objectstore.Dir{FS: vfstest.NewHeap(), Root: "/bucket"},
		"s3":        s3test.Start(t).Open(t),
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			list := func(dir string) (keys []string) {
				for o, err := range b.List(ctx, dir) {
					require.NoError(t, err)
					keys = append(keys, fmt.Sprint(o.Key, " ", o.Size))
				}
				return keys
			}
			require.Empty(t, list("a/"))
			for _, key := range []string{"a/x/2", "a/x/1", "ab/1", "a/集群+1"} {
				require.NoError(t, b.Put(ctx, key, objectstore.Bytes([]byte("0123456789"))))
			}
			require.ElementsMatch(t, []string{"a/x/1 10", "a/x/2 10", "a/集群+1 10"}, list("a/"))

			for want, span := range map[string][2]int64{"0123456789": {0, 0}, "0": {0, 1}, "789": {7, 3}} {
				got, err := get(ctx, b, "a/x/1", span[0], span[1])
				require.NoError(t, err)
				require.Equal(t, want, got)
			}
			for range 2 {
				require.NoError(t, b.Delete(ctx, "a/x/1"))
			}
			_, err := get(ctx, b, "a/x/1", 0, 0)
			require.ErrorIs(t, err, objectstore.ErrNotFound)
			require.Equal(t, []string{"a/x/2 10"}, list("a/x/"))
		})
	}
}

// Proves that an object in a directory survives a power cut once Put has returned.
func TestDirSurvivesPowerCut(t *testing.T) {
	disk := vfstest.NewHeap()
	require.NoError(t, objectstore.Dir{FS: disk, Root: "/mnt/bucket"}.Put(t.Context(), "a/b/c", objectstore.Bytes([]byte("kept"))))
	for seed := range uint64(20) {
		got, err := get(t.Context(), objectstore.Dir{FS: disk.CrashImage(seed), Root: "/mnt/bucket"}, "a/b/c", 0, 0)
		require.NoError(t, err, "seed %d", seed)
		require.Equal(t, "kept", got)
	}
}

// Proves that a PUT has the plain form that OSS and COS accept, and that each call is one request.
func TestS3Requests(t *testing.T) {
	server := s3test.Start(t)
	b := server.Open(t)
	seen := make(chan *http.Request, 16)
	server.Choose(func(r *http.Request) s3test.Fault {
		seen <- r
		return s3test.Unavailable
	})
	require.ErrorContains(t, b.Put(t.Context(), "k", objectstore.Bytes([]byte("hello"))), "status 503")
	require.Len(t, seen, 1)
	r := <-seen
	require.Equal(t, int64(5), r.ContentLength)
	require.Equal(t, "XUFAKrxLKna5cZ2REBfFkg==", r.Header.Get("Content-Md5"))
	require.Empty(t, r.Header.Get("Content-Encoding"))
	require.Empty(t, r.Header.Get("If-None-Match"))
}

// Proves that a wrong setting gives one line that names its key, and no credential.
func TestS3Errors(t *testing.T) {
	for code, key := range map[string]string{
		"InvalidAccessKeyId":    "objectStoreAccessKey",
		"SignatureDoesNotMatch": "objectStoreSecretKey",
		"NoSuchBucket":          "objectStoreBucket",
		"":                      "objectStoreEndpoint",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>the key\n%s</Message></Error>", code, s3test.AccessKey)
		}))
		b, err := objectstore.OpenS3(objectstore.S3Options{Endpoint: server.URL, Bucket: "bucket", AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey})
		require.NoError(t, err)
		if code == "" {
			server.Close()
		}
		_, err = get(t.Context(), b, "k", 0, 0)
		server.Close()
		require.ErrorContains(t, err, key)
		require.NotErrorIs(t, err, objectstore.ErrNotFound)
		require.NotRegexp(t, "\n|"+s3test.AccessKey+"|"+s3test.SecretKey, err.Error())
	}
	for _, bad := range []string{"", "ftp://h", "http://h/bucket", "https://user:secret@h", "http://h?x", "h h"} {
		_, err := objectstore.ParseEndpoint(bad)
		require.Error(t, err, bad)
	}
}
