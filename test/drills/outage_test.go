//go:build drills

package drills

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/drive"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

// outage is a deployment of conf/ whose brokers keep their stores on drives that lose power (internal/lab/drive), under load.
type outage struct {
	*trial
	logs   []*brokerLog
	drives map[*node]*drive.Drive
	load   *outageLoad
}

// brokerLog is one log: the brokers of one name.
type brokerLog struct {
	name  string
	nodes []*node
	cuts  []powerCut // that may have taken something
}

// powerCut is a cut after which the end of a log may be gone.
type powerCut struct {
	flushed int64     // what is before this position stays
	over    time.Time // no node served the log between the cut and this time
}

// driveBytes is the size of a drive. Its file takes no more than what a broker writes.
const driveBytes = 4 << 30

// outages are the directories of conf/ by the first letter of a mode. The key of a run chooses, in turn.
var outages = map[string][]string{
	"n": {"single", "2m-noslave"},
	"a": {"2m-2s-async"},
	"s": {"2m-2s-sync"},
	"r": {"dledger", "dledger-3x3"},
	"f": {"failover"},
}

// newOutage starts a deployment with drives, and its load.
func newOutage(x *trial) *outage {
	x.Helper()
	o := &outage{trial: x, drives: map[*node]*drive.Drive{}}
	confs := outages[x.mode[:1]]
	o.layOut(confs[x.run.Key%uint64(len(confs))])
	_, flush := fault.Levels(x.mode)
	var saves []string
	if x.rnd.IntN(2) == 0 { // so that a cut falls between a save and the next flush of the log
		saves = []string{"--flush-delay-offset-interval=200", "--flush-consumer-offset-interval=200"}
	}
	x.Logf("brokers save their progress at other times than by default: %v", saves)
	for i, n := range x.c.brokers {
		d, err := drive.New(x.TempDir(), driveBytes, x.run.Key+uint64(i))
		require.NoError(x, err)
		x.Cleanup(func() { require.NoError(x, d.Close()) })
		o.drives[n] = d
		n.Store = filepath.Join(d.Path(), "store")
		n.Args = append(n.Args, "--store-path-root-dir="+n.Store, "--flush-disk-type="+strings.ToUpper(flush)+"_FLUSH")
		n.Args = slices.Concat(n.Args, askOften, saves)
		n.Faults = os.Getenv("RMQ_FAULT_GATES") != ""
	}
	x.c.start(x)
	x.cl = x.c.connect(x)
	for _, l := range o.logs {
		o.awaitWhole(l)
		for _, topic := range []string{plainTopic, laterTopic, txTopic} {
			labtest.Eventually(x, time.Minute, "the topic is made", func() bool { return tryCreateTopic(x, x.cl, o.leaderOf(l), topic, 2) == nil })
		}
		labtest.Eventually(x, time.Minute, "the group is made", func() bool {
			return x.cl.Admin().CreateGroup(x.Context(), o.leaderOf(l).addr(), protocol.NewSubscriptionGroupConfig(outageGroup)) == nil
		})
	}
	for _, topic := range []string{plainTopic, laterTopic, txTopic} {
		x.c.awaitRoutes(x, topic, len(o.logs))
	}
	o.load = newOutageLoad(x, x.c)
	o.load.awaitAcks(x, o.names(), 200)
	return o
}

// layOut lays out the brokers of a directory of conf/.
func (o *outage) layOut(conf string) {
	o.Helper()
	o.Logf("conf/%s", conf)
	files, err := filepath.Glob("../../conf/" + conf + "/*")
	require.NoError(o, err)
	for i := range files {
		files[i] = strings.TrimPrefix(files[i], "../../")
	}
	switch o.mode[:1] {
	case "n":
		o.c = newCluster(o, 1, files)
		for i, n := range o.c.brokers {
			o.logs = append(o.logs, &brokerLog{name: []string{brokerA, brokerB}[i], nodes: []*node{n}})
		}
	case "r":
		o.c = newCluster(o, 1, nil)
		for i := range len(files) / 3 {
			nodes := group(o, o.c, i*portsEach, files[3*i:3*i+3]...)
			o.logs = append(o.logs, &brokerLog{name: fmt.Sprintf("RaftNode%02d", i), nodes: nodes})
		}
	case "f":
		o.c = newCluster(o, 1, files)
		o.logs = []*brokerLog{{name: brokerA, nodes: o.c.brokers}}
	default:
		o.c = pairs(o, conf)
		b := o.c.brokers
		o.logs = []*brokerLog{{name: brokerA, nodes: []*node{b[0], b[2]}}, {name: brokerB, nodes: []*node{b[1], b[3]}}}
	}
}

func (o *outage) names() (names []string) {
	for _, l := range o.logs {
		names = append(names, l.name)
	}
	return names
}

// leaderOf waits until a node of a log takes messages.
func (o *outage) leaderOf(l *brokerLog) *node {
	o.Helper()
	return awaitLeads(o, o.cl, l.nodes, nil)
}

// whole reports whether every node of a log is connected, in sync and, in a group, has a vote.
func (o *outage) whole(l *brokerLog) bool {
	if len(l.nodes) == 1 {
		return true
	}
	leader := leads(o, o.cl, l.nodes)
	if leader == nil || !leader.Running() {
		return false
	}
	st, ok := o.status(leader)
	have := 1
	for _, p := range st.Peers {
		if p.InSync && p.Quiet >= 0 && (p.Voter || !o.raft) {
			have++
		}
	}
	return ok && have >= len(l.nodes) && (!o.takesOver || paired(o, o.cl, l.nodes))
}

