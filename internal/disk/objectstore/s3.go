package objectstore

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"rmq/internal/base/run"
)

// S3Options name a bucket and the way to it.
type S3Options struct {
	Endpoint string // [http:// or https://]host[:port]; without a scheme https
	Bucket   string
	Region   string // "": from an endpoint of Amazon, else us-east-1
	// Addressing puts the bucket into the "host" name or the "path". Anything else chooses by the endpoint.
	Addressing string

	// The keys come from the first of these three sources that is set, else from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY
	// and AWS_SESSION_TOKEN. No metadata address is ever asked.
	AccessKey, SecretKey string
	CredentialsFile      string // in the format of ~/.aws/credentials; it is read again while it is in use
	TokenFile            string // a web identity, which STSEndpoint exchanges for keys of RoleARN
	STSEndpoint, RoleARN string

	Encryption string // by the server: "AES256" or "aws:kms". Anything else leaves it to the bucket
	KMSKeyID   string // "": the default key
}

// S3 is a [Bucket] of a server that speaks the protocol of Amazon S3.
type S3 struct {
	Log *slog.Logger // for advice; nil: none. Set it before the first request

	core       *minio.Core
	transport  http.RoundTripper
	bucket     string
	name       string
	keySource  string
	renewing   *renewing // nil: the keys are fixed
	warned     run.Seldom
	encryption encrypt.ServerSide
	versioned  sync.Once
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
	transport, err := minio.DefaultTransport(true) // the bucket or the token service may need TLS
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConnsPerHost = 64 // read-ahead has that many requests under way
	transport.WriteBufferSize = 64 << 10
	return openS3(o, transport)
}

// openS3 returns a bucket that sends all requests through transport, those for keys too.
func openS3(o S3Options, transport http.RoundTripper) (*S3, error) {
	u, err := ParseEndpoint(o.Endpoint)
	if err != nil {
		return nil, err
	}
	keys, keySource, err := o.keys(transport)
	if err != nil {
		return nil, err
	}
	core, err := minio.NewCore(u.Host, &minio.Options{
		Creds:        credentials.New(keys),
		Secure:       u.Scheme == "https",
		Transport:    checkedListings{transport},
		Region:       cmp.Or(o.Region, s3utils.GetRegionFromURL(*u), "us-east-1"), // without one the client would request it
		BucketLookup: o.lookup(u.Hostname()),
		MaxRetries:   1,
	})
	if err != nil {
		return nil, err
	}

	// The client replaces an endpoint of Amazon by one from its own table of regions. Its endpoint for acceleration is
	// only a host name that it leaves alone, but not allowed for a bucket with a dot.
	core.SetS3EnableDualstack(strings.Contains(u.Host, ".dualstack."))
	if !strings.Contains(o.Bucket, ".") && !s3utils.IsAmazonExpressRegionalEndpoint(*u) {
		core.SetS3TransferAccelerate(u.Host)
	}

	s := &S3{core: core, transport: transport, bucket: o.Bucket, name: u.String() + "/" + o.Bucket, keySource: keySource}
	if r, ok := keys.(*renewing); ok {
		s.renewing = r
		r.warn = s.warnOfKeys
	}
	switch o.Encryption {
	case "AES256":
		s.encryption = encrypt.NewSSE()
	case "aws:kms":
		s.encryption, err = encrypt.NewSSEKMS(o.KMSKeyID, nil)
	}
	return s, err
}

func (s *S3) warnOfKeys(err error) {
	if s.Log != nil && s.warned.Due("keys") {
		s.Log.Warn("cannot renew the keys of the bucket: the last ones stay in use", "err", err)
	}
}

// lookup returns the addressing for a host. The client knows that of Amazon, Google and Aliyun, but not that of COS.
func (o *S3Options) lookup(host string) minio.BucketLookupType {
	switch {
	case o.Addressing == "path":
		return minio.BucketLookupPath
	case o.Addressing == "host", strings.HasSuffix(host, ".myqcloud.com"), strings.HasSuffix(host, ".tencentcos.cn"):
		return minio.BucketLookupDNS
	}
	return minio.BucketLookupAuto
}

func (s *S3) String() string { return s.name }

// Close ends a renewal of keys, and closes the idle connections.
func (s *S3) Close() error {
	if s.renewing != nil {
		s.renewing.stop()
	}
	client := http.Client{Transport: s.transport}
	client.CloseIdleConnections()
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
	info, err := s.core.PutObject(ctx, s.bucket, key, body.Open(), body.Size, digest, "",
		minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: true, ServerSideEncryption: s.encryption})
	if info.VersionID != "" && info.VersionID != "null" && s.Log != nil {
		s.versioned.Do(func() {
			s.Log.Warn("the bucket keeps versions, so deletions free no space", "bucket", s.name,
				"fix", "make sure that a lifecycle rule expires noncurrent versions and delete markers")
		})
	}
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
	describe := func(err error) error {
		return s.describe("GET", key, err)
	}
	body, info, header, err := s.core.GetObject(ctx, s.bucket, key, o)
	if serverCode(err) == "InvalidRange" {
		return http.NoBody, nil // the object ends before off
	}
	if err != nil {
		return nil, describe(err)
	}

	due := info.Size
	if n > 0 {
		if due, err = bytesDue(header, off, n); err != nil {
			_ = body.Close() // it was not even read
			return nil, describe(err)
		}
	}
	return &checkedBody{body, due, describe}, nil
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
