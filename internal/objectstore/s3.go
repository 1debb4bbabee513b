package objectstore

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// S3Options name a bucket and the way to it.
type S3Options struct {
	Endpoint string // [http:// or https://]host[:port]; without a scheme https
	Bucket   string
	Region   string // "": from an endpoint of Amazon, else us-east-1
	// Addressing puts the bucket into the "host" name or the "path". Anything else chooses by the endpoint.
	Addressing string
	// Without these the keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. No metadata address is ever asked.
	AccessKey, SecretKey string
}

// S3 is a [Bucket] of a server that speaks the protocol of Amazon S3.
type S3 struct {
	core      *minio.Core
	transport *http.Transport
	bucket    string
	name      string
}

// ParseEndpoint checks [S3Options.Endpoint].
func ParseEndpoint(endpoint string) (*url.URL, error) {
	if !strings.Contains(endpoint, "://") {
		endpoint = "https://" + endpoint
	}
	u, err := url.Parse(strings.TrimSuffix(endpoint, "/"))
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" || u.String() != u.Scheme+"://"+u.Host {
		return nil, errors.New("use https://HOST or http://HOST:PORT, without a user, a bucket or a path")
	}
	return u, nil
}

// OpenS3 returns a bucket, without sending a request.
func OpenS3(o S3Options) (*S3, error) {
	u, err := ParseEndpoint(o.Endpoint)
	if err != nil {
		return nil, err
	}
	secure := u.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConnsPerHost = 64 // read-ahead has that many requests under way
	transport.WriteBufferSize = 64 << 10

	keys := credentials.NewStaticV4(o.AccessKey, o.SecretKey, "")
	if o.AccessKey == "" {
		keys = credentials.NewEnvAWS()
	}
	lookups := map[string]minio.BucketLookupType{"host": minio.BucketLookupDNS, "path": minio.BucketLookupPath}
	core, err := minio.NewCore(u.Host, &minio.Options{
		Creds:        keys,
		Secure:       secure,
		Transport:    transport,
		Region:       cmp.Or(o.Region, s3utils.GetRegionFromURL(*u), "us-east-1"), // without one the client would request it
		BucketLookup: lookups[o.Addressing],
		MaxRetries:   1,
	})
	if err != nil {
		return nil, err
	}
	return &S3{core: core, transport: transport, bucket: o.Bucket, name: u.String() + "/" + o.Bucket}, nil
}

func (s *S3) String() string { return s.name }

// Close closes the idle connections.
func (s *S3) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}

// Create creates the bucket if it is missing. A broker does not: a typing error must not make a new one.
func (s *S3) Create(ctx context.Context) error {
	err := s.core.MakeBucket(ctx, s.bucket, minio.MakeBucketOptions{})
	if code := minio.ToErrorResponse(err).Code; code == "BucketAlreadyOwnedByYou" || code == "BucketAlreadyExists" {
		return nil
	}
	return s.describe("PUT", "", err)
}

// Put implements [Bucket]. It sends one request without aws-chunked framing, which OSS and COS reject. The server checks
// the MD5, so it does not store bytes that changed on their way.
func (s *S3) Put(ctx context.Context, key string, body Body) error {
	sum := md5.New()
	if _, err := io.Copy(sum, body.Open()); err != nil {
		return err
	}
	digest := base64.StdEncoding.EncodeToString(sum.Sum(nil))
	_, err := s.core.PutObject(ctx, s.bucket, key, body.Open(), body.Size, digest, "",
		minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: true})
	return s.describe("PUT", key, err)
}

// Get implements [Bucket].
func (s *S3) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	var o minio.GetObjectOptions
	if n > 0 {
		if err := o.SetRange(off, off+n-1); err != nil {
			return nil, err
		}
	}
	body, _, _, err := s.core.GetObject(ctx, s.bucket, key, o)
	return body, s.describe("GET", key, err)
}

// List implements [Bucket].
func (s *S3) List(ctx context.Context, dir string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		for o := range s.core.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: dir, Recursive: true}) {
			if !yield(Object{Key: o.Key, Size: o.Size, Modified: o.LastModified}, s.describe("LIST", dir, o.Err)) || o.Err != nil {
				return
			}
		}
		// The client ends a cancelled listing as if it were complete.
		if err := context.Cause(ctx); err != nil {
			yield(Object{}, s.describe("LIST", dir, err))
		}
	}
}

// Delete implements [Bucket].
func (s *S3) Delete(ctx context.Context, key string) error {
	err := s.describe("DELETE", key, s.core.RemoveObject(ctx, s.bucket, key, minio.RemoveObjectOptions{}))
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

// advice has the remedy for the error codes that a wrong setting causes.
var advice = map[string]string{
	"NoSuchBucket":                 "create the bucket, or correct objectStoreBucket",
	"InvalidBucketName":            "correct objectStoreBucket",
	"InvalidAccessKeyId":           "correct objectStoreAccessKey",
	"SignatureDoesNotMatch":        "correct objectStoreSecretKey",
	"AccessDenied":                 "check objectStoreAccessKey and objectStoreSecretKey, which need the rights to put, get, list and delete",
	"AuthorizationHeaderMalformed": "correct objectStoreRegion",
	"PermanentRedirect":            "correct objectStoreEndpoint and objectStoreRegion",
	"RequestTimeTooSkewed":         "set the clock of this machine",
}

// describe returns err as one line. For a known code it omits the server's own text, which may quote the access key.
func (s *S3) describe(method, key string, err error) error {
	if err == nil {
		return nil
	}
	request := method + " " + s.name + "/" + key
	if network, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("%s: %w: check objectStoreEndpoint and the network", request, network.Err)
	}
	switch response := minio.ToErrorResponse(err); {
	case response.Code == "NoSuchKey":
		return fmt.Errorf("%s: %w", request, ErrNotFound)
	case advice[response.Code] != "":
		return fmt.Errorf("%s: %s: %s", request, response.Code, advice[response.Code])
	case response.StatusCode != 0:
		return fmt.Errorf("%s: status %d, %.60q: %.200q", request, response.StatusCode, response.Code, response.Message)
	}
	return fmt.Errorf("%s: %w", request, err)
}
