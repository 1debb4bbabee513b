package running

import (
	"context"
	"fmt"
	"math"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
	"rmq/internal/wire/remoting"
)

const (
	readEvery   = 500 * time.Millisecond
	readTimeout = time.Second
	// One reading grants only this part of the room, because other load hosts and applications use the same room.
	grantShare = 16
	// For the same reason, bytes in flight count so many times.
	inFlightWeight = 4
	// recordSlack covers the properties that a broker adds to a message beyond the sender's estimate.
	recordSlack = 4096

	unlimited = math.MaxInt64 / 2

	stopBegins = "stopped to protect the target's other topics: "
	stopEnds   = "free some space there, or write less"
)

// Guard stops a load before any broker of a cluster deletes messages early or rejects sends.
//
// Each reading of the brokers grants a number of bytes, and a sender that has used them up waits for the next reading.
// So no throughput can outrun the readings. Safe for concurrent use; Take and Done do nothing on a nil Guard.
type Guard struct {
	client  *remoting.Client
	masters int
	queues  int
	wake    chan struct{}

	taken   atomic.Int64 // bytes of log
	done    atomic.Int64 // those of them that have a response
	granted atomic.Int64 // bound of taken
	renewAt atomic.Int64 // value of taken at which the next reading begins early

	readMu  sync.Mutex // held during a reading
	nodes   []*node
	stopped error
}

// node is a master or a replica.
type node struct {
	set, addr string
	limits    *limits // nil until read
	usage     *usage  // the last good reading; nil without one
	done      int64   // Guard.done before that reading
	err       error   // of the last reading
}

// NewGuard reads the brokers of c once. queues is the number of queues that the load adds to each.
func NewGuard(ctx context.Context, client *remoting.Client, c Cluster, queues int) *Guard {
	g := &Guard{client: client, queues: queues, wake: make(chan struct{}, 1)}
	for _, set := range c.Writable() {
		g.masters++
		for _, addr := range nodesOf(set) {
			g.nodes = append(g.nodes, &node{set: set.BrokerName, addr: addr})
		}
	}
	g.renewLocked(ctx, configTimeout)
	return g
}

// Run renews the grant until ctx ends, so that senders need not wait.
func (g *Guard) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-g.wake:
		case <-time.After(readEvery):
		}
		g.readMu.Lock()
		g.renewLocked(ctx, readTimeout)
		g.readMu.Unlock()
	}
}

// Take permits a send of so many bytes of log. After an error the load must end.
func (g *Guard) Take(ctx context.Context, bytes int64) error {
	if g == nil {
		return nil
	}
	taken := g.taken.Add(bytes)
	if at := g.renewAt.Load(); taken > at && taken-bytes <= at {
		run.Wake(g.wake)
	}
	if taken <= g.granted.Load() {
		return nil
	}

	g.readMu.Lock()
	defer g.readMu.Unlock()
	if taken > g.granted.Load() {
		g.renewLocked(ctx, readTimeout)
	}
	return g.stopped
}

// Done records that a permitted send has succeeded or failed.
func (g *Guard) Done(bytes int64) {
	if g != nil {
		g.done.Add(bytes)
	}
}

// renewLocked reads all nodes, and grants more bytes or stops the load for good.
func (g *Guard) renewLocked(ctx context.Context, timeout time.Duration) {
	if g.stopped != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	done := g.done.Load()
	var readers sync.WaitGroup
	for _, n := range g.nodes {
		readers.Go(func() { n.err = n.read(ctx, g.client, done) })
	}
	readers.Wait()

	room, why := g.leastLocked(done)
	taken := g.taken.Load()
	room -= inFlightWeight*(taken-done) + recordSlack
	if room <= 0 {
		g.stopped = fmt.Errorf("%s%s: %s", stopBegins, why, stopEnds)
		g.granted.Store(-1)
		return
	}
	g.granted.Store(taken + room/grantShare)
	g.renewAt.Store(taken + room/grantShare/2)
}

// read fetches the usage of a node, and its limits the first time.
func (n *node) read(ctx context.Context, client *remoting.Client, done int64) error {
	info, err := cluster.RuntimeInfo(ctx, client, n.addr)
	if err != nil {
		return err
	}
	u, err := usageOf(info)
	if err != nil {
		return err
	}
	n.usage = &u
	n.done = done

	if n.limits == nil {
		var keys map[string]string
		keys, err = Config(ctx, client, n.addr)
		n.limits = new(limitsOf(keys)) // the defaults after an error
	}
	return err
}

// leastLocked returns the room of the fullest node at the time when done bytes had a response.
func (g *Guard) leastLocked(done int64) (least int64, why string) {
	least = unlimited
	for _, n := range g.nodes {
		if n.usage == nil {
			continue
		}
		sharers := 0
		// A node that has stopped responding may have stored everything since, and a replica will store its lag.
		coming := done - n.done
		for _, other := range g.nodes {
			if other.usage == nil {
				continue
			}
			if other.host() == n.host() && other.usage.totalBytes == n.usage.totalBytes {
				sharers++
			}
			if other.set == n.set && n.usage.end > 0 { // an empty slave skips to the master's last segment
				coming = max(coming, other.usage.end-n.usage.end)
			}
		}
		if room, limit := n.limits.room(*n.usage, sharers, g.queues); room-coming < least {
			least = room - coming
			why = fmt.Sprintf("%s %s", n, limit)
		}
	}
	return max(0, least), why
}

func (n *node) host() string {
	host, _, _ := net.SplitHostPort(n.addr) // it has been dialled
	return host
}

func (n *node) String() string { return fmt.Sprintf("broker %s (%s)", n.set, n.addr) }

// Room is the space that a cluster has for a load.
type Room struct {
	Bytes  int64    // of log, spread evenly over the masters
	Why    string   // the broker and the limit that decide; "" if no usage could be read, and Bytes is unknown
	Unread []string // a warning for each broker that could not be read
}

// Room returns the result of the last reading.
func (g *Guard) Room() (r Room) {
	g.readMu.Lock()
	defer g.readMu.Unlock()
	if least, why := g.leastLocked(g.done.Load()); why != "" {
		r = Room{Bytes: least * int64(g.masters), Why: why}
	}
	for _, n := range g.nodes {
		switch {
		case n.usage == nil:
			r.Unread = append(r.Unread, fmt.Sprintf("cannot read the disk usage of %s: %v; "+
				"if the load fills its disk, it deletes messages of other topics", n, n.err))
		case n.err != nil:
			r.Unread = append(r.Unread, fmt.Sprintf("cannot read the disk thresholds of %s: %v; assuming the defaults", n, n.err))
		}
	}
	return r
}

// StopIn returns the error of [Guard.Take] if a text contains it, else "". Errors of load hosts and of cells that were
// left out arrive as text.
func StopIn(text string) string {
	_, rest, _ := strings.Cut(text, stopBegins)
	if why, _, found := strings.Cut(rest, stopEnds); found {
		return stopBegins + why + stopEnds
	}
	return ""
}

func size(bytes int64) string { return results.FormatBytes(float64(bytes)) }
