// Package kafka starts Apache Kafka and loads it through franz-go.
package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"rmq/internal/base/freeport"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// library is the jar whose presence and version identify the installation.
const library = "kafka_2.13"

// Each node has the JVM of Kafka's own start scripts.
const (
	heap      = "1g"
	collector = "-XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent"
)

// System is the one that this package loads.
var System peer.System = system{}

type system struct{}

func (system) Name() string { return "kafka" }

func (system) JIT() bool { return true }

func (system) Missing(home string) string {
	return peer.MissingJar(home, library)
}

// Setting implements [peer.System]. It leaves Flush empty, because Kafka sets that for each topic.
func (s system) Setting(c results.Cell) (peer.Setting, error) {
	nodes, err := peer.Nodes(s.Name(), c)
	return peer.Setting{Nodes: nodes, Retain: peer.Retain(c), Network: peer.Delay(c)}, err
}

func (system) Describe(home string, c results.Cell) results.Target {
	t := results.Target{
		Name:    "Apache Kafka",
		Version: peer.JarVersion(home, library),
		Config: map[string]string{
			"acks":               "all",
			"linger":             peer.Linger(c).String(),
			"compression":        compression(c),
			"enable.idempotence": "true", // the default of its clients
		},
		JVM: "-Xmx" + heap + " -XX:+UseG1GC " + collector,
	}
	if c.Flush == "sync" {
		t.Config["flush.messages"] = "1"
	}
	if size := c.Extra[factorBatchSize]; size != "" {
		t.Config["batch.size"] = size
	}
	if c.Mode().Replicated() {
		t.Config["replication.factor"] = "3"
		t.Config["min.insync.replicas"] = "2"
	}
	return t
}

// compression returns the compression.type of a cell.
func compression(c results.Cell) string { return cmp.Or(c.Extra[harness.FactorCompression], "none") }

// codecs have the client's default levels.
var codecs = map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}

// factorBatchSize is the most bytes of a batch; without it the client's 1 MB.
const factorBatchSize = "batch_size"

// Settings implements [peer.Tunable]. Kafka's documentation trades latency for throughput by linger.ms and batch.size.
// Smaller batches change the partition more often, which lets the partitions of a topic sync and replicate side by side.
func (system) Settings(c results.Cell) []map[string]string {
	if !harness.Pipelined(c) {
		return nil
	}
	all := []map[string]string{{peer.FactorLinger: "1ms"}, {peer.FactorLinger: "5ms"}}
	if c.SizeBytes <= 16<<10 {
		all = append(all, map[string]string{peer.FactorLinger: "1ms", factorBatchSize: "64KiB"})
	}
	return all
}

