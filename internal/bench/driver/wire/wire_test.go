package wire_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/bench/driver/grpc"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// alone is a broker without replicas.
var alone = cluster.Spec{Flush: "async", Write: "pwrite", Repl: "none"}

// programs is where the tests have built our programs.
var programs string

func TestMain(m *testing.M) { labtest.Main(m, &programs) }

func plan(t *testing.T, d harness.Driver, cells ...results.Cell) harness.Plan {
	t.Helper()
	for i := range cells {
		c := &cells[i]
		c.Driver, c.Repl, c.Write, c.Arrival, c.Keys, c.Entropy = d.Name(), "none", "pwrite", "uniform", "uniform", 1
		c.Queues, c.SizeBytes = 3, 512
	}
	return harness.Plan{
		Cells: cells, Reps: 1, OutDir: filepath.Join(t.TempDir(), "run"),
		Base: harness.Workload{
			Duration: time.Second, Warmup: 50 * time.Millisecond, Grace: 20 * time.Second, Seed: 3, Workers: 1,
			MaxBytes: 16 << 20, SegmentBytes: 4 << 20,
		},
		Drivers: map[string]harness.Driver{d.Name(): d},
	}
}

// measured runs a plan and returns the results of all parts.
func measured(t *testing.T, p harness.Plan) []*results.Result {
	t.Helper()
	st, err := harness.Run(t.Context(), p)
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	var all []*results.Result
	for _, c := range run.Cells {
		for _, r := range c.Reps[0].Parts() {
			require.Positive(t, r.Counts.Acked, c.Cell.ID())
			require.Zero(t, r.Counts.FailedTotal(), "%s: %v", c.Cell.ID(), r.Counts.Failed)
			all = append(all, r)
		}
	}
	return all
}

// Proves that everything a broker of ours acknowledges over TCP is there after its restart, by queue
// offset and by scan, in order; single messages and batches, both flush modes and header encodings, with
// consumers in groups that get all of it, also what was there before them.
func TestBrokerKeepsWhatItAcknowledges(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	p := plan(t, wire.Driver{BinDir: programs},
		results.Cell{Flush: "async", Topics: 4, Producers: 3, Window: 16, Consumers: 2, Extra: map[string]string{
			harness.FactorGroups: "3", harness.FactorBacklog: "1MiB", harness.FactorConnections: "2",
		}},
		results.Cell{Flush: "sync", Topics: 1, Producers: 2, Window: 8, Extra: map[string]string{wire.FactorBatch: "5"}},
		results.Cell{Flush: "sync", Topics: 2, Producers: 1, Window: 1, Rate: "500", Extra: map[string]string{wire.FactorHeader: "binary"}})
	for _, r := range measured(t, p) {
		require.NotNil(t, r.Verify)
		require.True(t, r.Verify.OK(), "%+v", r.Verify)
		require.Equal(t, r.Verify.ByQueue, r.Verify.Acked+r.Verify.Unacked)
		require.NotNil(t, r.Resources.TargetCPUS)
		require.Positive(t, r.Resources.TargetRSSAnonMaxBytes)
		require.NotNil(t, r.Resources.EngineWrites)
		require.Equal(t, new(int64(0)), r.Resources.EarlyAcks, "the broker tells whether it has acknowledged too early")
		if r.Latency.EndToEnd != nil {
			require.Positive(t, r.Counts.Consumed)
			// Those in flight at either end of the window count on one side only.
			require.InDelta(t, 3*r.Counts.Acked, r.Latency.EndToEnd.N, 3*2*3*16, "every group has consumed every message once")
			require.Len(t, r.Groups, 3)
			for _, g := range r.Groups {
				require.Equal(t, results.GroupRead{Read: r.Verify.Acked + r.Verify.Unacked}, g)
			}
			require.GreaterOrEqual(t, r.Backlog.Messages, int64(1<<20/512))
			require.Positive(t, r.Backlog.DrainS)
		}
	}
}

// Proves that one audit finds the messages of several loads in order, with other workers and lanes in each, and also after
// the kill that spares many queues a clean shutdown.
func TestLoadsShareBrokers(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	p := plan(t, wire.Driver{BinDir: programs},
		results.Cell{Flush: "async", Topics: 400, Producers: 1, Window: 1},
		results.Cell{Flush: "async", Topics: 400, Producers: 4, Window: 2},
		results.Cell{Flush: "sync", Topics: 1, Producers: 4, Window: 8, Extra: map[string]string{wire.FactorBatch: "5"}})
	p.Cells[0].Write = "direct"
	p.Cells[1].Repl = "async"
	p.Turns, p.Curves = true, true
	p.Base.Workers = 2
	p.Base.MaxBytes = 4 << 30
	parts := measured(t, p)
	require.Len(t, parts, 6)
	for _, r := range parts {
		require.True(t, r.Verify.OK(), "%+v", r.Verify)
		require.GreaterOrEqual(t, r.Verify.ByScan, r.Counts.Acked)
	}
}

