// Package pending holds the sends of a client that wait for a response.
package pending

import (
	"cmp"
	"sync"
)

// Sends completes each send in flight exactly once. The zero value is empty. Safe for concurrent use.
type Sends[ID comparable] struct {
	mu     sync.Mutex
	open   map[ID]func(error)
	failed error
}

// Add records a send. After Fail it completes the send at once, and returns false.
func (s *Sends[ID]) Add(id ID, done func(error)) bool {
	s.mu.Lock()
	if err := s.failed; err != nil {
		s.mu.Unlock()
		done(err)
		return false
	}
	if s.open == nil {
		s.open = map[ID]func(error){}
	}
	s.open[id] = done
	s.mu.Unlock()
	return true
}

// Done completes a send, and reports whether it was in flight.
func (s *Sends[ID]) Done(id ID, err error) bool {
	s.mu.Lock()
	done := s.open[id]
	delete(s.open, id)
	s.mu.Unlock()
	if done != nil {
		done(err)
	}
	return done != nil
}

// Fail completes all sends in flight with err, and all later ones with the first such error.
func (s *Sends[ID]) Fail(err error) {
	s.mu.Lock()
	open := s.open
	s.open = nil
	s.failed = cmp.Or(s.failed, err)
	s.mu.Unlock()
	for _, done := range open {
		done(err)
	}
}
