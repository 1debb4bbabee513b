//go:build drills

package drills

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/drive"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/remoting/protocol"
	"rmq/replication/modes"
)

// grpcPort returns a port that is free on every host, and the flag that gives it to a broker.
func grpcPort(t testing.TB) (port int, flag string) {
	t.Helper()
	port, err := cluster.FreePorts(t.Context(), 1, hostA, hostB, hostC)
	require.NoError(t, err)
	return port, "--grpcServerPort=" + strconv.Itoa(port)
}

// popFault is a topology with a fault that strikes it again and again.
type popFault struct {
	id, title string
	// start starts brokers with these flags. strike returns when all of them run again.
	start func(t *testing.T, flags ...string) (s *succession, strike func(leader *node))
}

// popFaults run beside the kill of the leader in each mode.
var popFaults = []popFault{
	{"transfer", "transfer of the lead in a raft group", transferring},
	{"power", "power cut of one broker, SYNC_FLUSH", cutting(false)},
	{"blackout", "power cut of a whole raft group, SYNC_FLUSH", cutting(true)},
}

func killing(start topology) func(*testing.T, ...string) (*succession, func(*node)) {
	return func(t *testing.T, flags ...string) (*succession, func(*node)) {
		s := start(t, flags...)
		return s, func(leader *node) {
			leader.Kill()
			s.goOn(leader)
		}
	}
}

func transferring(t *testing.T, flags ...string) (*succession, func(*node)) {
	s := three(t, flags...)
	turn := 0
	return s, func(leader *node) {
		turn++
		next := others(s.nodes, leader)[turn%2]
		labtest.Eventually(t, time.Minute, "another node leads", func() bool {
			return s.cl.Admin().TransferLeader(t.Context(), leader.addr(), next.ID) == nil || s.leader() != leader
		})
		awaitLeads(t, s.cl, s.nodes, leader)
	}
}

// cutting keeps the stores of one broker, or of a group, on drives that lose power together.
func cutting(raft bool) func(*testing.T, ...string) (*succession, func(*node)) {
	return func(t *testing.T, flags ...string) (*succession, func(*node)) {
		c := newCluster(t, 1, nil)
		if raft {
			group(t, c, 0, "conf/dledger/broker-n0.conf", "conf/dledger/broker-n1.conf", "conf/dledger/broker-n2.conf")
		} else {
			c.add(t, hostA, 0, "conf/single/broker.conf")
		}
		var drives []*drive.Drive
		for i, n := range c.brokers {
			d := newDrive(t, popSeed+uint64(i))
			drives = append(drives, d)
			n.Store = filepath.Join(d.Path(), "store")
			n.Args = append(n.Args, "--store-path-root-dir="+n.Store, "--mapped-file-size-commit-log=8388608")
			n.Args = append(n.Args, flags...)
		}
		c.start(t)
		s := &succession{cl: c.connect(t), nodes: c.brokers}
		s.leader = func() *node { return awaitLeads(t, s.cl, s.nodes, nil) }
		cuts := 0
		return s, func(*node) {
			cuts++
			for _, n := range s.nodes {
				require.NoError(t, n.Signal(syscall.SIGKILL)) // first, see drive.Cut
			}
			for _, d := range drives {
				_, err := d.Cut()
				require.NoError(t, err)
			}
			for i, n := range s.nodes {
				<-n.Done()
				require.NoError(t, drives[i].Restore())
				n.BootID = fmt.Sprint("after-power-cut-", cuts)
			}
			startTogether(t, s.nodes...)
		}
	}
}

const popSeed = 5

// Proves, for consumers that speak gRPC: a fault of brokers during a receive, an acknowledgement or a renewal loses no message, brings
// back none that was acknowledged, and shows none that is invisible. Each fault falls RMQ_ROUNDS times into each of the three calls.
func TestPopFaults(t *testing.T) {
	all := slices.Clone(popFaults)
	for _, mode := range modes.Names() {
		all = append(all, popFault{"kill-" + mode, fault.PopKills[mode], killing(topologies[mode])})
	}
	for _, f := range all {
		t.Run(f.id, func(t *testing.T) {
			t.Parallel()
			f.play(t)
		})
	}
}

