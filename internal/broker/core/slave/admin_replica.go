package slave

import (
	"context"
	"encoding/json"
	"net"
	"slices"
	"strings"
	"time"

	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/replica/control"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// changeWait bounds how long an operator's request waits for other nodes. Tools give up a little later.
const changeWait = 4 * time.Second

// notInMode rejects an operation that the configured replication mode lacks.
func (svc *Service) notInMode(what string) error {
	c := svc.Conf()
	return reject.Errorf(protocol.ResponseSystemError, "%s has replicationMode=%s, which offers no %s", c.NodeName(), c.Mode(), what)
}

// raftGroup returns the store as a group that elects its leader, or the refusal to answer with if it is not one.
func (svc *Service) raftGroup() (control.Group, error) {
	if g := svc.lead.Can.Group; g != nil {
		return g, nil
	}
	if svc.Conf().HasMembers() {
		return nil, svc.notInMode("change of leader or members")
	}
	return nil, reject.Errorf(protocol.ResponseSystemError,
		"%s is not in a raft group (enableDLegerCommitLog=false): a slave joins its master when it starts",
		svc.Conf().NodeName())
}

// transferLeader answers TRANSFER_LEADER.
func (svc *Service) transferLeader(_ *rpc.Exchange, h *codec.TransferLeaderHeader) error {
	ctx, cancel := context.WithTimeout(context.Background(), changeWait)
	defer cancel()
	if svc.lead.Mode().HasSlaves() && svc.lead.Can.Switcher != nil {
		return svc.switchOver(ctx, h.Peer)
	}
	g, err := svc.raftGroup()
	if err != nil {
		return err
	}
	if svc.drains(ctx, h.Peer) {
		return reject.Errorf(protocol.ResponseSystemError, "%s is stopping: choose another member", h.Peer)
	}
	return g.Transfer(ctx, h.Peer)
}

// drains reports whether a member is known to be stopping. The log hands over to a named member even if that declines.
func (svc *Service) drains(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, rpc.LeaderWait)
	defer cancel()
	for _, p := range svc.lead.Peers() {
		name, _, _ := strings.Cut(p.ID, "#") // the rest is its incarnation
		if (p.ID == id || name == id) && p.Client != "" {
			resp, err := svc.Peers.Call(ctx, p.Client, codec.NewRequest(codec.RequestGetHealth))
			var report health.Report
			return err == nil && json.Unmarshal(resp.Body, &report) == nil &&
				slices.ContainsFunc(report.Conditions, func(c health.Condition) bool { return c.Kind == health.NotServing })
		}
	}
	return false
}

// changeMember answers CHANGE_MEMBER.
func (svc *Service) changeMember(_ *rpc.Exchange, h *codec.ChangeMemberHeader) error {
	g, err := svc.raftGroup()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), changeWait)
	defer cancel()
	switch h.Action {
	case "add":
		if _, _, err := net.SplitHostPort(h.Addr); err != nil {
			return reject.Invalid("addr " + h.Addr + " is no host:port: name that of the peer's log, as in dLegerPeers")
		}
		return g.AddPeer(ctx, h.Peer, h.Addr)
	case "promote":
		return g.PromotePeer(ctx, h.Peer)
	case "remove":
		return g.RemovePeer(ctx, h.Peer)
	}
	return reject.Invalid("action " + h.Action + ": use add, promote or remove")
}

// mergeOffsets answers MERGE_CONSUMER_OFFSET. A slave uses it to return the offsets that groups committed there
// while this node was away.
func (svc *Service) mergeOffsets(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var body clients.MergeOffsetsBody
	if err := codec.DecodeBody(x.Req.Body, &body); err != nil {
		return err
	}
	if n := svc.clients.Offsets.Merge(body.Offsets); n > 0 {
		svc.Log.Info("consumer offsets that were committed at a slave are taken over",
			"peer", x.Conn.RemoteAddr(), "queues", n)
	}
	return nil
}
