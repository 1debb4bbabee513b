package run

import (
	"maps"
	"sync"
	"time"
)

// Seldom keeps a log short where the same thing goes wrong again and again. The zero value is ready. Safe for
// concurrent use.
type Seldom struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// maxSeldom is the number of texts that are remembered.
const maxSeldom = 64

// Due reports whether the text what should be logged now. It should not if it was logged within the last minute, or
// if maxSeldom other texts were: texts that clients choose must not push all else out of the log.
func (s *Seldom) Due(what string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if last, ok := s.last[what]; ok && now.Sub(last) < time.Minute {
		return false
	}
	if len(s.last) >= maxSeldom {
		maps.DeleteFunc(s.last, func(_ string, last time.Time) bool {
			return now.Sub(last) >= time.Minute
		})
	}
	if s.last == nil {
		s.last = map[string]time.Time{}
	}
	if len(s.last) >= maxSeldom {
		return false
	}
	s.last[what] = now
	return true
}