func (f popFault) play(t *testing.T) {
	t.Logf("seed %d", popSeed)
	rnd := rand.New(rand.NewPCG(popSeed, 0))
	port, flag := grpcPort(t)
	s, strike := f.start(t, flag)
	g := protocol.NewSubscriptionGroupConfig(popGroup)
	g.RetryMaxTimes = 1000 // a dead letter would look like a loss
	labtest.Eventually(t, time.Minute, "topic and group are made", func() bool {
		return tryCreateTopic(t, s.cl, s.leader(), popTopic, 4) == nil && s.cl.Admin().CreateGroup(t.Context(), s.leader().addr(), g) == nil
	})
	var addrs []string
	for _, n := range s.nodes {
		addrs = append(addrs, at(n.host, port))
	}
	name := brokerA
	if s.nodes[0].Raft {
		name = "RaftNode00"
	}
	l := startPopLoad(t, popSeed, name, addrs)
	r := &fault.PopRun{Fault: f.title}
	for ; r.Strikes < popCalls*rounds(t); r.Strikes++ {
		enough := l.acks.Load() + 20
		labtest.Eventually(t, time.Minute, "the group works", func() bool { return l.acks.Load() >= enough })
		leader := s.leader()
		select {
		case <-l.begins[r.Strikes%popCalls]:
		case <-time.After(time.Minute):
			t.Fatal("no consumer makes the call that the fault is to fall into")
		}
		time.Sleep(time.Duration(rnd.Int64N(int64(500 * time.Microsecond)))) // the call is anywhere on its way
		r.Waits = append(r.Waits, l.interrupted(t, leader, strike))
	}
	l.ending.Store(true)
	l.producers.Wait()
	done := func() bool {
		return lag(t, s.cl, s.leader(), popGroup, popTopic) == 0 && len(l.history.AuditGroup(popGroup, nil).Of(ledger.Skipped)) == 0
	}
	// After a power cut or a promotion, a broker holds the offsets of groups back for two minutes.
	for end := time.Now().Add(4 * time.Minute); !done() && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	l.countRepeats(r)
	report(t, r, &l.history, popGroup)
	require.Zero(t, lag(t, s.cl, s.leader(), popGroup, popTopic), "messages are stuck")
}

// interrupted strikes, and returns the milliseconds until a broker confirms an acknowledgement that began after the fault.
func (l *popLoad) interrupted(t *testing.T, leader *node, strike func(*node)) float64 {
	began := time.Now()
	process := leader.Process
	struck := make(chan struct{})
	took := make(chan time.Duration, 1)
	go func() { // clients may go on long before strike has brought all nodes back
		select {
		case <-process.Done():
		case <-struck:
		}
		for over := time.Now(); l.newest.Load() < over.UnixNano() && time.Since(over) < time.Minute; {
			time.Sleep(time.Millisecond)
		}
		took <- time.Since(began)
	}()
	func() {
		defer close(struck)
		strike(leader)
	}()
	wait := <-took
	require.Less(t, wait, time.Minute, "the group has not gone on")
	return float64(wait.Milliseconds())
}

// lag returns the number of messages from the first one that a group has not acknowledged, -1 if the broker does not answer.
func lag(t testing.TB, cl *client.Client, n *node, group, topic string) (sum int64) {
	stats, err := cl.Admin().ConsumeStatsAt(t.Context(), n.addr(), group, topic)
	if err != nil {
		return -1
	}
	for _, q := range stats.OffsetTable {
		sum += q.BrokerOffset - q.ConsumerOffset
	}
	return sum
}

var reporting sync.Mutex

// report audits a group, logs its run, and saves it if RMQ_RESULTS names a directory.
func report(t testing.TB, r *fault.PopRun, h *ledger.History, group string) {
	t.Helper()
	v := h.AuditGroup(group, nil)
	if err := v.Err(); err != nil {
		t.Error(err)
	}
	_, r.Sent = h.Count()
	r.Lost = len(v.Of(ledger.Skipped))
	r.Back = len(v.Of(ledger.Returned))
	r.Early = len(v.Of(ledger.Visible))
	t.Logf("%+v", *r)
	if dir := os.Getenv("RMQ_RESULTS"); dir != "" {
		r.Build = environment().Commit
		reporting.Lock()
		defer reporting.Unlock()
		require.NoError(t, fault.SavePop(dir, r))
	}
}
