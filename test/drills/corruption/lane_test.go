//go:build drills

package corruption

import (
	"context"
	"errors"
	"fmt"
	"hash/crc64"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmq/internal/disk/evidence"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/replication"
)

const (
	segmentBytes = 64 << 10
	patience     = 40 * time.Second // for each step; a longer wait is a stall
)

var programs = cluster.Programs{Dir: "../../../bin/programs", FaultsDir: "../../../bin/faults"}

// store is the content of the files of a node, by their path below its root.
type store map[string][]byte

// image is the state of a cluster that does not run.
type image struct {
	stores  []store // of each node
	leader  int
	book    *book
	earlier [][]store
}

// lane is a cluster that runs one cell after the other. Its stores contain its addresses, so it writes its own images.
type lane struct {
	*cluster.Cluster
	ctx    context.Context
	top    topology
	dir    string
	wire   *remoting.Client
	images map[string]*image // by state
}

// run is the run of one cell.
type run struct {
	*lane
	cell
	source *rand.PCG
	rng    *rand.Rand
	image  *image
	book   *book
	victim *cluster.Node // it serves in the end
	lead   *cluster.Node // clients call it
	verdict
	notes strings.Builder
}

// newLane starts a name server, and writes the images.
func newLane(t *testing.T, top topology, repl, flush string) (*lane, error) {
	l := &lane{ctx: t.Context(), top: top, dir: t.TempDir(), images: map[string]*image{}}
	var err error
	l.Cluster, err = cluster.New(l.ctx, programs, l.dir, cluster.Spec{
		Flush:        flush,
		Repl:         repl,
		SegmentBytes: segmentBytes,
		Conf: []string{
			"maxMessageSize=16384", "mappedFileSizeConsumeQueue=6000", "maxHashSlotNum=500", "maxIndexNum=4000",
			"flushConsumerOffsetInterval=1000", "grpcServerPort=0", "raftHeartbeatTimeout=600",
		},
	})
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() {
		l.killAll()
		if err := l.Stop(); err != nil {
			t.Error(err)
		}
	})
	if l.wire, err = remoting.NewClient(l.ctx, remoting.ClientOptions{DialTimeout: time.Second}); err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = l.wire.Close() })
	for _, n := range l.Nodes {
		// The settings of the runtime halve what a start costs. Readers wait 1 s at a bad sector, not a minute.
		n.Env = append(n.Env, "RMQ_FAULT_RULES="+rulesOf(n), "RMQ_FAULT_DISK_PATIENCE=1s", "GOMAXPROCS=1", "GOGC=400")
	}
	if err := l.NameServers[0].Launch(l.ctx); err != nil {
		return nil, err
	}

	x := l.newRun(cell{}, 0)
	if err := try(x.writeImages); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, x.story())
	}
	return l, nil
}

func rulesOf(n *cluster.Node) string { return filepath.Join(n.Dir, "rules") }

func (l *lane) newRun(c cell, seed uint64) *run {
	x := &run{lane: l, cell: c, book: &book{}}
	x.source = rand.NewPCG(seed, crc64.Checksum([]byte(c.String()), crc64.MakeTable(crc64.ISO)))
	x.rng = rand.New(x.source)
	return x
}

// failure ends a run. Nearly every line of a run can fail, and the lane goes on after it.
type failure struct{ error }

func must(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func failf(format string, args ...any) { must(fmt.Errorf(format, args...)) }

// try returns the failure of f.
func try(f func()) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			err = p.error
		default:
			panic(p)
		}
	}()
	f()
	return nil
}

// writeImages lives through restarts and changes of the leader, so that each file has earlier versions.
func (x *run) writeImages() {
	var earlier [][]store
	keep := func() { earlier = append(earlier, x.readStores()) }
	finish := func(state string, end func()) {
		x.commit()
		time.Sleep(1500 * time.Millisecond) // consumer offsets are saved once a second
		x.fillHalfSegment()
		keep()
		x.storeEachKind(2 * time.Second)
		must(x.CaughtUp(x.ctx))
		end()
		x.images[state] = &image{x.readStores(), slices.Index(x.Nodes, x.lead), x.book.clone(), slices.Clone(earlier)}
	}

	x.startAll(x.Nodes...)
	x.createMetadata()
	x.round()
	keep()
	x.round()
	x.commit()
	must(x.StopNodes())
	keep()

	x.startAll(x.Nodes...)
	x.changeMetadata()
	if x.Spec.Mode().FailsOver() {
		x.giveLead(x.other(x.lead))
	}
	x.round()
	finish(killed, x.killQuiet)

	x.startAll(x.Nodes...)
	finish(stopped, func() { must(x.StopNodes()) })
}

// play runs the cell. It returns no outcome if the damage cannot change the file.
func (x *run) play() (o fault.Outcome, err error) {
	err = try(func() { o = x.steps() })
	if _, ended := errors.AsType[*endedError](err); ended && len(x.Nodes) == 1 && x.refusedWithCure() {
		return fault.NotStarted, nil
	}
	return o, err
}

