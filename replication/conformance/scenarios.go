package conformance

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"rmq/engine"
	"rmq/internal/base/host"
	"rmq/internal/base/vfs/powercut"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
	"rmq/message"
	"rmq/replication/modes"
)

// scenario is one fault. inject runs under load, and leaves the nodes that it has ended down.
type scenario struct {
	name   string
	needs  func(modes.Mode) bool // nil: it applies to every mode
	inject func(x *trial)
}

var scenarios = []scenario{
	{"stop-all", nil, func(x *trial) { check(x.T, x.cluster.StopNodes()) }},
	{"kill-leader", nil, func(x *trial) { x.kill(x.leader) }},
	{"kill-follower", modes.Mode.Replicated, func(x *trial) { x.kill(x.anyFollower()) }},
	{"kill-all", modes.Mode.Replicated, func(x *trial) { x.kill(x.cluster.Nodes...) }},
	{"power-leader", nil, func(x *trial) { x.cutPower(x.leader) }},
	{"power-follower", modes.Mode.Replicated, func(x *trial) { x.cutPower(x.anyFollower()) }},
	{"power-all", modes.Mode.Replicated, func(x *trial) { x.cutPower(x.cluster.Nodes...) }},
	{"copies", modes.Mode.Waits, (*trial).countCopies},
	{"freeze-leader", modes.Mode.Replicated, func(x *trial) { x.freeze(x.leader) }},
	{"freeze-follower", modes.Mode.Replicated, func(x *trial) { x.freeze(x.anyFollower()) }},
	{"partition-leader", modes.Mode.Replicated, func(x *trial) { x.partition(x.leader) }},
	{"partition-follower", modes.Mode.Replicated, func(x *trial) { x.partition(x.anyFollower()) }},
	{"down-leader", replacesLeader, func(x *trial) { x.keepDown(x.leader) }},
	{"down-follower", modes.Mode.Replicated, func(x *trial) { x.keepDown(x.anyFollower()) }},
}

func (x *trial) followers() []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(x.cluster.Nodes), func(n *cluster.Node) bool { return n == x.leader })
}

func (x *trial) anyFollower() *cluster.Node {
	all := x.followers()
	return all[x.rand.IntN(len(all))]
}

// kill ends the processes at the same time, as far as possible.
func (x *trial) kill(nodes ...*cluster.Node) {
	for _, n := range nodes {
		check(x.T, n.Signal(syscall.SIGKILL))
	}
	for _, n := range nodes {
		<-n.Done()
	}
}

// cutPower kills the nodes, and undoes a random part of what they had not synced.
func (x *trial) cutPower(nodes ...*cluster.Node) {
	x.kill(nodes...)
	for _, n := range nodes {
		undone, err := powercut.Cut(journal(n), x.rand.Uint64())
		check(x.T, err)
		x.Logf("power cut of %s: %d of %d unsynced sectors lost", n.ID, undone.Lost, undone.Sectors)
		n.Env = append(n.Env, "RMQ_FAULT_BOOT="+strconv.FormatUint(x.rand.Uint64(), 10)) // the last one counts
	}
	if !x.class.SurvivesPowerCut(len(nodes) == len(x.cluster.Nodes)) {
		x.mayLose = true
	}
}

// journal is the directory in which a broker records its unsynced writes.
func journal(n *cluster.Node) string {
	return filepath.Join(n.Dir, "unsynced")
}

// countCopies checks that the leader's disk could be lost: the logs of the followers have every acknowledged message as
// often as the class says. No restart would notice a missing copy, because the leader returns with its own.
func (x *trial) countCopies() {
	followers := x.followers()
	for _, n := range followers {
		check(x.T, n.Signal(host.SIGSTOP))
	}
	time.Sleep(200 * time.Millisecond) // how long a leader that does not wait acknowledges alone
	if x.class == results.ClassD3f || x.class == results.ClassD5 {
		x.cutPower(x.cluster.Nodes...)
	} else {
		x.kill(x.cluster.Nodes...)
	}
	x.stopLoad()

	want := 1
	if x.class == results.ClassD4 || x.class == results.ClassD5 {
		want = len(x.cluster.Nodes) / 2
	}
	copies := map[int64]int{}
	for _, n := range followers {
		x.scan(n, func(number int64) { copies[number]++ })
	}
	short := 0
	for number := range x.offsets {
		if copies[number] < want {
			short++
		}
	}
	if short > 0 {
		x.Fatalf("%d of %d acknowledged messages are on fewer than %d followers; class %s means %q",
			short, len(x.offsets), want, x.class, x.class.Means())
	}
}

// scan passes the number of each message in the log of a node that is down to found.
func (x *trial) scan(n *cluster.Node, found func(number int64)) {
	// Opening a store recovers it, which is the job of the mode. So a copy of the log is opened.
	own := *n
	own.Store = x.TempDir()
	check(x.T, os.CopyFS(own.Segments(), os.DirFS(n.Segments())))
	o := wire.StoreOptions(&own, segmentBytes)
	o.QueueFileBytes = queueFileBytes
	o.MaxHashSlots = hashSlots
	o.MaxIndexEntries = indexEntries
	manifest, err := os.ReadFile(filepath.Join(n.Segments(), "..", "rmq", "manifest")) // it names the format
	check(x.T, err)
	check(x.T, os.Mkdir(filepath.Join(o.Dir, "rmq"), 0o755))
	check(x.T, os.WriteFile(filepath.Join(o.Dir, "rmq", "manifest"), manifest, 0o644))

	store, err := engine.Open(x.Context(), o)
	check(x.T, err)
	_, err = store.Scan(x.Context(), store.Min(), func(_ int64, r *message.Record) bool {
		if number, err := ledger.ParsePayload(r.Body, runID); err == nil {
			found(number)
		}
		return true
	})
	if err != nil {
		x.Logf("the log of %s ends: %v", n.ID, err) // inside a record, perhaps; the count decides
	}
	check(x.T, store.Close())
}
