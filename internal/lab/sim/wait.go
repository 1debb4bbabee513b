package sim

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"rmq/internal/lab/cluster"
	"rmq/internal/wire/remoting"
	"rmq/replication"
)

func (c *Cluster) watch() cluster.Watch[Node] {
	return cluster.Watch[Node]{
		Mode:   c.Spec.Mode(),
		Name:   c.Spec.Name,
		Pause:  20 * time.Millisecond,
		Nodes:  c.Nodes,
		Addr:   (*Node).ClientAddr,
		Up:     (*Node).Running,
		Status: func(_ context.Context, n *Node) (replication.Status, bool) { return n.Status(), true },
	}
}

// Lead returns the node whose log leads in the newest epoch, or nil. Its broker may not have taken up that role yet.
func (c *Cluster) Lead(ignored ...*Node) *Node {
	leader, _ := c.watch().Lead(context.Background(), ignored...)
	return leader
}

// Leader returns the node that takes messages, waiting until one does.
func (c *Cluster) Leader(ctx context.Context, ignored ...*Node) (*Node, error) {
	w := c.watch()
	w.Up = (*Node).onDuty
	leader, _, err := w.Leader(ctx, ignored...)
	return leader, err
}

// onDuty reports whether the node takes messages, and has begun the other work of a leader.
func (n *Node) onDuty() bool {
	b := n.Broker()
	return b != nil && b.Leads() && b.IsMaster()
}

// CaughtUp is [cluster.Cluster.CaughtUp].
func (c *Cluster) CaughtUp(ctx context.Context) error { return c.watch().CaughtUp(ctx) }

// AwaitInSync is [cluster.Cluster.AwaitInSync]. It also waits until each running member of a group has its vote.
func (c *Cluster) AwaitInSync(ctx context.Context) (err error) {
	w := c.watch()
	if c.NameServer == nil || c.NameServer.Running() {
		w.NameServer = c.Spec.NameServer
	}
	if w.Client, err = c.connect(ctx); err != nil {
		return err
	}
	err = w.Await(ctx, "replicas in sync", func() (bool, string) {
		if why := c.straggler(); why != "" {
			return false, why
		}
		return w.InSync(ctx)
	})
	return errors.Join(err, w.Client.Close())
}

// straggler describes a running node that has not taken up its role, or returns "". The status of the leader is not
// enough for that: it may still count the previous process of a node.
func (c *Cluster) straggler() string {
	leader := c.Lead()
	if leader == nil || !leader.onDuty() {
		return "no node leads"
	}
	lead := leader.Status()
	for _, n := range c.Nodes {
		if n == leader || !n.Running() {
			continue
		}
		counts := slices.ContainsFunc(lead.Peers, func(p replication.Peer) bool {
			return p.Client == n.Addr && p.InSync && (p.Voter || !c.Spec.Mode().Consensus())
		})
		// A slave learns its master's address from a name server too, so only a frame shows that this process is attached.
		if s := n.Status(); !counts || s.Refilling || s.Quiet < 0 || n.Broker().LeaderAddr() != leader.Addr {
			return fmt.Sprintf("%s has %+v, and the leader %+v", n.ID, s, lead)
		}
	}
	return ""
}

// connect returns a client with the rights of a node.
func (c *Cluster) connect(ctx context.Context) (*remoting.Client, error) {
	var o remoting.ClientOptions
	if c.Net != nil {
		o.Dialer = c.Net.Host(ClientIP)
	}
	conf := c.Nodes[0].Conf
	if conf["tls.server.mode"] == "enforcing" {
		o.TLS = &tls.Config{InsecureSkipVerify: true} // the test has made the certificate
	}
	if text := conf["innerClientAuthenticationCredentials"]; text != "" {
		if err := json.Unmarshal([]byte(text), &o.Credentials); err != nil {
			return nil, err
		}
	}
	return remoting.NewClient(ctx, o)
}
