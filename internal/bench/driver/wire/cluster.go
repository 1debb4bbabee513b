package wire

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/running"
	"rmq/internal/lab/wan"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/replica/status"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

// loaded is the cluster under load: child processes, or an external cluster, which rmqbench has not started.
type loaded struct {
	brokers  []string           // masters
	topology string             // a description for the results
	config   map[string]string  // as its first master reports it
	own      *cluster.Cluster   // nil for the null server and an external cluster
	more     []*cluster.Cluster // the further masters beside own
	external running.Cluster    // empty unless the cluster is external
	null     *cluster.Process   // the null server; else nil
	bucket   bucket             // of own
	pids     []int              // of the brokers of an external cluster on this machine
	stock    bool               // external, and not of our brokers
}

// SpecOf returns the cluster that a cell is measured on.
func SpecOf(c results.Cell, segmentBytes int64) cluster.Spec {
	fault := factor.FaultNamed(c.Fault())
	spec := cluster.Spec{
		Flush: c.Flush, Write: c.Write, Repl: c.Repl, SegmentBytes: segmentBytes,
		Network:  wan.Shape{RoundTrip: c.Duration(results.FactorLinkDelay), BytesPerS: c.Bytes(results.FactorLinkRate)},
		Machines: c.Fault() == results.FaultMachine,
		// Each of these would distort the other faults: a proxy accepts connections that a dead process refuses, and such
		// brokers look for new rules at each call to a file.
		Links: fault.Links, Disks: fault.Disks,
		// A master that still reaches its witness would continue alone, and nothing would fail over.
		NameServerLinks: fault.Links && c.Mode().TakesOver,
		// The load must go straight to the leader, also after a change of leader. With several masters the
		// connections stay where they are.
		Conf: []string{"writeForwardingEnable=" + strconv.FormatBool(c.Masters() > 1 && c.Mode().FailsOver())},
	}
	if retain := c.Bytes(results.FactorRetain); retain > 0 {
		spec.SegmentBytes = harness.RetainedSegment(retain)
		spec.Conf = append(spec.Conf, retaining(retain)...)
	}
	spec.Conf = append(spec.Conf, factor.Conf(c.Extra)...)
	return spec
}

// retaining returns the keys of a broker that keeps so many bytes on its disk.
func retaining(bytes int64) []string {
	return []string{
		"fileReservedSize=" + strconv.FormatInt(bytes, 10),
		// The defaults are for segments of 1 GiB. Metadata holds its segment until it is next written.
		"flushConsumerOffsetInterval=1000",
		"cleanResourceInterval=1000", "deleteFileBatchMax=1000", "deleteCommitLogFilesInterval=1",
	}
}

// startOwn starts brokers of ours in an empty directory.
func startOwn(ctx context.Context, d Driver, client *remoting.Client, c harness.Config) (*loaded, error) {
	spec := SpecOf(c.Cell, c.SegmentBytes)
	spec.Pages = d.Profile != ""
	bucket, err := d.startBucket(ctx, c, &spec)
	if err != nil {
		return nil, err
	}
	if c.Cell.Extra[results.FactorTier] != "" {
		spec.Conf = append(spec.Conf, factor.Conf(c.Cell.Extra)...) // they override those of the bucket too
	}
	own, err := d.startSet(ctx, c.Dir, spec)
	if err != nil {
		return nil, errors.Join(err, bucket.stop())
	}

	cl := &loaded{
		own:      own,
		bucket:   bucket,
		topology: fmt.Sprintf("namesrv, %d brokers", len(own.Nodes)),
	}
	if len(own.Nodes) == 1 {
		cl.topology = "namesrv, 1 broker"
	}
	if err = cl.startMore(ctx, d, c, spec); err == nil {
		_, err = cl.findLeaders(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, cl.stop())
	}
	cl.config = brokerConfig(ctx, client, cl.brokers[0])
	for key := range factor.Keys(c.Cell.Extra) {
		if _, has := cl.config[key]; !has && len(cl.config) > 0 && d.Broker != "" {
			return nil, errors.Join(fmt.Errorf("%s has no key %s: build it from this release", d.Broker, key), cl.stop())
		}
	}
	return cl, nil
}

// startNull starts the server that stores nothing.
func startNull(ctx context.Context, d Driver, c harness.Config) (_ *loaded, err error) {
	cl := &loaded{topology: "null server"}
	defer func() {
		if err != nil {
			err = errors.Join(err, cl.stop())
		}
	}()

	port, err := cluster.FreePorts(ctx, 1)
	if err != nil {
		return nil, err
	}
	addr := "127.0.0.1:" + strconv.Itoa(port)
	cl.brokers = []string{addr}
	cl.null, err = d.programs().Serve(ctx, c.Dir, addr, codec.RequestGetBrokerRuntimeInfo,
		"rmqbench", factor.NullServer, "--listen="+addr)
	return cl, err
}

