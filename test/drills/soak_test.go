//go:build drills

package drills

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/replication"
)

// blow is one thing that a soak does to a cluster. What it may cost is what the matrix promises for the same fault.
type blow struct {
	name  string
	row   string // of the matrix
	modes string // first letters of the columns
	do    func(*soak)
}

var blows = []blow{
	{"kill -9 of the leader", "F01", "nasrf", func(x *soak) { x.killLeader() }},
	{"kill -9 of all", "F04", "nasrf", func(x *soak) { x.killAll() }},
	{"stop in order", "F60", "nasrf", func(x *soak) { x.stopInOrder(x.anyOf(x.c.brokers)) }},
	{"power cut at the leader", "F10", "nasrf", func(x *soak) { x.cutLeader() }},
	{"power cut at a follower", "F11", "asrf", func(x *soak) { x.cutFollower() }},
	{"power cut at all", "F12", "nasrf", func(x *soak) { x.cutAll() }},
	{"failed sync of the log", "F22", "nasrf", func(x *soak) { x.failSync() }},
	{"failed syncs of queues, then a power cut", "F10", "nasrf", (*soak).failQueueSync},
	{"full disk", "F20", "nasrf", func(x *soak) { x.fillDisk(slices.Sorted(maps.Keys(full))[x.rnd.IntN(len(full))]) }},
	{"cut links", "F40", "asf", func(x *soak) {
		x.cutOff(x.awaitLeader(), []cluster.LinkState{{Hole: true}, {Reset: true}}[x.rnd.IntN(2)])
	}},
	{"isolated leader", "F41", "rf", func(x *soak) { x.isolateLeader() }},
	{"isolated leader, and no room for what it has to cut", "F41", "rf", func(x *soak) {
		x.rules(x.awaitLeader(), "create *broken* err=ENOSPC", "allocate *broken* err=ENOSPC", "write *broken* err=ENOSPC")
		x.isolateLeader()
	}},
	{"disks above the warning level", "F20", "nasrf", (*soak).crowd},
	{"kill -9 of the leader while a follower lags", "F01", "r", (*soak).killWhileOneLags},
	{"transfer of leadership", "F60", "rf", func(x *soak) { x.transferTo(x.anyOf(x.others(x.awaitLeader()))) }},
	{"promotion of a slave", "F03", "as", (*soak).promotion},
	{"wiped member", "F29", "asrf", (*soak).wipe},
	{"new member", "F29", "r", (*soak).newMember},
	{"follower far behind", "F01", "asrf", (*soak).fallBehind},
	{"delayed messages", "F01", "nasrf", (*soak).delayed},
}

// soak is a cluster that lives through many faults, while messages expire and queues fall asleep and wake up.
type soak struct {
	*trial
	late  *load // of delayed messages
	steps []string
}

var shortSoak = []struct {
	mode  string
	seed  uint64
	blows int
}{{"nS", 1, 5}, {"aA", 1, 5}, {"rS", 1, 6}, {"fS", 1, 2}}

// TestSoak proves that acknowledged messages stay while everything goes on at once: retention, restarts, power cuts,
// failing disks, promotions, changes of leader and of members, and queues that nothing is written to for long, in random
// order. What was acknowledged and has not expired is read back by its queue offset from the node that leads; a queue
// offset never means two messages; every node comes back by itself; in the end all nodes are equal and take messages.
//
// By environment: RMQ_ROUNDS, the clusters; RMQ_MODES=nA,rS, the columns; RMQ_SEED plays one cluster again; RMQ_CELLS=sync,
// only faults with that in their name; RMQ_RESULTS, the directory that results are added to.
func TestSoak(t *testing.T) {
	if os.Getenv("RMQ_SEED") != "" {
		seed := labtest.Seed(t)
		for _, mode := range columns(t) {
			soakOnce(t, mode, seed, 0)
		}
		return
	}
	if !labtest.Full() {
		for _, s := range shortSoak {
			soakOnce(t, s.mode, s.seed, s.blows)
		}
		return
	}
	modes := columns(t)
	for i := range labtest.Rounds(t, 4*len(fault.Modes)) {
		soakOnce(t, modes[i%len(modes)], rand.Uint64N(1e9), 0)
	}
}

