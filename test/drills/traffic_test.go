//go:build drills

package drills

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/internal/lab/repeat"
)

// traffic are producers and a consumer as an application has them, of package client, and the books of
// both.
type traffic struct {
	topic string
	cl    *client.Client

	mu       sync.Mutex
	acked    map[string]string // unique key → broker that has it
	perNode  map[string]int    // broker → acked
	ends     map[client.MessageQueue]int64
	consumed map[string]int
	failures []error

	stop  context.CancelFunc
	group *run.Group
}

func newTraffic(t testing.TB, cl *client.Client, topic string) *traffic {
	t.Helper()
	return &traffic{topic: topic, cl: cl, acked: map[string]string{}, perNode: map[string]int{}, consumed: map[string]int{}, ends: map[client.MessageQueue]int64{}}
}

// produce sends from several goroutines until stopProducing. Every send has the three attempts of a
// default producer.
func (tr *traffic) produce(t testing.TB) {
	t.Helper()
	p, err := tr.cl.NewProducer(client.ProducerOptions{Group: "producers-" + tr.topic})
	require.NoError(t, err)
	var ctx context.Context
	ctx, tr.stop = context.WithCancel(t.Context())
	tr.group = run.New(context.WithoutCancel(t.Context()), "producers")
	for i := range 8 {
		tr.group.Go(fmt.Sprint(i), func(context.Context) error {
			for n := 0; ctx.Err() == nil; n++ {
				res, err := p.Send(context.WithoutCancel(ctx), &client.Message{Topic: tr.topic, Tags: "drill", Body: fmt.Appendf(nil, "%d/%d", i, n)})
				tr.note(res, err)
			}
			return nil
		})
	}
}

func (tr *traffic) stopProducing(t testing.TB) {
	t.Helper()
	tr.stop()
	require.NoError(t, tr.group.Wait())
}

func (tr *traffic) note(res *client.SendResult, err error) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if err != nil {
		tr.failures = append(tr.failures, err)
		return
	}
	tr.acked[res.ID] = res.Queue.BrokerName
	tr.perNode[res.Queue.BrokerName]++
	tr.ends[res.Queue] = max(tr.ends[res.Queue], res.QueueOffset+1)
}

// noFailures proves that no send has failed so far.
func (tr *traffic) noFailures(t testing.TB, when string) {
	t.Helper()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	require.NoError(t, errors.Join(tr.failures...), when)
}

// awaitAcked waits until a broker, "" for any, has acknowledged so many more messages.
func (tr *traffic) awaitAcked(t testing.TB, broker string, more int) {
	t.Helper()
	count := func() int {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		if broker == "" {
			return len(tr.acked)
		}
		return tr.perNode[broker]
	}
	from := count()
	labtest.Eventually(t, time.Minute, fmt.Sprintf("%d more messages acknowledged by %q", more, broker), func() bool { return count() >= from+more })
}

// consume starts a push consumer.
func (tr *traffic) consume(t testing.TB) {
	t.Helper()
	pc, err := tr.cl.NewPushConsumer(client.PushConsumerOptions{
		Group: "consumers-" + tr.topic, From: client.FromFirst, RebalanceInterval: 500 * time.Millisecond, ErrorDelay: 100 * time.Millisecond,
		CommitInterval: 500 * time.Millisecond,
		Handler: func(_ context.Context, msgs []*client.MessageExt) error {
			tr.mu.Lock()
			defer tr.mu.Unlock()
			for _, m := range msgs {
				tr.consumed[m.UniqueKey()]++
			}
			return nil
		},
	})
	require.NoError(t, err)
	require.NoError(t, pc.Subscribe(tr.topic, client.Tags("drill")))
	require.NoError(t, pc.Start(t.Context()))
}

// missing is how many of the messages that a broker ("" for all) has acknowledged were not consumed.
func (tr *traffic) missing(broker string) (n int) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for key, of := range tr.acked {
		if (broker == "" || of == broker) && tr.consumed[key] == 0 {
			n++
		}
	}
	return n
}

// finish ends the producers, and waits until everything is consumed. All of it is there.
func (tr *traffic) finish(t testing.TB) {
	t.Helper()
	tr.stopProducing(t)
	labtest.Eventually(t, time.Minute, "everything is consumed", func() bool { return tr.missing("") == 0 })
	tr.readBack(t)
}

// readBack reads all queues: everything acknowledged is there.
func (tr *traffic) readBack(t testing.TB) {
	t.Helper()
	queues, err := tr.cl.Admin().Queues(t.Context(), tr.topic)
	require.NoError(t, err)
	stored := map[string]int{}
	for _, q := range queues {
		readQueue(t, tr.cl, q, 0, tr.ends[q], func(m *client.MessageExt) { stored[m.UniqueKey()]++ })
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	twice := 0
	for key, broker := range tr.acked {
		require.Positive(t, stored[key], "ACKED LOST: %s at %s", key, broker)
		if stored[key] > 1 {
			twice++
		}
	}
	t.Logf("%d messages acknowledged %v, %d stored, %d of them by a second attempt too", len(tr.acked), tr.perNode, len(stored), twice)
}

// readQueue reads a queue from an offset to its end, which it returns and which comes to least soon: what
// is acknowledged is in the log, and then in its queue.
func readQueue(t testing.TB, cl *client.Client, q client.MessageQueue, from, least int64, each func(m *client.MessageExt)) int64 {
	t.Helper()
	var end int64
	labtest.Eventually(t, time.Minute, fmt.Sprintf("%v reaches to %d, as was acknowledged", q, least), func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		var err error
		end, err = cl.MaxOffset(ctx, q)
		return err == nil && end >= least
	})
	for from < end {
		res, err := cl.Pull(t.Context(), q, from, 2048, client.Tags(), 0)
		require.NoError(t, err, "%v at %d", q, from)
		if res.Status == client.PullNoMatch && res.Next == from {
			continue // the broker is busy with those who do not read
		}
		require.Equal(t, client.PullFound, res.Status, "%v at %d: next %d, min %d, max %d, the end was %d", q, from, res.Next, res.Min, res.Max, end)
		for _, m := range res.Messages {
			require.Equal(t, from, m.QueueOffset, "%v", q)
			require.NoError(t, m.BodyErr)
			each(m)
			from++
		}
		require.Equal(t, from, res.Next, "%v", q)
	}
	return from
}

// collect returns a reader that adds messages to found, by their body.
func collect(found ledger.Found) func(*client.MessageExt) {
	return func(m *client.MessageExt) { found.Add(string(m.Body), ledger.Copy{Stored: m.StoreTime}) }
}

// readTopic reads all queues of a topic.
func readTopic(t testing.TB, cl *client.Client, topic string) ledger.Found {
	t.Helper()
	queues, err := cl.Admin().Queues(t.Context(), topic)
	require.NoError(t, err)
	found := ledger.Found{}
	for _, q := range queues {
		readQueue(t, cl, q, 0, 0, collect(found))
	}
	return found
}

// awaitAudit waits until no message is on its way any more, and requires that the audit finds nothing.
func awaitAudit(t testing.TB, audit func() ledger.Violations) {
	t.Helper()
	require.NoError(t, repeat.Until(t.Context(), time.Minute, 100*time.Millisecond, func() error {
		v := audit()
		if len(v) > len(v.Of(ledger.Missing, ledger.Skipped)) {
			return repeat.Final(v.Err())
		}
		return v.Err()
	}))
}