func (x *run) steps() fault.Outcome {
	x.restore()
	stores := x.image.stores
	if x.state == running {
		x.startAll(x.Nodes...)
		x.storeEachKind(300 * time.Millisecond)
		must(x.CaughtUp(x.ctx))
		x.freeze()
		stores = x.readStores()
	}
	x.victim = x.lead
	if role := x.cell.victim; role == "slave" || role == "standby" || role == "follower" || x.allNodes() && x.rng.IntN(2) == 0 {
		x.victim = x.other(x.lead)
	}

	blows := x.plan(stores)
	if len(blows) == 0 && x.file != noDamage {
		return ""
	}
	x.findDoomed(stores[slices.Index(x.Nodes, x.lead)], blows)
	x.findUncopied(stores)
	for _, b := range blows {
		must(x.strike(b))
	}

	if x.state == running {
		for _, n := range x.Nodes {
			must(n.Signal(syscall.SIGCONT))
		}
	} else {
		x.startInAnyOrder()
	}
	// A running node may serve from memory. Some runs let the next start find the damage.
	if x.state != running || x.rng.IntN(3) > 0 {
		x.giveLead(x.victim)
		x.readEverything()
		x.scrub()
	}
	if x.state == running {
		x.restartVictim()
		x.giveLead(x.victim)
		x.readEverything()
		x.scrub()
	}
	return x.conclude()
}

// freeze stops the nodes for a moment, so that the judge knows which records the damage hits.
func (x *run) freeze() {
	for _, n := range x.Nodes {
		must(n.Signal(syscall.SIGSTOP))
	}
	for _, n := range x.Nodes {
		x.until("the freeze of "+n.ID, func() error {
			threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", n.PID()))
			for _, name := range threads {
				if stat, _ := os.ReadFile(name); !strings.Contains(string(stat), ") T ") {
					return errors.New("a thread runs")
				}
			}
			return err
		})
	}
}

// restore puts the image of the cell in place.
func (x *run) restore() {
	x.image = x.images[stopped]
	if x.state == killed {
		x.image = x.images[killed]
	}
	x.book = x.image.book.clone()
	x.lead = x.Nodes[x.image.leader]
	for i, n := range x.Nodes {
		for _, name := range []string{n.Store, rulesOf(n), n.Log} {
			must(os.RemoveAll(name))
		}
		// A node that runs when the damage comes must have the hooks already.
		n.Faults = x.state == running && (strings.HasPrefix(x.damage, string(fault.Unreadable)) || x.file == anyFile)
		for name, b := range x.image.stores[i] {
			name = filepath.Join(n.Store, name)
			must(os.MkdirAll(filepath.Dir(name), 0o755))
			must(os.WriteFile(name, b, 0o600))
		}
	}
}