// columns returns those in RMQ_MODES, or all.
func columns(t *testing.T) []string {
	t.Helper()
	names := os.Getenv("RMQ_MODES")
	if names == "" {
		return fault.Modes
	}
	list := strings.Split(names, ",")
	require.Subset(t, fault.Modes, list, "RMQ_MODES")
	return list
}

// soakOnce plays one cluster with a seed: so many blows, or as many as the seed says.
func soakOnce(t *testing.T, mode string, seed uint64, many int) {
	t.Run(fmt.Sprintf("%s/seed=%d", mode, seed), func(t *testing.T) {
		if many > 0 { // the short form, which records nothing
			t.Parallel()
		}
		run := fault.Run{Key: seed, Started: time.Now().UTC().Truncate(time.Second), Faults: map[string]int{}}
		x := &soak{trial: newTrial(t, mode, fault.Play{Faults: true}, &run)}
		x.play.Links, x.kept = x.replicated, true
		home := filepath.Dir(t.TempDir())
		t.Cleanup(func() {
			run.Seconds = time.Since(run.Started).Round(time.Millisecond).Seconds()
			if t.Failed() {
				run.Why = append(run.Why, fmt.Sprintf("steps: %s", strings.Join(x.steps, "; ")))
				t.Logf("seed %d, steps:\n  %s\nagain: make suite NAME=soak MODES=%s SEED=%d\nkept: %s", seed, strings.Join(x.steps, "\n  "), mode, seed, keepFailed(t, home, mode, seed))
			}
			if dir := os.Getenv("RMQ_RESULTS"); dir != "" {
				results, err := fault.Load(dir)
				require.NoError(t, err)
				res := results.For(fault.Soak, mode, environment())
				run.RTO = nil // the faults are of many kinds
				res.Add(&run)
				require.NoError(t, results.Save(res))
			}
		})
		x.live(cmp.Or(many, 12+x.rnd.IntN(12)))
	})
}

// keptFailures is how many clusters that failed are kept, the newest.
const keptFailures = 4

// keepFailed moves the directories and logs of a cluster to where they stay, and says where.
func keepFailed(t *testing.T, home, mode string, seed uint64) string {
	all := filepath.Join(os.TempDir(), "rmq-soak")
	dir := filepath.Join(all, fmt.Sprintf("%s-%s-%d", time.Now().UTC().Format("20060102T150405"), mode, seed))
	require.NoError(t, os.MkdirAll(all, 0o755))
	sides, err := filepath.Glob(filepath.Join(home, "*", "n?", "side")) // second names of files, for power cuts
	require.NoError(t, err)
	for _, side := range sides {
		require.NoError(t, os.RemoveAll(side))
	}
	require.NoError(t, os.Rename(home, dir))
	old, err := os.ReadDir(all)
	require.NoError(t, err)
	for _, e := range old[:max(0, len(old)-keptFailures)] {
		require.NoError(t, os.RemoveAll(filepath.Join(all, e.Name())))
	}
	return dir
}

