package wire

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strconv"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/lab/seaweed"
	"rmq/internal/measure/results"
)

// coldSegment is the size of segments where a backlog must leave the disk, which keeps the last two.
const coldSegment = 16 << 20

// bucket is the bucket of one cluster. The zero value has no server.
type bucket struct {
	server *seaweed.Server
	delay  *run.Group // runs the proxy that delays requests
}

// startBucket starts the bucket of a cell, and adds its keys to spec.
func (d Driver) startBucket(ctx context.Context, c harness.Config, spec *cluster.Spec) (b bucket, err error) {
	kind, delay, _ := results.ParseTier(c.Cell.Extra[results.FactorTier]) // the plan has checked it
	dir := filepath.Join(c.Dir, "bucket")
	switch kind {
	case results.TierDir:
		spec.Conf = append(spec.Conf, "tieredStoreFilePath="+filepath.ToSlash(dir))
	case results.TierS3:
		program, err := seaweed.Program(d.PeersDir)
		if err != nil {
			return b, err
		}
		if b.server, err = seaweed.Start(ctx, program, dir); err != nil {
			return b, err
		}
		endpoint := b.server.URL
		if delay > 0 {
			if endpoint, err = b.startDelay(ctx, delay); err != nil {
				return b, errors.Join(err, b.stop())
			}
		}
		spec.Conf = append(spec.Conf, seaweed.Keys(endpoint)...)
	default:
		return b, nil
	}
	if readsCold(c.Cell) {
		spec.SegmentBytes = coldSegment
		spec.Conf = append(spec.Conf, retaining(1)...)
	}
	return b, nil
}

// readsCold reports whether the consumers of a cell read their backlog from the bucket.
func readsCold(c results.Cell) bool {
	return c.Extra[results.FactorTier] != "" && c.Extra[harness.FactorBacklog] != ""
}

// startDelay starts a proxy that holds each request back, and returns its URL.
func (b *bucket) startDelay(ctx context.Context, delay time.Duration) (string, error) {
	target, err := url.Parse(b.server.URL)
	if err != nil {
		return "", err
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	transport := &http.Transport{MaxIdleConnsPerHost: 64}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = transport
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if run.Sleep(r.Context(), delay, nil) {
			proxy.ServeHTTP(w, r)
		}
	})}

	b.delay = run.New(context.WithoutCancel(ctx), "wire/bucket")
	b.delay.Go("serve", func(context.Context) error {
		_ = server.Serve(l) // it ends when it is closed
		return nil
	})
	b.delay.Go("close", func(ctx context.Context) error {
		<-ctx.Done()
		defer transport.CloseIdleConnections()
		return server.Close()
	})
	return "http://" + l.Addr().String(), nil
}

func (b *bucket) stop() (err error) {
	if b.delay != nil {
		b.delay.Cancel()
		err = b.delay.Wait()
	}
	if b.server != nil {
		b.server.Kill()
	}
	*b = bucket{}
	return err
}

// bucketOf reads the counters of a bucket from the state of a broker; nil if it has none.
func bucketOf(table map[string]string) *results.Bucket {
	b := new(results.Bucket)
	for key, to := range map[string]*int64{
		"tierPutTimes": &b.Puts, "tierPutBytes": &b.PutBytes, "tierGetTimes": &b.Gets, "tierGetBytes": &b.GetBytes, "tierBehindBytes": &b.BehindBytes,
	} {
		var err error
		if *to, err = strconv.ParseInt(table[key], 10, 64); err != nil {
			return nil
		}
	}
	return b
}

// awaitCold returns when the disk has only the end of the backlog. It waits for as long as that comes nearer.
func (s *session) awaitCold(ctx context.Context) error {
	const patience = 3 * time.Minute // the last object is cut after a minute
	return repeat.UntilStalled(ctx, patience, 100*time.Millisecond, func() error {
		first, last, err := cluster.LogSpan(ctx, s.client, s.cluster.brokers[0])
		if err != nil || last-first <= 4*coldSegment {
			return repeat.Final(err)
		}
		return fmt.Errorf("the disk still has the backlog from position %d on", first)
	})
}