// readStores reads all files of all nodes, which may run.
func (x *run) readStores() (all []store) {
	const most = 1 << 20 // only sparse files are longer
	for _, n := range x.Nodes {
		files := store{}
		must(filepath.WalkDir(n.Store, func(name string, d fs.DirEntry, err error) error {
			var b []byte
			if err == nil && !d.IsDir() {
				if b, err = os.ReadFile(name); err == nil {
					files[strings.TrimPrefix(name, n.Store+"/")] = b
				}
			}
			if len(b) > most {
				return fmt.Errorf("%s has %d bytes: configure it smaller", name, len(b))
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		}))
		all = append(all, files)
	}
	return all
}

func (x *run) other(than *cluster.Node) *cluster.Node {
	return x.Nodes[(slices.Index(x.Nodes, than)+1)%len(x.Nodes)]
}

func (l *lane) killAll() {
	for _, n := range l.Nodes {
		if n.Running() {
			n.Kill()
		}
	}
}

// quiet is longer than a broker takes to record its acknowledged position.
const quiet = 100 * time.Millisecond

func (x *run) killQuiet() {
	time.Sleep(quiet)
	x.killAll()
}

func (x *run) launch(n *cluster.Node) {
	x.note("start %s", n.ID)
	must(n.Launch(x.ctx))
}

// startAll starts nodes, and waits until all nodes of the cluster are in sync.
func (x *run) startAll(nodes ...*cluster.Node) {
	for _, n := range nodes {
		x.launch(n)
	}
	x.awaitLeader(nil)
}

// startInAnyOrder starts the victim before, with or after the others.
func (x *run) startInAnyOrder() {
	others := slices.DeleteFunc(slices.Clone(x.Nodes), func(n *cluster.Node) bool { return n == x.victim })
	first, then := []*cluster.Node{x.victim}, others
	order := x.rng.IntN(3)
	if order == 2 {
		first, then = then, first
	}
	for _, n := range first {
		x.launch(n)
	}
	if order > 0 && len(others) > 0 {
		time.Sleep(700 * time.Millisecond)
	}
	x.startAll(then...)
}

// restartVictim stops or kills the victim, and starts it again.
func (x *run) restartVictim() {
	if x.rng.IntN(2) == 0 {
		x.note("stop %s", x.victim.ID)
		must(x.victim.Stop(patience))
	} else {
		time.Sleep(quiet)
		x.note("kill %s", x.victim.ID)
		x.victim.Kill()
	}
	x.startAll(x.victim)
}

// awaitLeader waits until a node leads, all others are in sync, and it serves. want is that node, or nil for any.
func (x *run) awaitLeader(want *cluster.Node) {
	x.until("a leader with all replicas in sync", func() error { return x.findLeader(want) })
	x.note("%s leads", x.lead.ID)
}

func (x *run) findLeader(want *cluster.Node) error {
	var seen []string
	for _, n := range x.Nodes {
		ctx, cancel := context.WithTimeout(x.ctx, 2*time.Second)
		s, _, ok := x.Status(ctx, n)
		if x.Spec.Mode().TakesOver {
			f, err := x.Failover(ctx, n)
			ok = ok && err == nil && f.Partner != ""
		}
		cancel()
		inSync := 1
		for _, p := range s.Peers {
			if p.InSync && p.Quiet >= 0 {
				inSync++
			}
		}
		if ok && s.Role == replication.Leader && inSync >= len(x.Nodes) && (want == nil || n == want) {
			x.lead = n
			return nil
		}
		seen = append(seen, fmt.Sprintf("%s answers %v: %v with %d in sync %s", n.ID, ok, s.Role, inSync, s.Why))
	}
	return errors.New(strings.Join(seen, "; "))
}

// giveLead makes n the leader, as in a planned switch-over. No loss is accepted.
func (x *run) giveLead(n *cluster.Node) {
	x.until("the lead goes to "+n.ID, func() error {
		if err := x.findLeader(nil); err != nil || x.lead == n {
			return err
		}
		x.note("the lead goes from %s to %s", x.lead.ID, n.ID)
		if x.Spec.Mode().FailsOver() {
			peer := n.ID
			if x.Spec.Mode().TakesOver {
				peer = "" // its partner
			}
			_, err := x.call(x.lead, codec.RequestTransferLeader, nil, "peer", peer)
			return errors.Join(err, x.findLeader(n))
		}
		must(x.lead.Stop(patience))
		_, err := x.call(n, codec.RequestPromoteReplica, nil)
		x.note("promoted: %v", err)
		x.startAll(x.lead)
		return errors.Join(err, x.findLeader(n))
	})
}

// endedError is the end of a broker that nobody has stopped.
type endedError struct{ node *cluster.Node }

func (e *endedError) Error() string {
	return fmt.Sprintf("%s exits with %d: %s", e.node.ID, e.node.ExitCode(), lastLine(e.node.Output()))
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}

// longestWait is patience, plus the time for which brokers read a bad sector again that may be the last copy.
func (x *run) longestWait() time.Duration {
	if x.unreadable && (x.allNodes() || x.uncopied < math.MaxInt64) {
		return patience + evidence.Patience
	}
	return patience
}

// until repeats f until it succeeds. The run fails after patience, and at once if a broker ends.
func (x *run) until(what string, f func() error) {
	began := time.Now()
	for {
		err := f()
		for _, n := range x.Nodes {
			if !n.Running() {
				must(&endedError{n})
			}
		}
		if err == nil {
			return
		}
		if time.Since(began) > x.longestWait() {
			failf("no end of the wait for %s: %w", what, err)
		}
		time.Sleep(min(20*time.Millisecond+time.Since(began)/8, time.Second))
	}
}

// call sends a request with pairs of header fields. An answer other than SUCCESS is returned with its error.
func (x *run) call(n *cluster.Node, code codec.RequestCode, body []byte, fields ...any) (*codec.Command, error) {
	req := codec.NewRequest(code)
	for i := 0; i < len(fields); i += 2 {
		req.Add(fmt.Sprint(fields[i]), fmt.Sprint(fields[i+1]))
	}
	req.Body = body
	ctx, cancel := context.WithTimeout(x.ctx, patience)
	defer cancel()
	resp, err := x.wire.Call(ctx, n.Addr, req)
	if err != nil {
		return &codec.Command{Code: -1}, err
	}
	return resp, resp.Err()
}

// ask repeats a request to the leader until it succeeds. Only for requests that may be executed twice.
func (x *run) ask(code codec.RequestCode, body []byte, fields ...any) (resp *codec.Command) {
	x.until(fmt.Sprint(code, fields), func() (err error) {
		if resp, err = x.call(x.lead, code, body, fields...); err != nil {
			x.followLead()
		}
		return err
	})
	return resp
}

// followLead notices an election, which a busy machine can cause.
func (x *run) followLead() {
	if x.Spec.Mode().FailsOver() {
		_ = x.findLeader(nil) // the caller tries again
	}
}

func (x *run) note(format string, args ...any) {
	fmt.Fprintf(&x.notes, "%s %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// logOf returns what a node has logged in this run.
func logOf(n *cluster.Node) string {
	b, _ := os.ReadFile(filepath.Join(n.Dir, "mqbroker.log")) // it may not have run
	return string(b)
}

// story returns the steps of the run and the logs of the nodes.
func (x *run) story() string {
	text := x.notes.String()
	for _, n := range x.Nodes {
		text += "\n---- " + n.ID + "\n" + logOf(n)
	}
	return strings.ReplaceAll(text, x.dir, "")
}