// live starts the cluster, strikes it so many times, and judges it.
func (x *soak) live(many int) {
	checkpoints := []string{"1000", "60000"}[x.rnd.IntN(2)]
	const delays = "--message-delay-level=1s 2s 3s"
	x.spec, x.verify = fault.Row("F01"), []string{delays}
	x.up("--mapped-file-size-commit-log=262144", "--mapped-file-size-consume-queue=6000", "--clean-resource-interval=200", "--delete-commit-log-files-interval=1",
		"--flush-consume-queue-thorough-interval="+checkpoints, delays)
	var may []blow
	for _, b := range blows {
		if strings.Contains(b.modes, x.mode[:1]) && strings.Contains(b.name, os.Getenv("RMQ_CELLS")) {
			may = append(may, b)
		}
	}
	require.NotEmpty(x, may, "RMQ_CELLS=%s is part of no fault of %s", os.Getenv("RMQ_CELLS"), x.mode)
	x.step("checkpoints every %s ms", checkpoints)
	for range many {
		if x.rnd.IntN(3) > 0 {
			x.wake()
		}
		if x.rnd.IntN(3) > 0 {
			x.expire(x.c.brokers)
		}
		b := may[x.rnd.IntN(len(may))]
		x.step("%s", b.name)
		x.run.Faults[b.name]++
		x.spec = fault.Row(b.row)
		before := x.run.Lost
		x.awaitPartner()
		b.do(x)
		if p := x.spec.Promise(x.mode); !x.Failed() && (p == fault.LossW || p == fault.LossL) {
			x.run.Allowed += x.run.Lost - before
			x.run.Lost = before
		}
		for _, n := range x.c.brokers {
			require.True(x, n.Running(), "%s runs:\n%s", n.addr(), n.Output())
		}
		if x.Failed() {
			x.FailNow()
		}
	}
	x.step("the end")
	x.settle()
}

// step records an action, so that the run can be repeated.
func (x *soak) step(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	x.steps = append(x.steps, fmt.Sprintf("%5.1fs %s", time.Since(x.run.Started).Seconds(), text))
	x.Logf("step %d: %s", len(x.steps), text)
}

// wake lets some queues fall asleep and others wake up.
func (x *soak) wake() {
	var awake []int32
	for id := range int32(queuesOfTrial) {
		if x.rnd.IntN(2) == 0 {
			awake = append(awake, id)
		}
	}
	if len(awake) == 0 {
		awake = []int32{int32(x.rnd.IntN(queuesOfTrial))}
	}
	x.step("written to: queues %v", awake)
	x.l.awake.Store(&awake)
}

// expire makes all of the log but its newest segments look old on some nodes, and lets retention take them there. What
// they hold is judged before.
func (x *soak) expire(nodes []*node) {
	x.Helper()
	x.l.end(x)
	x.audit(x.awaitLeader())
	if x.Failed() {
		x.FailNow()
	}
	var where []string
	for _, n := range nodes {
		keep, wanted := 1+x.rnd.IntN(3), x.rnd.IntN(4) > 0
		list := segmentsOf(x.trial, n)
		if !wanted || len(list) <= keep {
			continue
		}
		begin, err := strconv.ParseInt(filepath.Base(list[len(list)-keep]), 10, 64)
		require.NoError(x, err)
		for _, name := range list[:len(list)-keep] {
			long := time.Now().Add(-1000 * time.Hour)
			if err := os.Chtimes(name, long, long); !os.IsNotExist(err) { // retention may be at work already
				require.NoError(x, err)
			}
		}
		x.l.expired = max(x.l.expired, begin)
		where = append(where, fmt.Sprintf("%s below %d", n.addr(), begin))
		ctx, cancel := context.WithTimeout(x.Context(), 20*time.Second)
		require.NoError(x, x.cl.Admin().DeleteExpiredCommitLog(ctx, n.addr()))
		cancel()
	}
	x.step("messages expire: %v", where)
	x.l.start(x)
}

// failQueueSync makes the leader fail to sync its queues for a while, and then takes its power.
func (x *soak) failQueueSync() {
	x.Helper()
	n := x.awaitLeader()
	x.rules(n, "sync *consumequeue* err=EIO", "syncfs * err=EIO")
	time.Sleep(1500 * time.Millisecond) // how long they fail
	x.rules(n)
	x.cutLeader()
}

