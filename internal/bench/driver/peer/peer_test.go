package peer_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/internal/base/host"
	"rmq/internal/bench/driver/null"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// system is a process that does nothing, and a client that keeps messages in memory.
type system struct {
	pids    []int
	states  []string // of the process whenever something else is measured
	missing string
	rests   bool // Server.Rests of the last start
}

func (s *system) Name() string          { return "fake" }
func (s *system) JIT() bool             { return true }
func (s *system) Missing(string) string { return s.missing }

func (s *system) Setting(c results.Cell) (peer.Setting, error) {
	nodes, err := peer.Nodes("fake", c)
	return peer.Setting{Flush: c.Flush, Nodes: nodes}, err
}

func (s *system) Describe(string, results.Cell) results.Target {
	return results.Target{Name: "Fake", Version: "1.2", Config: map[string]string{"acks": "all"}}
}

func (s *system) Start(ctx context.Context, srv *peer.Server) error {
	p, err := srv.Launch("n0", exec.CommandContext(context.WithoutCancel(ctx), "sh", "-c", "echo ready; exec sleep 60"))
	if err != nil {
		return err
	}
	s.pids = append(s.pids, p.PID())
	s.rests = srv.Rests
	return srv.AllPrinted(ctx, "ready")
}

func (s *system) Connect(context.Context, string, string, results.Cell) (peer.Client, error) {
	return &client{queues: map[string][][]byte{}}, nil
}

type client struct {
	mu     sync.Mutex
	queues map[string][][]byte
}

func (c *client) MakeTopics(context.Context, []string) error   { return nil }
func (c *client) RemoveTopics(context.Context, []string) error { return nil }
func (c *client) Producer(context.Context) (peer.Producer, error) {
	return c, nil
}
func (c *client) Close() error { return nil }

func (c *client) keep(m *peer.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := fmt.Sprint(m.Topic, "/", m.Queue)
	c.queues[key] = append(c.queues[key], append([]byte(nil), m.Body...))
}

func (c *client) Send(m *peer.Message) {
	c.keep(m)
	if m.Queue == 0 {
		m.Done(nil)
	} else {
		m.Await(func(context.Context) error { return nil })
	}
}

func (c *client) Read(_ context.Context, topic string, take func(queue int32, offset int64, body []byte)) error {
	for q := range int32(2) {
		for i, b := range c.queues[fmt.Sprint(topic, "/", q)] {
			take(q, int64(i), b)
		}
	}
	return nil
}

// watcher measures nothing itself: it looks at the processes of the system meanwhile.
type watcher struct {
	null.Driver
	*system
}

func (watcher) Name() string { return "null" }

func (w watcher) Open(ctx context.Context, c harness.Config) (harness.Session, error) {
	for _, pid := range w.pids {
		state := ""
		for end := time.Now().Add(20 * time.Second); state != "T" && time.Now().Before(end); time.Sleep(time.Millisecond) { // it stops once it is scheduled
			b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
			if err != nil {
				return nil, err
			}
			state = strings.Fields(string(b))[2]
		}
		w.states = append(w.states, state)
	}
	return w.Driver.Open(ctx, c)
}

func plan(t *testing.T, s *system, drivers ...string) harness.Plan {
	var cells []results.Cell
	for _, d := range drivers {
		cells = append(cells, results.Cell{Driver: d, Flush: "async", Repl: "none", Write: "pwrite", Topics: 2, Queues: 2, SizeBytes: 256, Producers: 4, Window: 2,
			Arrival: "uniform", Keys: "uniform", Entropy: 1, Rate: "max"})
	}
	return harness.Plan{
		Cells: cells, Reps: 2, OutDir: filepath.Join(t.TempDir(), "run"), ServerWarmup: 10 * time.Millisecond,
		Base:    harness.Workload{Duration: 300 * time.Millisecond, Grace: 20 * time.Second, Seed: 2, Workers: 2, MaxBytes: 1 << 20},
		Drivers: map[string]harness.Driver{"fake": peer.New(s, t.TempDir()), "null": watcher{system: s}},
	}
}