// Proves that a backlog is read from the bucket, and that the requests are counted.
func TestBacklogInBucket(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	const backlog = 96 << 20
	p := plan(t, wire.Driver{BinDir: programs, BrokerConf: []string{"tieredStoreGroupCommitSize=8M"}},
		results.Cell{Flush: "async", Topics: 1, Producers: 1, Window: 16, Rate: "100", Consumers: 1, Extra: map[string]string{
			results.FactorTier: results.TierDir, harness.FactorBacklog: factor.FormatSize(backlog),
		}})
	p.Cells[0].SizeBytes = 64 << 10
	p.Base.MaxBytes = 2 * backlog
	for _, r := range measured(t, p) {
		require.True(t, r.Verify.OK(), "%+v", r.Verify)
		require.Zero(t, r.Verify.Expired)
		require.Equal(t, []results.GroupRead{{Read: r.Verify.Acked}}, r.Groups)
		require.Positive(t, r.Resources.Bucket.GetBytes)
	}
}

// Proves that a broker which is killed after the load comes back with every message, also with a backlog that has left the page cache.
func TestKilledBroker(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	p := plan(t, wire.Driver{BinDir: programs}, results.Cell{Flush: "sync", Topics: 50, Producers: 2, Window: 16, Consumers: 1, Rate: "max", Extra: map[string]string{
		harness.FactorBacklog: "256KiB", harness.FactorCache: "dropped",
	}})
	p.Base.Duration = 200 * time.Millisecond
	p.Base.EveryTopic = true
	p.Base.Kill = true
	p.Base.Patience = time.Minute
	for _, r := range measured(t, p) {
		require.True(t, r.Verify.OK(), "%+v", r.Verify)
		require.Equal(t, r.Verify.Acked, r.Verify.ByQueue)
		require.True(t, slices.ContainsFunc(r.Phases, func(p results.Phase) bool { return p.Name == results.PhaseRestart }))
	}
}

// Proves that a broker has as many lite topics as the cell, before and after a kill, and all their messages: from batches that the
// driver encodes, and from clients. The driver fails where their number is another one.
func TestLiteTopics(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for _, clients := range []bool{false, true} {
		cell := results.Cell{Flush: "sync", Topics: 500, Producers: 2, Window: 16, Rate: "max", Extra: map[string]string{harness.FactorTopicKind: harness.TopicsLite}}
		if !clients {
			cell.Extra[wire.FactorBatch] = "4"
		}
		p := plan(t, wire.Driver{BinDir: programs, Clients: clients}, cell)
		p.Cells[0].Queues = 1
		p.Base.Duration = 200 * time.Millisecond
		p.Base.Kill = clients
		for _, r := range measured(t, p) {
			require.True(t, r.Verify.OK(), "%+v", r.Verify)
			require.Equal(t, r.Verify.Acked, r.Verify.ByQueue)
			require.True(t, slices.ContainsFunc(r.Events, func(e results.Event) bool { return e.Kind == harness.EventLiteIndex }))
		}
	}
}

// Proves that everything a broker acknowledges to applications is there after its restart: to clients that wait for each answer, to those
// that put messages together, and on a schedule; and that messages have the tags and keys that were asked for.
func TestClientsOfApplications(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	p := plan(t, wire.Driver{BinDir: programs, Clients: true},
		results.Cell{Flush: "async", Topics: 3, Producers: 5, Window: 1, Consumers: 2},
		results.Cell{Flush: "sync", Topics: 1, Producers: 2, Window: 64, Extra: map[string]string{harness.FactorConnections: "2"}},
		results.Cell{Flush: "async", Topics: 1, Producers: 3, Window: 1, Rate: "700"},
		results.Cell{Flush: "sync", Topics: 1, Producers: 2, Window: 16, Rate: "max"})
	p.Cells[3].Repl = "raft"
	p.Base.Tags, p.Base.Keys = true, true
	for _, r := range measured(t, p) {
		require.True(t, r.Verify.OK(), "%+v", r.Verify)
		require.Equal(t, r.Verify.ByQueue, r.Verify.ByScan)
		require.Equal(t, new(int64(0)), r.Resources.EarlyAcks)
		require.NotNil(t, r.Resources.EngineFlushes)
	}
}

