//go:build drills

package drills

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
)

// The topics of an outage. One group consumes all of them.
const (
	plainTopic  = "Plain"
	laterTopic  = "Later" // delayed and timed messages
	txTopic     = "Books"
	outageGroup = "Readers"
)

// receipt is what a producer knows of an acknowledged message.
type receipt struct {
	broker string    // its name
	pos    int64     // in the log of that broker
	acked  time.Time // when the producer noted it
	due    time.Time // zero: at once
}

// outageLoad are applications at all brokers of a deployment: producers of plain, delayed and timed messages, one with
// transactions, and a consumer of everything. Each has a client of its own.
type outageLoad struct {
	ctx     context.Context
	stop    context.CancelFunc
	apps    sync.WaitGroup
	tx      *bookkeeping
	all     []*client.Client
	history *ledger.History // of all topics

	mu       sync.Mutex
	receipts map[string]receipt // by body
	acks     map[string]int     // by the name of the broker
	began    map[string]time.Time
	first    map[string]time.Time // the first ack of a send that began after began
}

func newOutageLoad(t testing.TB, c *deployment) *outageLoad {
	t.Helper()
	l := &outageLoad{receipts: map[string]receipt{}, acks: map[string]int{}, began: map[string]time.Time{}, first: map[string]time.Time{}}
	l.ctx, l.stop = context.WithCancel(t.Context())
	for range 3 {
		l.all = append(l.all, c.connect(t))
	}
	l.tx = newBookkeeping(t, l.all[0], txTopic)
	l.history = &l.tx.history
	l.tx.onHalf = func(body string, r *client.SendResult) { l.note(body, r, time.Now(), time.Time{}) }
	l.consume(t, l.all[1])
	p, err := l.all[2].NewProducer(client.ProducerOptions{Group: "Senders", Retries: -1})
	require.NoError(t, err)
	for id := range 4 {
		l.every(3*time.Millisecond, func(i int) {
			l.send(p, &client.Message{Topic: plainTopic, Body: fmt.Appendf(nil, "plain %d/%d", id, i)}, time.Time{})
		})
	}
	l.every(10*time.Millisecond, func(i int) {
		l.send(p, &client.Message{Topic: laterTopic, Body: fmt.Appendf(nil, "delayed %d", i), DelayLevel: 1 + i%2}, time.Now().Add([]time.Duration{time.Second, 5 * time.Second}[i%2]))
	})
	l.every(10*time.Millisecond, func(i int) {
		due := time.Now().Add(time.Duration(i*7919%8000) * time.Millisecond)
		l.send(p, &client.Message{Topic: laterTopic, Body: fmt.Appendf(nil, "timed %d", i), DeliverAt: due}, due)
	})
	l.every(10*time.Millisecond, func(int) {
		_, _ = l.tx.send(l.ctx, func() {}) // a broker may be down
	})
	t.Cleanup(l.end)
	return l
}

// every calls f again and again until the load ends.
func (l *outageLoad) every(pause time.Duration, f func(i int)) {
	l.apps.Go(func() {
		for i := 0; l.ctx.Err() == nil; i++ {
			f(i)
			time.Sleep(pause) // the pace of the load
		}
	})
}

// end stops the producers. Consumers go on.
func (l *outageLoad) end() {
	l.stop()
	l.apps.Wait()
}

func (l *outageLoad) send(p *client.Producer, m *client.Message, due time.Time) {
	began := time.Now()
	l.history.Send(ledger.Message{ID: string(m.Body), Due: due})
	if res, err := p.Send(l.ctx, m); err == nil {
		l.note(string(m.Body), res, began, due)
	}
}

// note keeps what an answer says, if it is an acknowledgement.
func (l *outageLoad) note(body string, res *client.SendResult, began, due time.Time) {
	if res.Status != client.SendOK {
		return
	}
	l.history.Ack(body)
	now, name := time.Now(), res.Queue.BrokerName
	l.mu.Lock()
	defer l.mu.Unlock()
	l.receipts[body] = receipt{broker: name, pos: positionOf([]byte(res.OffsetID)), acked: now, due: due}
	l.acks[name]++
	if from, ok := l.began[name]; ok && began.After(from) && l.first[name].IsZero() {
		l.first[name] = now
	}
}

func (l *outageLoad) consume(t testing.TB, cl *client.Client) {
	t.Helper()
	c, err := cl.NewPushConsumer(client.PushConsumerOptions{
		Group: outageGroup, From: client.FromFirst, RebalanceInterval: 500 * time.Millisecond, ErrorDelay: 100 * time.Millisecond, CommitInterval: 500 * time.Millisecond,
		Handler: func(_ context.Context, msgs []*client.MessageExt) error {
			for _, m := range msgs {
				l.history.Deliver(string(m.Body), ledger.Delivery{Group: outageGroup, Finished: true})
			}
			return nil
		},
	})
	require.NoError(t, err)
	for _, topic := range []string{plainTopic, laterTopic, txTopic} {
		require.NoError(t, c.Subscribe(topic, client.Tags()))
	}
	labtest.Eventually(t, time.Minute, "the consumer starts", func() bool { return c.Start(t.Context()) == nil })
}

// struck measures from now on when the broker of a name acknowledges again.
func (l *outageLoad) struck(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.began[name], l.first[name] = time.Now(), time.Time{}
}

// resumed is how long after that the first message sent since was acknowledged, and whether one was.
func (l *outageLoad) resumed(name string) (time.Duration, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.first[name]
	return first.Sub(l.began[name]), !first.IsZero()
}

// awaitAcks waits until each broker has acknowledged so many more messages that were sent from now on.
func (l *outageLoad) awaitAcks(t testing.TB, names []string, more int) {
	t.Helper()
	count := func() map[string]int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return maps.Clone(l.acks)
	}
	from := count()
	labtest.Eventually(t, time.Minute, fmt.Sprintf("each of %v acknowledges %d messages", names, more), func() bool {
		now := count()
		return !slices.ContainsFunc(names, func(name string) bool { return now[name] < from[name]+more })
	})
}

// kindOf is the first word of a body: plain, delayed, timed, or that of a transaction.
func kindOf(body string) string {
	kind, _, ok := strings.Cut(body, " ")
	if !ok {
		return "transactional"
	}
	return kind
}
