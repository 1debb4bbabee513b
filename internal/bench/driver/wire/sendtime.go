package wire

import (
	"context"
	"errors"

	"rmq/internal/disk/sendtime"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// mayTime reports whether the brokers can be ones that time their sends. Other systems are spared the requests.
func (s *session) mayTime() bool {
	return s.stored && !s.cluster.stock
}

// watchedNode is a broker whose events are fetched.
type watchedNode struct {
	name, addr string
	seen       sendtime.Cursor
	way        sendtime.Way // from it to here
	rejects    bool
}

// watchNodes lists all brokers, masters or not.
func (s *session) watchNodes() (nodes []*watchedNode) {
	for name, n := range s.ownNodes() {
		nodes = append(nodes, &watchedNode{name: name, addr: n.Addr})
	}
	for _, addr := range s.cluster.external.Nodes() {
		nodes = append(nodes, &watchedNode{name: addr, addr: addr})
	}
	return nodes
}

// events implements [harness.SessionAbilities].Events. A node that does not respond in time is asked again with the next call.
func (s *session) events(ctx context.Context) map[string]sendtime.Report {
	if !s.mayTime() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	if s.watched == nil {
		s.watched = s.watchNodes()
	}

	fetched := make([]*sendtime.Report, len(s.watched))
	_ = repeat.Each(ctx, "wire/events", len(fetched), len(fetched), func(ctx context.Context, i int) error {
		fetched[i] = s.watched[i].fetch(ctx, s.client)
		return nil
	}) // none fails

	reports := map[string]sendtime.Report{}
	for i, report := range fetched {
		if report != nil {
			reports[s.watched[i].name] = *report
		}
	}
	return reports
}

// fetch returns the new events of the node with their times on the clock of this process, or nil.
func (n *watchedNode) fetch(ctx context.Context, client *remoting.Client) *sendtime.Report {
	if n.rejects {
		return nil
	}
	var report sendtime.Report
	req := codec.RequestWith(codec.RequestGetSendEvents, n.seen)
	if err := cluster.Ask(ctx, client, n.addr, req, &report); err != nil {
		remote, ok := errors.AsType[*protocol.RemoteError](err)
		n.rejects = ok && remote.Code != protocol.ResponseSystemBusy
		return nil
	}
	n.seen = report.Next

	now := sendtime.Now()
	offset := now - n.way.Waited(report.Now, now) - report.Now
	for i := range report.Events {
		report.Events[i].End += offset
	}
	return &report
}