// findCluster looks up the masters of a running cluster. name may be empty unless target has several.
func findCluster(ctx context.Context, client *remoting.Client, target, name string) (*loaded, error) {
	found, err := running.Find(ctx, client, target, name)
	if err != nil {
		return nil, err
	}

	cl := &loaded{external: found}
	versions := map[string]int{}
	for _, set := range found.Writable() {
		addr := set.BrokerAddrs[0]
		cl.brokers = append(cl.brokers, addr)
		if table, err := cluster.RuntimeInfo(ctx, client, addr); err == nil {
			versions[table["brokerVersionDesc"]]++
			// Only brokers of ours report logFlushTimes.
			cl.stock = cl.stock || table["logFlushTimes"] == ""
		}
		if pid := Listener(addr); pid != 0 && !slices.Contains(cl.pids, pid) {
			cl.pids = append(cl.pids, pid)
		}
	}
	if len(cl.brokers) == 0 {
		return nil, fmt.Errorf("--target=%s knows no master", target)
	}
	cl.topology = fmt.Sprintf("%d masters at %s, versions %v, cluster %s", len(cl.brokers), target, versions, found.Name)
	cl.config = brokerConfig(ctx, client, cl.brokers[0])
	return cl, nil
}

// brokerConfig returns the configuration that the broker at addr reports, or an empty map if the request fails.
func brokerConfig(ctx context.Context, client *remoting.Client, addr string) map[string]string {
	config, _ := running.Config(ctx, client, addr) // empty then
	return config
}

// count adds the usage of the null server or of an external cluster to c. For brokers of ours see [Count].
func (cl *loaded) count(c *harness.Counters) {
	for _, pid := range cl.pids {
		c.AddNode("process "+strconv.Itoa(pid), pid)
	}
	if s := cl.bucket.server; s != nil {
		// The bucket represents other machines, so it is neither the broker's cost nor a disturbance.
		var used harness.Counters
		used.AddProcess(s.PID())
		c.ClientNanos = used.CPUNanos
	}
	if cl.null != nil {
		c.AddProcess(cl.null.PID())
	}
}

// countTimeout bounds how long a snapshot waits for a broker.
const countTimeout = 2 * time.Second

// stop ends the children.
func (cl *loaded) stop() error {
	var errs []error
	for _, set := range cl.more {
		errs = append(errs, set.Stop())
	}
	if cl.own != nil {
		errs = append(errs, cl.own.Stop(), cl.bucket.stop())
	}
	if cl.null != nil {
		errs = append(errs, cl.null.Stop(openTimeout))
		cl.null = nil
	}
	return errors.Join(errs...)
}

// value returns *n, or 0 for nil.
func value(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}

// Count adds the usage of the processes of c on this machine to the counters, and the figures that its brokers report.
// Flushes, writes, stalls and lag are taken from the leader alone.
func Count(c *cluster.Cluster, client *remoting.Client, to *harness.Counters, leader string) {
	to.AddProcess(c.NameServerPID())
	ctx, cancel := context.WithTimeout(context.Background(), countTimeout)
	defer cancel()

	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		var own harness.Counters
		own.AddProcess(n.PID())
		to.AddNode(n.Addr, n.PID())

		table, err := cluster.RuntimeInfo(ctx, client, n.Addr)
		if err != nil {
			// The broker is busy. The series gets a gap.
			continue
		}
		number := func(key string) *int64 {
			v, err := strconv.ParseInt(table[key], 10, 64)
			if err != nil {
				return nil
			}
			return &v
		}

		prepared := number("logPreparedBytes")
		if prepared != nil {
			to.PreparedBytes += *prepared
		}
		st, hops, reported := status.ParseInfo(table)
		if v := number("logOrderViolations"); v != nil {
			// Each node answers for its own part of the promise, so the violations add up.
			to.EarlyAcks = new(*v + value(to.EarlyAcks))
		}
		if v := number("logReplayedBytes"); v != nil {
			to.ReplayedBytes = new(*v + value(to.ReplayedBytes))
		}
		if n.Addr == leader {
			to.LogEnd += value(number("commitLogMaxOffset"))
			to.Bucket = bucketOf(table)
			to.Flushes = number("logFlushTimes")
			to.Writes = number("logWriteTimes")
			if v := number("logUnpreparedSegments"); v != nil {
				to.Unprepared = *v
			}
			if v := number("logStalls"); v != nil {
				to.Stalls = *v
			}
		}

		if len(c.Nodes) == 1 || !reported {
			continue
		}
		if to.Replicas == nil {
			to.Replicas = &harness.Replicas{}
		}
		r := to.Replicas
		node := harness.ReplicaNode{ID: n.ID, LogBytes: st.Written, Flushes: number("logFlushTimes")}
		if own.DiskBytes != nil && prepared != nil {
			node.Written = *own.DiskBytes
			node.Prepared = *prepared
		}
		r.Nodes = append(r.Nodes, node)

		if n.Addr != leader {
			continue
		}
		addLeader(r, n.ID, table)
		hops.Each(func(name string, h status.Hop) {
			r.Hops = append(r.Hops, harness.ReplicaHop{
				Name:  name,
				Count: h.Count,
				Nanos: h.Nanos,
			})
		})
	}
}
