package slave

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/reject"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// A slave that has just started gets readyWait to become ready.
const (
	readyWait = 1500 * time.Millisecond
	readyPoll = 50 * time.Millisecond
)

// switchOver makes a slave the master. name is its id or its address for clients; "" is the best one.
func (svc *Service) switchOver(ctx context.Context, name string) error {
	st := svc.lead.LogRole()
	if !st.IsLeader() {
		return svc.lead.NotLeading()
	}
	if name == st.ID || name == st.LeaderAddr {
		return nil
	}
	id, err := svc.successor(ctx, svc.lead.Peers(), cmp.Or(name, svc.lead.Failover().Partner))
	if err != nil {
		return reject.Errorf(protocol.ResponseSystemError, "%s stays the master: %v", st.LeaderAddr, err)
	}
	if err := svc.lead.Can.Switcher.Transfer(ctx, id); err != nil {
		return reject.New(protocol.ResponseSystemError, err.Error())
	}
	return nil
}

// successor returns the id of the slave with that name, or else with the longest log, if it could serve clients.
func (svc *Service) successor(ctx context.Context, peers []replication.Peer, name string) (string, error) {
	peers = slices.DeleteFunc(peers, func(p replication.Peer) bool {
		named := name == "" || name == p.ID || name == p.Client
		return !named || p.Stock || p.Quiet < 0
	})
	switch {
	case len(peers) > 0:
	case name == "":
		return "", errors.New("no rmq slave is connected: start one")
	default:
		return "", fmt.Errorf("%.100q is not a connected slave: mqadmin getSyncStateSet lists them", name)
	}
	best := slices.MaxFunc(peers, func(a, b replication.Peer) int { return cmp.Compare(a.Written, b.Written) })

	began := time.Now()
	for {
		err := svc.couldLead(ctx, best.Client)
		if err == nil {
			return best.ID, nil
		}
		if time.Since(began) > readyWait || !run.Sleep(ctx, readyPoll, nil) {
			return "", fmt.Errorf("its slave %s is not ready: %w", best.Client, err)
		}
	}
}

// couldLead returns why the broker at addr would serve no clients as the master, or nil.
func (svc *Service) couldLead(ctx context.Context, addr string) error {
	resp, err := svc.Peers.Call(ctx, addr, codec.NewRequest(codec.RequestGetHealth))
	if err != nil {
		return fmt.Errorf("it does not respond: %w: check its process and its listenPort", err)
	}
	var report health.Report
	if err := cmp.Or(resp.Err(), json.Unmarshal(resp.Body, &report)); err != nil {
		return err
	}
	known, _ := svc.register.Registrar.Registered()
	for _, c := range report.Conditions {
		switch {
		case c.Kind == health.Unregistered && known == 0:
			// The name servers are down, and this node is no better off.
		case c.Kind == health.CannotTakeOver:
			// The log has the reasons too, and hands over to a slave that is not its partner yet.
		case c.Unready, c.Kind == health.BucketAbsent && svc.store.Tier != nil:
			return errors.New(c.String())
		}
	}
	return nil
}