// crowd makes all disks look nearly full: producers are refused, and everything else goes on.
func (x *soak) crowd() {
	x.Helper()
	const refusal = "full, appends are rejected above"
	refused := func() (n int) {
		for text, times := range x.l.trouble() {
			if strings.Contains(text, refusal) {
				n += times
			}
		}
		return n
	}
	before := refused()
	x.strike()
	for _, n := range x.c.brokers {
		x.rules(n, "usage * full=95")
	}
	labtest.Eventually(x, time.Minute, "producers are refused", func() bool { return refused() > before })
	time.Sleep(time.Second) // how long the disks stay full
	labtest.Eventually(x, time.Minute, "one node leads", func() bool {
		return slices.ContainsFunc(x.c.brokers, func(n *node) bool {
			st, ok := x.status(n)
			return ok && st.Role == replication.Leader
		})
	})
	for _, n := range x.c.brokers {
		x.rules(n)
	}
	x.goesOn(0)
}

// killWhileOneLags lets a follower come back from a power cut before its network does, and kills the leader while the
// third member lags: the one that has come back is the only one that can lead.
func (x *soak) killWhileOneLags() {
	x.Helper()
	leader := x.awaitLeader()
	rest := x.others(leader)
	pick := x.rnd.IntN(2)
	back, lags := rest[pick], rest[1-pick]
	x.powerCut(back)
	x.isolate(back, cluster.LinkState{Reset: true})
	x.restart(back)
	x.isolate(back, cluster.LinkState{})
	x.caughtUpUnderLoad(back)
	x.votesAgain(back)
	leader = x.awaitLeader()
	if leader == lags {
		lags = x.others(leader)[0]
	}
	lags.signal(x.trial, syscall.SIGSTOP)
	x.Cleanup(func() { _ = lags.Signal(syscall.SIGCONT) }) // it may have ended
	x.l.awaitAcks(x, 20)
	x.strike()
	leader.Kill()
	lags.signal(x.trial, syscall.SIGCONT)
	x.resumes(30 * time.Second)
	x.restart(leader)
	x.caughtUpUnderLoad(leader)
}

// promotion stops the master for good, makes its slave the master, and starts it again as it was. Half the time the slave
// has heard nothing of its master since that was started again.
func (x *soak) promotion() {
	x.Helper()
	leader := x.awaitLeader()
	alone := x.rnd.IntN(2) == 0
	if alone {
		x.step("the slave hears no more of its master")
		leader.terminate(x)
		x.isolate(leader, cluster.LinkState{Reset: true})
		x.restart(leader)
		if !x.sync { // else what it takes alone is not acknowledged
			x.goesOn(20)
		}
	}
	x.strike()
	if x.rnd.IntN(2) == 0 {
		leader.Kill()
	} else {
		leader.terminate(x)
	}
	x.promoteSlave(leader)
	x.isolate(leader, cluster.LinkState{})
	x.rejoin(leader)
	if alone { // until it followed, it let consumers read what it alone had
		x.reader.forget(readNode(x, x.rpc, x.awaitLeader().addr(), topicOfTrial, queuesOfTrial, nil))
	}
}

// wipe takes everything from a follower, and half the time makes it lead once it is filled again.
func (x *soak) wipe() {
	x.Helper()
	n := x.anyOf(x.others(x.awaitLeader()))
	x.strike()
	n.Kill()
	require.NoError(x, os.RemoveAll(n.Store))
	if !x.raft && n == x.c.brokers[0] && !slices.Contains(n.Args, asSlave[0]) {
		n.Args = append(n.Args, asSlave...) // it has forgotten that it was replaced
	}
	x.filled(n)
	if !x.failsOver { // the node may have another name now: after a power cut its master would wait for the old one
		labtest.Eventually(x, time.Minute, "the master counts only on slaves that there are", func() bool { return len(x.countedOn(x.awaitLeader())) <= 1 })
	}
	if x.failsOver && x.rnd.IntN(2) == 0 {
		x.step("%s is to lead", n.addr())
		x.transferTo(n)
	}
}

