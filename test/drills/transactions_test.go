//go:build drills

package drills

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/replication/modes"
)

// askOften has transactions checked quickly, and never given up.
var askOften = []string{"--transaction-time-out=300", "--transaction-check-interval=100", "--transaction-check-max=1000000"}

// bookkeeping is an application that decides each transaction once, and remembers what it has decided.
type bookkeeping struct {
	cl      *client.Client
	p       *client.Producer
	topic   string
	history ledger.History
	// onHalf, if set, is called with every half message that a broker has acknowledged.
	onHalf func(body string, r *client.SendResult)

	mu      sync.Mutex
	rnd     *rand.Rand
	sent    int
	decided atomic.Int64

	ops     map[string]time.Time // op records by the offset of the half message
	opsRead int64
}

func newBookkeeping(t testing.TB, cl *client.Client, topic string) *bookkeeping {
	t.Helper()
	seed := labtest.Seed(t)
	b := &bookkeeping{cl: cl, topic: topic, rnd: rand.New(rand.NewPCG(seed, 1)), ops: map[string]time.Time{}}
	p, err := cl.NewProducer(client.ProducerOptions{Group: "books", Retries: -1, CheckTransaction: client.CheckFunc(func(_ context.Context, m *client.MessageExt) client.Outcome {
		return b.decide(string(m.Body), client.Rollback) // its producer has not heard that it is stored
	})})
	require.NoError(t, err)
	b.p = p
	return b
}

// decide is the outcome of a message, which is wish if there is none yet.
func (b *bookkeeping) decide(body string, wish client.Outcome) client.Outcome {
	outcome := client.Rollback
	b.history.Update(body, func(m *ledger.Message) {
		if m.Transaction == ledger.Open {
			b.decided.Add(1)
			m.Transaction = ledger.RolledBack
			if wish == client.Commit {
				m.Transaction = ledger.Committed
			}
		}
		if m.Transaction == ledger.Committed {
			outcome = client.Commit
		}
	})
	return outcome
}

// send sends a message in a transaction. between runs when it is stored and has no outcome yet. What the broker is told is the outcome, or
// nothing if it is to ask.
func (b *bookkeeping) send(ctx context.Context, between func()) (*client.TransactionResult, error) {
	b.mu.Lock()
	b.sent++
	body, wish, tell := fmt.Sprintf("m%06d", b.sent), client.Commit, b.rnd.IntN(4) > 0
	if b.rnd.IntN(3) == 0 {
		wish = client.Rollback
	}
	b.mu.Unlock()
	b.history.Send(ledger.Message{ID: body, Transaction: ledger.Open})
	return b.p.SendTransaction(ctx, &client.Message{Topic: b.topic, Body: []byte(body)}, func(_ context.Context, r *client.SendResult) client.Outcome {
		b.history.Ack(body)
		if b.onHalf != nil {
			b.onHalf(body, r)
		}
		between()
		if outcome := b.decide(body, wish); tell {
			return outcome
		}
		return client.Unknown
	})
}

// work sends from several goroutines until stop is called.
func (b *bookkeeping) work(t testing.TB) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for ctx.Err() == nil {
				if _, err := b.send(ctx, func() {}); err != nil {
					time.Sleep(5 * time.Millisecond) // there is no answer for a moment
				}
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}

// audit waits until no transaction is open at a broker, and proves that what was committed can be read once, and nothing else.
func (b *bookkeeping) audit(t testing.TB, n *node) {
	t.Helper()
	labtest.Eventually(t, time.Minute, "every transaction has ended", func() bool {
		_, text := n.page(t, "/metrics")
		return regexp.MustCompile(`(?m)^rocketmq_half_messages{.*topic="` + b.topic + `"} 0$`).MatchString(text)
	})
	caughtUp(t, n) // what ended last is in its queue a moment later
	found := readTopic(t, b.cl, b.topic)
	require.NoError(t, b.history.Audit(found).Err())
	t.Logf("%d transactions, %d committed", b.decided.Load(), len(found))
}

// steps are those of a transaction that commits. One that rolls back has no second one: the op record is its outcome.
const (
	halfStored    = "half message is stored"
	outcomeStored = "outcome is stored"
	opWritten     = "op record is written"
)

// killAt kills a broker at a step of a transaction, and returns that.
func (b *bookkeeping) killAt(t *testing.T, leader *node, step string) (r *client.TransactionResult) {
	t.Helper()
	labtest.Eventually(t, time.Minute, "a transaction gets there", func() bool {
		killed := false
		var err error
		r, err = b.send(t.Context(), func() {
			if step == halfStored {
				leader.Kill()
				killed = true
			}
		})
		if killed || err != nil || r.Told != nil || r.Outcome == client.Unknown || r.Outcome == client.Rollback && step == outcomeStored {
			return killed
		}
		if step == opWritten {
			labtest.Eventually(t, time.Minute, "the op record is written", func() bool { return !b.opOf(t, r).IsZero() })
		}
		leader.Kill()
		return true
	})
	return r
}

// opOf returns the time at which the op record of a transaction was written, zero if there is none.
func (b *bookkeeping) opOf(t *testing.T, r *client.TransactionResult) time.Time {
	t.Helper()
	q := client.MessageQueue{Topic: "RMQ_SYS_TRANS_OP_HALF_TOPIC", BrokerName: r.Queue.BrokerName}
	b.opsRead = readQueue(t, b.cl, q, b.opsRead, 0, func(m *client.MessageExt) {
		if half := string(m.Body); b.ops[half].IsZero() {
			b.ops[half] = m.StoreTime
		}
	})
	return b.ops[strconv.FormatInt(r.QueueOffset, 10)]
}

// transactionKills kills the leader at each step of a transaction, with and without others under way.
func transactionKills(t *testing.T, s *succession) {
	labtest.Eventually(t, time.Minute, "the topic is made", func() bool { return tryCreateTopic(t, s.cl, s.leader(), "Books", 2) == nil })
	b := newBookkeeping(t, s.cl, "Books")
	between := 0
	for range rounds(t) {
		for _, step := range []string{halfStored, outcomeStored, opWritten} {
			stop := func() {}
			if b.rnd.IntN(2) == 0 {
				stop = b.work(t)
			}
			leader := s.leader()
			r := b.killAt(t, leader, step)
			killed, n := time.Now(), b.decided.Load()
			s.goOn(leader)
			labtest.Eventually(t, time.Minute, "transactions go on", func() bool {
				_, err := b.send(t.Context(), func() {})
				return err == nil && b.decided.Load() > n+20
			})
			stop()
			b.audit(t, s.leader())
			if step == outcomeStored {
				labtest.Eventually(t, time.Minute, "there is an op record", func() bool { return !b.opOf(t, r).IsZero() })
				if b.opOf(t, r).After(killed) {
					between++
				}
			}
			t.Logf("killed when the %s, after %d transactions", step, n)
		}
	}
	t.Logf("%d of %d kills came between an outcome and its op record", between, rounds(t))
}

// Proves that kill -9 of the leader at any step of a transaction loses no committed message, and delivers none twice and
// none that was rolled back.
func TestDrillTransactions(t *testing.T) {
	short := []string{modes.None, modes.Raft, modes.SyncFailover}
	inEachMode(t, short, func(t *testing.T, start topology) { transactionKills(t, start(t, askOften...)) })
}
