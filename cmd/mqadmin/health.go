package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmq/internal/front/overview"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// healthAccount is the result of mqadmin health.
type healthAccount struct{ *health.Cluster }

func (a healthAccount) text(p *page) {
	table := [][]string{{"#Node", "#Addr", "#Role", "#Status"}}
	for _, n := range a.Nodes {
		table = append(table, []string{nodeName(&n), cmp.Or(n.Addr, "-"), cmp.Or(n.Role, "-"), string(n.Status)})
	}
	p.grid(table)

	for _, n := range a.Nodes {
		for _, c := range n.Conditions {
			p.line("")
			p.line("%s: %s at %s", c.Severity, c.Kind, strings.TrimSpace(nodeName(&n)+" "+n.Addr))
			p.line("  what:   %s", c.What)
			if !c.Since.IsZero() {
				p.line("  since:  %s", c.Since.Local().Format(time.DateTime))
			}
			p.line("  effect: %s", c.Effect)
			p.line("  action: %s", cmp.Or(c.Action, "wait"))
		}
	}
}

// nodeName returns a name like broker-a/n1. The replica id of a master or slave already has the broker's name.
func nodeName(n *health.Node) string {
	if n.Replica == "" || strings.HasPrefix(n.Replica, n.Broker+":") || strings.HasPrefix(n.Replica, n.Broker+"@") {
		return cmp.Or(n.Broker, "namesrv")
	}
	return n.Broker + "/" + n.Replica
}

func clusterHealth(f *flags) action {
	cluster := f.text("clusterName", "c", "", "check only the brokers of this `cluster`")
	forget := f.text("forget", "", "", "first forget this decommissioned `broker`, given by name or address")
	return func(ctx context.Context, t *tool) (any, error) {
		if *forget != "" {
			if err := forgetBroker(ctx, t, *forget); err != nil {
				return nil, err
			}
		}
		a := healthAccount{overview.Health(ctx, t.admin, *cluster)}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx) // the nodes are not at fault
		}
		if a.Status == health.Warning || a.Status == health.Critical {
			return a, fmt.Errorf("the cluster is not healthy: %s", a.Status)
		}
		return a, nil
	}
}

// forgetRequest is a FORGET_BROKER for the node at addr.
type forgetRequest struct{ addr, broker string }

// forgetRequests returns one for each name server, each master that misses a slave, and each node that waits for its name.
func forgetRequests(nodes []health.Node, which string) (all []forgetRequest) {
	// A master does not have the external address of its slave.
	slave := which
	for _, n := range nodes {
		if n.Addr == which && !n.Responds {
			slave = cmp.Or(n.Replica, which)
		}
	}
	missesReplica := func(c health.Condition) bool { return c.Kind == health.ReplicaMissing }
	waitsForName := func(c health.Condition) bool { return c.Kind == health.NameConflict }
	for _, n := range nodes {
		if n.Role == health.NameServer || slices.ContainsFunc(n.Conditions, waitsForName) {
			all = append(all, forgetRequest{n.Addr, which})
		} else if slices.ContainsFunc(n.Conditions, missesReplica) {
			all = append(all, forgetRequest{n.Addr, slave})
		}
	}
	return all
}

// forgetBroker makes all nodes stop expecting a departed broker.
func forgetBroker(ctx context.Context, t *tool, which string) error {
	requests := forgetRequests(overview.Health(ctx, t.admin, "").Nodes, which)
	var found atomic.Bool
	err := overview.Each(ctx, len(requests), func(ctx context.Context, i int) error {
		r := requests[i]
		resp, err := codec.Invoke(ctx, t.admin, r.addr, codec.RequestForgetBroker, &health.ForgetHeader{Broker: r.broker}, nil)
		if err != nil {
			return err
		}
		switch protocol.ResponseCode(resp.Code) {
		case protocol.ResponseQueryNotFound, protocol.ResponseRequestCodeNotSupported:
			return nil
		}
		found.Store(true)
		return resp.Err()
	})
	if err == nil && !found.Load() {
		return fmt.Errorf("no name server or master misses a broker %q: stop it first, "+
			"and use the name or address that mqadmin health shows; for a raft member, use mqadmin raftPeer remove", which)
	}
	return err
}
