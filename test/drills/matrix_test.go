//go:build drills

package drills

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/vfs/powercut"
	"rmq/internal/bench/probe"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/drive"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/remoting"
	"rmq/replication/modes"
)

const (
	topicOfTrial  = "Matrix"
	queuesOfTrial = 4
)

// plays maps the id of each row of the matrix to the function that injects the fault into a cluster under load and checks what
// the row promises.
var plays = map[string]func(*trial){
	"F01": func(x *trial) { x.repeat(3, x.killLeader) },
	"F02": killAtPoints,
	"F03": killForGood,
	"F04": func(x *trial) { x.repeat(2, x.killAll) },
	"F05": freezeLeader,
	"F06": freezeFollower,
	"F10": cutLeaders,
	"F11": cutFollowers,
	"F12": cutEverything,
	"F13": cutFollowerKillLeader,
	"F15": cutInTurn,
	"F20": noSpace,
	"F22": func(x *trial) { x.repeat(2, x.failSync) },
	"F24": stallSyncs,
	"F26": flipBits,
	"F28": loseSegment,
	"F29": wipeDisk,
	"F30": oldDirectory,
	"F40": cutReplication,
	"F41": func(x *trial) { x.repeat(2, x.isolateLeader) },
	"F42": oneWays,
	"F43": flap,
	"F44": slowLinks,
	"F45": loseAnswers,
	"F46": loseNameServers,
	"F48": forgedPeer,
	"F60": rollingRestart,
}

// trial is one run of a cell. As a testing.TB it remembers what failed.
type trial struct {
	testing.TB
	spec   *fault.Spec
	play   fault.Play // of the spec, or of a soak
	mode   string
	rnd    *rand.Rand
	run    *fault.Run
	c      *deployment
	cl     *client.Client
	rpc    *remoting.Client
	l      *load
	reader *reader
	lost   map[int64]bool // what a fault was allowed to take
	lab    fault.Injector
	cuts   int
	down   map[*node]bool // nodes that are not to be asked at the end

	// Of the mode.
	raft       bool // elects who leads
	takesOver  bool // a slave replaces its master by itself
	failsOver  bool // either of these
	sync       bool // an ack means two copies or more
	replicated bool // there is a second copy at all

	equalTo int64    // up to which all hold the same, when they were asked
	verify  []string // flags of mqadmin store verify
	kept    bool     // a failure keeps the logs: only those of processes that ran then are shown
}

// newTrial is a trial whose chances the key of its run draws.
func newTrial(t testing.TB, mode string, play fault.Play, run *fault.Run) *trial {
	repl, _ := fault.Levels(mode)
	m := modes.Named(repl)
	return &trial{
		TB: t, play: play, mode: mode, rnd: rand.New(rand.NewPCG(run.Key, 1)), run: run, lost: map[int64]bool{}, down: map[*node]bool{},
		raft: m.Elects, takesOver: m.TakesOver, failsOver: m.FailsOver(), sync: m.Waits(), replicated: m.Replicated(),
	}
}

var (
	traceOf   = regexp.MustCompile(`(?s)\s*Error Trace:.*?Error:`)
	testNames = regexp.MustCompile(`(?m)^\s*Test:.*$`)
	tempNames = regexp.MustCompile(`/tmp/TestMatrix\w*/`)
)

// plainly is a failure without what only tells where it was noticed.
func plainly(s string) string {
	s = testNames.ReplaceAllString(traceOf.ReplaceAllString(s, ""), "")
	s = strings.Join(strings.Fields(tempNames.ReplaceAllString(s, "")), " ")
	return s[:min(len(s), 600)]
}

func (x *trial) Errorf(format string, args ...any) {
	x.run.Why = append(x.run.Why, plainly(fmt.Sprintf(format, args...)))
	x.TB.Helper()
	x.TB.Errorf(format, args...)
}

func (x *trial) Fatalf(format string, args ...any) {
	x.TB.Helper()
	x.Errorf(format, args...)
	x.TB.FailNow()
}

// note keeps a remark for the report, once.
func (x *trial) note(format string, args ...any) {
	x.Logf(format, args...)
	x.run.Add(&fault.Run{Notes: []string{fmt.Sprintf(format, args...)}})
}