// Proves for every replication mode that what real brokers acknowledge is there after their restart, in the log of
// the leader and byte for byte in the others', and that the result tells lag, bytes and class.
func TestReplicas(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	p := plan(t, wire.Driver{BinDir: programs},
		results.Cell{Flush: "async", Topics: 2, Producers: 2, Window: 16, Rate: "max"},
		results.Cell{Flush: "sync", Topics: 2, Producers: 2, Window: 16, Rate: "max"},
		results.Cell{Flush: "sync", Topics: 2, Producers: 2, Window: 16, Rate: "max", Consumers: 1})
	p.Base.Duration = 4 * time.Second // the first sync of five stores on a busy disk takes long at times
	classes := []results.Class{results.ClassD2, results.ClassD3f, results.ClassD5}
	for i, repl := range []string{"async", "sync", "raft"} {
		p.Cells[i].Repl = repl
	}
	for i, r := range measured(t, p) {
		require.True(t, r.Verify.OK(), "%+v", r.Verify)
		require.Equal(t, r.Verify.ByQueue, r.Verify.ByScan)
		require.Equal(t, classes[i], r.Class)
		require.False(t, r.Claimed || r.EarlyAcks(), "%+v", r.Syncs)
		require.NotNil(t, r.Replication)
		require.Len(t, r.Replication.Nodes, []int{2, 2, 3}[i])
		require.Equal(t, i == 0, r.Replication.ClockS > 0)
		require.NotEmpty(t, r.Replication.Hops)
		require.NotNil(t, r.Replication.MaxRatio())
	}
}

// shaken is the driver with groups whose leader changes as soon as load has come, and with consumers that are counted.
type shaken struct {
	wire.Driver
	g     *run.Group
	shake func(ctx context.Context, s harness.Session) error

	mu  *sync.Mutex
	got map[int64]int // by number of the message: how often consumers have got it
}

func (d shaken) Open(ctx context.Context, c harness.Config) (harness.Session, error) {
	consumer := c.Consumer
	c.Consumer = func() func([]byte) {
		take := consumer()
		return func(body []byte) {
			n, err := ledger.ParsePayload(body, binary.BigEndian.Uint64(body[8:]))
			if err != nil {
				n = -1
			}
			d.mu.Lock()
			d.got[n]++
			d.mu.Unlock()
			take(body)
		}
	}
	s, err := d.Driver.Open(ctx, c)
	if err == nil {
		d.g.Go("shake", func(ctx context.Context) error {
			for d.received() == 0 { // the log of a group grows without load, too
				if !run.Sleep(ctx, time.Millisecond, nil) {
					return ctx.Err()
				}
			}
			return d.shake(ctx, s)
		})
	}
	return s, err
}

func (d shaken) received() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.got)
}

// Proves that load and consumers follow a group to its next leader within a part, whether the one before lives or not, that
// this is told, that what was acknowledged before and after is there, and that consumers get every message that is, once.
func TestLoadFollowsTheLeader(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for name, shake := range map[string]func(context.Context, harness.Session) error{"hand over": wire.HandOver, "kill": wire.KillLeader} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := shaken{wire.Driver{BinDir: programs}, run.New(t.Context(), "shaken"), shake, &sync.Mutex{}, map[int64]int{}}
			p := plan(t, d, results.Cell{Flush: "async", Topics: 2, Producers: 4, Window: 16, Rate: "max", Consumers: 2})
			p.Cells[0].Repl, p.Base.MaxBytes, p.Base.Duration = "raft", 0, 2*time.Second
			st, err := harness.Run(t.Context(), p)
			require.NoError(t, err)
			require.NoError(t, d.g.Wait())
			rs, err := st.Load()
			require.NoError(t, err)
			r := rs.Cells[0].Reps[0].Parts()[0]
			require.True(t, r.Verify.OK(), "%+v", r.Verify)
			at := slices.IndexFunc(r.Events, func(e results.Event) bool { return e.Kind == results.EventLeader })
			require.GreaterOrEqual(t, at, 0, "%+v", r.Events)
			require.True(t, slices.ContainsFunc(r.Events, func(e results.Event) bool { return e.Kind == results.EventElection }), "%+v", r.Events)
			require.Positive(t, r.Counts.Acked)
			require.Less(t, r.Counts.FailedTotal(), int64(64*10), "only what was on its way fails: %v", r.Counts.Failed)
			require.Len(t, d.got, int(r.Verify.ByQueue), "of %d acknowledged", r.Verify.Acked)
			for n, times := range d.got {
				require.GreaterOrEqual(t, n, int64(0), "a body was damaged")
				require.Equal(t, 1, times, "message %d", n)
			}
		})
	}
}

