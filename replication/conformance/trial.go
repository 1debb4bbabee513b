package conformance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
	"rmq/replication/modes"
)

const (
	topic        = "Conformance"
	queues       = 4
	producers    = 16            // each waits for its response
	lanes        = 4 * producers // a producer moves to another lane when its last message may still be on its way
	bodyBytes    = 1000
	segmentBytes = 1 << 20 // so that the log rolls in most rounds
	runID        = 1
	patience     = time.Minute

	// Brokers start hundreds of times, and would clear files of the default sizes each time.
	queueFileBytes = 60_000
	hashSlots      = 1000
	indexEntries   = 4000
)

// trial is one cluster, and the record of all messages that it was sent.
type trial struct {
	*testing.T
	cluster *cluster.Cluster
	client  *remoting.Client
	class   results.Class
	rand    *rand.Rand
	leader  *cluster.Node
	mayLose bool // a fault was injected that the class does not survive

	stopLoad  func()
	firstLane int64         // of the next load
	away      *cluster.Node // frozen or cut off, so its claim to lead does not count

	mu      sync.Mutex
	sent    [lanes]int64    // by lane; its k-th message has the number k*lanes + lane
	offsets map[int64]int64 // of the acknowledged messages in their queues, by number
	lastErr error           // of a send
}

func start(t *testing.T, programs cluster.Programs, mode modes.Mode, flush string, r *rand.Rand) *trial {
	t.Helper()
	x := &trial{T: t, rand: r, offsets: map[int64]int64{}}
	x.class, _ = results.DurabilityClass(results.Cell{Flush: flush, Repl: mode.Name}, "", false)

	var err error
	x.cluster, err = cluster.New(t.Context(), programs, t.TempDir(), cluster.Spec{
		Flush:        flush,
		Repl:         mode.Name,
		SegmentBytes: segmentBytes,
		Links:        true,
		Conf: []string{
			"autoCreateTopicEnable=false", // it would hide a lost topic
			"grpcServerPort=0",
			fmt.Sprint("mappedFileSizeConsumeQueue=", queueFileBytes),
			fmt.Sprint("maxHashSlotNum=", hashSlots),
			fmt.Sprint("maxIndexNum=", indexEntries),
		},
	})
	check(t, err)
	t.Cleanup(x.stop)
	for _, n := range x.cluster.Nodes {
		n.Env = append(n.Env, "RMQ_FAULT_POWERCUT="+journal(n), "RMQ_FAULT_BOOT=first", "GOGC=400")
	}
	x.client, err = remoting.NewClient(context.WithoutCancel(t.Context()), remoting.ClientOptions{Name: "conformance"})
	check(t, err)
	t.Cleanup(func() { check(t, x.client.Close()) })

	check(t, x.cluster.Launch(t.Context()))
	x.await("the topic", x.createTopic)
	return x
}

// stop ends the cluster. After a failure it prints the last output of each broker.
func (x *trial) stop() {
	for _, n := range x.cluster.Nodes {
		if n.Process == nil {
			continue
		}
		n.Kill()
		if x.Failed() {
			x.Logf("last output of %s:\n%s", n.ID, n.LastLines())
		}
	}
	_ = x.cluster.Stop() // the brokers were killed
}

// await calls try with the current leader until it succeeds.
func (x *trial) await(what string, try func() error) {
	x.Helper()
	for end := time.Now().Add(patience); ; {
		var err error
		x.leader, err = x.cluster.LeaderBeside(x.Context(), x.away)
		check(x.T, err)
		if err = try(); err == nil {
			return
		}
		if time.Now().After(end) {
			x.Fatalf("waited %v for %s: %v", patience, what, err)
		}
		check(x.T, cluster.Pause(x.Context(), 10*time.Millisecond))
	}
}

func (x *trial) createTopic() error {
	req := codec.RequestWith(codec.RequestUpdateAndCreateTopic, codec.CreateTopicHeader{
		Topic:           topic,
		DefaultTopic:    "TBW102",
		ReadQueueNums:   queues,
		WriteQueueNums:  queues,
		Perm:            protocol.PermRead | protocol.PermWrite,
		TopicFilterType: "SINGLE_TAG",
	})
	return cluster.Ask(x.Context(), x.client, x.leader.Addr, req, nil)
}

// underLoad calls inject at a random moment of a load, and then ends the load.
func (x *trial) underLoad(inject func(*trial)) {
	x.Helper()
	x.await("acknowledgements", func() error { return x.load(200 + x.rand.IntN(1500)) })
	defer x.stopLoad()
	inject(x)
}

