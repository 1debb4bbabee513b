// Command released writes the sample stores of one release, which package compat opens with the code of today.
//
//	released RELEASE OUT
//
// It is built in the tree of that release (`make compat-stores`), so the release's own engine, brokers and
// benchmark write. Each sample becomes OUT/NAME.tar.gz: the directories, and expected.json, which says what the
// writer had been acknowledged and so must be found there.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rmq/client"
	"rmq/engine"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Message is one acknowledged message.
type Message struct {
	Topic  string `json:"topic"`
	Queue  int32  `json:"queue"`
	Offset int64  `json:"offset"`
	Key    string `json:"key"`
	Tag    string `json:"tag"`
	Body   []byte `json:"body"`
}

// Offset is how far a consumer group has come in a queue.
type Offset struct {
	Group  string `json:"group"`
	Topic  string `json:"topic"`
	Queue  int32  `json:"queue"`
	Offset int64  `json:"offset"`
}

// Expected is the file expected.json.
type Expected struct {
	Release  string                       `json:"release"`
	Nodes    map[string]map[string]string `json:"nodes"` // directory → the broker's configuration but for its directory
	Messages []Message                    `json:"messages"`
	Offsets  []Offset                     `json:"offsets"`
	// Features are those of features.go that the sample has.
	Features []string `json:"features,omitempty"`
	// Replication has the address of each node's replication port, which the other nodes have saved.
	Replication map[string]string `json:"replication,omitempty"`
}

const (
	group    = "Readers"
	queues   = 2
	perQueue = 40
	wait     = 30 * time.Second
)

// files are small, so that every kind of file rolls.
var files = map[string]string{
	"mappedFileSizeCommitLog": "16384", "mappedFileSizeConsumeQueue": "400", "maxHashSlotNum": "50", "maxIndexNum": "100",
	"fileReservedTime": "1000000", "diskMaxUsedSpaceRatio": "95", "cleanFileForciblyEnable": "false",
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: released RELEASE OUT")
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		log.Fatal("released: ", err)
	}
}

func run(release, out string) error {
	work, err := os.MkdirTemp("", "released")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(work) }()
	if b, err := exec.CommandContext(context.Background(), "go", "build", "-o", work+"/bin/", "./cmd/...").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, b)
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	w := &writer{work: work}
	samples := map[string]func(dir string) (*Expected, error){
		"engine": w.engine, "benchmark": w.benchmark,
		"stopped": func(dir string) (*Expected, error) {
			return w.brokers(dir, syscall.SIGTERM, map[string]map[string]string{"broker": {}})
		},
		"killed": func(dir string) (*Expected, error) {
			return w.brokers(dir, syscall.SIGKILL, map[string]map[string]string{"broker": {"flushDiskType": "SYNC_FLUSH"}})
		},
		"pair": func(dir string) (*Expected, error) {
			return w.brokers(dir, syscall.SIGTERM, masterAndSlave())
		},
		"group":                 w.group,
		"repaired":              w.repaired,
		"bucket":                w.bucket,
		"failover-paired":       w.paired,
		"failover-master-alone": w.alone("master", "slave", syscall.SIGTERM),
		"failover-slave-alone":  w.alone("slave", "master", syscall.SIGKILL),
		"retired":               w.retired,
		"clock-forwards":        stepped("8h"),
		"clock-back":            stepped("-8h"),
		"trace":                 w.trace,
		"spares":                w.spares,
		"curves":                w.curves,
	}
	for name, write := range samples {
		dir := filepath.Join(work, name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		e, err := write(dir)
		if err == nil {
			e.Release = release
			err = pack(dir, e, filepath.Join(out, name+".tar.gz"))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		log.Printf("%s: %d messages, %d offsets", name, len(e.Messages), len(e.Offsets))
	}

	// The release has published this archive. Git stores equal files once, so the copy does not grow the history.
	report, err := os.ReadFile("docs/report.tar.gz")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, "report.tar.gz"), report, 0o644)
}

type writer struct{ work string }

// sample is the n-th message of a queue. Bodies follow from their place.
func sample(topic string, queue int32, n int64) Message {
	rng := rand.New(rand.NewPCG(uint64(queue), uint64(n)))
	body := bytes.Repeat([]byte{byte('a' + n%26)}, 1+rng.IntN(600))
	return Message{Topic: topic, Queue: queue, Offset: n, Key: fmt.Sprintf("%s-%d-%d", topic, queue, n), Tag: "tag" + strconv.FormatInt(n%3, 10), Body: body}
}

