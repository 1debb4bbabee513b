package objectstore

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"rmq/internal/base/run"
)

const (
	renewWait     = 100 * time.Millisecond // of the request that starts the renewal of valid keys
	rejectedPause = 5 * time.Second        // between two renewals of keys that the bucket rejects
	hungPause     = time.Second            // after a renewal that took longer, requests without keys fail at once
)

// renewing keeps the last keys of a source while they are valid and their renewal fails or hangs: a file may be half
// written, or a server away. Every request calls it under one lock of the client, so a goroutine renews.
type renewing struct {
	source  credentials.Provider
	pause   time.Duration
	explain func(error) error
	warn    func(error) // is called with the failures that no request returns

	mu       sync.Mutex
	last     credentials.Value
	due      time.Time // of their renewal
	rejected bool      // the bucket has denied a request since
	running  *renewal  // nil: none
	tried    time.Time // when the last renewal ended
	failure  error     // its result
	hung     bool
}

// renewal is the goroutine of one attempt.
type renewal struct {
	group *run.Group
	done  chan struct{}
}

// IsExpired implements [credentials.Provider]. The client must not keep keys itself.
func (r *renewing) IsExpired() bool { return true }

// Retrieve implements [credentials.Provider].
func (r *renewing) Retrieve() (credentials.Value, error) {
	return r.RetrieveWithCredContext(&credentials.CredContext{})
}

// RetrieveWithCredContext implements [credentials.Provider].
func (r *renewing) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	ctx := cmp.Or(cc.Context, context.Background())
	if done, enough := r.renewIfDue(*cc); done != nil {
		select {
		case <-done:
		case <-enough:
		case <-ctx.Done():
			return credentials.Value{}, r.explain(context.Cause(ctx))
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure != nil && !r.valid() {
		return credentials.Value{}, r.failure
	}
	return r.last, nil
}

// valid reports whether the last keys can sign a request. Called with mu held.
func (r *renewing) valid() bool {
	return r.last.AccessKeyID != "" && (r.last.Expiration.IsZero() || time.Until(r.last.Expiration) > time.Second)
}

// isDue reports whether a renewal should start. Called with mu held.
func (r *renewing) isDue() bool {
	since := time.Since(r.tried)
	if !r.valid() {
		return !r.hung || since >= hungPause
	}
	return r.rejected && since >= rejectedPause || !time.Now().Before(r.due) && since >= r.pause
}

// renewIfDue returns the end of the renewal that the caller waits for, and the limit of that wait. Both may be nil.
func (r *renewing) renewIfDue(cc credentials.CredContext) (done <-chan struct{}, enough <-chan time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	starts := r.running == nil && r.isDue()
	if starts {
		r.running = &renewal{group: run.New(context.Background(), "bucket keys"), done: make(chan struct{})}
		cc.Context = r.running.group.Context() // the renewal outlasts its request
		r.running.group.Go("renew", func(context.Context) error {
			r.renew(&cc)
			return nil
		})
	}
	switch {
	case r.running != nil && !r.valid():
		return r.running.done, nil
	case starts:
		return r.running.done, time.After(renewWait)
	}
	return nil, nil
}

func (r *renewing) renew(cc *credentials.CredContext) {
	began := time.Now()
	keys, err := r.source.RetrieveWithCredContext(cc)
	if err == nil && (keys.AccessKeyID == "" || keys.SecretAccessKey == "") {
		err = errors.New("they are empty") // requests would go out unsigned
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.tried = time.Now()
	r.hung = r.tried.Sub(began) > hungPause
	if err == nil {
		r.last = keys
		r.due = r.tried.Add(max(time.Until(keys.Expiration), 0) / 5 * 4)
		r.rejected = false
		r.failure = nil
	} else if r.failure = r.explain(err); r.valid() && cc.Context.Err() == nil {
		r.warn(r.failure)
	}
	r.running.group.Cancel()
	close(r.running.done)
	r.running = nil
}

// reject makes a renewal due. A revoked session looks like any other denial, so the keys stay in use meanwhile.
func (r *renewing) reject() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rejected = true
}

// stop ends a renewal that is under way.
func (r *renewing) stop() {
	r.mu.Lock()
	running := r.running
	r.mu.Unlock()
	if running != nil {
		running.group.Cancel()
		_ = running.group.Wait() // renew keeps its own error
	}
}
