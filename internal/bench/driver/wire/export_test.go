package wire

import (
	"context"
	"sync/atomic"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// HandOver makes another member lead the group of a session.
func HandOver(ctx context.Context, s harness.Session) error {
	c := s.(*session).cluster.own
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	return cluster.Ask(ctx, s.(*session).client, leader.Addr, codec.NewRequest(codec.RequestTransferLeader), nil)
}

// KillLeader ends the process of the member that leads the group of a session, as a crash does.
func KillLeader(ctx context.Context, s harness.Session) error {
	leader, err := s.(*session).cluster.own.Leader(ctx)
	if err == nil {
		leader.Kill()
	}
	return err
}

// Followers returns the process ids of the brokers of a session that take no sends.
func Followers(of harness.Session) (pids []int) {
	s := of.(*session)
	for _, n := range s.ownNodes() {
		if n.Addr != s.broker(0) {
			pids = append(pids, n.PID())
		}
	}
	return pids
}

// MakeTopics makes the topics of a session, which are there already.
func MakeTopics(ctx context.Context, s harness.Session) error { return s.(*session).makeTopics(ctx) }

// Process is what a process has used so far.
func Process(pid int) (c harness.Counters) {
	c.AddProcess(pid)
	return c
}

// PromiseOf reads the configuration of a master.
func PromiseOf(config map[string]string, slaves bool) Promise { return promiseOf(config, slaves) }

// GroupsCaughtUp says what keeps a run from its end whose consumer groups have got so many messages of n.
func GroupsCaughtUp(ctx context.Context, n int64, got ...int64) error {
	t := &tail{s: &session{}, consumed: make([]atomic.Int64, len(got))}
	for i, have := range got {
		t.consumed[i].Store(have)
	}
	return t.caughtUp(ctx, n)
}

// Lag returns the messages of a session's first topic that a consumer group has not acknowledged.
func Lag(ctx context.Context, of harness.Session, group string) (lag int64, err error) {
	s := of.(*session)
	req := codec.NewRequest(codec.RequestGetConsumeStats)
	codec.EncodeExt(req, codec.GetConsumeStatsHeader{ConsumerGroup: group, Topic: s.cell.Topics[0]})
	var stats protocol.ConsumeStats
	err = cluster.Ask(ctx, s.client, s.cluster.brokers[0], req, &stats)
	for _, q := range stats.OffsetTable {
		lag += q.BrokerOffset - q.ConsumerOffset
	}
	return lag, err
}

// SendTo returns a send request.
var SendTo = sendTo
