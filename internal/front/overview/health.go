package overview

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"rmq/client"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// healthRounds is the number of rounds of requests in [Health]: to name servers, to the brokers that they list, and
// to the replicas that only those brokers list.
const healthRounds = 3

// healthPatience is the longest wait for a node.
const healthPatience = 3 * time.Second

// probe is a node that should exist, with its responses.
type probe struct {
	health.Node
	id       int64     // at the name servers
	internal string    // the address by which other brokers name it
	listed   bool      // a name server has it in its routes
	departed time.Time // when a name server lost it; zero if none did

	err    error
	report *health.Report // nil if it has sent none
	status replication.Status
	routes protocol.ClusterInfo // of a name server

	ahead  time.Duration // its clock against that of this host
	margin time.Duration // the error of ahead
}

// Health returns the conditions of the name servers and of the brokers of one cluster, or with "" of all. It does not
// fail: a node that should exist and does not respond has a condition for that. A node gets a third of the time that
// ctx has left, and at most 3 s.
func Health(ctx context.Context, a *client.Admin, cluster string) *health.Cluster {
	patience := healthPatience
	if end, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(end)/healthRounds)
	}
	round := func(all []*probe, ask func(*probe, context.Context, *client.Admin) error) {
		_ = Each(ctx, len(all), func(ctx context.Context, i int) error { // each probe has its error
			ctx, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			all[i].err = ask(all[i], ctx, a)
			return nil
		})
	}

	var servers []*probe
	for _, addr := range a.NameServers() {
		servers = append(servers, &probe{Node: health.Node{Addr: addr, Role: health.NameServer}})
	}
	round(servers, (*probe).askNameServer)
	brokers := brokersAt(servers, cluster)
	round(brokers, (*probe).askBroker)
	replicas := unlistedReplicas(brokers)
	round(replicas, (*probe).askBroker)
	return account(servers, append(brokers, replicas...))
}

func (p *probe) askNameServer(ctx context.Context, a *client.Admin) error {
	h := &struct {
		InternalAddrs bool `ext:"internalAddrs"`
	}{true}
	if err := Ask(ctx, a, p.Addr, codec.RequestGetBrokerClusterInfo, h, nil, &p.routes); err != nil {
		return err
	}
	return p.askReport(ctx, a)
}

func (p *probe) askBroker(ctx context.Context, a *client.Admin) error {
	if p.Addr == "" {
		return errors.New("its leader has had no contact with it")
	}
	var info codec.KVTable
	h := &codec.RuntimeInfoHeader{ReplicationOnly: true}
	if err := Ask(ctx, a, p.Addr, codec.RequestGetBrokerRuntimeInfo, h, nil, &info); err != nil {
		return err
	}
	_, p.Role, p.status = Role(Node{ID: p.id}, info.Table)
	p.Replica = p.status.ID
	return p.askReport(ctx, a)
}

// askReport leaves the report nil if the node does not support the request.
func (p *probe) askReport(ctx context.Context, a *client.Admin) error {
	sent := time.Now()
	resp, err := codec.Invoke(ctx, a, p.Addr, codec.RequestGetHealth, nil, nil)
	if err != nil || protocol.ResponseCode(resp.Code) == protocol.ResponseRequestCodeNotSupported {
		return err
	}
	if err := resp.Err(); err != nil {
		return err
	}
	var report health.Report
	if err := json.Unmarshal(resp.Body, &report); err != nil {
		return err
	}
	p.report = &report
	p.margin = time.Since(sent) / 2
	p.ahead = report.Time.Sub(sent.Add(p.margin))
	return nil
}

// brokersAt returns the brokers that any of the name servers lists or has lost.
func brokersAt(servers []*probe, cluster string) (all []*probe) {
	seen := map[string]bool{}
	add := func(p *probe) {
		if !seen[p.Addr] && (cluster == "" || p.Cluster == cluster) {
			all = append(all, p)
		}
		seen[p.Addr] = true
	}
	for _, s := range servers {
		for name, b := range s.routes.BrokerAddrTable {
			for id, addr := range b.BrokerAddrs {
				n := health.Node{Cluster: b.Cluster, Broker: name, Addr: addr}
				add(&probe{Node: n, id: id, internal: cmp.Or(b.InternalAddrs[id], addr), listed: true})
			}
		}
	}
	for _, s := range servers {
		if s.report == nil {
			continue
		}
		for _, d := range slices.Concat(s.report.Contenders, s.report.Departed) {
			n := health.Node{Cluster: d.Cluster, Broker: d.Broker, Addr: cmp.Or(d.External, d.Addr)}
			add(&probe{Node: n, id: d.ID, internal: d.Addr, departed: d.Since})
		}
	}
	return all
}

// replicas returns the other nodes with the log of p, as far as p has them.
func (p *probe) replicas() []replication.Peer {
	if p.status.Role == replication.Follower && p.status.Client != "" {
		return []replication.Peer{{ID: p.status.Leader, Client: p.status.Client}}
	}
	// The master has no client address of an Apache slave, so it cannot be matched with a registration.
	return slices.DeleteFunc(slices.Clone(p.status.Peers), func(r replication.Peer) bool { return r.Stock })
}

func (p *probe) is(r replication.Peer) bool {
	return r.Client != "" && p.internal == r.Client || r.ID != "" && p.Replica == r.ID
}

// unlistedReplicas returns the replicas of brokers that are not among them. It gives the others their replica ids.
func unlistedReplicas(brokers []*probe) []*probe {
	all := slices.Clone(brokers)
	for _, b := range brokers {
		for _, r := range b.replicas() {
			i := slices.IndexFunc(all, func(p *probe) bool { return p.Broker == b.Broker && p.is(r) })
			if i >= 0 {
				all[i].Replica = cmp.Or(all[i].Replica, r.ID)
				continue
			}
			n := health.Node{Cluster: b.Cluster, Broker: b.Broker, Replica: r.ID, Addr: r.Client}
			all = append(all, &probe{Node: n, internal: r.Client})
		}
	}
	return all[len(brokers):]
}
