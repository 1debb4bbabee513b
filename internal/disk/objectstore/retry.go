package objectstore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"time"
)

const (
	maxRetries = 5
	firstPause = 100 * time.Millisecond // it doubles
	// firstSilence ends a first attempt that hangs, while the caller's deadline leaves time for another. Later attempts
	// have all that is left, so a server that is only slow still gets through.
	firstSilence = 3 * time.Second
)

// Retrying is a [Bucket] that repeats failed requests with back-off, and resumes interrupted bodies and listings. It is
// for tools, which have no next round. The retries of the client of S3 end with the header of a response.
type Retrying struct{ Bucket }

// Lasts reports whether a request will fail again until an operator acts. Any other error may be an outage.
func Lasts(err error) bool {
	return errors.As(err, new(settingError)) || errors.Is(err, ErrNotFound) || errors.Is(err, fs.ErrPermission)
}

// attempts counts the failures of one call.
type attempts int

// again waits for the next attempt, and returns false if err needs or allows none.
func (a *attempts) again(ctx context.Context, err error) bool {
	if err == nil || Lasts(err) || *a >= maxRetries {
		return false
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(firstPause << *a):
		*a++
		return true
	}
}

// watch calls cancel if the first attempt is silent for too long, unless stop comes first.
func (a *attempts) watch(cancel func()) (stop func() bool) {
	if *a > 0 {
		return func() bool { return false }
	}
	return time.AfterFunc(firstSilence, cancel).Stop
}

func repeat(ctx context.Context, call func() error) error {
	var failed attempts
	for {
		if err := call(); !failed.again(ctx, err) {
			return err
		}
	}
}

// Put implements [Bucket].
func (r Retrying) Put(ctx context.Context, key string, body Body) error {
	return repeat(ctx, func() error { return r.Bucket.Put(ctx, key, body) })
}

// Delete implements [Bucket].
func (r Retrying) Delete(ctx context.Context, key string) error {
	return repeat(ctx, func() error { return r.Bucket.Delete(ctx, key) })
}

// List implements [Bucket]. It yields each key once.
func (r Retrying) List(ctx context.Context, dir string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		var failed attempts
		seen := map[string]bool{}
		list := func() error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			stop := failed.watch(cancel)
			defer stop()
			for o, err := range r.Bucket.List(ctx, dir) {
				stop()
				if err != nil || !seen[o.Key] && !yield(o, nil) {
					return err
				}
				seen[o.Key] = true
			}
			return nil
		}

		err := list()
		for failed.again(ctx, err) {
			err = list()
		}
		if err != nil {
			yield(Object{}, err)
		}
	}
}

// Get implements [Bucket].
func (r Retrying) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	b := &resumingBody{ctx: ctx, bucket: r.Bucket, key: key, off: off, n: n}
	if err := b.open(); err != nil {
		return nil, err
	}
	return b, nil
}

// resumingBody continues after an error with another request. Objects are immutable, so the parts fit together.
type resumingBody struct {
	ctx    context.Context
	bucket Bucket
	key    string
	off, n int64

	failed attempts
	read   int64
	body   io.ReadCloser // nil: err is set
	cancel func()
	err    error
}

func (b *resumingBody) open() error {
	for {
		if err := b.openOnce(); !b.failed.again(b.ctx, err) {
			return err
		}
	}
}

// openOnce requests the bytes that were not read yet.
func (b *resumingBody) openOnce() error {
	off, n := b.off+b.read, b.n-b.read
	var skip int64
	if b.n == 0 {
		off, n = 0, 0 // a range needs a length
		skip = b.read
	}
	ctx, cancel := context.WithCancel(b.ctx)
	defer b.failed.watch(cancel)()
	body, err := b.bucket.Get(ctx, b.key, off, n)
	if err != nil {
		cancel()
		return err
	}
	b.body = body
	b.cancel = cancel
	if _, err = io.CopyN(io.Discard, body, skip); err != nil {
		_ = b.Close() // it was only read
	}
	return err
}

func (b *resumingBody) Read(p []byte) (n int, err error) {
	for b.err == nil && n == 0 {
		stop := b.failed.watch(b.cancel)
		n, err = b.body.Read(p)
		stop()
		b.read += int64(n)
		switch {
		case err == nil:
			return n, nil
		case errors.Is(err, io.EOF), b.n > 0 && b.read >= b.n:
			b.err = io.EOF
		case b.failed.again(b.ctx, err):
			_ = b.Close() // it was only read
			b.err = b.open()
		default:
			b.err = err
		}
	}
	return n, b.err
}

func (b *resumingBody) Close() error {
	if b.body == nil {
		return nil
	}
	defer b.cancel()
	body := b.body
	b.body = nil
	b.err = fs.ErrClosed
	return body.Close()
}
