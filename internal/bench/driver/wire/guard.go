package wire

import (
	"context"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/running"
	"rmq/internal/measure/factor"
	"rmq/message"
)

// startGuard begins to watch the disks of an external cluster, unless its messages are disposable.
func (s *session) startGuard(ctx context.Context) {
	if s.cell.Cell.Extra[factor.Disposable] == "" {
		s.guard = running.NewGuard(ctx, s.client, s.cluster.external, len(s.cell.Topics)*s.cell.Cell.Queues)
		s.background.Go("guard", s.guard.Run)
	}
}

// guarded returns a sender that fails when the cluster has no room left.
func (s *session) guarded(n harness.Sender, err error) (harness.Sender, error) {
	if s.guard == nil || err != nil {
		return n, err
	}
	return guardedSender{n, s}, nil
}

type guardedSender struct {
	harness.Sender
	s *session
}

// Encode implements [harness.Sender]. Its error ends the load.
func (n guardedSender) Encode(op *harness.Op, m *message.Message) (int, error) {
	if err := n.s.guard.Take(n.s.ctx, recordBytes(m)); err != nil {
		return 0, err
	}
	return n.Sender.Encode(op, m)
}