// engine writes with the engine alone.
func (w *writer) engine(dir string) (*Expected, error) {
	s, e, err := fillEngine(dir+"/store", func(n int64) bool { return n == perQueue })
	if err != nil {
		return nil, err
	}
	return e, s.Close()
}

// spares is the copy of a store that runs, as a kill leaves it, after a burst has made it reserve spare segments.
func (w *writer) spares(dir string) (*Expected, error) {
	const most = 100 * perQueue
	live := w.work + "/live"
	hasSpares := func() bool {
		files, _ := filepath.Glob(live + "/rmq/prepared/*") // the pattern is valid
		return len(files) > 1
	}
	s, e, err := fillEngine(live, func(n int64) bool { return n == most || n >= perQueue && hasSpares() })
	if err != nil {
		return nil, err
	}
	time.Sleep(time.Second) // the allocator comes to rest
	if !hasSpares() {
		return nil, errors.Join(errors.New("the store has made no spares"), s.Close())
	}
	return e, errors.Join(s.Flush(context.Background()), os.CopyFS(dir+"/store", os.DirFS(live)), s.Close())
}

// fillEngine opens a store, and appends to its queues in turn until enough accepts their length.
func fillEngine(dir string, enough func(n int64) bool) (*engine.Store, *Expected, error) {
	ctx := context.Background()
	s, err := engine.Open(ctx, engine.Options{Dir: dir, SegmentBytes: 16 << 10, QueueFileBytes: 400, MaxHashSlots: 50, MaxIndexEntries: 100})
	if err != nil {
		return nil, nil, err
	}
	e := &Expected{}
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	for n := int64(0); !enough(n); n++ {
		for q := range int32(queues) {
			m := sample("Alone", q, n)
			props := message.AppendProperty(message.AppendProperty(message.Properties(nil), message.PropKeys, m.Key), message.PropTags, m.Tag)
			rec, err := message.AppendRecord(nil, &message.Message{Topic: m.Topic, QueueID: q, Body: m.Body, Properties: props, BornHost: host, StoreHost: host, BornTimestamp: time.Now().UnixMilli()})
			if err != nil {
				return nil, nil, err
			}
			res, err := s.Append(ctx, rec)
			if err != nil {
				return nil, nil, err
			}
			m.Offset = res.QueueOffset
			e.Messages = append(e.Messages, m)
		}
	}
	return s, e, nil
}

// benchmark measures two settings for a moment.
func (w *writer) benchmark(dir string) (*Expected, error) {
	return w.measure(dir, "--flush=async,sync", "--topics=1", "--rate=max", "--duration=200ms", "--warmup=100ms", "--reps=2")
}

// curves measures two brokers at several loads, and beside a server that does nothing.
func (w *writer) curves(dir string) (*Expected, error) {
	return w.measure(dir, "--driver=wire", "--flush=async,sync", "--topics=1", "--duration=200ms", "--warmup=100ms", "--reps=2")
}

// trace is a store, its trace, and a run that has replayed it.
func (w *writer) trace(dir string) (*Expected, error) {
	if _, err := w.brokers(dir, syscall.SIGTERM, map[string]map[string]string{"broker": {}}); err != nil {
		return nil, err
	}
	if _, err := output(dir, w.work+"/bin/rmqbench", "trace", "broker", "--out=trace.csv"); err != nil {
		return nil, err
	}
	return w.measure(dir, "--replay=trace.csv", "--flush=async", "--reps=1", "--segment=64MiB")
}

// stepped returns the writer of a broker whose clock has stepped while messages waited.
// That needs packages which the first releases lack, so it is a program of its own.
func stepped(by string) func(dir string) (*Expected, error) {
	return func(dir string) (*Expected, error) {
		_, err := output(".", "go", "run", "./test/compat/released/stepped", dir, by)
		return &Expected{}, err
	}
}