// Proves that another system gets a modest producer, whose messages are read back with the rest.
func TestNeighbour(t *testing.T) {
	p := plan(t, &system{}, "fake")
	p.Cells[0] = p.Cells[0].With(map[string]string{results.FactorNeighbour: "1000"})
	p.Reps = 1
	st, err := harness.Run(t.Context(), p)
	require.NoError(t, err)
	r, err := st.Load()
	require.NoError(t, err)
	got := r.Cells[0].Reps[0].Closed
	require.Positive(t, got.Neighbour.Counts.Acked)
	require.True(t, got.Verify.OK(), got.Verify.Said())
	require.Zero(t, got.Verify.Unacked)
}

// Proves that a killed server is read back through a new client, and is not used again. This system has its messages in its
// client, so all of them must be missing.
func TestKilledServer(t *testing.T) {
	s := &system{}
	p := plan(t, s, "fake")
	p.Base.Duration = 50 * time.Millisecond
	p.Base.Kill = true
	st, err := harness.Run(t.Context(), p)
	require.NoError(t, err)
	require.Len(t, s.pids, p.Reps)
	run, err := st.Load()
	require.NoError(t, err)
	v := run.Cells[0].Reps[0].Closed.Verify
	require.Positive(t, v.Acked)
	require.Equal(t, v.Acked, v.Unread)
}

// Proves that a server starts once, is frozen while something else is measured, ends with the run, and that what it
// took is read back.
func TestServerServesAllBlocks(t *testing.T) {
	labtest.Long(t)
	s := &system{}
	st, err := harness.Run(t.Context(), plan(t, s, "fake", "null"))
	require.NoError(t, err)
	require.Len(t, s.pids, 1)
	require.True(t, s.rests)
	require.NotEmpty(t, s.states)
	for _, state := range s.states {
		require.Equal(t, "T", state)
	}
	_, err = os.Stat(fmt.Sprintf("/proc/%d", s.pids[0]))
	require.ErrorIs(t, err, os.ErrNotExist)
	run, err := st.Load()
	require.NoError(t, err)
	for _, c := range run.Cells {
		require.Len(t, c.Reps, 2)
		if c.Cell.Driver != "fake" {
			continue
		}
		for _, rep := range c.Reps {
			r := rep.Closed
			require.Equal(t, "Fake", r.Target.Name)
			require.Equal(t, results.ClassD1a, r.Class)
			require.Positive(t, r.Verify.Acked)
			require.Equal(t, r.Verify.Acked, r.Verify.ByQueue)
			require.True(t, r.Verify.OK(), r.Verify.Said())
		}
	}
}

// Proves that a server which is too large to stay aside is still there when the same setting is measured after its warm-up,
// and at a rate after full speed: a new one would be cold.
func TestWarmServerIsMeasured(t *testing.T) {
	labtest.Long(t)
	s := &system{}
	p := plan(t, s, "fake")
	peer.NoMemoryAside(t)
	p.Cells[0].Rate = "50%"
	_, err := harness.Run(t.Context(), p)
	require.NoError(t, err)
	require.Len(t, s.pids, 2, "one in each block")
}

// connected has producers that count what they have in flight. The first one is slow.
type connected struct {
	*system
	producers []*connection
}

func (c *connected) Connect(context.Context, string, string, results.Cell) (peer.Client, error) {
	c.producers = nil // of the load before
	return connecting{&client{queues: map[string][][]byte{}}, c}, nil
}

type connecting struct {
	*client
	all *connected
}

func (c connecting) Producer(context.Context) (peer.Producer, error) {
	p := &connection{client: c.client, wait: 100 * time.Microsecond}
	if len(c.all.producers) == 0 {
		p.wait = 3 * time.Millisecond
	}
	c.all.producers = append(c.all.producers, p)
	return p, nil
}

type connection struct {
	*client
	wait           time.Duration
	inFlight, most atomic.Int64
}

