//go:build explore

package explore

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/sim"
	"rmq/internal/lab/virtual"
)

var (
	request     = virtual.Request
	sendRequest = virtual.SendRequest
)

// world is the nodes of one broker name, and a machine with their clients.
type world struct {
	set      switches
	rng      *rand.Rand
	cluster  *sim.Cluster
	nodes    []*machine
	ended    []*machine        // those that do not run, the first that ended first
	promoted map[*machine]bool // slaves that an operator has promoted and of which not all nodes have heard; under the lock of the books
	cutOff   *machine          // whose links are cut
	narrow   *machine          // whose large packets do not reach the other nodes
	bad      *machine          // whose drive corrupts files
	clients  *virtual.Client
	books    *books
	log      logBuffer
	sends    sync.WaitGroup // that nobody waits for
	load     actor          // a producer
	stays    actor          // a consumer
	pops     *poppers
	bucket   bucket
	apart    bool          // see setApart
	batches  atomic.Uint64 // sent so far
}

// machine is a node with its drive, which outlives its processes.
type machine struct {
	*sim.Node
	w        *world
	earlier  *vfstest.Heap     // has older versions of its files
	faulty   *vfstest.Faulty   // the drive as the process sees it
	throttle *vfstest.Faulty   // above faulty
	syncTime time.Duration     // see setSyncTime
	sectors  []vfstest.Rule    // bad ones; each start meets them anew, except rewritten ones of the log
	pages    map[sector][]byte // what those of the log held when they went bad
	over     *atomic.Bool      // the process has ended
	logHit   bool              // its log has been corrupted
	met      time.Time         // when it last had all that the leader had
	forgot   bool              // a power cut has taken something that the others may count on it for
	wiped    bool              // it has not had all since it got an empty disk
	warned   bool              // at its start a name server has listed its successor

	corrupted []string // files, since the last start
	everHit   []string // their base names, since the first one
}

func newWorld(set switches, seed uint64) *world {
	w := &world{set: set, rng: rand.New(rand.NewPCG(seed, 1)), promoted: map[*machine]bool{}}
	w.books = &books{w: w}
	w.pops = newPoppers(w)
	w.bucket.disk = vfstest.NewHeap()
	spec := set.spec()
	spec.Logger = slog.New(slog.NewTextHandler(&w.log, nil))
	var err error
	if w.cluster, err = sim.New(context.Background(), spec); err != nil {
		panic(err) // the modes are constants
	}
	w.clients = virtual.NewClient(w.cluster.Net.Host(sim.ClientIP), nil)
	for _, n := range w.cluster.Nodes {
		m := &machine{Node: n, w: w}
		n.Mount = m.mount
		w.nodes = append(w.nodes, m)
	}
	return w
}

// spec returns the cluster of a world. It has a name server as a witness, and in dual write to list the master.
func (s switches) spec() sim.Spec {
	conf := sim.Conf{"maxMessageSize": "16384", "flushDiskType": "ASYNC_FLUSH"}
	if s.sync {
		conf["flushDiskType"] = "SYNC_FLUSH"
	}
	if s.small {
		conf["mappedFileSizeCommitLog"] = "65536"
	}
	if s.batch {
		conf["defaultTopicQueueType"] = "BatchCQ"
	}
	if s.tier {
		maps.Copy(conf, tierKeys)
	}
	if s.topology == failover {
		conf.Set("brokerRole=ASYNC_MASTER", "brokerId=-1") // the nodes choose their roles
	}
	return sim.Spec{Repl: s.topology.mode().Name, Name: "a", Conf: conf, NoNameServer: s.topology != failover && s.topology != dual}
}

// mount returns the drive of a new process.
func (m *machine) mount(disk vfs.FS) vfs.FS {
	m.sectors = slices.DeleteFunc(m.sectors, m.isRewritten)
	m.faulty = vfstest.NewFaulty(disk, m.sectors...)
	if m.w.set.slow {
		m.faulty.Add(vfstest.Rule{Op: vfs.OpSync, Delay: 30 * time.Millisecond})
	}
	m.throttle = vfstest.NewFaulty(m.faulty)
	m.setSyncTime(m.syncTime)
	m.over = new(atomic.Bool)
	return mounted{m.throttle, &m.w.bucket, m.over}
}

// start runs a broker on the machine.
func (m *machine) start() error {
	m.warned = m.w.listsSuccessor(m)
	// A start that waits for ever must fail like any other event, so that its story is shrunk.
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	if err := m.Launch(ctx); err != nil {
		// A store that has not used its bucket yet takes an outage for a wrong setting.
		if strings.HasPrefix(err.Error(), "the bucket cannot be used") && m.w.bucket.away.Swap(false) {
			return m.start()
		}
		// After a power cut nothing proves where an unreadable log ends, so the start fails until the disk reads again.
		if m.Rebooted && m.logHit && len(m.sectors) > 0 && strings.Contains(err.Error(), "the disk cannot read it") {
			m.sectors = nil
			return m.start()
		}
		return fmt.Errorf("%s does not start: %w", m.ID, err)
	}
	m.corrupted = nil
	m.w.ended = slices.DeleteFunc(m.w.ended, func(x *machine) bool { return x == m })
	return nil
}

// stop ends the broker in order.
func (m *machine) stop() error {
	err := m.Stop()
	m.w.ended = append(m.w.ended, m)
	if err != nil {
		return fmt.Errorf("%s does not stop in order: %w", m.ID, err)
	}
	return nil
}

// kill ends the process as kill -9 does: what it wrote stays.
func (m *machine) kill() {
	m.end()
	m.Kill()
}

// cut ends the machine as a power cut does: of what was not synced a random part stays.
func (m *machine) cut() {
	m.end()
	m.CutPower(m.w.rng.Uint64())
}

// end takes the network and the bucket from the process.
func (m *machine) end() {
	m.Unplug()
	m.over.Store(true)
	m.w.ended = append(m.w.ended, m)
}

// leader returns the node that clients write to, or nil.
func (w *world) leader() *machine {
	var ignored *sim.Node
	if m := w.cutOff; m != nil {
		ignored = m.Node
	}
	if i := slices.Index(w.cluster.Nodes, w.cluster.Lead(ignored)); i >= 0 {
		return w.nodes[i]
	}
	return nil
}

// other returns a running node that does not lead, or nil.
func (w *world) other() *machine {
	leader := w.leader()
	for _, m := range w.nodes {
		if m != leader && m.Running() {
			return m
		}
	}
	return nil
}

// setCutOff cuts the links of a node to all others and to the clients, or heals them.
func (w *world) setCutOff(m *machine, yes bool) {
	w.cluster.Isolate(m.Node, yes)
	w.cutOff = nil
	if yes {
		w.cutOff = m
	}
}

// close ends everything.
func (w *world) close() {
	w.load.stop()
	w.stays.stop()
	w.pops.stop()
	w.heal()
	for _, m := range w.nodes {
		if m.Running() {
			m.kill()
		}
	}
	w.clients.Close()
	_ = w.cluster.Stop() // only the witness still runs
	w.sends.Wait()
}

// logBuffer keeps what all nodes log.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

// note writes a line of the story between those of the nodes.
func (l *logBuffer) note(format string, args ...any) {
	fmt.Fprintf(l, "time=%s ---- %s\n", time.Now().Format("2006-01-02T15:04:05.000Z"), fmt.Sprintf(format, args...))
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}
