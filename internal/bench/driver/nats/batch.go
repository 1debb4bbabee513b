package nats

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"

	"rmq/internal/base/run"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
)

// factorPublish is "batch" for fast batch publishing. Without it each message has an acknowledgement of its own.
const factorPublish = "publish"

func batched(c results.Cell) bool { return c.Extra[factorPublish] == "batch" }

// Settings implements [peer.Tunable]. A batch belongs to one stream, so it needs many messages for the same topic.
func (system) Settings(c results.Cell) []map[string]string {
	if !harness.Pipelined(c) || c.Topics > 1 && !harness.Lite(c) {
		return nil
	}
	return []map[string]string{{factorPublish: "batch"}}
}

const (
	// idle is the time without a new message after which a batch is committed. Its last messages are acknowledged only then.
	idle       = time.Millisecond
	ackTimeout = 30 * time.Second
	// mostFlow bounds the messages of one acknowledgement.
	mostFlow = 2048
)

// batcher implements [peer.Producer] with fast batch publishing. A batch stays open while messages keep coming, and
// the server acknowledges every so many. All go to one stream, the producer's own.
type batcher struct {
	conn  *nats.Conn
	js    jetstream.JetStream
	queue int32
	flow  jetstreamext.FastPublishFlowControl
	next  chan *peer.Message
	group *run.Group
}

// newBatcher returns the n-th producer of a cell.
func newBatcher(conn *nats.Conn, js jetstream.JetStream, c results.Cell, n int) *batcher {
	// With two acknowledgements for a window, the publisher blocks when the window is full, and so learns of the next one.
	flow := jetstreamext.FastPublishFlowControl{Flow: uint16(min(max(c.Window/2, 1), mostFlow)), MaxOutstandingAcks: 2, AckTimeout: ackTimeout}
	if c.FixedRate() {
		// A given load is measured for its latency, so no message waits for others to be acknowledged with it.
		flow.Flow = 1
		flow.MaxOutstandingAcks = mostFlow
	}
	b := &batcher{
		conn: conn, js: js, queue: int32(n % c.Queues),
		flow:  flow,
		next:  make(chan *peer.Message, max(c.Window, harness.DefaultOpenWindow)),
		group: run.New(context.Background(), "nats/batch"),
	}
	b.group.Go("publish", func(ctx context.Context) error {
		for m := range b.next {
			b.publish(ctx, m)
		}
		return nil
	})
	return b
}

func (b *batcher) Send(m *peer.Message) { b.next <- m }

// publish sends one batch that begins with m.
func (b *batcher) publish(ctx context.Context, m *peer.Message) {
	batch, err := jetstreamext.NewFastPublisher(b.js, b.flow)
	if err != nil {
		m.Done(err)
		return
	}
	var waiting []*peer.Message
	var acked uint64
	timer := time.NewTimer(idle)
	for ; m != nil && err == nil; m = b.more(timer) {
		waiting = append(waiting, m)
		var ack *jetstreamext.FastPubAck
		if ack, err = batch.Add(subject(m, b.queue), m.Body); err != nil {
			break
		}
		for ; acked < ack.AckSequence; acked++ {
			waiting[0].Done(nil)
			waiting = waiting[1:]
		}
	}
	if err == nil {
		var end *jetstreamext.BatchAck
		if end, err = batch.Close(ctx); err == nil && end.BatchSize < acked+uint64(len(waiting)) {
			err = errors.New("the server has committed only a part of a batch")
		}
	}
	for _, m := range waiting {
		m.Done(err)
	}
}

// more returns the next message; nil if none comes in time.
func (b *batcher) more(timer *time.Timer) *peer.Message {
	if len(b.next) > 0 {
		return <-b.next
	}
	timer.Reset(idle)
	select {
	case m := <-b.next:
		return m
	case <-timer.C:
		return nil
	}
}

func (b *batcher) Close() error {
	close(b.next)
	b.group.Cancel()
	b.conn.Close()
	return b.group.Wait()
}
