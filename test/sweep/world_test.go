//go:build sweep

package sweep

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/sim"
	"rmq/internal/lab/virtual"
)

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
	img := &image{bucket: vfstest.NewHeap()}
	for range nodes {
		img.disks = append(img.disks, vfstest.NewHeap())
	}
	return img
}

// world is the nodes of one broker name, their bucket and their clients.
type world struct {
	cluster *sim.Cluster
	nodes   []*node
	bucket  *vfstest.Heap
	in      *injector
	client  *virtual.Client
	acked   []sent
	got     map[sent]bool // by the consumer group

	log  *slog.Logger
	text strings.Builder // of log, whose handler serialises the writes
}

// node is a machine with a supervisor, which starts the broker again after a failed start or a failed store.
type node struct {
	*sim.Node
	w *world

	cancel     context.CancelFunc
	supervisor sync.WaitGroup
}

func newWorld(s *scenario, img *image, f fault) *world {
	time.Sleep(time.Until(img.now))
	w := &world{bucket: img.bucket.KillImage(), acked: slices.Clone(img.acked), got: map[sent]bool{}}
	w.log = slog.New(slog.NewTextHandler(&w.text, nil))
	w.in = &injector{fault: f, note: w.note, counts: map[source]int{}}

	var err error
	w.cluster, err = sim.New(context.Background(), sim.Spec{
		Repl:         s.mode.Name,
		Name:         "a",
		Conf:         sim.Conf{"mappedFileSizeCommitLog": fmt.Sprint(segmentBytes), "maxMessageSize": "16384"},
		Logger:       w.log,
		NoNameServer: !s.mode.TakesOver, // it is only needed as a witness
	})
	must(err)
	if ns := w.cluster.NameServer; ns != nil {
		must(ns.Launch(context.Background()))
	}
	w.client = virtual.NewClient(w.cluster.Net.Host(sim.ClientIP), committer{})
	for i, machine := range w.cluster.Nodes {
		n := &node{Node: machine, w: w, cancel: func() {}}
		n.Disk = img.disks[i].KillImage()
		n.Mount = n.mount
		n.set(s.keys)
		w.nodes = append(w.nodes, n)
	}
	return w
}

func (w *world) image() *image {
	img := &image{now: time.Now(), bucket: w.bucket, acked: w.acked}
	for _, n := range w.nodes {
		img.disks = append(img.disks, n.Disk)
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

func (n *node) mount(heap vfs.FS) vfs.FS {
	return &disk{FS: heap, bucket: n.w.bucket, node: n.ID, in: n.w.in}
}

// set configures the next start with KEY=VALUE, separated by blanks.
func (n *node) set(keys string) { n.Conf.Set(strings.Fields(keys)...) }

// start starts the supervisor. It does not wait, because the start of one broker may need another.
func (n *node) start() {
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.supervisor.Go(func() {
		for again := true; again; again = run.Sleep(ctx, restartPause, nil) {
			n.w.note("%s exits: %v", n.ID, n.serve(ctx))
		}
	})
}

// serve is one process of a broker.
func (n *node) serve(ctx context.Context) error {
	ctx, exit := context.WithCancelCause(ctx)
	defer exit(nil)
	n.Options.Fatal = exit
	if err := n.Launch(ctx); err != nil {
		return err
	}
	<-ctx.Done()
	return n.Stop()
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
	must(w.cluster.Stop())
}

// kill leaves the disks and the bucket as kill -9 of all brokers does.
func (w *world) kill() {
	w.bucket = w.bucket.KillImage()
	w.cluster.Kill()
	w.stop()
}

// leader returns the node that leads, or the first one if none does.
func (w *world) leader() *sim.Node { return cmp.Or(w.cluster.Lead(), w.nodes[0].Node) }
