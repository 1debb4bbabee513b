package main

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// together calls f for 0 to n-1, many at once, so that their changes share the syncs of a broker. It begins no call after an
// error, and returns the first error by index with the number of calls before it.
func together(ctx context.Context, n int, f func(ctx context.Context, i int) error) (done int, err error) {
	const atOnce = 64
	errs := make([]error, n)
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(n, atOnce) {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				if errs[i] = f(ctx, i); errs[i] != nil {
					next.Store(int64(n))
				}
			}
		})
	}
	workers.Wait()
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return i, errs[i]
	}
	return n, nil
}