// output runs a program in dir.
func output(dir, program string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(context.Background(), program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	return out, nil
}

// measure leaves a run of the benchmark in dir/run.
func (w *writer) measure(dir string, flags ...string) (*Expected, error) {
	args := append([]string{"run", "--settle=100ms", "--no-probe", "--max-bytes=1GiB", "--dir=data", "--out=run"}, flags...)
	if _, err := output(dir, w.work+"/bin/rmqbench", args...); err != nil {
		return nil, err
	}
	return &Expected{}, errors.Join(os.RemoveAll(dir+"/data"), os.RemoveAll(dir+"/run/report.html"))
}

// group is a raft group of three.
func (w *writer) group(dir string) (*Expected, error) {
	nodes, peers := map[string]map[string]string{}, []string{}
	for i := range 3 {
		id := "n" + strconv.Itoa(i)
		port, err := freePort()
		if err != nil {
			return nil, err
		}
		peers = append(peers, id+"-127.0.0.1:"+strconv.Itoa(port))
		nodes[id] = map[string]string{"enableDLegerCommitLog": "true", "dLegerGroup": "Sample", "dLegerSelfId": id}
	}
	for _, keys := range nodes {
		keys["dLegerPeers"] = strings.Join(peers, ";")
	}
	return w.brokers(dir, syscall.SIGTERM, nodes)
}

func freePort() (int, error) {
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	return l.Addr().(*net.TCPAddr).Port, l.Close()
}

// brokers starts a name server and brokers with those keys, writes through them, and ends them with a signal.
func (w *writer) brokers(dir string, end syscall.Signal, nodes map[string]map[string]string, steps ...step) (*Expected, error) {
	return w.cluster(dir, nodes, func(c *cluster) error { return c.stopAll(end) }, steps...)
}

// cluster is like brokers, and lets finish end them.
func (w *writer) cluster(dir string, nodes map[string]map[string]string, finish func(*cluster) error, steps ...step) (*Expected, error) {
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	home := w.work + "/home"
	namesrv := "127.0.0.1:" + strconv.Itoa(port)
	ns, err := w.start(home, "mqnamesrv", "--listen-port="+strconv.Itoa(port), "--bind-address=127.0.0.1")
	if err != nil {
		return nil, err
	}
	defer func() { _ = stop(ns, syscall.SIGTERM) }()
	e := &Expected{Nodes: nodes, Replication: map[string]string{}}
	c := &cluster{writer: w, namesrv: namesrv, witness: ns, running: map[string]*exec.Cmd{}, addrs: map[string]string{}}
	defer func() { _ = c.stopAll(syscall.SIGKILL) }()
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		keys := nodes[name]
		maps.Copy(keys, files)
		maps.Copy(keys, w.featureKeys())
		keys["brokerName"], keys["brokerIP1"], keys["bindAddress"] = "Sample", "127.0.0.1", "127.0.0.1"
		port, err := freePort()
		if err != nil {
			return nil, err
		}
		ha, err := freePort()
		if err != nil {
			return nil, err
		}
		text := fmt.Sprintf("namesrvAddr=%s\nstorePathRootDir=%s/%s\nlistenPort=%d\nhaListenPort=%d\n", namesrv, dir, name, port, ha)
		for _, k := range slices.Sorted(maps.Keys(keys)) {
			text += k + "=" + keys[k] + "\n"
		}
		file := filepath.Join(w.work, name+".conf")
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			return nil, err
		}
		cmd, err := w.start(filepath.Join(home, name), "mqbroker", "-c", file)
		if err != nil {
			return nil, err
		}
		c.running[name] = cmd
		c.addrs[name] = "127.0.0.1:" + strconv.Itoa(port)
		e.Replication[name] = "127.0.0.1:" + strconv.Itoa(ha)
	}
	if nodes["slave"] != nil { // it registers before it follows
		if err := c.admin(`#InSyncSlaveNum\s+1`, "haStatus", "-c", "DefaultCluster"); err != nil {
			return nil, err
		}
	}
	if err := w.send(namesrv, e, steps); err != nil {
		return nil, err
	}
	return e, finish(c)
}

// start returns when the program says that it is up.
func (w *writer) start(home, name string, args ...string) (*exec.Cmd, error) {
	if err := os.MkdirAll(home, 0o755); err != nil {
		return nil, err
	}
	out, err := os.Create(filepath.Join(home, name+".log"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = out.Close() }()
	cmd := exec.CommandContext(context.Background(), w.work+"/bin/"+name, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "ROCKETMQ_HOME="+home, "HOME="+home, "NAMESRV_ADDR="), out, out
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	var text []byte
	for end := time.Now().Add(wait); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if text, err = os.ReadFile(out.Name()); err != nil || bytes.Contains(text, []byte("boot success")) {
			return cmd, err
		}
	}
	return nil, errors.Join(fmt.Errorf("%s is not up: %s", name, text), stop(cmd, syscall.SIGKILL))
}

