// Package null is the driver that stores nothing: its messages complete from another goroutine as
// soon as it gets to them. A run against it measures the cost of the harness itself.
package null

import (
	"context"
	"errors"
	"sync"

	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/message"
)

// Driver implements [harness.Driver].
type Driver struct{}

// Name is "null".
func (Driver) Name() string { return "null" }

// Open starts the goroutine that completes messages.
func (Driver) Open(ctx context.Context, c harness.Config) (harness.Session, error) {
	group := run.New(context.WithoutCancel(ctx), "null")
	s := &session{group: group}
	s.cond.L = &s.mu
	s.group.Go("completer", s.complete)
	return s, nil
}

var errClosed = errors.New("driver is closed")

// session completes the messages of its senders on one goroutine, the completer. It implements [harness.Session].
type session struct {
	group *run.Group

	mu     sync.Mutex // guards what follows
	cond   sync.Cond  // something is pending, or closed
	queue  []*harness.Op
	spare  []*harness.Op // the last batch, reused as the next queue
	idle   bool          // the completer waits on cond
	closed bool
	bytes  int64
}

// complete is the completer. It returns when the session is closed and the queue is empty.
func (s *session) complete(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		for len(s.queue) == 0 && !s.closed {
			s.idle = true
			s.cond.Wait()
		}
		s.idle = false
		if len(s.queue) == 0 {
			return nil
		}

		batch := s.queue
		s.queue = s.spare[:0]
		s.spare = nil
		s.mu.Unlock()
		for _, o := range batch {
			o.Complete()
		}
		s.mu.Lock()
		s.spare = batch
	}
}

// sender implements [harness.Sender].
type sender struct {
	s     *session
	bytes int64 // encoded since the last Send
}

func (s *session) Abilities() harness.SessionAbilities {
	return harness.SessionAbilities{Neighbour: s.Sender}
}

func (s *session) Sender([]*harness.Op) (harness.Sender, error) {
	return &sender{s: s}, nil
}

// Encode implements [harness.Sender]. It looks at the message and keeps nothing.
func (n *sender) Encode(_ *harness.Op, m *message.Message) (int, error) {
	size := message.MinRecordBytes + len(m.Body) + len(m.Topic) + len(m.Properties)
	n.bytes += int64(size)
	return size, nil
}

// Send implements [harness.Sender].
func (n *sender) Send(ops []*harness.Op) {
	s := n.s
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		for _, o := range ops {
			o.Err = errClosed
			o.Complete()
		}
		return
	}

	s.queue = append(s.queue, ops...)
	s.bytes += n.bytes
	n.bytes = 0
	wake := s.idle
	s.idle = false
	s.mu.Unlock()
	if wake {
		s.cond.Signal()
	}
}

func (s *session) Counters() harness.Counters {
	s.mu.Lock()
	defer s.mu.Unlock()
	return harness.Counters{LogBytes: s.bytes}
}

func (s *session) Config() map[string]string { return nil }

func (s *session) Sync(context.Context) error { return nil }

func (s *session) Verify(context.Context, *harness.Auditor) error {
	return harness.ErrNothingStored
}

func (s *session) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cond.Broadcast()
	return s.group.Wait()
}