// Proves that an election while topics are made ends nothing.
func TestTopicsDuringElection(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	c := harness.Config{Dir: t.TempDir(), Cell: results.Cell{Flush: "async", Repl: "raft", Write: "pwrite", Queues: 1}, Topics: []string{"A", "B"}}
	s, err := wire.Driver{BinDir: programs}.Open(t.Context(), c)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	require.NoError(t, wire.KillLeader(t.Context(), s))
	require.NoError(t, wire.MakeTopics(t.Context(), s))
}

// Proves that a run against a cluster that is there leaves it as it was, and reads its messages back
// through the queues alone.
func TestTarget(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	home := t.TempDir()
	cl, err := wire.Start(t.Context(), wire.Driver{BinDir: programs}, home, alone)
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Stop()) }()
	promise, err := wire.Driver{}.AskPromise(t.Context(), cl.NameServer, "")
	require.NoError(t, err)
	require.Equal(t, wire.Promise{Flush: "async", Repl: "none", Why: "flushDiskType=ASYNC_FLUSH, brokerRole=ASYNC_MASTER without a slave"}, promise)
	for range 2 {
		p := plan(t, wire.Driver{}, results.Cell{
			Flush: "async", Topics: 2, Producers: 2, Window: 4, Rate: "max", Extra: map[string]string{wire.FactorTarget: cl.NameServer},
		})
		for _, r := range measured(t, p) {
			require.True(t, r.Verify.OK(), "%+v", r.Verify)
			require.Zero(t, r.Verify.ByScan)
			require.NotEmpty(t, r.Verify.NoScan)
			require.False(t, r.Claimed, "the broker says how it flushes")
			require.NotNil(t, r.Resources.TargetCPUS, "its process is found by its port")
		}
	}
}

// Proves that the master of a running pair is seen to continue alone.
func TestTargetAlone(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	cell := results.Cell{Flush: "async", Write: "pwrite", Repl: "sync-failover", Queues: 1}
	cl, err := wire.Start(t.Context(), wire.Driver{BinDir: programs}, t.TempDir(), wire.SpecOf(cell, 4<<20))
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Stop()) }()
	cell.Extra = map[string]string{wire.FactorTarget: cl.NameServer}
	s, err := wire.Driver{}.Open(t.Context(), harness.Config{Dir: t.TempDir(), Cell: cell, Topics: []string{"T"}})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	awaitUnpaired := func(want bool) {
		require.Eventually(t, func() bool {
			r := s.Counters().Replicas
			return r != nil && r.Pairing != "" && r.Unpaired == want
		}, time.Minute, 10*time.Millisecond)
	}
	awaitUnpaired(false)

	master, err := cl.Leader(t.Context())
	require.NoError(t, err)
	for _, n := range cl.Nodes {
		if n != master {
			n.Kill()
		}
	}
	awaitUnpaired(true)
}

// Proves what is read from the configuration of a master, ours or Apache's, and that silence is no promise.
func TestPromiseOf(t *testing.T) {
	for _, c := range []struct {
		config map[string]string
		slaves bool
		want   [2]string
	}{
		{map[string]string{"flushDiskType": "SYNC_FLUSH", "brokerRole": "ASYNC_MASTER"}, false, [2]string{"sync", "none"}},
		{map[string]string{"flushDiskType": "ASYNC_FLUSH", "brokerRole": "ASYNC_MASTER"}, true, [2]string{"async", "async"}},
		{map[string]string{"flushDiskType": "ASYNC_FLUSH", "brokerRole": "SYNC_MASTER"}, true, [2]string{"async", "sync"}},
		{map[string]string{"flushDiskType": "SYNC_FLUSH", "brokerRole": "ASYNC_MASTER", "enableDLegerCommitLog": "true"}, true, [2]string{"sync", "raft"}},
		{map[string]string{}, false, [2]string{"", ""}},
	} {
		got := wire.PromiseOf(c.config, c.slaves)
		require.Equal(t, c.want, [2]string{got.Flush, got.Repl}, "%v", c.config)
	}
}

// Proves that clusters beside it are stopped while ours is measured, and go on and can be measured afterwards.
func TestPause(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	cl, err := wire.Start(t.Context(), wire.Driver{BinDir: programs}, t.TempDir(), alone)
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Stop()) }()
	d := wire.Driver{BinDir: programs, Pause: cl.PIDs()}
	s, err := d.Open(t.Context(), harness.Config{Dir: t.TempDir(), Cell: results.Cell{Flush: "async", Repl: "none", Write: "pwrite", Queues: 1}, Topics: []string{"T"}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return states(t, d.Pause) == "TT" }, time.Minute, time.Millisecond)
	require.NoError(t, s.Close())
	require.Eventually(t, func() bool { return !strings.Contains(states(t, d.Pause), "T") }, time.Minute, time.Millisecond)

	d.Pause = []int{1 << 30}
	_, err = d.Open(t.Context(), harness.Config{Dir: t.TempDir()})
	require.ErrorContains(t, err, "--target-pids: process 1073741824: no such process")
}