func (c *connection) Send(m *peer.Message) {
	c.most.Store(max(c.most.Load(), c.inFlight.Add(1)))
	c.keep(m)
	m.Await(func(context.Context) error {
		time.Sleep(c.wait) // the time that an answer takes
		c.inFlight.Add(-1)
		return nil
	})
}

// Proves that --connections is exact: each has its share of the messages in flight, also where one is slow, and the order on
// each is checked.
func TestConnectionsShareEvenly(t *testing.T) {
	s := &connected{system: &system{}}
	p := plan(t, s.system, "fake")
	p.Drivers["fake"] = peer.New(s, t.TempDir())
	p.Reps, p.Cells[0].Extra = 1, map[string]string{harness.FactorConnections: "4"}
	st, err := harness.Run(t.Context(), p)
	require.NoError(t, err)
	require.Len(t, s.producers, 4)
	for i, c := range s.producers {
		require.EqualValues(t, 2, c.most.Load(), "connection %d", i)
	}
	run, err := st.Load()
	require.NoError(t, err)
	v := run.Cells[0].Reps[0].Closed.Verify
	require.Positive(t, v.Acked)
	require.Zero(t, v.Reordered)
}

// followed has one store for all its clients, which can be followed.
type followed struct {
	*system
	store *client
	takes bool // consumers take messages out
}

type emptied struct{ *client }

func (emptied) Read(context.Context, string, func(int32, int64, []byte)) error {
	return harness.ErrConsumed
}

func (f *followed) Connect(context.Context, string, string, results.Cell) (peer.Client, error) {
	f.store = &client{queues: map[string][][]byte{}}
	if f.takes {
		return emptied{f.store}, nil
	}
	return f.store, nil
}

func (f *followed) Follow(ctx context.Context, _, _, _ string, queues map[string][]int32, take func([]byte)) error {
	return peer.FollowQueues(ctx, queues, take, func(ctx context.Context, name string, take func([]byte)) error {
		dot := strings.LastIndexByte(name, '.')
		key := name[:dot] + "/" + name[dot+1:]
		for next := 0; ctx.Err() == nil; {
			f.store.mu.Lock()
			have := f.store.queues[key][next:]
			f.store.mu.Unlock()
			for _, body := range have {
				take(body)
			}
			next += len(have)
			time.Sleep(time.Millisecond) // a server would hold the request
		}
		return nil
	})
}

// Proves that each consumer group of a system that can be followed gets everything, a backlog included, also where messages
// leave their queues, and that a system without consumers says so.
func TestGroupsOfOthers(t *testing.T) {
	labtest.Long(t)
	for _, takes := range []bool{false, true} {
		s := &followed{system: &system{}, takes: takes}
		p := plan(t, s.system, "fake")
		p.Drivers["fake"] = peer.New(s, t.TempDir())
		p.Reps, p.Cells[0].Consumers = 1, 1
		p.Cells[0].Extra = map[string]string{harness.FactorGroups: "2", harness.FactorBacklog: "1MiB"}
		st, err := harness.Run(t.Context(), p)
		require.NoError(t, err)
		run, err := st.Load()
		require.NoError(t, err)
		r := run.Cells[0].Reps[0].Closed
		require.True(t, r.Verify.OK(), r.Verify.Said())
		require.Equal(t, r.Verify.Acked, r.Verify.ByQueue)
		require.Len(t, r.Groups, 2)
		for _, g := range r.Groups {
			require.Equal(t, r.Verify.Acked, g.Read)
		}
		require.GreaterOrEqual(t, r.Backlog.Messages, int64(1<<20/256))
		require.Positive(t, r.Backlog.DrainS)
	}

	p := plan(t, &system{}, "fake")
	p.Cells[0].Consumers = 1
	_, err := harness.Run(t.Context(), p)
	require.EqualError(t, err, "--consumers=1: rmqbench has none for fake: leave the flag out")
}

