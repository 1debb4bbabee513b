package sweep

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"rmq/client"
	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
	"rmq/remoting/protocol"
)

// scenario is a point whose steps are no steady load. It runs on a new broker, and returns its table.
type scenario struct {
	name     string
	producer client.ProducerOptions
	steps    func(b *broker, messages int) table
}

// scenarioFile in the directory of a scenario has its table.
const scenarioFile = "table.json"

// scenarioSweep returns a sweep with a point for each scenario.
func scenarioSweep(name, short, long string, all ...scenario) *Sweep {
	s := &Sweep{Name: name, Short: short, Long: long, Defaults: Options{Messages: 200_000}}
	for _, sc := range all {
		s.Rows = append(s.Rows, sc.name)
	}
	s.points = func(o *Options) (points []point) {
		for _, sc := range all {
			points = append(points, point{
				name:    sc.name,
				row:     sc.name,
				done:    func() bool { return !sc.read(o).empty() },
				measure: func(ctx context.Context, dir string) error { return sc.measure(ctx, o, dir) },
			})
		}
		return points
	}
	s.tables = func(o *Options) (tables []table, _ error) {
		for _, sc := range all {
			tables = append(tables, sc.read(o))
		}
		return tables, nil
	}
	return s
}

// read returns the table of a scenario, which is empty unless the scenario has run to its end.
func (sc scenario) read(o *Options) table {
	var t table
	text, err := os.ReadFile(filepath.Join(o.Out, sc.name, scenarioFile))
	if err != nil || json.Unmarshal(text, &t) != nil {
		return table{}
	}
	return t
}

func (sc scenario) measure(ctx context.Context, o *Options, dir string) (err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	data, err := os.MkdirTemp(dir, "data-")
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, host.RemoveAll(data))
	}()
	b, err := startBroker(ctx, filepath.Dir(o.Program), data)
	if err != nil {
		return err
	}
	defer b.stop()

	sc.producer.Group = "rmqbench"
	sc.producer.Timeout = stepTimeout
	if b.producer, err = b.client.NewProducer(sc.producer); err != nil {
		return err
	}
	t := sc.steps(b, o.Messages)
	if err := context.Cause(b.ctx); err != nil {
		return err
	}
	text, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return results.WriteFileAtomic(filepath.Join(dir, scenarioFile), text)
}

// broker is a single broker with a client. The first error ends ctx, and with it all later steps, so a scenario reads
// as the list of its steps.
type broker struct {
	ctx      context.Context
	fail     context.CancelCauseFunc
	cluster  *cluster.Cluster
	node     *cluster.Node
	grpcAddr string
	client   *client.Client
	producer *client.Producer // ends with the client
}

const (
	brokerName = "broker-a"
	// stepTimeout bounds a request, and a wait for the broker.
	stepTimeout = time.Minute
)

func startBroker(ctx context.Context, programs, dir string) (*broker, error) {
	port, err := cluster.FreePorts(ctx, 1)
	if err != nil {
		return nil, err
	}
	c, err := cluster.Start(ctx, cluster.Programs{Dir: programs}, dir, cluster.Spec{
		Flush:        "async",
		SegmentBytes: 64 << 20,
		Pages:        true,
		Conf:         []string{fmt.Sprint("grpcServerPort=", port), "maxUnackedMessagesPerGroup=0"},
	})
	if err != nil {
		return nil, err
	}
	b := &broker{cluster: c, node: c.Nodes[0], grpcAddr: fmt.Sprint("127.0.0.1:", port)}
	if b.client, err = client.New(client.Options{NameServers: c.NameServer}); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	b.ctx, b.fail = context.WithCancelCause(ctx)
	return b, nil
}

// stop ends the client and the processes. Their stores are removed next, so nothing here needs to succeed.
func (b *broker) stop() {
	b.fail(nil)
	_ = b.client.Close(b.ctx)
	if b.node.Running() {
		b.node.Kill()
	}
	_ = b.cluster.Stop()
}

// ok records an error, and reports whether all steps so far have succeeded. Safe for concurrent use.
func (b *broker) ok(err error) bool {
	if err != nil {
		b.fail(err)
	}
	return b.ctx.Err() == nil
}

// expect fails unless a count is right.
func (b *broker) expect(what string, got int64, want int) {
	if got != int64(want) {
		b.fail(fmt.Errorf("%s: %d, expected %d", what, got, want))
	}
}

// await polls until done reports true.
func (b *broker) await(what string, done func() bool) {
	end := time.Now().Add(stepTimeout)
	for !done() && run.Sleep(b.ctx, 5*time.Millisecond, nil) {
		if time.Now().After(end) {
			b.fail(fmt.Errorf("waited %v for %s", stepTimeout, what))
		}
	}
}

// parallel calls f with 0 to n-1, for many at once.
func (b *broker) parallel(n int, f func(i int) error) {
	run.Each(n, func(i int) {
		if b.ctx.Err() == nil {
			b.ok(f(i))
		}
	})
}

// makeTopic returns when the name server has the topic. Before that, a producer would borrow the queues of another.
func (b *broker) makeTopic(topic string, queues int32, attributes string) {
	admin := b.client.Admin()
	b.ok(admin.CreateTopic(b.ctx, b.node.Addr, protocol.NewTopicConfig(topic, queues), attributes))
	b.await("the route of "+topic, func() bool {
		_, err := admin.Queues(b.ctx, topic)
		return err == nil
	})
}

// send sends n messages synchronously, from 64 goroutines.
func (b *broker) send(n int, message func(i int) *client.Message) {
	b.parallel(n, func(i int) error {
		_, err := b.producer.Send(b.ctx, message(i))
		return err
	})
}

// restart kills the broker, and returns the time from its next start until it responds and ready has returned.
func (b *broker) restart(ready func()) time.Duration {
	b.node.Kill()
	began := time.Now()
	if b.ok(b.node.Launch(b.ctx)) {
		_, err := b.cluster.Leader(b.ctx)
		b.ok(err)
		ready()
	}
	return time.Since(began)
}

// cpuUS returns the microseconds of CPU that the broker uses during f.
func (b *broker) cpuUS(f func()) float64 {
	before := b.counters()
	f()
	return float64(*b.counters().CPUNanos-*before.CPUNanos) / 1e3
}

func (b *broker) counters() harness.Counters {
	c := harness.Counters{CPUNanos: new(int64), RSSAnonBytes: new(int64)}
	c.AddProcess(b.node.PID())
	return c
}

// footprint is the memory of the broker, in bytes.
type footprint struct {
	live     float64 // heap after a collection
	resident float64 // without the page cache
}

var heapAlloc = regexp.MustCompile(`# HeapAlloc = (\d+)`)

func (b *broker) footprint() (f footprint) {
	// A broker that has just started opens its HTTP port after the others.
	var page []byte
	err := b.node.Await(b.ctx, time.Minute, func() (err error) {
		page, err = b.node.Page(b.ctx, "/debug/pprof/heap?debug=1&gc=1")
		return err
	})
	if !b.ok(err) {
		return f
	}
	found := heapAlloc.FindSubmatch(page)
	if found == nil {
		b.fail(errors.New("the broker's heap profile has no HeapAlloc"))
		return f
	}
	f.live, _ = strconv.ParseFloat(string(found[1]), 64) // digits only
	f.resident = float64(*b.counters().RSSAnonBytes)
	return f
}

// each formats a share of a difference in memory.
func each(bytes float64, n int) string {
	return fmt.Sprintf("%.0f B", bytes/float64(n))
}
