package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/lab/repeat"
)

// again calls try until it succeeds: a new server may report that it is ready before it listens, and a group elects
// first, also after it was frozen. again fails after patience, and at once when a process has ended. An external
// cluster, for which s is nil, gets one try.
func (s *Server) again(ctx context.Context, patience time.Duration, try func() error) error {
	if s == nil || len(s.processes) == 0 {
		return try()
	}
	return repeat.Until(ctx, patience, 100*time.Millisecond, func() error {
		err := try()
		if gone := ended(s.processes); err != nil && gone != nil {
			return repeat.Final(gone)
		}
		return err
	})
}

// connect gives the session a client, unless it has one.
func (s *session) connect(ctx context.Context) error {
	if s.client != nil {
		return nil
	}
	client, err := s.driver.Connect(ctx, s.driver.home, s.addr, s.cell.Cell)
	if err == nil {
		s.client = client
	}
	return err
}

// disconnect closes the client, if there is one.
func (s *session) disconnect() (err error) {
	if s.client != nil {
		err = s.client.Close()
		s.client = nil
	}
	return err
}

// join connects with the servers and makes the topics.
func (s *session) join(ctx context.Context) error {
	if err := s.connect(ctx); err != nil {
		return err
	}
	if err := s.client.MakeTopics(ctx, s.cell.Topics); err != nil {
		return errors.Join(fmt.Errorf("make topics: %w", err), s.disconnect())
	}
	return nil
}
