package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/bench"
	"rmq/internal/run"
	"rmq/results"
)

// restart kills all processes of a server, starts them again, and returns when they acknowledge a message.
func (d *Driver) restart(ctx context.Context, s *Server, c bench.Config) error {
	for _, p := range s.processes {
		p.Kill()
	}
	return c.Restart(ctx, func(ctx context.Context) error { return d.startAgain(ctx, s, c.Cell) })
}

// startAgain starts the killed processes of a server, and returns when they acknowledge a message. Like a service manager,
// it restarts a process that ends meanwhile: some end when another one is not ready yet.
func (d *Driver) startAgain(ctx context.Context, s *Server, c results.Cell) error {
	s.dark = true
	c.Extra = nil // the message goes to an ordinary topic
	return s.kept(ctx, startTimeout, func() error { return d.answers(ctx, s.Addr, c) })
}

// answerTimeout bounds one attempt to get an acknowledgement after a restart.
const answerTimeout = 10 * time.Second

// answers returns nil if the system acknowledges a message again.
func (d *Driver) answers(ctx context.Context, addr string, c results.Cell) error {
	const topic = "after"
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	// The probe goes to a topic of its own, so that it stays out of the messages that are read back.
	client, err := d.Connect(ctx, d.home, addr, c)
	if err != nil {
		return err
	}
	defer func() {
		_ = client.Close()
	}() // it only probed
	if err := client.MakeTopics(ctx, []string{topic}); err != nil {
		return err
	}
	p, err := client.Producer(ctx)
	if err != nil {
		return err
	}
	defer func() {
		_ = p.Close()
	}() // its only message was answered

	g := run.New(ctx, "after")
	answer := make(chan error, 1)
	m := NewMessage(g, func(err error) {
		answer <- err
	})
	m.Topic = topic
	m.Body = make([]byte, max(c.SizeBytes, 8))
	p.Send(m)
	select {
	case err = <-answer:
	case <-ctx.Done():
		err = fmt.Errorf("no acknowledgement within %v", answerTimeout)
	}
	m.Release()
	g.Cancel()
	return errors.Join(err, g.Wait())
}

// restart kills the server and gives the session a client of the new one.
func (s *session) restart(ctx context.Context) error {
	if err := errors.Join(s.closeProducers(), s.client.Close()); err != nil {
		return err
	}
	s.client = nil
	if err := s.driver.restart(ctx, s.server, s.cell); err != nil {
		return err
	}
	client, err := s.driver.Connect(ctx, s.driver.home, s.addr, s.cell.Cell)
	if err == nil {
		s.client = client
	}
	return err
}

// Verify implements [bench.Session].
func (h *held) Verify(ctx context.Context, a *bench.Auditor) error {
	if h.cell.Restart != nil {
		if err := h.driver.restart(ctx, h.server, h.cell); err != nil {
			return err
		}
	}
	return h.Session.Verify(ctx, a)
}