func (o *outage) awaitWhole(l *brokerLog) {
	o.Helper()
	labtest.Eventually(o, time.Minute, "all nodes of "+l.name+" are in sync", func() bool { return o.whole(l) })
}

// cut takes the power of nodes of one log, or of all nodes of several, in one moment.
func (o *outage) cut(nodes ...*node) {
	o.Helper()
	o.run.Strikes++
	for _, l := range o.logs {
		var of []*node
		for _, n := range l.nodes {
			if slices.Contains(nodes, n) {
				of = append(of, n)
			}
		}
		if len(of) == 0 {
			continue
		}
		if o.mayLose(l, of) {
			l.cuts = append(l.cuts, powerCut{flushed: o.flushed(l), over: time.Now().Add(time.Hour)})
		}
		o.load.struck(l.name)
	}
	for _, n := range nodes {
		_ = n.Signal(syscall.SIGKILL) // first, see drive.Cut; it runs
	}
	for _, n := range nodes {
		loss, err := o.drives[n].Cut()
		require.NoError(o, err)
		o.Logf("%s power cut at %s: %+v", time.Now().Format("15:04:05.000"), n.addr(), loss)
	}
	for _, n := range nodes {
		<-n.Done()
	}
}

// mayLose reports whether a cut at some nodes of a log may take acknowledged messages, by docs/DURABILITY.md.
func (o *outage) mayLose(l *brokerLog, cut []*node) bool {
	if _, flush := fault.Levels(o.mode); flush == "sync" {
		return false
	}
	gone := len(cut)
	if !o.whole(l) {
		gone++ // another one came back a moment ago, and may lack what it has acknowledged
	}
	switch {
	case o.raft:
		return gone > len(l.nodes)/2
	case o.sync:
		return gone >= len(l.nodes)
	}
	return slices.Contains(cut, o.leaderOf(l))
}

// flushed is the position up to which a log is on a disk that decides after a cut.
func (o *outage) flushed(l *brokerLog) (pos int64) {
	o.Helper()
	nodes := l.nodes
	if !o.sync || o.takesOver && !o.whole(l) {
		nodes = []*node{o.leaderOf(l)} // its slaves follow it
	}
	for _, n := range nodes {
		if n.Running() {
			pos = max(pos, n.positions(o)["flushed"])
		}
	}
	return pos
}

// back gives nodes their power again, and starts them as after a restart of the machine. Each comes up by itself.
func (o *outage) back(nodes ...*node) {
	o.Helper()
	for _, n := range nodes {
		require.NoError(o, o.drives[n].Restore())
		n.BootID = fmt.Sprintf("after-power-cut-%d", o.run.Strikes)
	}
	for _, l := range o.logs {
		for i := range l.cuts {
			if c := &l.cuts[i]; slices.ContainsFunc(nodes, func(n *node) bool { return slices.Contains(l.nodes, n) }) && c.over.After(time.Now()) {
				c.over = time.Now()
			}
		}
	}
	startTogether(o, nodes...)
}

// goesOn waits until all brokers acknowledge messages again.
func (o *outage) goesOn() {
	o.Helper()
	o.load.awaitAcks(o, o.names(), 100)
	for _, l := range o.logs {
		if took, ok := o.load.resumed(l.name); ok {
			o.run.RTO = append(o.run.RTO, float64(took.Microseconds())/1000)
		}
	}
}

// F10
func cutLeaders(x *trial) {
	o := newOutage(x)
	o.moment(2 * time.Second)
	l := o.logs[x.rnd.IntN(len(o.logs))]
	leader := o.leaderOf(l)
	o.cut(leader)
	o.back(leader)
	o.goesOn()
	o.awaitWhole(l)

	// Now the node starts alone, and once more before it has heard the others: it still knows what may be missing.
	o.moment(2 * time.Second)
	l = o.logs[x.rnd.IntN(len(o.logs))]
	leader = o.leaderOf(l)
	rest := others(l.nodes, leader)
	o.cut(leader)
	for _, n := range rest {
		n.Kill()
	}
	o.back(leader)
	if x.rnd.IntN(2) == 0 {
		leader.Kill()
	} else {
		leader.terminate(x)
	}
	o.restart(append(rest, leader)...)
	o.goesOn()
	o.awaitWhole(l)
	o.judge()
}

// F11
func cutFollowers(x *trial) {
	o := newOutage(x)
	for range 2 {
		l := o.logs[x.rnd.IntN(len(o.logs))]
		o.moment(2 * time.Second)
		n := x.anyOf(others(l.nodes, o.leaderOf(l)))
		o.cut(n)
		o.moment(4 * time.Second) // how long it is away
		o.back(n)
		o.goesOn()
		o.awaitWhole(l)
	}
	o.judge()
}

// F12
func cutEverything(x *trial) {
	o := newOutage(x)
	for range 2 {
		o.moment(2 * time.Second)
		o.cut(x.c.brokers...)
		o.back(x.c.brokers...)
		o.goesOn()
	}
	o.judge()
}

// F15
func cutInTurn(x *trial) {
	o := newOutage(x)
	for range 2 {
		l := o.logs[x.rnd.IntN(len(o.logs))]
		o.moment(2 * time.Second)
		first := x.anyOf(l.nodes)
		second := x.anyOf(others(l.nodes, first))
		o.cut(first)
		o.back(first)
		o.moment(time.Second)
		o.cut(second)
		o.back(second)
		o.goesOn()
		o.awaitWhole(l)
	}
	o.judge()
}
