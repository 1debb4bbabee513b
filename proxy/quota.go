package proxy

import (
	"context"
	"sync"
)

// quota is a resource that connections share, such as bytes of memory. A holder gets no more than stays free, so one
// takes half at most and cannot keep others out. Safe for concurrent use.
type quota struct {
	limit int64

	mu    sync.Mutex
	used  int64
	freed chan struct{} // closed when used falls; nil while nobody waits
}

// share is the part of a quota that one holder has. Its fields are under the lock of the quota.
type share struct {
	q        *quota
	used     int64
	returned int64 // in all so far
	ended    bool  // the holder has gone, and nothing counts any more
}

// fits reports whether the holder may have n more. More than the limit fits into a quota that nobody uses.
func (s *share) fits(n int64) bool {
	free := s.q.limit - s.q.used
	if s.used == 0 {
		return n <= free || s.q.used == 0
	}
	return s.used+n <= free
}

// addLocked counts n, which is negative for a return.
func (s *share) addLocked(n int64) {
	if s.ended {
		return
	}
	s.used += n
	s.q.used += n
	if n >= 0 {
		return
	}
	s.returned -= n
	if s.q.freed != nil {
		close(s.q.freed)
		s.q.freed = nil
	}
}

// add counts n whether or not it fits.
func (s *share) add(n int64) {
	s.q.mu.Lock()
	defer s.q.mu.Unlock()
	s.addLocked(n)
}

// release returns n.
func (s *share) release(n int64) {
	s.add(-n)
}

// take counts n if it fits. Every holder may have granted in all, even beyond the limit.
func (s *share) take(n, granted int64) bool {
	s.q.mu.Lock()
	defer s.q.mu.Unlock()
	ok := s.fits(n) || s.used+n <= granted
	if ok {
		s.addLocked(n)
	}
	return ok
}

// await is take, but blocks until n fits. It returns false if ctx ends first.
func (s *share) await(ctx context.Context, n, granted int64) bool {
	if s.take(n, granted) {
		return true
	}
	for {
		// The channel is made first, so that a release after the failed take is not missed.
		s.q.mu.Lock()
		if s.q.freed == nil {
			s.q.freed = make(chan struct{})
		}
		freed := s.q.freed
		s.q.mu.Unlock()
		if s.take(n, granted) {
			return true
		}

		select {
		case <-freed:
		case <-ctx.Done():
			return false
		}
	}
}

// state returns what the holder has, and what it has returned so far.
func (s *share) state() (used, returned int64) {
	s.q.mu.Lock()
	defer s.q.mu.Unlock()
	return s.used, s.returned
}

// end returns all that the holder has.
func (s *share) end() {
	s.q.mu.Lock()
	defer s.q.mu.Unlock()
	s.addLocked(-s.used)
	s.ended = true
}