// TestMatrix plays the fault matrix. By environment: RMQ_ROUNDS=5 runs a cell; RMQ_CELLS=F01,F04 and
// RMQ_MODES=nA,rS, the cells, all by default; RMQ_SEED the key of the first run; RMQ_RESULTS the directory
// of results.jsonl, to which runs are added: a cell that has its runs is left out. Without it only the
// cells of the short form are played, once.
func TestMatrix(t *testing.T) {
	n := labtest.Rounds(t, 1)
	dir, short := os.Getenv("RMQ_RESULTS"), false
	if dir == "" {
		dir, short = t.TempDir(), os.Getenv("RMQ_CELLS") == ""
	}
	wanted := func(variable, name string) bool {
		list := os.Getenv(variable)
		return list == "" || slices.Contains(strings.Split(list, ","), name)
	}
	for cell := range plays {
		require.NotNil(t, fault.Row(cell), "%s has no row in the matrix", cell)
	}
	for i := range fault.Matrix {
		spec := &fault.Matrix[i]
		require.Contains(t, plays, spec.ID, "nothing plays this row")
		for _, mode := range fault.Modes {
			if spec.Promise(mode) == fault.NoCell || !wanted("RMQ_CELLS", spec.ID) || !wanted("RMQ_MODES", mode) || short && !strings.Contains(spec.Play.Short, mode) {
				continue
			}
			t.Run(spec.ID+"/"+mode, func(t *testing.T) {
				if spec.Play.Drive {
					labtest.Needs(t, labtest.Need{What: "root and /dev/fuse", Missing: drive.Missing})
				}
				if short { // a whole run records times, and needs more ports than a process has
					t.Parallel()
					playCell(t, spec, mode, t.TempDir(), n, short)
					return
				}
				playCell(t, spec, mode, dir, n, short)
			})
		}
	}
}

// shortKey is the key of all runs of the short form, so that CI plays the same ones every time.
const shortKey = 4

// playCell plays a cell until it has n runs.
func playCell(t *testing.T, spec *fault.Spec, mode, dir string, n int, short bool) {
	results, err := fault.Load(dir)
	require.NoError(t, err)
	res := results.For(spec.ID, mode, environment())
	for res.Runs < n {
		key := rand.Uint64()>>2<<1 | uint64(res.Runs%2) // the last bit takes turns, see outages
		if short {
			key = shortKey
		}
		if res.Runs == 0 {
			key = labtest.SeedOr(t, key)
		}
		run := fault.Run{Key: key, Started: time.Now().UTC().Truncate(time.Second)}
		t.Run(fmt.Sprint("key=", key), func(t *testing.T) {
			t.Logf("again: make suite NAME=matrix CELLS=%s MODES=%s SEED=%d", spec.ID, mode, key)
			x := newTrial(t, mode, spec.Play, &run)
			x.spec = spec
			t.Cleanup(func() {
				run.Seconds = time.Since(run.Started).Round(time.Millisecond).Seconds()
				if t.Failed() && len(run.Why) == 0 {
					run.Why = []string{"it failed; the log says why"}
				}
			})
			plays[spec.ID](x)
		})
		res.Add(&run)
		require.NoError(t, results.Save(res))
	}
}

// environment is where the runs of this process are made.
var environment = sync.OnceValue(func() fault.Environment {
	e := probe.CollectEnv(context.Background(), os.TempDir())
	return fault.Environment{Commit: fault.Build(context.Background()), Go: e.Toolchain.Go, Kernel: e.Host.Kernel, CPUs: e.Host.CPUs, FileSystem: e.Disk.FSType}
})

// up starts a cluster of the mode and puts it under load.
func (x *trial) up(more ...string) {
	x.Helper()
	x.start(more...)
	x.load(loadOptions{})
	x.l.awaitAcks(x, 150)
}