// Start implements [peer.System]. Each node is broker and controller in one.
func (system) Start(ctx context.Context, s *peer.Server) error {
	port, err := freeport.Take(ctx, 3*s.Nodes)
	if err != nil {
		return err
	}

	// Node i has port 2i for clients and 2i+1 for its controller. The ports for replicas behind a link follow.
	at := func(i int) string {
		return "127.0.0.1:" + strconv.Itoa(port+i)
	}
	var voters, clients []string
	for i := range s.Nodes {
		voters = append(voters, fmt.Sprintf("%d@%s", i, at(2*i+1)))
		clients = append(clients, at(2*i))
	}
	logging, err := s.Logging()
	if err != nil {
		return err
	}

	var confs []string
	var formats []*cluster.Process
	for i := range s.Nodes {
		name := "n" + strconv.Itoa(i)
		copies := strconv.Itoa(s.Nodes)
		lines := []string{
			"process.roles=broker,controller",
			"node.id=" + strconv.Itoa(i),
			"controller.quorum.voters=" + strings.Join(voters, ","),
			"listeners=PLAINTEXT://" + at(2*i) + ",CONTROLLER://" + at(2*i+1),
			"advertised.listeners=PLAINTEXT://" + at(2*i),
			"controller.listener.names=CONTROLLER",
			"inter.broker.listener.name=PLAINTEXT",
			"log.dirs=" + s.Dir + "/" + name,
			"offsets.topic.replication.factor=" + copies,
			"transaction.state.log.replication.factor=" + copies,
			"transaction.state.log.min.isr=1",
			"share.coordinator.state.topic.replication.factor=" + copies,
			"share.coordinator.state.topic.min.isr=1",
			// Three nodes on few cores are slow to register.
			"initial.broker.registration.timeout.ms=300000",
			// Removed topics must soon make room for the next measurement.
			"log.segment.delete.delay.ms=1000",
		}
		// Of two lines for one key the later one counts.
		if s.Network.RoundTrip > 0 {
			replicas := strconv.Itoa(port + 2*s.Nodes + i)
			lines = append(lines,
				"listeners=PLAINTEXT://"+at(2*i)+",CONTROLLER://"+at(2*i+1)+",REPLICAS://127.0.0.1:"+replicas,
				"advertised.listeners=PLAINTEXT://"+at(2*i)+",REPLICAS://"+s.PeerHost(i)+":"+replicas,
				"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICAS:PLAINTEXT",
				"inter.broker.listener.name=REPLICAS",
				// Its default buffers would limit a long link. The kernel's grow, as they do for the other systems.
				"socket.send.buffer.bytes=-1", "socket.receive.buffer.bytes=-1", "replica.socket.receive.buffer.bytes=-1",
			)
		}
		if s.Retain > 0 {
			lines = append(lines, "log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=1000")
		}
		// After a freeze the controller would fence brokers and lose its quorum. New topics would then have fewer
		// leaders, and the JVMs would compile again.
		noTimeouts := []string{"broker.session.timeout.ms=86400000", "controller.quorum.fetch.timeout.ms=86400000"}
		conf, err := s.WriteResting(name+".properties", lines, noTimeouts)
		if err != nil {
			return err
		}
		confs = append(confs, conf)

		cmd := s.Java(ctx, "256m", "-XX:TieredStopAtLevel=1", "-Dlog4j2.configurationFile="+logging,
			"kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", conf)
		format, err := s.Launch(name+"-format", cmd)
		if err != nil {
			return err
		}
		formats = append(formats, format)
	}
	for _, p := range formats {
		if err := s.Finished(p); err != nil {
			return err
		}
	}

	// Start all nodes at once: a node that finds no majority gives up.
	for i, conf := range confs {
		cmd := s.Java(ctx, heap, append(strings.Fields(collector), "-Dlog4j2.configurationFile="+logging, "kafka.Kafka", conf)...)
		if _, err := s.Launch("n"+strconv.Itoa(i), cmd); err != nil {
			return err
		}
	}
	s.Addr = strings.Join(clients, ",")
	return s.AllPrinted(ctx, "Kafka Server started")
}

func (system) Connect(_ context.Context, _, addr string, c results.Cell) (peer.Client, error) {
	k := &client{
		cell:  c,
		seeds: strings.Split(addr, ","),
	}
	var err error
	k.admin, err = kgo.NewClient(kgo.SeedBrokers(k.seeds...))
	return k, err
}

// client implements [peer.Client] and [peer.Leading].
type client struct {
	cell  results.Cell
	seeds []string
	admin *kgo.Client
}

// MakeTopics implements [peer.Client]. Topics that are there already stay as they are.
func (k *client) MakeTopics(ctx context.Context, topics []string) error {
	conf := map[string]*string{}
	set := func(name, v string) {
		conf[name] = &v
	}
	copies := int16(1)
	if k.cell.Mode().Replicated() {
		copies = 3
		set("min.insync.replicas", "2")
	}
	if k.cell.Flush == "sync" {
		set("flush.messages", "1")
	}
	if harness.Steady(k.cell) {
		each := peer.RetainEach(k.cell)
		set("retention.bytes", strconv.FormatInt(each, 10))
		set("segment.bytes", strconv.FormatInt(harness.RetainedSegment(each), 10))
	}

	// The controller bounds the records of one request.
	const together = 500
	for some := range slices.Chunk(topics, together) {
		admin := kadm.NewClient(k.admin)
		made, err := admin.CreateTopics(ctx, int32(k.cell.Queues), copies, conf, some...)
		if err != nil {
			return err
		}
		for _, t := range made.Sorted() {
			if t.Err != nil && !errors.Is(t.Err, kerr.TopicAlreadyExists) {
				return fmt.Errorf("%s: %w: %s", t.Topic, t.Err, t.ErrMessage)
			}
		}
		if len(topics) > 1 {
			if err := k.served(ctx, some); err != nil {
				return err
			}
		}
	}
	return nil
}

// served waits until the brokers have the logs of some topics. The controller answers earlier, and producers give up on
// a topic that stays unknown.
func (k *client) served(ctx context.Context, topics []string) error {
	const patience = 2 * time.Minute
	return repeat.Until(ctx, patience, 100*time.Millisecond, func() error {
		ends, err := kadm.NewClient(k.admin).ListEndOffsets(ctx, topics...)
		err = cmp.Or(err, ends.Error())
		if err == nil && len(ends) < len(topics) {
			err = fmt.Errorf("the brokers have %d of %d new topics", len(ends), len(topics))
		}
		return err
	})
}