func stop(cmd *exec.Cmd, how syscall.Signal) error {
	if err := cmd.Process.Signal(how); err != nil {
		return err
	}
	err := cmd.Wait()
	if how == syscall.SIGKILL {
		return nil // it says that it was killed
	}
	return err
}

// send writes the messages and offsets of a sample to the broker that leads.
func (w *writer) send(namesrv string, e *Expected, steps []step) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*wait)
	defer cancel()
	c, err := client.New(client.Options{NameServers: namesrv, RouteInterval: 100 * time.Millisecond})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(ctx) }()
	leader, err := awaitBrokers(ctx, c, len(e.Nodes))
	if err != nil {
		return err
	}
	p, err := c.NewProducer(client.ProducerOptions{Group: "Writers"})
	if err != nil {
		return err
	}
	consumer, err := c.NewPullConsumer(client.PullConsumerOptions{Group: group, ManualCommit: true})
	if err != nil {
		return err
	}
	var all []client.MessageQueue
	for _, topic := range []string{"Orders", "Payments"} {
		if err := c.Admin().CreateTopic(ctx, leader, &protocol.TopicConfig{TopicName: topic, ReadQueueNums: queues, WriteQueueNums: queues, Perm: 6, TopicFilterType: "SINGLE_TAG"}, ""); err != nil {
			return err
		}
		for q := range int32(queues) {
			queue := client.MessageQueue{Topic: topic, BrokerName: "Sample", QueueID: q}
			all = append(all, queue)
			for n := range int64(perQueue) {
				m := sample(topic, q, n)
				res, err := sendOne(ctx, p, queue, m)
				if err != nil {
					return err
				}
				m.Offset = res.QueueOffset
				e.Messages = append(e.Messages, m)
			}
		}
	}
	if err := consumer.Assign(ctx, all...); err != nil {
		return err
	}
	for i, q := range all {
		if err := consumer.Seek(q, int64(10+i)); err != nil {
			return err
		}
	}
	if err := consumer.Commit(ctx); err != nil {
		return err
	}
	for _, q := range all {
		at, err := consumer.Committed(ctx, q)
		if err != nil {
			return err
		}
		e.Offsets = append(e.Offsets, Offset{group, q.Topic, q.QueueID, at})
	}
	if err := w.useFeatures(ctx, leader, e, steps); err != nil {
		return err
	}
	time.Sleep(6 * time.Second) // brokers save offsets every five seconds, and followers fetch them
	return nil
}

// sendOne sends again while the route of a new topic is on its way. Nothing was stored then.
func sendOne(ctx context.Context, p *client.Producer, q client.MessageQueue, m Message) (*client.SendResult, error) {
	for {
		res, err := p.Send(ctx, &client.Message{Topic: m.Topic, Body: m.Body, Keys: []string{m.Key}, Tags: m.Tag}, client.ToQueue(q))
		if err == nil && res.Status != client.SendOK {
			return nil, fmt.Errorf("%s: %v", m.Key, res.Status)
		}
		if unknown := new(client.UnknownOutcomeError); err == nil || m.Offset > 0 || ctx.Err() != nil || errors.As(err, &unknown) {
			return res, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// awaitBrokers gives the address of the broker that leads, once the name server lists all.
func awaitBrokers(ctx context.Context, c *client.Client, n int) (string, error) {
	for ctx.Err() == nil {
		if info, err := c.Admin().Cluster(ctx); err == nil {
			for _, d := range info.BrokerAddrTable {
				if leader := d.BrokerAddrs[0]; leader != "" && len(d.BrokerAddrs) == n {
					return leader, nil
				}
			}
		}
		time.Sleep(50 * time.Millisecond)
	}
	return "", fmt.Errorf("%d brokers with a leader: %w", n, ctx.Err())
}

// pack writes a directory and what is expected of it into one file.
func pack(dir string, e *Expected, file string) error {
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	if err := os.WriteFile(dir+"/expected.json", text, 0o644); err != nil {
		return err
	}
	var b bytes.Buffer
	z, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err != nil {
		return err
	}
	t := tar.NewWriter(z)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := t.WriteHeader(&tar.Header{Name: name, Size: int64(len(content)), Mode: 0o644}); err != nil {
			return err
		}
		_, err = t.Write(content)
		return err
	})
	if err := errors.Join(err, t.Close(), z.Close()); err != nil {
		return err
	}
	return os.WriteFile(file, b.Bytes(), 0o644)
}