// start starts a cluster of the mode, with the topic.
func (x *trial) start(more ...string) {
	x.Helper()
	spec := cluster.Spec{NameServers: x.play.NameServers, Links: x.play.Links, NameServerLinks: x.play.Links && x.takesOver, Pages: true}
	spec.Repl, spec.Flush = fault.Levels(x.mode)
	var err error
	x.lab.Cluster, err = cluster.New(x.Context(), programs, x.TempDir(), spec)
	require.NoError(x, err)
	x.Cleanup(func() { require.NoError(x, x.lab.Stop()) })
	x.c = &deployment{}
	for _, n := range x.lab.NameServers {
		ns := &node{Node: n}
		ns.start(x)
		x.c.namesrvs = append(x.c.namesrvs, ns)
	}
	for _, n := range x.lab.Nodes {
		n.Args = slices.Concat(n.Args, readMuch, []string{
			"--mapped-file-size-commit-log=4194304", "--mapped-file-size-consume-queue=60000", "--max-hash-slot-num=1000", "--max-index-num=4000",
			"--max-unflushed-bytes=16777216", "--flush-consumer-offset-interval=500", "--file-reserved-time=48", "--grpcServerPort=0",
		}, more)
		if x.play.Faults {
			n.Faults = true
			n.Env = append(n.Env, "RMQ_FAULT_POWERCUT="+filepath.Join(n.Dir, "side"), "RMQ_FAULT_RULES="+filepath.Join(n.Dir, "rules"), "RMQ_FAULT_BOOT=0")
		}
		x.c.brokers = append(x.c.brokers, &node{Node: n})
	}
	startTogether(x, x.c.brokers...)
	x.cl = x.c.connect(x)
	x.rpc, err = remoting.NewClient(context.WithoutCancel(x.Context()), remoting.ClientOptions{Name: "audit", DialTimeout: time.Second})
	require.NoError(x, err)
	x.Cleanup(func() { require.NoError(x, x.rpc.Close()) })
	require.NoError(x, x.lab.AwaitInSync(x.Context()))
	labtest.Eventually(x, time.Minute, "the topic is made", func() bool {
		return tryCreateTopic(x, x.cl, x.awaitLeader(), topicOfTrial, queuesOfTrial) == nil
	})
}

// awaitLeader waits until a node takes messages, by the name server.
func (x *trial) awaitLeader() *node {
	x.Helper()
	return awaitLeads(x, x.cl, x.c.brokers, nil)
}

// awaitPartner waits until a master with automatic failover is no longer alone. Until then nothing can replace it.
func (x *trial) awaitPartner() {
	x.Helper()
	if x.takesOver {
		require.NoError(x, x.lab.AwaitInSync(x.Context()))
	}
}

// waitsForSlave reports whether nothing is acknowledged while a follower is away.
func (x *trial) waitsForSlave() bool { return x.sync && !x.failsOver }

// leader returns the node that takes messages, by the name server; nil if there is none.
func (x *trial) leader() *node { return leads(x, x.cl, x.c.brokers) }

// others are all brokers but one.
func (x *trial) others(than *node) []*node { return others(x.c.brokers, than) }

// anyOf draws one.
func (x *trial) anyOf(nodes []*node) *node { return nodes[x.rnd.IntN(len(nodes))] }

func addrsOf(nodes []*node) []string {
	var list []string
	for _, n := range nodes {
		list = append(list, n.addr())
	}
	return list
}

// load puts the cluster under load, and starts consumers.
func (x *trial) load(o loadOptions) {
	x.Helper()
	o.topic, o.queues, o.workers, o.retry = topicOfTrial, queuesOfTrial, 4, true
	o.window, o.bodyBytes, o.pace = max(o.window, 8), max(o.bodyBytes, 600), 2*time.Millisecond
	o.patience = cmp.Or(o.patience, 3*time.Second)
	if o.addrs == nil {
		o.addrs = addrsOf(x.c.brokers)
	}
	x.l = newLoad(x, o)
	x.l.start(x)
	x.reader = newReader(x.rpc, topicOfTrial, queuesOfTrial, addrsOf(x.c.brokers))
	x.reader.start(x)
	x.Cleanup(func() { // also when the trial failed half way
		x.l.stop()
		x.reader.stop()
		_, _ = x.l.group.Wait(), x.reader.group.Wait()
	})
}

// repeat plays a fault so many times on one cluster under load, and judges what is left.
func (x *trial) repeat(times int, play func()) {
	x.Helper()
	x.up()
	for range times {
		x.awaitPartner()
		play()
	}
	x.settle()
}

// moment lets the load go on for a time drawn by the key: when the fault falls.
func (x *trial) moment(most time.Duration) {
	time.Sleep(time.Duration(x.rnd.Int64N(int64(most)))) // not a wait for anything
}

// strike says that the fault falls now.
func (x *trial) strike() {
	x.run.Strikes++
	x.l.fault()
}

