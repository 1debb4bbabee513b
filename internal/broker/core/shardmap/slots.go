package shardmap

import (
	"iter"
	"sync"
	"sync/atomic"
)

// Slots is a table of *T by queue id. Readers take no lock. The zero value is empty.
type Slots[T any] struct {
	all  atomic.Pointer[[]atomic.Pointer[T]]
	grow sync.Mutex
}

func (s *Slots[T]) slice() []atomic.Pointer[T] {
	if all := s.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Len returns the number of ids that have room.
func (s *Slots[T]) Len() int { return len(s.slice()) }

// At returns the value of an id, nil if there is none.
func (s *Slots[T]) At(id int32) *T {
	if all := s.slice(); id >= 0 && int(id) < len(all) {
		return all[id].Load()
	}
	return nil
}

// Make is At, but stores the result of f if there is no value.
func (s *Slots[T]) Make(id int32, f func() *T) *T {
	if v := s.At(id); v != nil {
		return v
	}
	s.grow.Lock()
	defer s.grow.Unlock()
	all := s.room(int(id) + 1)
	if all[id].Load() == nil {
		all[id].Store(f())
	}
	return all[id].Load()
}

// Grow makes room for n ids.
func (s *Slots[T]) Grow(n int) {
	s.grow.Lock()
	defer s.grow.Unlock()
	s.room(n)
}

// room is Grow with the lock held. Readers of the old slice see none of the slots that are appended.
func (s *Slots[T]) room(n int) []atomic.Pointer[T] {
	all := s.slice()
	if n > len(all) {
		all = append(all, make([]atomic.Pointer[T], n-len(all))...)
		s.all.Store(&all)
	}
	return all
}

// All yields the ids that have a value.
func (s *Slots[T]) All() iter.Seq2[int, *T] {
	return func(yield func(int, *T) bool) {
		all := s.slice()
		for id := range all {
			if v := all[id].Load(); v != nil && !yield(id, v) {
				return
			}
		}
	}
}

// Clear drops all values.
func (s *Slots[T]) Clear() {
	s.grow.Lock()
	defer s.grow.Unlock()
	s.all.Store(nil)
}