// Proves that a server that is not installed, and a setting that it does not have, are rows with their reasons, and an
// error only where nothing is left to measure.
func TestAbsentIsARow(t *testing.T) {
	s := &system{missing: "no fake.jar"}
	st, err := harness.Run(t.Context(), plan(t, s, "fake", "null"))
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	require.Len(t, run.Manifest.Absent, 1)
	require.Equal(t, "fake is not installed (no fake.jar): clone the source of this release, run `make peers` there, "+
		"and set RMQBENCH_PEERS to its bin/peers", run.Manifest.Absent[0].Why)

	_, err = harness.Run(t.Context(), plan(t, s, "fake"))
	var usage *harness.UsageError
	require.ErrorAs(t, err, &usage)

	p := plan(t, &system{}, "fake")
	p.Cells[0].Repl = "async"
	_, err = harness.Run(t.Context(), p)
	require.EqualError(t, err, "fake has no --repl=async: use none or group")
}

// Proves that a server that ends while it starts is an error with its last lines.
func TestServerThatDoesNotStart(t *testing.T) {
	_, err := harness.Run(t.Context(), plan(t, nil, "broken"))
	require.Error(t, err) // unknown driver
	p := plan(t, &system{}, "fake")
	p.Drivers["fake"] = peer.New(ends{&system{}}, t.TempDir())
	_, err = harness.Run(t.Context(), p)
	require.ErrorContains(t, err, "fake does not start")
	require.ErrorContains(t, err, "port 1 is taken")
}

type ends struct{ *system }

func (ends) Start(ctx context.Context, srv *peer.Server) error {
	_, err := srv.Launch("n0", exec.CommandContext(context.WithoutCancel(ctx), "sh", "-c", "echo port 1 is taken; exit 3"))
	return errors.Join(err, srv.AllPrinted(ctx, "ready"))
}

// early says that it is ready before it takes connections.
type early struct {
	*system
	refuses *int
}

func (e early) Connect(ctx context.Context, home, addr string, c results.Cell) (peer.Client, error) {
	if *e.refuses--; *e.refuses >= 0 {
		return nil, errors.New("connection refused")
	}
	return e.system.Connect(ctx, home, addr, c)
}

// Proves that a server that listens later than it says is asked again, and that one that ends is a row while the others are
// measured.
func TestServerThatIsLate(t *testing.T) {
	labtest.Long(t)
	refuses := 2
	p := plan(t, &system{}, "fake", "null")
	p.Drivers["fake"] = peer.New(early{&system{}, &refuses}, t.TempDir())
	p.Drivers["gone"] = peer.New(dies{&system{}}, t.TempDir())
	gone := p.Cells[0]
	gone.Driver = "gone"
	p.Cells = append(p.Cells, gone)
	st, err := harness.Run(t.Context(), p)
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	for _, c := range run.Cells {
		require.Equal(t, c.Cell.Driver != "gone", len(c.Reps) == 2, c.Cell.Driver)
	}
	require.Len(t, run.Manifest.Absent, 1)
	require.Equal(t, "gone: n0 has ended: out of memory", run.Manifest.Absent[0].Why)
}

// dies says that it is ready, and ends.
type dies struct{ *system }

func (dies) Name() string { return "gone" }

func (dies) Start(ctx context.Context, srv *peer.Server) error {
	p, err := srv.Launch("n0", exec.CommandContext(context.WithoutCancel(ctx), "sh", "-c", "echo out of memory; exit 3"))
	if err != nil {
		return err
	}
	<-p.Done()
	return nil
}

func (dies) Connect(context.Context, string, string, results.Cell) (peer.Client, error) {
	return nil, errors.New("connection refused")
}

// group is three processes of which n1 leads, and a client that loses what it has acknowledged when it is told to.
type group struct {
	*system
	forgets bool
	refuses *int
}

func (g group) Start(ctx context.Context, srv *peer.Server) error {
	for _, name := range []string{"n0", "n1", "n2"} {
		if _, err := srv.Launch(name, exec.CommandContext(context.WithoutCancel(ctx), "sleep", "60")); err != nil {
			return err
		}
	}
	return nil
}