// load starts the producers and returns when n more messages are acknowledged. They continue until stopLoad, or until
// their first error. If all have ended before, load returns the last error.
func (x *trial) load(n int) error {
	ctx, cancel := context.WithTimeout(x.Context(), patience)
	acks := make(chan struct{}, n)
	ended := make(chan struct{}, producers)
	var running sync.WaitGroup
	addr := x.leader.Addr
	first := x.firstLane
	for p := range int64(producers) {
		running.Go(func() {
			x.produce(ctx, addr, first+p, acks)
			ended <- struct{}{}
		})
	}
	x.stopLoad = func() {
		cancel()
		running.Wait()
	}

	for left := producers; n > 0; {
		select {
		case <-acks:
			n--
		case <-ended:
			if left--; left == 0 {
				x.stopLoad()
				x.mu.Lock()
				defer x.mu.Unlock()
				return x.lastErr
			}
		}
	}
	return nil
}

// produce sends messages one at a time, until one is not acknowledged. It never sends a message twice.
func (x *trial) produce(ctx context.Context, addr string, lane int64, acks chan<- struct{}) {
	payload := ledger.NewPayload(runID, bodyBytes, 1, 1)
	for {
		x.mu.Lock()
		number := x.sent[lane]*lanes + lane
		x.sent[lane]++
		x.mu.Unlock()

		body := payload.Body()
		payload.Fill(body, number, 0)
		offset, err := x.send(ctx, addr, queueOf(number), body)

		x.mu.Lock()
		if err != nil {
			x.lastErr = err
			x.mu.Unlock()
			return
		}
		x.offsets[number] = offset
		x.mu.Unlock()
		select {
		case acks <- struct{}{}:
		default:
		}
	}
}

func queueOf(number int64) int32 { return int32(number % queues) }

// send returns the queue offset of a message, if the response is SEND_OK.
func (x *trial) send(ctx context.Context, addr string, queue int32, body []byte) (int64, error) {
	req := codec.NewRequest(codec.RequestSendMessage)
	req.Add("producerGroup", topic)
	req.Add("topic", topic)
	req.Add("defaultTopic", "TBW102")
	req.AddInt("defaultTopicQueueNums", queues)
	req.AddInt("sysFlag", 0)
	req.AddInt("flag", 0)
	req.AddInt("queueId", int64(queue))
	req.AddInt("bornTimestamp", time.Now().UnixMilli())
	req.Body = body
	resp, err := x.client.Call(ctx, addr, req)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return 0, err
	}
	var r codec.SendResponse
	err = codec.ParseSendResponse(resp, &r)
	return r.QueueOffset, err
}

// recover starts the nodes that are down, and waits until the cluster acknowledges messages again.
func (x *trial) recover() {
	x.Helper()
	for _, n := range x.cluster.Nodes {
		if !n.Running() {
			check(x.T, n.Launch(x.Context()))
		}
	}
	check(x.T, x.cluster.AwaitInSync(x.Context()))
	if x.mayLose {
		x.await("the topic", x.createTopic)
	}
	x.underLoad(func(*trial) {})
}

// audit reads all queues from the leader, and compares them with what was sent and acknowledged.
func (x *trial) audit() {
	x.Helper()
	books := &ledger.Books{
		Lane: func(n int64) int { return int(n % lanes) },
		Place: func(n int64) (int32, int64) {
			if offset, ok := x.offsets[n]; ok {
				return queueOf(n), offset
			}
			return queueOf(n), -1
		},
	}
	for _, k := range x.sent {
		books.Sent = max(books.Sent, k*lanes)
	}
	for n := range x.offsets {
		books.Acked.Add(n)
	}

	// An acknowledgement may come a moment before its message can be read.
	r, lost := x.read(books)
	for end := time.Now().Add(5 * time.Second); lost > 0 && !x.mayLose && time.Now().Before(end); {
		r, lost = x.read(books)
	}
	if note := r.Note(); note != "" {
		x.Fatalf("the leader serves a wrong message: %s", note)
	}
	if lost > 0 && !x.mayLose {
		x.Fatalf("%d of %d acknowledged messages are lost; class %s means %q", lost, len(x.offsets), x.class, x.class.Means())
	}
	x.Logf("%d acknowledged, %d lost; class %s: %s", len(x.offsets), lost, x.class, x.class.Loses())
}

// read reads all queues once.
func (x *trial) read(books *ledger.Books) (r *ledger.Reading, lost int) {
	x.Helper()
	x.await("all queues", func() error {
		r = ledger.NewReading(books)
		conn, err := x.client.Conn(x.Context(), x.leader.Addr)
		for q := int32(0); q < queues && err == nil; q++ {
			err = wire.ReadQueue(x.Context(), conn, topic, q, 0, queueReader{r, r.Queue(topic, q)})
		}
		return err
	})
	for range r.Lost() {
		lost++
	}
	return r, lost
}

// queueReader implements [wire.QueueReader].
type queueReader struct {
	reading *ledger.Reading
	queue   *ledger.Queue
}

func (r queueReader) Body(offset int64, body []byte) {
	number, err := ledger.ParsePayload(body, runID)
	if err != nil {
		r.Missing(offset, err)
		return
	}
	r.queue.Take(offset, number)
}

func (r queueReader) Missing(offset int64, err error) {
	r.reading.Damage(fmt.Sprintf("offset %d", offset), err)
}
