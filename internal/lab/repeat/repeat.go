// Package repeat calls a function until it succeeds, or for each of many items.
package repeat

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
)

// ErrGaveUp is in the chain of the error of a wait whose patience has ended.
var ErrGaveUp = errors.New("gave up")

type finalError struct{ error }

// Final makes [Until] and [UntilStalled] return err at once. It may be nil.
func Final(err error) error { return finalError{err} }

// Until calls try, with a pause between two calls, until it returns nil or a [Final] error.
// After patience it returns the last error with [ErrGaveUp], and when ctx ends the cause of that.
func Until(ctx context.Context, patience, pause time.Duration, try func() error) error {
	return until(ctx, patience, pause, false, try)
}

// UntilStalled is [Until] for an error that states the progress: the patience begins anew whenever its text changes.
func UntilStalled(ctx context.Context, patience, pause time.Duration, try func() error) error {
	return until(ctx, patience, pause, true, try)
}

func until(ctx context.Context, patience, pause time.Duration, renews bool, try func() error) error {
	last := ""
	for since := time.Now(); ; {
		err := try()
		switch final, ok := errors.AsType[finalError](err); {
		case err == nil:
			return nil
		case ok:
			return final.error
		case renews && err.Error() != last:
			last = err.Error()
			since = time.Now()
		case time.Since(since) > patience:
			return fmt.Errorf("%w (%w after %v)", err, ErrGaveUp, patience)
		}
		if !run.Sleep(ctx, pause, nil) {
			return context.Cause(ctx)
		}
	}
}

// Each calls f with 0 to n-1, from at most so many goroutines. Each takes the next number, so a long call does not hold
// up the others. The first error ends its goroutine and cancels the context of all further calls.
func Each(ctx context.Context, name string, goroutines, n int, f func(ctx context.Context, i int) error) error {
	var next atomic.Int64
	g := run.New(ctx, name)
	for id := range min(goroutines, n) {
		g.Go(strconv.Itoa(id), func(ctx context.Context) (err error) {
			for i := id; i < n && err == nil; i = goroutines + int(next.Add(1)) - 1 {
				err = f(ctx, i)
			}
			return err
		})
	}
	return errors.Unwrap(g.Wait()) // without the name of the goroutine
}
