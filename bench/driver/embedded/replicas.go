package embedded

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	"rmq/engine"
	"rmq/internal/bench/harness"
	"rmq/internal/disk/sendtime"
	"rmq/internal/lab/repeat"
	"rmq/internal/replica/ha"
	"rmq/internal/replica/raftlog"
	"rmq/internal/replica/status"
	"rmq/internal/storeevents"
	"rmq/replication"
	"rmq/replication/modes"
)

// log is the part of a node that the driver uses.
type log interface {
	replication.Log
	SubmitVector(as []*engine.Append)
	Flush(ctx context.Context) error
	Stats() engine.Stats
	Options() engine.Options
	WaitPrepared(ctx context.Context) error
}

// copies are the nodes of one log in this process. Each has a directory of its own; they connect over loopback.
type copies struct {
	nodes []log
	lead  log // one of nodes; set by inSync
}

const (
	replicaTimeout = 60 * time.Second
	replicaPoll    = 2 * time.Millisecond
)

// openCopies opens the nodes of a mode below dir and returns when they are in sync.
func openCopies(ctx context.Context, repl, dir string, o engine.Options) (_ *copies, err error) {
	mode, err := replication.ParseMode(repl)
	if err != nil {
		return nil, err
	}
	c := &copies{}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.close())
		}
	}()

	if err := c.open(ctx, mode, modes.Named(repl).Nodes, dir, o); err != nil {
		return nil, err
	}

	for _, n := range c.nodes {
		if err := n.WaitPrepared(ctx); err != nil {
			return nil, fmt.Errorf("prepare segments: %w", err)
		}
	}
	return c, c.inSync(ctx)
}

// open opens a master and a slave, or nodes that elect a leader.
func (c *copies) open(ctx context.Context, mode replication.Mode, n int, dir string, o engine.Options) (err error) {
	peers := map[string]string{}
	var ls []net.Listener
	defer func() {
		for _, unused := range ls[len(c.nodes):] {
			err = errors.Join(err, unused.Close())
		}
	}()
	for i := range n {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		ls = append(ls, l)
		peers[modes.NodeID(i)] = l.Addr().String()
	}

	for i, l := range ls {
		id := modes.NodeID(i)
		o.Dir = filepath.Join(dir, id)
		var node log
		switch mode {
		case replication.Raft:
			// Any node may come to lead, so each keeps its events until they are asked for.
			times := sendtime.New()
			o.Times = times
			o.Events = storeevents.Listener(times.Event)
			node, err = raftlog.Open(ctx, raftlog.Options{
				Engine:   o,
				Group:    "bench",
				SelfID:   id,
				Peers:    peers,
				Listener: l,
			})
		case replication.Async, replication.Sync:
			master := ""
			if i > 0 {
				master = ls[0].Addr().String()
				// Only the master reports events, so the series shows what delays its acks.
				o.Events = engine.EventListener{}
				o.Times = nil
			}
			node, err = ha.Open(ctx, ha.Options{
				Engine:   o,
				Mode:     mode,
				Slave:    i > 0,
				ID:       id,
				Cluster:  "bench",
				Listener: l,
				Master:   master,
			})
		default:
			err = fmt.Errorf("BUG: --repl=%v has no replicas", mode)
		}
		if err != nil {
			return err
		}
		c.nodes = append(c.nodes, node)
	}
	return nil
}

// inSync waits until a node leads and the others are connected and in sync.
func (c *copies) inSync(ctx context.Context) error {
	return repeat.Until(ctx, replicaTimeout, replicaPoll, func() error {
		for _, n := range c.nodes {
			s := n.Status()
			if s.Role != replication.Leader {
				continue
			}
			c.lead = n
			have := 0
			for _, p := range s.Peers {
				if p.InSync && p.Quiet >= 0 {
					have++
				}
			}
			if want := len(c.nodes) - 1; have != want {
				return fmt.Errorf("%d of %d replicas are in sync: %+v", have, want, s.Peers)
			}
			return nil
		}
		return errors.New("no node leads")
	})
}

// caughtUp waits until every replica holds what the leader has written by now.
func (c *copies) caughtUp(ctx context.Context) error {
	end := c.lead.Status().Written
	return repeat.Until(ctx, replicaTimeout, replicaPoll, func() error {
		s := c.lead.Status()
		behind := slices.ContainsFunc(s.Peers, func(p replication.Peer) bool {
			return p.Written < end
		})
		if behind || len(s.Peers) != len(c.nodes)-1 {
			return fmt.Errorf("the replicas hold %+v of %d", s.Peers, end)
		}
		return nil
	})
}

// count returns the progress of the nodes. The bytes that this process writes cannot be split by node.
func (c *copies) count() *harness.Replicas {
	s := c.lead.Status()
	r := &harness.Replicas{Unflushed: max(0, s.Written-s.Durable)}
	for _, p := range s.Peers {
		r.LagBytes = max(r.LagBytes, p.LagBytes)
	}
	if t, ok := c.lead.(status.Timed); ok {
		t.Hops().Each(func(name string, h status.Hop) {
			r.Hops = append(r.Hops, harness.ReplicaHop{
				Name:  name,
				Count: h.Count,
				Nanos: h.Nanos,
			})
		})
	}
	for i, n := range c.nodes {
		r.Nodes = append(r.Nodes, harness.ReplicaNode{
			ID:       fmt.Sprintf("n%d", i),
			LogBytes: n.Stats().Written,
			Flushes:  new(n.Stats().Flushes),
		})
	}
	return r
}

// close ends the followers first, so that none of them campaigns.
func (c *copies) close() error {
	var errs []error
	for _, n := range c.nodes {
		if n != c.lead {
			errs = append(errs, n.Close())
		}
	}
	if c.lead != nil {
		errs = append(errs, c.lead.Close())
	}
	c.nodes = nil
	c.lead = nil
	return errors.Join(errs...)
}
