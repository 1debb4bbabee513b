//go:build sweep

package sweep

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/broker"
	"rmq/internal/config"
	"rmq/internal/lab/memnet"
	"rmq/internal/run"
	"rmq/internal/vfs/vfstest"
	"rmq/test/virtual"
)

// The keys of all nodes. Files are small; everything else has its default.
const commonKeys = "storePathRootDir=/store brokerName=a listenPort=10911 haListenPort=10912 anonymousAdminFrom=10.0.0.9 " +
	"mappedFileSizeCommitLog=65536 mappedFileSizeConsumeQueue=20000 maxHashSlotNum=1000 maxIndexNum=4000 maxMessageSize=16384"

const (
	// patience bounds every wait. It allows for the longest fault, and for the back-off after it.
	patience     = 4 * time.Minute
	restartPause = 10 * time.Second
)

// image is a world in which no broker runs. All cells of a scenario begin with a copy of one.
type image struct {
	now    time.Time
	disks  []*vfstest.Heap
	bucket *vfstest.Heap
	acked  []sent
}

func emptyImage(nodes int) *image {
	newDisk := func() *vfstest.Heap {
		h := vfstest.NewHeap()
		h.SetClock(time.Now)
		return h
	}
	img := &image{bucket: newDisk()}
	for range nodes {
		img.disks = append(img.disks, newDisk())
	}
	return img
}

// world is the nodes of one broker name, their bucket and their clients.
type world struct {
	net    *memnet.Net
	nodes  []*node
	bucket *vfstest.Heap
	in     *injector
	client *virtual.Client
	acked  []sent
	got    map[sent]bool // by the consumer group

	log  *slog.Logger
	text strings.Builder // of log, whose handler serialises the writes
}

// node is a machine with a supervisor, which starts the broker again after a failed start or a failed store.
type node struct {
	w    *world
	name string
	ip   string
	keys string // KEY=VALUE, separated by blanks; the last value of a key counts
	heap *vfstest.Heap

	broker     atomic.Pointer[broker.Broker] // nil unless it serves
	cancel     context.CancelFunc
	supervisor sync.WaitGroup
}

func newWorld(s *scenario, img *image, f fault) *world {
	time.Sleep(time.Until(img.now))
	w := &world{net: memnet.New(), bucket: img.bucket.KillImage(), acked: slices.Clone(img.acked), got: map[sent]bool{}}
	w.log = slog.New(slog.NewTextHandler(&w.text, nil))
	w.in = &injector{fault: f, note: w.note, counts: map[source]int{}}
	w.client = virtual.NewClient(w.net.Host("10.0.0.9"), committer{})
	for i, keys := range s.nodes {
		w.nodes = append(w.nodes, &node{
			w:      w,
			name:   fmt.Sprint("n", i),
			ip:     fmt.Sprint("10.0.0.", i+1),
			keys:   s.keys + " " + keys,
			heap:   img.disks[i].KillImage(),
			cancel: func() {},
		})
	}
	return w
}

func (w *world) image() *image {
	img := &image{now: time.Now(), bucket: w.bucket, acked: w.acked}
	for _, n := range w.nodes {
		img.disks = append(img.disks, n.heap)
	}
	return img
}

// note adds a line to the log of the nodes.
func (w *world) note(format string, args ...any) {
	w.log.Info("----", "sweep", fmt.Sprintf(format, args...))
}

// failure is the panic that ends a run.
type failure struct{ error }

func failf(format string, args ...any) {
	panic(failure{fmt.Errorf(format, args...)})
}

func must(err error) {
	if err != nil {
		panic(failure{err})
	}
}

// retry calls f until it succeeds or patience ends, and returns its last error.
func retry(pause time.Duration, f func() error) error {
	for end := time.Now().Add(patience); ; time.Sleep(pause) {
		if err := f(); err == nil || time.Now().After(end) {
			return err
		}
	}
}

// ClientAddr implements [virtual.Node].
func (n *node) ClientAddr() string { return n.ip + ":10911" }

func (n *node) disk() *disk {
	return &disk{FS: n.heap, bucket: n.w.bucket, node: n.name, in: n.w.in}
}

func (n *node) settings() *broker.Settings {
	values := map[string]string{"brokerIP1": n.ip, "bindAddress": n.ip}
	for field := range strings.FieldsSeq(commonKeys + " " + n.keys) {
		key, value, _ := strings.Cut(field, "=")
		values[key] = value
	}
	var flags []config.Setting
	for key, value := range values {
		if value != "" {
			flags = append(flags, config.Setting{Key: key, Value: value, From: config.FromFlag(key)})
		}
	}
	s, _, err := broker.LoadConfig(broker.LoadOptions{Flags: flags, Strict: true, Getenv: func(string) string { return "" }})
	must(err)
	return s
}

// start starts the supervisor. It does not wait, because the start of one broker may need another.
func (n *node) start() {
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	o := broker.Options{Settings: n.settings(), FS: n.disk(), Logger: n.w.log.With("node", n.name), BootID: n.name}
	n.supervisor.Go(func() {
		for again := true; again; again = run.Sleep(ctx, restartPause, nil) {
			n.w.note("%s exits: %v", n.name, n.serve(ctx, o))
		}
	})
}

// serve is one process of a broker.
func (n *node) serve(ctx context.Context, o broker.Options) error {
	ctx, exit := context.WithCancelCause(ctx)
	defer exit(nil)
	host := n.w.net.Host(n.ip)
	defer host.Down()
	o.Dial = host.Dial
	o.Listen = host.Listen
	o.Fatal = exit
	b, err := broker.New(o)
	if err != nil {
		return err
	}
	if err := b.Start(ctx); err != nil {
		return err
	}
	n.broker.Store(b)
	<-ctx.Done()
	n.broker.Store(nil)

	limit, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return b.Shutdown(limit)
}

func (n *node) stop() {
	n.cancel()
	n.supervisor.Wait()
}

func (w *world) start() {
	for _, n := range w.nodes {
		n.start()
		time.Sleep(time.Millisecond) // so that raft members draw their timeouts in the same order in each run
	}
}

func (w *world) stop() {
	for _, n := range w.nodes {
		n.stop()
	}
}

// stopUntil stops the brokers, and lets time pass. That costs nothing once the client's ticker has stopped too.
func (w *world) stopUntil(t time.Time) {
	w.stop()
	w.client.Close()
	time.Sleep(time.Until(t))
	w.client = virtual.NewClient(w.client.Host, committer{})
}

func (w *world) close() {
	w.stop()
	w.client.Close()
}

// kill leaves the disks and the bucket as kill -9 of all brokers does.
func (w *world) kill() {
	w.bucket = w.bucket.KillImage()
	for _, n := range w.nodes {
		n.heap = n.heap.KillImage()
	}
	w.stop()
}

// leader returns the node that takes messages, or the first one if none does.
func (w *world) leader() *node {
	for _, n := range w.nodes {
		if b := n.broker.Load(); b != nil && b.Leads() {
			return n
		}
	}
	return w.nodes[0]
}