func (k *client) Leader(ctx context.Context, topic string) (string, error) {
	topics, err := kadm.NewClient(k.admin).ListTopics(ctx, topic)
	if err != nil {
		return "", err
	}
	leader := topics[topic].Partitions[0].Leader
	return "n" + strconv.Itoa(int(leader)), nil
}

func (k *client) RemoveTopics(ctx context.Context, topics []string) error {
	gone, err := kadm.NewClient(k.admin).DeleteTopics(ctx, topics...)
	if err != nil {
		return err
	}
	return gone.Error()
}

// Producer implements [peer.Client]. The client chooses the partition of each message, and fills one batch after the
// other.
func (k *client) Producer(context.Context) (peer.Producer, error) {
	return k.connect(peer.Linger(k.cell))
}

// Unbatched implements [peer.Batching].
func (k *client) Unbatched(context.Context) (peer.Producer, error) {
	if k.cell.Fault() != "" {
		// A probe must go to partition 0, whose leader is struck: the others never stop.
		return k.connect(0, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	return k.connect(0)
}

const retryBackoff = 100 * time.Millisecond

func (k *client) connect(linger time.Duration, more ...kgo.Opt) (peer.Producer, error) {
	options := []kgo.Opt{
		kgo.SeedBrokers(k.seeds...),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ProducerLinger(linger),
		kgo.ProducerBatchCompression(codecs[compression(k.cell)]),
		kgo.MaxBufferedRecords(1 << 16),
		// The waits of Kafka's own producer, retry.backoff.ms and its maximum. This library's are up to 5 s, and would slow a failover.
		kgo.MetadataMinAge(retryBackoff),
		kgo.RetryBackoffFn(func(tries int) time.Duration { return min(retryBackoff<<min(max(tries-1, 0), 4), time.Second) }),
	}
	if size := k.cell.Bytes(factorBatchSize); size > 0 {
		options = append(options, kgo.ProducerBatchMaxBytes(int32(size)))
	}
	if k.cell.Extra[factor.Replay] != "" {
		options = append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	c, err := kgo.NewClient(append(options, more...)...)
	if err != nil {
		return nil, err
	}
	return &producer{c}, nil
}

// producer implements [peer.Producer].
type producer struct{ c *kgo.Client }

func (p *producer) Send(m *peer.Message) {
	record := &kgo.Record{Topic: m.Topic, Partition: m.Queue, Value: m.Body} // only replays and probes heed the partition
	p.c.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
		m.Done(err)
	})
}

func (p *producer) Close() error {
	p.c.Close()
	return nil
}

func (k *client) Read(
	ctx context.Context,
	topic string,
	take func(queue int32, offset int64, body []byte),
) error {
	ends, err := kadm.NewClient(k.admin).ListEndOffsets(ctx, topic)
	if err != nil {
		return err
	}
	if err := ends.Error(); err != nil {
		return err
	}

	from := map[int32]kgo.Offset{}
	left := map[int32]int64{} // offset at which a partition ends
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			from[o.Partition] = kgo.NewOffset().AtStart()
			left[o.Partition] = o.Offset
		}
	})
	// With only empty partitions, a poll would wait for records that never come.
	if len(left) == 0 {
		return nil
	}

	partitions := map[string]map[int32]kgo.Offset{topic: from}
	return read(ctx, k.seeds, partitions, func(r *kgo.Record) (more bool) {
		take(r.Partition, r.Offset, r.Value)
		if r.Offset+1 >= left[r.Partition] {
			delete(left, r.Partition)
		}
		return len(left) > 0
	})
}

// read passes the records of some partitions to take, until take returns false for the last record of a fetch.
func read(
	ctx context.Context,
	seeds []string,
	from map[string]map[int32]kgo.Offset,
	take func(*kgo.Record) (more bool),
) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.ConsumePartitions(from))
	if err != nil {
		return err
	}
	defer c.Close()
	for more := true; more; {
		f := c.PollFetches(ctx)
		if err := f.Err(); err != nil {
			return err
		}
		f.EachRecord(func(r *kgo.Record) {
			more = take(r)
		})
	}
	return nil
}

// Follow implements [peer.Following]. Partitions are assigned, so that no group has to form first.
func (system) Follow(
	ctx context.Context,
	_, addr, _ string,
	queues map[string][]int32,
	take func(body []byte),
) error {
	from := map[string]map[int32]kgo.Offset{}
	for topic, qs := range queues {
		from[topic] = map[int32]kgo.Offset{}
		for _, q := range qs {
			from[topic][q] = kgo.NewOffset().AtStart()
		}
	}
	return read(ctx, strings.Split(addr, ","), from, func(r *kgo.Record) bool {
		take(r.Value)
		return true
	})
}

func (k *client) Close() error {
	k.admin.Close()
	return nil
}
