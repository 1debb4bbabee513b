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
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/broker"
	"rmq/internal/config"
	"rmq/internal/lab/memnet"
	"rmq/internal/vfs"
	"rmq/internal/vfs/vfstest"
	"rmq/replication"
	"rmq/test/virtual"
)

const (
	clientPort = 10911
	haPort     = 10912
)

var (
	request     = virtual.Request
	sendRequest = virtual.SendRequest
)

// world is the nodes of one broker name, and a machine with their clients.
type world struct {
	set      switches
	rng      *rand.Rand
	net      *memnet.Net
	nodes    []*machine
	ended    []*machine        // those that do not run, the first that ended first
	promoted map[*machine]bool // slaves that an operator has promoted and of which not all nodes have heard; under the lock of the books
	cutOff   *machine          // whose links are cut
	narrow   *machine          // whose large packets do not reach the other nodes
	bad      *machine          // whose drive corrupts files
	clients  *virtual.Client
	books    *books
	log      logBuffer
	zombies  sync.WaitGroup // brokers that were killed and have not noticed yet
	load     actor          // a producer
	stays    actor          // a consumer
	pops     *poppers
	bucket   bucket
	witness  nameServer
	apart    bool // see setApart
}

// machine is a node with its drive, which outlives its processes.
type machine struct {
	w        *world
	name     string
	index    int
	addr     string
	host     *memnet.Host // of the process
	disk     *vfstest.Heap
	earlier  *vfstest.Heap                 // has older versions of its files
	faulty   *vfstest.Faulty               // the drive as the process sees it
	throttle *vfstest.Faulty               // above faulty
	syncTime time.Duration                 // see setSyncTime
	sectors  []vfstest.Rule                // bad ones; each start meets them anew
	broker   atomic.Pointer[broker.Broker] // nil: it does not run
	over     *atomic.Bool                  // the process has ended
	boot     int
	logHit   bool      // its log has been corrupted
	rebooted bool      // the next process is the first after a power cut
	met      time.Time // when it last had all that the leader had
	forgot   bool      // a power cut has taken something that the others may count on it for

	corrupted []string // files, since the last start
}

func newWorld(set switches, seed uint64) *world {
	w := &world{set: set, rng: rand.New(rand.NewPCG(seed, 1)), net: memnet.New(), promoted: map[*machine]bool{}}
	w.books = &books{w: w, seen: map[string]int{}, stays: map[string]int{}}
	w.books.led = time.Now()
	w.clients = virtual.NewClient(w.net.Host("10.0.0.9"), nil)
	w.pops = newPoppers(w)
	w.bucket.disk = vfstest.NewHeap()
	w.bucket.disk.SetClock(time.Now)
	count := 1
	switch set.topology {
	case async, dual, failover:
		count = 2
	case raft:
		count = 3
	}
	for i := range count {
		disk := vfstest.NewHeap()
		disk.SetClock(time.Now)
		w.nodes = append(w.nodes, &machine{w: w, name: fmt.Sprintf("n%d", i), index: i, addr: fmt.Sprintf("10.0.0.%d", i+1), disk: disk})
	}
	return w
}

// settings are those of the configuration file of a node.
func (m *machine) settings() (*broker.Settings, error) {
	values := map[string]string{
		"storePathRootDir": "/store", "brokerName": "a", "brokerIP1": m.addr, "bindAddress": m.addr,
		"listenPort": strconv.Itoa(clientPort), "haListenPort": strconv.Itoa(haPort),
		"mappedFileSizeCommitLog": "1048576", "mappedFileSizeConsumeQueue": "20000", "maxHashSlotNum": "1000", "maxIndexNum": "4000",
		"maxMessageSize": "16384", "anonymousAdminFrom": "10.0.0.9", "flushDiskType": "ASYNC_FLUSH", "brokerRole": "ASYNC_MASTER",
	}
	if m.w.set.sync {
		values["flushDiskType"] = "SYNC_FLUSH"
	}
	if m.w.set.small {
		values["mappedFileSizeCommitLog"] = "65536"
	}
	if m.w.set.tier {
		maps.Copy(values, tierKeys)
	}
	switch m.w.set.topology {
	case dual:
		values["brokerRole"] = "SYNC_MASTER"
	case failover:
		values["enableControllerMode"] = "true"
		values["brokerId"] = "-1"
		values["namesrvAddr"] = witnessIP + ":9876"
	case raft:
		values["enableDLegerCommitLog"], values["dLegerGroup"], values["dLegerSelfId"] = "true", "g", m.name
		values["dLegerPeers"] = "n0-10.0.0.1:10912;n1-10.0.0.2:10912;n2-10.0.0.3:10912"
	}
	if !m.w.set.topology.failsOver() && m.index > 0 {
		peer := m.w.nodes[m.index-1]
		values["brokerRole"], values["brokerId"], values["haMasterAddress"] = "SLAVE", strconv.Itoa(m.index), peer.addr+":10912"
	}
	var flags []config.Setting
	for k, v := range values {
		flags = append(flags, config.Setting{Key: k, Value: v, From: config.FromFlag(k)})
	}
	s, _, err := broker.LoadConfig(broker.LoadOptions{Flags: flags, Strict: true, Getenv: func(string) string { return "" }})
	return s, err
}