// resumes waits for the next ack and keeps how long it took.
func (x *trial) resumes(patience time.Duration) time.Duration {
	x.Helper()
	took := x.nextAck(patience)
	x.run.RTO = append(x.run.RTO, float64(took.Microseconds())/1000)
	return took
}

// nextAck waits for the first ack after the fault, and returns how long it took.
func (x *trial) nextAck(patience time.Duration) time.Duration {
	x.Helper()
	var took time.Duration
	labtest.Eventually(x, patience, "messages are acknowledged again", func() (ok bool) {
		took, ok = x.l.resumed()
		return ok
	})
	return took
}

// goesOn measures from now on, when a fault has ended, how long it takes until messages are acknowledged again, and waits for
// so many more from each producer and for the nodes that were away.
func (x *trial) goesOn(acks int64, back ...*node) {
	x.Helper()
	x.l.fault()
	x.resumes(20 * time.Second)
	x.l.awaitAcks(x, acks)
	for _, n := range back {
		x.caughtUpUnderLoad(n)
	}
}

// powerCut takes the power of nodes together, before the next write that is under way ends.
func (x *trial) powerCut(nodes ...*node) {
	x.Helper()
	for _, n := range nodes {
		_ = n.Signal(syscall.SIGKILL) // together, as far as can be
	}
	for _, n := range nodes {
		<-n.Done()
		x.cuts++
		r, err := powercut.Cut(filepath.Join(n.Dir, "side"), x.run.Key+uint64(x.cuts))
		require.NoError(x, err)
		x.Logf("power cut at %s: %+v", n.addr(), r)
		n.rebooted = true
		n.Env = append(n.Env, fmt.Sprintf("RMQ_FAULT_BOOT=%d", x.cuts)) // the last one counts
	}
}

// rules makes calls of a node to its files fail from now on.
func (x *trial) rules(n *node, lines ...string) {
	x.Helper()
	require.NoError(x, n.SetDiskRules(lines...))
}

var positionLine = regexp.MustCompile(`(?m)^rmq_log_position_bytes\{[^}]*mark="(\w+)"[^}]*\} (\S+)$`)

// positions are how far the log of a node is.
func (n *node) positions(t testing.TB) map[string]int64 {
	t.Helper()
	_, text := n.page(t, "/metrics")
	at := map[string]int64{}
	for _, m := range positionLine.FindAllStringSubmatch(text, -1) {
		v, err := strconv.ParseFloat(m[2], 64)
		require.NoError(t, err)
		at[m[1]] = int64(v)
	}
	require.NotEmpty(t, at, "%.500s", text)
	return at
}

// hasReplica reports whether a slave is attached to a master.
func (n *node) hasReplica(t testing.TB) bool {
	t.Helper()
	_, text := n.page(t, "/metrics")
	return strings.Contains(text, "rmq_replication_lag_bytes{")
}

var lossLine = regexp.MustCompile(`(?m)^rmq_log_max_unflushed_bytes(?:\{[^}]*\})? (\S+)$`)

// maxLoss is W as the node reports it.
func (n *node) maxLoss(t testing.TB) int64 {
	t.Helper()
	_, text := n.page(t, "/metrics")
	m := lossLine.FindStringSubmatch(text)
	require.NotNil(t, m)
	v, err := strconv.ParseFloat(m[1], 64)
	require.NoError(t, err)
	return int64(v)
}

// alive are the brokers that run and are not left out.
func (x *trial) alive() (list []*node) {
	for _, b := range x.c.brokers {
		if !x.down[b] && b.Running() {
			list = append(list, b)
		}
	}
	return list
}

// caughtUp waits until all that run hold and show the same.
func (x *trial) caughtUp() {
	x.Helper()
	if nodes := x.alive(); len(nodes) > 1 {
		x.equalTo = caughtUp(x, nodes...)
	}
}

