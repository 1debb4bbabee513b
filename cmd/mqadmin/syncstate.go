package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"rmq/internal/front/overview"
	"rmq/internal/server/witness"
	"rmq/replication"
)

// syncState describes the nodes of one broker name.
type syncState struct {
	Broker   string        `json:"brokerName"`
	Master   string        `json:"master"` // "": none
	Epoch    int64         `json:"epoch"`
	Failover string        `json:"failover"`
	Witness  string        `json:"witness,omitempty"`
	Replicas []syncReplica `json:"replicas"`
}

type syncReplica struct {
	Addr   string `json:"addr" col:"#Addr"`
	ID     int64  `json:"brokerId" col:"#BID"` // -1: not registered
	State  string `json:"state" col:"#State"`
	InSync bool   `json:"inSync" col:"#InSync"`
	Why    string `json:"why,omitempty"`
}

type syncStates []syncState

func (l syncStates) text(p *page) {
	for _, s := range l {
		inSync := slices.DeleteFunc(slices.Clone(s.Replicas), func(r syncReplica) bool { return !r.InSync })
		p.line("\n#brokerName\t%s", s.Broker)
		p.line("#MasterAddr\t%s", cmp.Or(s.Master, "none"))
		p.line("#MasterEpoch\t%d", s.Epoch)
		p.line("#SyncStateSetNums\t%d", len(inSync))
		p.line("#Failover\t%s", s.Failover)
		if s.Witness != "" {
			p.line("#Witness\t%s", s.Witness)
		}
		p.columns(s.Replicas)
		for _, r := range s.Replicas {
			if r.Why != "" {
				p.line("#Why\t%s: %s", r.Addr, r.Why)
			}
		}
	}
}

func getSyncStateSet(f *flags) action {
	name := f.text("broker-name", "b", "", "only brokers of this `name`")
	cluster := f.text("cluster-name", "c", "", "only this `cluster`")
	interval := f.number("interval", "i", 0, "repeat at this interval in `seconds`")
	f.ignored("controller-address", "a", noController)
	return func(ctx context.Context, t *tool) (any, error) {
		return every(ctx, t, *interval, func() (any, error) {
			nodes, err := nodesNamed(ctx, t, *cluster, *name)
			if err != nil {
				return nil, err
			}
			// A node that does not respond stays in the list.
			reports, _ := gather(nodes, func(n overview.Node) (nodeReport, error) {
				info, err := t.admin.RuntimeInfo(ctx, n.Addr)
				return nodeReport{n, info, err}, nil
			})
			var out syncStates
			for i, r := range reports {
				if r.err != nil {
					err = errors.Join(err, fmt.Errorf("broker %s: %w", r.Addr, r.err))
				}
				if i == 0 || r.Name != reports[i-1].Name {
					named := slices.DeleteFunc(slices.Clone(reports), func(o nodeReport) bool { return o.Name != r.Name })
					out = append(out, syncStateOf(named))
				}
			}
			return out, err
		})
	}
}

// nodeReport is the runtime information of a node.
type nodeReport struct {
	overview.Node
	info map[string]string
	err  error
}

// syncStateOf combines the reports of the nodes of one name. The newest master decides which are in sync.
func syncStateOf(reports []nodeReport) syncState {
	s := syncState{Broker: reports[0].Name, Failover: "no master"}
	var master replication.Status
	var pair witness.State
	var ids []string // of s.Replicas
	for _, r := range reports {
		_, role, st := overview.Role(r.Node, r.info)
		state := witness.StateOf(r.info)
		if r.err != nil {
			role = "unreachable"
		}
		if leads := role == "master" || st.Role == replication.Leader; leads && st.Epoch >= s.Epoch {
			master, pair = st, state
			s.Master = r.Addr
			s.Epoch = st.Epoch
			s.Failover = describeFailover(st.Mode, state)
			s.Witness = state.Witness
		}
		ids = append(ids, st.ID)
		s.Replicas = append(s.Replicas, syncReplica{Addr: r.Addr, ID: r.ID, State: cmp.Or(state.Phase, role), Why: st.Why})
	}
	for i := range s.Replicas {
		s.Replicas[i].InSync = s.Replicas[i].Addr == s.Master
	}

	for _, p := range master.Peers {
		addr := cmp.Or(p.Client, p.Addr)
		i := max(slices.Index(ids, p.ID), slices.IndexFunc(s.Replicas, func(r syncReplica) bool { return r.Addr == addr }))
		if i < 0 {
			i = len(s.Replicas)
			s.Replicas = append(s.Replicas, syncReplica{Addr: addr, ID: -1, State: "unregistered"})
		}
		// A spare does not count, however well it keeps up.
		if p.InSync && (pair.Phase == "" || pair.Partner == p.ID) {
			s.Replicas[i].InSync = true
		}
	}
	return s
}

// describeFailover reports whether another node would replace a master in this state.
func describeFailover(mode replication.Mode, st witness.State) string {
	switch {
	case !mode.Properties().FailsOver():
		return "off"
	case st.Phase == "":
		return mode.String()
	case st.Phase == witness.Alone:
		return "no partner: the master is alone, with one copy"
	case st.Witness == "":
		return "no witness"
	case st.SharedHost:
		return "ready, but the witness shares a host with a node"
	}
	return "ready"
}