// start runs a broker on the machine.
func (m *machine) start() error {
	s, err := m.settings()
	if err != nil {
		return err
	}
	if m.w.set.topology.failsOver() && m.w.leader() == nil { // the last one has lost its majority, and has written nothing down since
		m.w.books.shock(time.Now(), time.Since(m.w.books.led)+progressPeriod)
	}
	m.host = m.w.net.Host(m.addr)
	m.faulty = vfstest.NewFaulty(m.disk, m.sectors...)
	if m.w.set.slow {
		m.faulty.Add(vfstest.Rule{Op: vfs.OpSync, Delay: 30 * time.Millisecond})
	}
	m.throttle = vfstest.NewFaulty(m.faulty)
	m.setSyncTime(m.syncTime)
	m.over = new(atomic.Bool)
	b, err := broker.New(broker.Options{
		Settings: s, FS: mounted{m.throttle, &m.w.bucket, m.over}, Dial: m.host.Dial, Listen: m.host.Listen, Logger: m.w.log.of(m.name),
		BootID: fmt.Sprintf("%s-%d", m.name, m.boot), Rebooted: m.rebooted,
	})
	if err != nil {
		return err
	}
	// A start that waits for ever must fail like any other event, so that its story is shrunk.
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	if err := b.Start(ctx); err != nil {
		// A store that has not used its bucket yet takes an outage for a wrong setting.
		if strings.HasPrefix(err.Error(), "the bucket cannot be used") && m.w.bucket.away.Swap(false) {
			return m.start()
		}
		// After a power cut nothing proves where an unreadable log ends, so the start fails until the disk reads again.
		if m.rebooted && m.logHit && len(m.sectors) > 0 && strings.Contains(err.Error(), "the disk cannot read it") {
			m.sectors = nil
			return m.start()
		}
		return fmt.Errorf("%s does not start: %w", m.name, err)
	}
	m.broker.Store(b)
	m.rebooted = false
	m.corrupted = nil
	m.w.ended = slices.DeleteFunc(m.w.ended, func(x *machine) bool { return x == m })
	return nil
}

// stop ends the broker in order.
func (m *machine) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	err := m.broker.Swap(nil).Shutdown(ctx)
	m.host.Down()
	m.w.ended = append(m.w.ended, m)
	if err != nil {
		return fmt.Errorf("%s does not stop in order: %w", m.name, err)
	}
	return nil
}

// kill ends the process as kill -9 does: what it wrote stays.
func (m *machine) kill() {
	m.end((*vfstest.Heap).KillImage)
}

// cut ends the machine as a power cut does: of what was not synced a random part stays.
func (m *machine) cut() {
	m.boot++
	m.rebooted = true
	seed := m.w.rng.Uint64()
	m.end(func(h *vfstest.Heap) *vfstest.Heap { return h.CrashImage(seed) })
}

// end leaves the machine with an image of its drive. The process has no network from then on; it ends in its own time, on the
// drive as it was.
func (m *machine) end(image func(*vfstest.Heap) *vfstest.Heap) {
	m.host.Down()
	m.over.Store(true)
	m.disk = image(m.disk)
	zombie := m.broker.Swap(nil)
	m.w.ended = append(m.w.ended, m)
	m.w.zombies.Go(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = zombie.Shutdown(ctx) // it has no network, so it may fail in any way
	})
}

// ClientAddr implements [virtual.Node].
func (m *machine) ClientAddr() string { return m.addr + ":" + strconv.Itoa(clientPort) }

func (m *machine) runs() bool { return m.broker.Load() != nil }

// status is the role of a node, and how far its log has come. One that does not run is a follower without a log.
func (m *machine) status() replication.Status {
	b := m.broker.Load()
	if b == nil {
		return replication.Status{Role: replication.Follower}
	}
	return b.Replication()
}

// leader returns the node that clients write to, or nil.
func (w *world) leader() (best *machine) {
	for _, m := range w.nodes {
		if m != w.cutOff && m.status().Role == replication.Leader && (best == nil || m.status().Epoch > best.status().Epoch) {
			best = m
		}
	}
	return best
}

// other returns a running node that does not lead, or nil.
func (w *world) other() *machine {
	leader := w.leader()
	for _, m := range w.nodes {
		if m != leader && m.runs() {
			return m
		}
	}
	return nil
}

// setCutOff cuts the links of a node to all others and to the clients, or heals them.
func (w *world) setCutOff(m *machine, yes bool) {
	a := w.net.Host(m.addr)
	for _, other := range w.nodes {
		if other != m {
			w.net.Cut(a, w.net.Host(other.addr), yes)
		}
	}
	w.net.Cut(a, w.clients.Host, yes)
	w.net.Cut(a, w.net.Host(witnessIP), yes)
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
		if m.runs() {
			m.end(func(h *vfstest.Heap) *vfstest.Heap { return h })
		}
	}
	w.killWitness()
	w.clients.Close()
	w.zombies.Wait()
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

func (l *logBuffer) of(name string) *slog.Logger {
	return slog.New(slog.NewTextHandler(l, nil)).With("node", name)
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