// states of processes, one letter each, as /proc tells them.
func states(t *testing.T, pids []int) (all string) {
	t.Helper()
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		require.NoError(t, err)
		_, rest, ok := strings.Cut(string(stat), ") ")
		require.True(t, ok)
		all += rest[:1]
	}
	return all
}

// Proves that the null server takes messages and that nothing is read back from it.
func TestNullServer(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for _, r := range measured(t, plan(t, wire.Driver{Null: true, BinDir: programs}, results.Cell{Flush: "async", Topics: 1, Producers: 2, Window: 8, Rate: "max"})) {
		require.Nil(t, r.Verify)
		require.Equal(t, results.ClassD0, r.Class)
	}
}

// Proves that what is missing is named with the way out.
func TestNothingThere(t *testing.T) {
	_, err := harness.Run(t.Context(), plan(t, wire.Driver{BinDir: t.TempDir()}, results.Cell{Flush: "async", Topics: 1, Producers: 1, Window: 1, Rate: "max"}))
	require.ErrorContains(t, err, "make build")
	_, err = harness.Run(t.Context(), plan(t, wire.Driver{}, results.Cell{
		Flush: "async", Topics: 1, Producers: 1, Window: 1, Rate: "max", Extra: map[string]string{wire.FactorTarget: "127.0.0.1:1"},
	}))
	require.ErrorContains(t, err, "--target=127.0.0.1:1")
}

// Proves that a group which is ahead, with messages whose sends failed, does not hide one that is behind.
func TestEveryGroupCatchesUp(t *testing.T) {
	labtest.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	require.NoError(t, wire.GroupsCaughtUp(ctx, 5, 5, 6))
	require.ErrorIs(t, wire.GroupsCaughtUp(ctx, 5, 6, 4), context.DeadlineExceeded)
}

// Proves that sends over gRPC are stored, and that consumers that pop get every message once, over gRPC and remoting.
// The broker's own count of unacknowledged messages shows that each way of acknowledging reaches it.
func TestPopsAndGRPC(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for _, c := range []struct{ driver, ack string }{
		{"grpc", ""}, {"grpc", harness.AckBatch}, {"grpc", harness.AckNone}, {"wire", harness.AckBatch}, {"wire", harness.AckNone},
	} {
		t.Run(c.driver+"/"+c.ack, func(t *testing.T) {
			t.Parallel()
			d := &lagWatcher{Driver: wire.Driver{BinDir: programs}}
			if c.driver == "grpc" {
				d.GRPC = grpc.Dial
			}
			extra := map[string]string{harness.FactorBacklog: "32KiB", harness.FactorConnections: "1"}
			if c.ack != "" {
				extra[harness.FactorAck] = c.ack
			}
			p := plan(t, d, results.Cell{Flush: "sync", Topics: 1, Producers: 2, Window: 1, Consumers: 2, Rate: "200", Extra: extra})
			p.Base.Duration = 200 * time.Millisecond
			r := measured(t, p)[0]
			require.True(t, r.Verify.OK(), "%+v", r.Verify)
			require.Equal(t, []results.GroupRead{{Read: r.Verify.Acked}}, r.Groups)
			require.NotNil(t, r.Resources.TargetCPUS)
			if c.ack == harness.AckNone {
				require.Equal(t, r.Verify.Acked, d.lag)
			} else {
				require.Zero(t, d.lag)
			}
		})
	}
}

// lagWatcher notes the messages that the first group of pops has not acknowledged when the load is over.
type lagWatcher struct {
	wire.Driver
	lag int64
}

type lagSession struct {
	harness.Session
	lag *int64
}

func (d *lagWatcher) Open(ctx context.Context, c harness.Config) (harness.Session, error) {
	s, err := d.Driver.Open(ctx, c)
	return lagSession{s, &d.lag}, err
}

func (s lagSession) Abilities() harness.SessionAbilities { return harness.AbilitiesOf(s.Session) }

func (s lagSession) Verify(ctx context.Context, a *harness.Auditor) (err error) {
	if *s.lag, err = wire.Lag(ctx, s.Session, "rmqbench-pop-1"); err != nil {
		return err
	}
	return s.Session.Verify(ctx, a)
}
