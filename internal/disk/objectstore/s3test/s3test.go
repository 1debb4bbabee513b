// Package s3test runs an S3 server for tests, behind a handler that delays, fails and corrupts requests.
//
// The server is in the process. If RMQ_TEST_S3 has the URL of a server on loopback, the handler forwards to that one.
package s3test

import (
	"crypto/rand"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"

	"rmq/internal/disk/objectstore"
)

// The keys that the server accepts.
const (
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

// Fault is what happens to one request.
type Fault int

// The faults.
const (
	None         Fault = iota
	Unavailable        // status 503, without an effect
	Full               // status 507, without an effect
	Hang               // no response until the client gives up
	LoseResponse       // the request takes effect, then the connection breaks
	WrongBytes         // one bit of the response is flipped
	Slow               // 50 ms are added
)

// Server is an S3 server with one empty bucket.
type Server struct {
	Options objectstore.S3Options

	next  http.Handler
	fault atomic.Pointer[func(*http.Request) Fault]
}

// Start runs a server until the test ends.
func Start(tb testing.TB) *Server {
	tb.Helper()
	s := &Server{next: gofakes3.New(s3mem.New()).Server()}
	if external := os.Getenv("RMQ_TEST_S3"); external != "" {
		u, err := url.Parse(external)
		require.NoError(tb, err)
		addr, err := netip.ParseAddrPort(u.Host)
		require.True(tb, err == nil && addr.Addr().IsLoopback(), "RMQ_TEST_S3 is %s: use http://127.0.0.1:PORT", external)
		transport := &http.Transport{MaxIdleConnsPerHost: 64}
		tb.Cleanup(transport.CloseIdleConnections)
		proxy := httputil.NewSingleHostReverseProxy(u) // it keeps the Host header, which is signed
		proxy.Transport = transport
		proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
		s.next = proxy
	}
	front := httptest.NewServer(s)
	tb.Cleanup(func() {
		front.CloseClientConnections()
		front.Close()
	})

	s.Options = objectstore.S3Options{
		Endpoint:  front.URL,
		Bucket:    "test-" + strings.ToLower(rand.Text()),
		AccessKey: AccessKey,
		SecretKey: SecretKey,
	}
	require.NoError(tb, s.Open(tb).Create(tb.Context()))
	return s
}

// Open returns a client of the bucket.
func (s *Server) Open(tb testing.TB) *objectstore.S3 {
	tb.Helper()
	b, err := objectstore.OpenS3(s.Options)
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, b.Close()) })
	return b
}

// Keys returns the lines of a broker's configuration for the bucket.
func (s *Server) Keys() []string {
	return []string{
		"objectStoreEndpoint=" + s.Options.Endpoint,
		"objectStoreBucket=" + s.Options.Bucket,
		"objectStoreAccessKey=" + AccessKey,
		"objectStoreSecretKey=" + SecretKey,
	}
}

// Choose has f decide the fault of each request from now on. Calls of f may overlap.
func (s *Server) Choose(f func(*http.Request) Fault) { s.fault.Store(&f) }

// Set gives all requests from now on one fault.
func (s *Server) Set(f Fault) {
	s.Choose(func(*http.Request) Fault { return f })
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	fault := None
	if choose := s.fault.Load(); choose != nil {
		fault = (*choose)(r)
	}
	switch fault {
	case None:
		s.next.ServeHTTP(w, r)
	case Slow:
		time.Sleep(50 * time.Millisecond)
		s.next.ServeHTTP(w, r)
	case Unavailable:
		w.WriteHeader(http.StatusServiceUnavailable)
	case Full:
		w.WriteHeader(http.StatusInsufficientStorage)
	case Hang:
		_, _ = io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
		<-r.Context().Done()
	case LoseResponse:
		s.next.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	case WrongBytes:
		response := httptest.NewRecorder()
		s.next.ServeHTTP(response, r)
		body := response.Body.Bytes()
		if len(body) > 0 && !r.URL.Query().Has("list-type") { // a listing has no checksum
			body[len(body)/2] ^= 4
		}
		maps.Copy(w.Header(), response.Header())
		w.WriteHeader(response.Code)
		_, _ = w.Write(body) // the client may have gone
	}
}