// countedOn are the slaves that a master has to hear before it leads again after a power cut.
func (x *soak) countedOn(n *node) []string {
	x.Helper()
	b, err := os.ReadFile(filepath.Join(n.Store, "rmq", "epochs"))
	require.NoError(x, err)
	_, doc, _ := strings.Cut(string(b), " ") // behind the checksum
	var epochs struct{ Replicas []string }
	require.NoError(x, json.Unmarshal([]byte(doc), &epochs))
	return epochs.Replicas
}

// filled starts a node, and waits until it has what the others have.
func (x *soak) filled(n *node) {
	x.Helper()
	x.restart(n)
	x.goesOn(20, n)
	x.votesAgain(n)
}

// newMember removes a member of a group, and adds a new one in its place.
func (x *soak) newMember() {
	x.Helper()
	n := x.anyOf(x.others(x.awaitLeader()))
	change := func(what string, more ...string) {
		x.Helper()
		var out string
		var err error
		labtest.Eventually(x, time.Minute, what+" "+n.ID, func() bool {
			out, err = mqadmin(x, append([]string{"raftPeer", what, "-p", n.ID, "-b", x.awaitLeader().addr(), "-n", x.c.nameServers()}, more...)...)
			return err == nil || what == "remove" && strings.Contains(out, "is not a member") || what == "add" && strings.Contains(out, "is a member already")
		})
	}
	x.strike()
	change("remove")
	n.terminate(x)
	require.NoError(x, os.RemoveAll(n.Store))
	change("add", "-l", n.Peer)
	x.restart(n)
	x.caughtUpUnderLoad(n)
	change("promote")
	x.votesAgain(n)
}

// fallBehind stops a follower until the others do not have any more what it lacks.
func (x *soak) fallBehind() {
	x.Helper()
	leader := x.awaitLeader()
	n := x.anyOf(x.others(leader))
	x.strike()
	if x.rnd.IntN(2) == 0 {
		n.Kill()
	} else {
		n.terminate(x)
	}
	x.down[n] = true
	x.wake()
	if x.rnd.IntN(2) == 0 {
		x.step("%s is started again meanwhile, and forgets its earlier reigns", leader.addr())
		leader.terminate(x)
		x.restart(leader)
	}
	last := segmentsOf(x.trial, leader)
	labtest.Eventually(x, time.Minute, "the log has rolled twice", func() bool {
		now := segmentsOf(x.trial, leader)
		return len(now) > 2 && now[len(now)-3] >= last[len(last)-1]
	})
	x.expire(x.others(n))
	delete(x.down, n)
	x.filled(n)
}

const topicOfDelayed = "Late"

// delayed sends messages with a delay that may not have been used for long, and waits until they are there.
func (x *soak) delayed() {
	x.Helper()
	if x.late == nil {
		labtest.Eventually(x, time.Minute, "the topic is made", func() bool { return tryCreateTopic(x, x.cl, x.awaitLeader(), topicOfDelayed, 1) == nil })
		x.late = newLoad(x, loadOptions{topic: topicOfDelayed, queues: 1, workers: 2, window: 2, bodyBytes: 100, pace: 5 * time.Millisecond, addrs: addrsOf(x.c.brokers), patience: 3 * time.Second})
	}
	x.late.o.properties = fmt.Sprintf("DELAY\x01%d\x02", 1+x.rnd.IntN(3))
	x.late.start(x)
	x.late.awaitAcks(x, 5)
	x.late.end(x)
	if x.rnd.IntN(2) == 0 {
		x.killLeader()
	}
	labtest.Eventually(x, time.Minute, "delayed messages arrive", func() bool {
		time.Sleep(50 * time.Millisecond) // how often it looks
		h := readNode(x, x.rpc, x.awaitLeader().addr(), topicOfDelayed, 1, nil)
		r := ledger.NewReading(x.late.books())
		for _, s := range h.queues[0] {
			if s != nil && r.Take(s.n, func() string { return topicOfDelayed }) {
				x.late.write(s.n).outcome = unknown // from now on it may expire
			}
		}
		return len(slices.Collect(r.Lost())) == 0
	})
}
