package run

import (
	"sync"
	"sync/atomic"
)

// atOnce bounds the goroutines of one [Each].
const atOnce = 64

// Each calls f for 0 to n-1, for many at once, so that their requests share round trips and syncs. The calls begin in
// this order. A panic of f is the caller's.
func Each(n int, f func(i int)) {
	var next atomic.Int64
	var failed atomic.Pointer[any]
	work := func() {
		for i := int(next.Add(1)); i <= n; i = int(next.Add(1)) {
			f(i - 1)
		}
	}
	var others sync.WaitGroup
	for range min(n, atOnce) - 1 {
		others.Go(func() {
			defer func() {
				if p := recover(); p != nil {
					failed.Store(&p)
				}
			}()
			work()
		})
	}
	defer func() {
		if others.Wait(); failed.Load() != nil {
			panic(*failed.Load())
		}
	}()
	work()
}

// UntilError is [Each], but begins no call after an error. It returns the first error by index, with the number of
// calls before it, which have all succeeded.
func UntilError(n int, f func(i int) error) (done int, err error) {
	var mu sync.Mutex
	done = n
	Each(n, func(i int) {
		mu.Lock()
		late := i > done
		mu.Unlock()
		if late {
			return
		}
		if e := f(i); e != nil {
			mu.Lock()
			defer mu.Unlock()
			if i < done {
				done = i
				err = e
			}
		}
	})
	return done, err
}
