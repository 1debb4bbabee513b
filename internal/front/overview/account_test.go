package overview

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/health"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Proves what the account makes of nodes that are silent, removed, of another release, forbidden, or have a wrong clock.
func TestAccount(t *testing.T) {
	node := func(addr string, changes ...func(*probe)) *probe {
		p := &probe{Node: health.Node{Broker: "a", Addr: addr, Role: "follower"}, internal: addr, listed: true, report: &health.Report{}}
		for _, change := range changes {
			change(p)
		}
		return p
	}
	leads := func(p *probe) {
		peers := []replication.Peer{{ID: "n1", Client: "y"}}
		p.status = replication.Status{Mode: replication.Raft, Role: replication.Leader, Peers: peers}
	}
	master := func(p *probe) { p.Role = "master" }
	old := func(p *probe) { p.report = nil }
	fails := func(err error) func(*probe) {
		return func(p *probe) {
			p.report = nil
			p.Role = ""
			p.err = err
		}
	}
	silent := fails(context.DeadlineExceeded)
	departed := func(p *probe) { p.listed = false }
	ahead := func(p *probe) { p.ahead = 4 * time.Second }
	far := func(p *probe) { p.margin = 3 * time.Second }

	for _, c := range []struct {
		name    string
		brokers []*probe
		want    string
	}{
		{"healthy", []*probe{node("x", leads), node("y")}, "ok"},
		{"dead member", []*probe{node("x", leads)}, "warning y:unreachable"},
		{"frozen member", []*probe{node("x", leads), node("y", silent)}, "warning y:unreachable"},
		{"removed member", []*probe{node("x", leads), node("y"), node("z", silent, departed)}, "ok"},
		{"dead leader", []*probe{node("x", silent, departed), node("y")}, "critical x:unreachable y:no-master"},
		{"earlier release", []*probe{node("x", leads, old), node("y")}, "unknown x:not-reported"},
		{"no right", []*probe{node("x", fails(&protocol.RemoteError{}))}, "warning x:report-rejected"},
		{"wrong clock", []*probe{node("x", leads, ahead), node("y")}, "warning x:clock-skew"},
		{"slow link", []*probe{node("x", leads, ahead, far), node("y")}, "ok"},
		{"two masters", []*probe{node("x", master), node("y", master, departed)}, "critical y:two-masters"},
		{"deposed leader", []*probe{node("x", leads), node("y", leads)}, "ok"},
		{"no broker", nil, "critical namesrv:no-routes"},
	} {
		unlisted := unlistedReplicas(c.brokers)
		for _, p := range unlisted {
			silent(p)
		}
		a := account([]*probe{node("namesrv")}, append(c.brokers, unlisted...))
		got := string(a.Status)
		for _, n := range a.Nodes {
			for _, found := range n.Conditions {
				got += fmt.Sprintf(" %s:%s", n.Addr, found.Kind)
			}
		}
		require.Equal(t, c.want, got, c.name)
	}
}

// Proves that the account advises a promotion only while no master responds.
func TestAdviceBesideMaster(t *testing.T) {
	report := &health.Report{Conditions: []health.Condition{health.MasterMissing.New("no contact")}}
	slave := &probe{Node: health.Node{Broker: "a", Addr: "x", Role: "slave"}, report: report}
	master := &probe{Node: health.Node{Broker: "a", Addr: "y", Role: "master"}, report: &health.Report{}}
	require.Contains(t, account(nil, []*probe{slave}).Nodes[0].Conditions[0].Action, "promote")
	require.NotContains(t, account(nil, []*probe{slave, master}).Nodes[0].Conditions[0].Action, "promote")
}
