package wire

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
)

// sets returns each master that the driver has started, with its replicas. The first has the name server.
func (cl *loaded) sets() []*cluster.Cluster {
	if cl.own == nil {
		return nil
	}
	return append([]*cluster.Cluster{cl.own}, cl.more...)
}

// eachSet calls f with the sets until it fails.
func (cl *loaded) eachSet(ctx context.Context, f func(*cluster.Cluster, context.Context) error) error {
	for _, set := range cl.sets() {
		if err := f(set, ctx); err != nil {
			return err
		}
	}
	return nil
}

// masterName returns the brokerName of the i-th master.
func (cl *loaded) masterName(i int) string {
	if cl.own == nil {
		return cl.external.Writable()[i].BrokerName
	}
	return fmt.Sprintf("broker-%c", 'a'+i)
}

// rotation spreads the requests of a sender evenly over the masters. It steps by the golden ratio: a plain round robin
// would fall into step with those over lanes, topics and queues, and tie each of them to one master.
type rotation struct {
	masters int
	at      uint32 // a fraction of a full turn
}

// next returns the index of the master for the next request.
func (r *rotation) next() int {
	const golden = 0x9E3779B9
	r.at += golden
	return int(uint64(r.at) * uint64(r.masters) >> 32)
}

// startSet starts one master with its replicas.
func (d Driver) startSet(ctx context.Context, dir string, spec cluster.Spec) (*cluster.Cluster, error) {
	if d.GRPC != nil {
		port, err := cluster.FreePorts(ctx, 1)
		if err != nil {
			return nil, err
		}
		spec.Conf = append(slices.Clip(spec.Conf), "grpcServerPort="+strconv.Itoa(port))
	}
	return Start(ctx, d, dir, spec)
}

// startMore starts the masters after the first.
func (cl *loaded) startMore(ctx context.Context, d Driver, c harness.Config, spec cluster.Spec) error {
	spec.Beside = cl.own
	for i := 1; i < c.Cell.Masters(); i++ {
		spec.Name = cl.masterName(i)
		set, err := d.startSet(ctx, filepath.Join(c.Dir, spec.Name), spec)
		if err != nil {
			return err
		}
		cl.more = append(cl.more, set)
		cl.topology = fmt.Sprintf("namesrv, %d masters, %d brokers", i+1, (i+1)*len(set.Nodes))
	}
	return nil
}

// findLeaders returns the leader of each set, once its queues have its whole log, and directs the requests to them.
func (cl *loaded) findLeaders(ctx context.Context) (leaders []*cluster.Node, _ error) {
	var addrs []string
	for _, set := range cl.sets() {
		leader, err := set.Leader(ctx)
		if err == nil {
			err = set.Dispatched(ctx, leader)
		}
		if err != nil {
			return nil, err
		}
		leaders = append(leaders, leader)
		addrs = append(addrs, leader.Addr)
	}
	cl.brokers = addrs
	return leaders, nil
}

// countMore adds the further masters to the counters of the first. The result describes one set that has the sum of
// the logs: node i represents node i of every set.
func (s *session) countMore(sum *harness.Counters) {
	for i, set := range s.cluster.more {
		before := *sum
		sum.Flushes, sum.Writes = nil, nil
		sum.Stalls, sum.Unprepared = 0, 0
		sum.Replicas = nil
		Count(set, s.client, sum, s.cluster.brokers[1+i])
		sum.Flushes = plus(before.Flushes, sum.Flushes)
		sum.Writes = plus(before.Writes, sum.Writes)
		sum.Stalls += before.Stalls
		sum.Unprepared += before.Unprepared
		sum.Replicas = plusReplicas(before.Replicas, sum.Replicas)
	}
}

// plus returns nil unless both were counted.
func plus(a, b *int64) *int64 {
	if a == nil || b == nil {
		return nil
	}
	return new(*a + *b)
}

// plusReplicas adds b to a. It returns nil if a node has not responded.
func plusReplicas(a, b *harness.Replicas) *harness.Replicas {
	sameID := func(x, y harness.ReplicaNode) bool { return x.ID == y.ID }
	if a == nil || b == nil || !slices.EqualFunc(a.Nodes, b.Nodes, sameID) || len(a.Hops) != len(b.Hops) {
		return nil
	}
	a.LagBytes += b.LagBytes
	a.Unflushed += b.Unflushed
	for i, hop := range b.Hops {
		a.Hops[i].Count += hop.Count
		a.Hops[i].Nanos += hop.Nanos
	}
	for i, other := range b.Nodes {
		n := &a.Nodes[i]
		n.LogBytes += other.LogBytes
		n.Written += other.Written
		n.Prepared += other.Prepared
		n.Flushes = plus(n.Flushes, other.Flushes)
	}
	return a
}