func (g group) Connect(context.Context, string, string, results.Cell) (peer.Client, error) {
	if *g.refuses--; *g.refuses >= 0 {
		return nil, errors.New("connection refused")
	}
	if g.forgets || shared == nil {
		shared = &client{queues: map[string][][]byte{}}
	}
	return leading{shared}, nil
}

var shared *client // what the nodes of a group hold together

type leading struct{ *client }

func (leading) Leader(context.Context, string) (string, error) { return "n1", nil }

// Proves that a failover counts what was acknowledged and is not there afterwards, also where nodes are late.
func TestFailover(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		shared = nil
		refuses := 2
		o, err := peer.New(group{&system{}, forgets, &refuses}, t.TempDir()).Failover(t.Context(), results.Cell{Flush: "async", Repl: "raft", SizeBytes: 64, Queues: 1},
			filepath.Join(t.TempDir(), "x"), time.Second)
		require.NoError(t, err)
		require.Positive(t, o.Acked)
		require.Positive(t, o.Next)
		if forgets {
			require.Equal(t, o.Acked, o.Lost)
		} else {
			require.Zero(t, o.Lost)
		}
	}
}

// stalling is a group whose clients fail for a while once the leader is dead, and only a new connection recovers.
type stalling struct {
	group
	leader *atomic.Int64 // its process id
	bursts *atomic.Int64 // messages that came right after another
}

const stallFor = 200 * time.Millisecond

func (s stalling) Start(ctx context.Context, srv *peer.Server) error {
	p, err := srv.Launch("n1", exec.CommandContext(context.WithoutCancel(ctx), "sleep", "60"))
	if err != nil {
		return err
	}
	s.leader.Store(int64(p.PID()))
	s.rests = srv.Rests
	_, err = srv.Launch("n0", exec.CommandContext(context.WithoutCancel(ctx), "sleep", "60"))
	return err
}

func (s stalling) Connect(context.Context, string, string, results.Cell) (peer.Client, error) {
	return &stalled{leading: leading{shared}, leader: int(s.leader.Load()), bursts: s.bursts}, nil
}

type stalled struct {
	leading
	leader    int
	mu        sync.Mutex // the load and the probes share it
	noticed   time.Time
	connected time.Time
	sent      time.Time
	bursts    *atomic.Int64
}

func (c *stalled) Producer(context.Context) (peer.Producer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.noticed.IsZero() {
		time.Sleep(stallFor / 2) // messages fall due meanwhile
	}
	c.connected = time.Now()
	return c, nil
}

func (c *stalled) Send(m *peer.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if strings.HasPrefix(string(m.Body), "probe") {
		if time.Since(c.sent) < time.Millisecond {
			c.bursts.Add(1)
		}
		c.sent = time.Now()
	}
	if c.noticed.IsZero() && !host.Exists(c.leader) {
		c.noticed = time.Now()
	}
	if !c.noticed.IsZero() && c.connected.Sub(c.noticed) < stallFor {
		m.Done(errors.New("no leader"))
		return
	}
	c.leading.Send(m)
}

// Proves that a failover connects again after failures, sends no burst after a slow connection, and reports the whole gap,
// even if the dying leader has still acknowledged a message.
func TestFailoverTimesTheGap(t *testing.T) {
	shared = &client{queues: map[string][][]byte{}}
	s := stalling{group{system: &system{}}, new(atomic.Int64), new(atomic.Int64)}
	d := peer.New(s, t.TempDir())
	o, err := d.Failover(t.Context(), results.Cell{Flush: "async", Repl: "raft", SizeBytes: 64, Queues: 1}, t.TempDir(), time.Minute)
	require.NoError(t, err)
	require.GreaterOrEqual(t, o.Next, stallFor)
	require.False(t, s.rests, "a failover needs the timeouts of the system")
	require.Zero(t, s.bursts.Load())
	require.Zero(t, o.Lost)
}
