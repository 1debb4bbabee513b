package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/base/run"
)

// restart kills all processes of the server if the cell asks for that, and starts them again. It leaves no client.
func (s *session) restart(ctx context.Context) error {
	if s.cell.Restart == nil {
		return nil
	}
	if err := errors.Join(s.closeProducers(), s.disconnect()); err != nil {
		return err
	}
	if err := s.server.killForRestart(); err != nil {
		return err
	}
	return s.cell.Restart(ctx, s.startAgain)
}

// killForRestart kills all processes, and restores their usual timeouts. A node may have to wait until its old session expires.
func (s *Server) killForRestart() error {
	for _, p := range s.processes {
		p.Kill()
	}
	for name, lines := range s.afterKill {
		if _, err := s.Write(name, lines...); err != nil {
			return err
		}
	}
	return nil
}

// startAgain starts the killed processes of the server, and returns when they acknowledge a message. Like a service manager,
// it restarts a process that ends meanwhile: some end when another one is not ready yet.
func (s *session) startAgain(ctx context.Context) error {
	s.server.dark = true
	return s.server.kept(ctx, startTimeout, func() error { return s.answers(ctx) })
}

// answerTimeout bounds one attempt to get an acknowledgement after a restart.
const answerTimeout = 10 * time.Second

// answers returns nil if the system acknowledges a message of a new client.
func (s *session) answers(ctx context.Context) error {
	const topic = "after"
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	// The probe goes to an ordinary topic of its own, so that it stays out of the messages that are read back.
	prober := &session{driver: s.driver, addr: s.addr, cell: s.cell}
	prober.cell.Topics = []string{topic}
	prober.cell.Cell.Extra = nil
	if err := prober.join(ctx); err != nil {
		return err
	}
	defer func() {
		_ = prober.disconnect()
	}() // it only probed
	p, err := prober.client.Producer(ctx)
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
	m.Body = make([]byte, max(s.cell.Cell.SizeBytes, 8))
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