// loss judges what is there after a fault that may take something: at most bytes, and a tail. The load
// must have ended. Where an operator has accepted a loss, what was read and never acknowledged may go with it.
func (x *trial) loss(n *node, most int64, accepted bool) int64 {
	x.Helper()
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if p := n.positions(x); p["visible"] == p["written"] && p["dispatched"] == p["written"] {
			break // what is stored is in the queues; whatever is not by the end of this time counts as lost
		}
	}
	var scratch fault.Run
	h := readNode(x, x.rpc, n.addr(), topicOfTrial, queuesOfTrial, nil)
	j := judge(x.l, h, &scratch, x.lost)
	if j.hole {
		x.Errorf("what is lost is not a tail: something newer is there")
	}
	if j.lostBytes > most {
		x.Errorf("%d acknowledged messages of %d bytes are lost, at most %d bytes may be", len(j.lost), j.lostBytes, most)
	}
	for _, w := range j.lost {
		x.lost[w] = true
	}
	x.run.Lost += int64(len(j.lost))
	if gone := x.reader.unseen(h); most == 0 && !accepted && gone > 0 {
		x.run.Unseen += gone
		x.Errorf("%d messages were read before the fault and are gone", gone)
	}
	x.reader.forget(h)
	return j.lostBytes
}

// settle ends the load, waits for all replicas, and judges all of them.
func (x *trial) settle() {
	x.Helper()
	x.l.awaitAcks(x, 30)
	x.finish()
}

// finish is settle without waiting for more acks.
func (x *trial) finish() {
	x.Helper()
	x.l.end(x)
	tally(x.l, x.run)
	x.caughtUp()
	x.reader.end(x)
	for _, n := range x.alive() {
		x.audit(n)
	}
	x.closeBooks()
}

// audit reads everything back from a node, and keeps what is wrong. The load must have ended.
func (x *trial) audit(n *node) {
	x.Helper()
	h := readNode(x, x.rpc, n.addr(), topicOfTrial, queuesOfTrial, x.l.ends(x.lost))
	var run fault.Run
	j := judge(x.l, h, &run, x.lost)
	run.Lost, run.Unseen = int64(len(j.lost)), x.reader.unseen(h)
	for _, g := range h.gaps[:min(3, len(h.gaps))] {
		x.Errorf("%s does not give out queue %d at %d: %s", n.addr(), g.queue, g.offset, g.why)
	}
	if what := faults(&run); what != "" {
		for _, n := range j.lost[:min(1, len(j.lost))] {
			w := x.l.write(n)
			what += fmt.Sprintf("; queue %d lacks %d, stored at %d; it begins at %d and ends at %d", w.queue, w.offset, w.pos, h.expired[w.queue], len(h.queues[w.queue]))
		}
		x.Errorf("%s: %s", n.addr(), what)
	}
	x.run.Add(&run)
}

// faults says what is wrong, "" if nothing is.
func faults(r *fault.Run) string {
	var all []string
	for what, n := range map[string]int64{
		"acknowledged and lost": r.Lost, "never sent or refused, but there": r.Phantom, "there more often than sent": r.Duplicate,
		"out of order or not where the answer said": r.Reordered, "corrupt": r.Corrupt, "read, and not there any more": r.Unseen,
	} {
		if n > 0 {
			all = append(all, fmt.Sprintf("%d messages %s", n, what))
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// closeBooks stops all brokers and looks into their directories.
func (x *trial) closeBooks() {
	x.Helper()
	for what, n := range x.l.trouble() {
		x.Logf("%d times %s", n, what)
	}
	nodes := x.alive()
	for _, n := range slices.Backward(nodes) {
		n.terminate(x)
		// Who is left alone cannot save what needs another copy, and says so.
		if code := n.ExitCode(); code != 0 && (code != 1 || !x.sync) {
			x.Errorf("%s ended with %d", n.addr(), code)
		}
	}
	for _, n := range nodes {
		root := filepath.Dir(n.Segments())
		out, err := mqadmin(x, append([]string{"store", "verify", root}, x.verify...)...)
		if err != nil {
			x.Errorf("store verify %s: %v: %s", n.addr(), err, out)
		}
	}
	if len(nodes) > 1 {
		x.run.Replicas += len(nodes)
		sameLogs(x, nodes, x.equalTo)
	}
}

// sameLogs compares the commit logs of stopped nodes up to a position: what comes after it was written while they stopped.
func sameLogs(t testing.TB, nodes []*node, upTo int64) {
	t.Helper()
	var dirs []string
	for _, n := range nodes {
		dirs = append(dirs, n.Segments())
	}
	if err := cluster.SameLogs(dirs, upTo); err != nil {
		t.Error(err)
	}
}
