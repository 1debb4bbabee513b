package client

import (
	"bytes"
	"context"
	"runtime"
	"sync"

	"rmq/internal/base/run"
)

// crews tracks the goroutines on which a client runs the application's code: callbacks, handlers and transaction checks. That
// code may call the client, which must then not wait for the caller itself. Safe for concurrent use.
type crews struct {
	mu      sync.Mutex
	changed sync.Cond
	members map[string]*crew // by goroutine id
}

// crew is a [run.Group] whose goroutines may call its Wait.
type crew struct {
	*run.Group
	all       *crews
	callsBack bool // it runs the callbacks of a producer

	// Guarded by all.mu.
	running int
	waiting int // of those, in the Wait of any crew
}

func (s *crews) init() {
	s.changed.L = &s.mu
	s.members = map[string]*crew{}
}

func (s *crews) newCrew(name string) *crew {
	return &crew{Group: run.New(context.Background(), name), all: s}
}

// current returns the crew of the calling goroutine, or nil. It takes microseconds.
func (s *crews) current() *crew {
	id := goroutineID()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.members[id]
}

// goroutineID identifies the caller. A [SendCallback] has no context that could do so.
func goroutineID() string {
	var b [40]byte
	id, _, _ := bytes.Cut(b[:runtime.Stack(b[:], false)], []byte(" ["))
	return string(id)
}

// Go starts a member, unless the crew has been cancelled.
func (c *crew) Go(name string, f func(context.Context) error) {
	s := c.all
	s.mu.Lock()
	defer s.mu.Unlock()
	started := c.TryGo(name, func(ctx context.Context) error {
		id := goroutineID()
		s.mu.Lock()
		s.members[id] = c
		s.mu.Unlock()
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.members, id)
			c.running--
			s.changed.Broadcast()
		}()
		return f(ctx)
	})
	if started {
		c.running++
	}
}

// Wait waits for all members. A member of any crew does not wait for those that are in a Wait themselves, because they may
// be waiting for it.
func (c *crew) Wait() error {
	s := c.all
	own := s.current()
	if own == nil {
		return c.Group.Wait()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	own.waiting++
	s.changed.Broadcast()
	for c.running > c.waiting {
		s.changed.Wait()
	}
	own.waiting--
	return nil
}
