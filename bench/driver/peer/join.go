package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/lab/repeat"
	"rmq/results"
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

// join connects with the servers at addr and makes the topics.
func (d *Driver) join(
	ctx context.Context,
	s *Server,
	addr string,
	c results.Cell,
	topics []string,
) (client Client, err error) {
	err = s.again(ctx, joinTimeout, func() error {
		fresh, err := d.Connect(ctx, d.home, addr, c)
		if err != nil {
			return err
		}
		if err := fresh.MakeTopics(ctx, topics); err != nil {
			return errors.Join(fmt.Errorf("make topics: %w", err), fresh.Close())
		}
		client = fresh
		return nil
	})
	return client, err
}
