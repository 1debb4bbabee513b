//go:build drills

package drills

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
)

// mix are applications of every kind at one cluster, and what they know of their messages.
type mix struct {
	*trial
	ctx  context.Context
	stop context.CancelFunc
	apps sync.WaitGroup
	tx   *bookkeeping
	all  []*client.Client

	books map[string]*ledger.History // by the topic from which a message is to be read
	acked atomic.Int64

	mu     sync.Mutex
	wrong  []string
	inside map[client.MessageQueue]int
	line   map[client.MessageQueue]int // of the ordered topic: the last number that was consumed
	ended  map[client.MessageQueue]int64
	offset map[client.MessageQueue]int64 // committed, as asked for last
	back   int64                         // the most that a committed offset went back
	asked  int                           // requests with a reply
	silent int                           // and without one
}

const (
	lineTopic, workTopic, timedTopic, sqlTopic, batchTopic, askTopic = "Line", "Work", "Later", "Chosen", "Batches", "Questions"
	batchOf                                                          = 10
	deadTopic                                                        = "%DLQ%of" + workTopic
)

func (x *mix) complain(format string, args ...any) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.complainLocked(format, args...)
}

func (x *mix) complainLocked(format string, args ...any) {
	if len(x.wrong) < 20 {
		x.wrong = append(x.wrong, fmt.Sprintf(format, args...))
	}
}

// every calls f again and again until the load ends.
func (x *mix) every(pause time.Duration, f func(i int)) {
	x.apps.Go(func() {
		for i := 0; x.ctx.Err() == nil; i++ {
			f(i)
			select {
			case <-x.ctx.Done():
			case <-time.After(pause):
			}
		}
	})
}

// sends records messages of one request, and returns the function that records its result.
func (x *mix) sends(msgs ...*client.Message) (result func(error) bool) {
	first := msgs[0]
	h := x.books[first.Topic]
	m := ledger.Message{Due: first.DeliverAt, Batch: string(first.Body)}
	switch {
	case first.DelayLevel == 1:
		m.Due = time.Now().Add(time.Second)
		m.Repeats = ledger.Unlimited // a crash may repeat it
	case first.Topic == workTopic && poisoned(string(first.Body)):
		h = x.books[deadTopic]
		m.Repeats = ledger.Unlimited // a consumer may get it again
	case first.Topic == sqlTopic && first.Properties["a"] < "7":
		m.Excuse = "filtered"
	}
	for _, msg := range msgs {
		m.ID = string(msg.Body)
		h.Send(m)
	}
	return func(err error) bool {
		if err != nil {
			return false
		}
		for _, msg := range msgs {
			h.Ack(string(msg.Body))
			x.acked.Add(1)
		}
		return true
	}
}

func (x *mix) awaitAcks(more int64) {
	x.Helper()
	enough := x.acked.Load() + more
	labtest.Eventually(x, time.Minute, "messages are acknowledged", func() bool { return x.acked.Load() > enough })
}

// connect is a client of its own, as every application has one.
func (x *mix) connect() *client.Client {
	cl := x.c.connect(x)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.all = append(x.all, cl)
	return cl
}

func (x *mix) producer(cl *client.Client, group string) *client.Producer {
	p, err := cl.NewProducer(client.ProducerOptions{Group: group, Retries: -1})
	require.NoError(x, err)
	return p
}

func (x *mix) produce() {
	cl := x.connect()
	p := x.producer(cl, "Mixed")
	for id := range int32(queuesOfTrial) {
		q := client.MessageQueue{Topic: lineTopic, BrokerName: brokerA, QueueID: id}
		n := 1
		x.every(15*time.Millisecond, func(int) { // the next one when this one is there
			msg := &client.Message{Topic: lineTopic, Body: fmt.Appendf(nil, "%d/%d", id, n)}
			result := x.sends(msg)
			if _, err := p.Send(x.ctx, msg, client.ToQueue(q)); result(err) {
				n++
			}
		})
	}
	send := func(pause time.Duration, topic string, m func(i int) *client.Message) {
		x.every(pause, func(i int) {
			msg := m(i)
			msg.Topic = topic
			result := x.sends(msg)
			_, err := p.Send(x.ctx, msg)
			result(err)
		})
	}
	send(10*time.Millisecond, workTopic, func(i int) *client.Message { return &client.Message{Body: fmt.Appendf(nil, "w%d", i)} })
	send(10*time.Millisecond, timedTopic, func(i int) *client.Message {
		return &client.Message{Body: fmt.Appendf(nil, "t%d", i), DeliverAt: time.Now().Add(time.Duration(i*7919%8000) * time.Millisecond)}
	})
	send(20*time.Millisecond, timedTopic, func(i int) *client.Message { return &client.Message{Body: fmt.Appendf(nil, "l%d", i), DelayLevel: 1} })
	send(20*time.Millisecond, sqlTopic, func(i int) *client.Message {
		return &client.Message{Body: fmt.Appendf(nil, "s%d", i), Properties: map[string]string{"a": strconv.Itoa(i % 10)}}
	})
	x.every(50*time.Millisecond, func(i int) {
		var msgs []*client.Message
		for k := range batchOf {
			msgs = append(msgs, &client.Message{Topic: batchTopic, Body: fmt.Appendf(nil, "b%d/%d", i, k)})
		}
		result := x.sends(msgs...)
		_, err := p.SendBatch(x.ctx, msgs)
		result(err)
	})
	asks := x.producer(x.connect(), "Curious")
	x.every(50*time.Millisecond, func(i int) {
		body := fmt.Sprintf("q%d", i)
		ctx, cancel := context.WithTimeout(x.ctx, 2*time.Second)
		defer cancel()
		m, err := asks.Request(ctx, &client.Message{Topic: askTopic, Body: []byte(body)})
		if err == nil && string(m.Body) != "re "+body {
			x.complain("the reply to %s is %s", body, m.Body)
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.asked++; err != nil {
			x.silent++
		}
	})
	x.every(0, func(int) {
		if _, err := x.tx.send(x.ctx, func() { time.Sleep(5 * time.Millisecond) }); err != nil { // an application at work
			time.Sleep(20 * time.Millisecond)
		}
	})
}

// consumer starts a member of a group.
func (x *mix) consumer(topic string, e client.Expression, o client.PushConsumerOptions) *client.PushConsumer {
	o.Group, o.From = "of"+topic, client.FromFirst
	o.RebalanceInterval, o.ErrorDelay, o.CommitInterval, o.LockInterval = 500*time.Millisecond, 100*time.Millisecond, 500*time.Millisecond, time.Second
	c, err := x.connect().NewPushConsumer(o)
	require.NoError(x, err)
	require.NoError(x, c.Subscribe(topic, e))
	labtest.Eventually(x, time.Minute, "a consumer starts", func() bool { return c.Start(x.Context()) == nil })
	return c
}

var errOnPurpose = errors.New("the handler fails on purpose")

// poisoned messages are never consumed, moody ones not at once.
func poisoned(body string) bool {
	return strings.HasSuffix(body, "7") && len(body) > 3 && body[2] == '3'
}
func moody(body string) bool { return strings.HasSuffix(body, "5") }

func (x *mix) consume() {
	for range 2 {
		x.consumer(lineTopic, client.Tags(), client.PushConsumerOptions{Ordered: true, Handler: x.inLine})
	}
	work := func() *client.PushConsumer {
		return x.consumer(workTopic, client.Tags(), client.PushConsumerOptions{MaxReconsumeTimes: 2, Handler: func(_ context.Context, msgs []*client.MessageExt) error {
			body := string(msgs[0].Body)
			if poisoned(body) || moody(body) && msgs[0].ReconsumeTimes == 0 {
				return &client.RetryError{DelayLevel: 1, Err: errOnPurpose}
			}
			x.takes(workTopic, body)
			return nil
		}})
	}
	work()
	x.every(2*time.Second, func(int) { // a member that comes and goes
		c := work()
		select {
		case <-x.ctx.Done():
		case <-time.After(2 * time.Second):
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(x.ctx), 20*time.Second)
		defer cancel()
		_ = c.Close(ctx) // it may have no broker to say good-bye to
	})
	x.consumer(sqlTopic, client.SQL("a > 6"), client.PushConsumerOptions{Handler: func(_ context.Context, msgs []*client.MessageExt) error {
		if msgs[0].Property("a") < "7" {
			x.complain("%s has a = %s, which was not asked for", msgs[0].Body, msgs[0].Property("a"))
		}
		x.takes(sqlTopic, string(msgs[0].Body))
		return nil
	}})
	cl := x.connect()
	answers := x.producer(cl, "Wise")
	x.consumer(askTopic, client.Tags(), client.PushConsumerOptions{Handler: func(ctx context.Context, msgs []*client.MessageExt) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = answers.Reply(ctx, msgs[0], append([]byte("re "), msgs[0].Body...)) // who asked may have gone
		return nil
	}})
	x.every(100*time.Millisecond, func(int) { x.offsets(cl) })
}

func (x *mix) takes(topic, body string) {
	x.books[topic].Deliver(body, ledger.Delivery{Group: "of" + topic, Finished: true})
}

// inLine consumes a queue in order. Nobody else may be at the same queue, and no message may be left out.
func (x *mix) inLine(_ context.Context, msgs []*client.MessageExt) error {
	m := msgs[0]
	_, text, _ := strings.Cut(string(m.Body), "/")
	n, _ := strconv.Atoi(text)
	x.mu.Lock()
	x.inside[m.Queue]++
	crowd, last := x.inside[m.Queue], x.line[m.Queue]
	fails := rand.IntN(50) == 0
	x.mu.Unlock()
	time.Sleep(time.Millisecond) // work
	x.mu.Lock()
	defer x.mu.Unlock()
	x.inside[m.Queue]--
	if crowd > 1 {
		x.complainLocked("%d members are at %v at once", crowd, m.Queue)
	}
	if n > last+1 {
		x.complainLocked("%s at %d comes after %d", m.Body, m.QueueOffset, last)
	}
	if fails {
		return &client.RetryError{After: 10 * time.Millisecond, Err: errOnPurpose}
	}
	x.line[m.Queue] = max(last, n)
	x.ended[m.Queue] = max(x.ended[m.Queue], m.QueueOffset+1)
	x.takes(lineTopic, string(m.Body))
	return nil
}

// offsets asks for those of the ordered group: they never pass what was consumed.
func (x *mix) offsets(cl *client.Client) {
	for id := range int32(queuesOfTrial) {
		q := client.MessageQueue{Topic: lineTopic, BrokerName: brokerA, QueueID: id}
		ctx, cancel := context.WithTimeout(x.ctx, time.Second)
		at, err := cl.CommittedOffset(ctx, "of"+lineTopic, q)
		cancel()
		if err != nil {
			continue
		}
		x.mu.Lock()
		if at > x.ended[q] {
			x.complainLocked("offset %d of %v is committed, %d was consumed", at, q, x.ended[q])
		}
		x.back = max(x.back, x.offset[q]-at)
		x.offset[q] = at
		x.mu.Unlock()
	}
}

// blows of a mix.
func (x *mix) blows() map[string]func() {
	long := func(most int) time.Duration { return time.Duration(200+x.rnd.IntN(most)) * time.Millisecond }
	freeze := func(n *node, d time.Duration) {
		n.signal(x.trial, syscall.SIGSTOP)
		time.Sleep(d) // how long it is frozen
		n.signal(x.trial, syscall.SIGCONT)
	}
	const freezes = 10000 // ms at most
	all := map[string]func(){
		"the leader is frozen":    func() { freeze(x.awaitLeader(), long(freezes)) },
		"the name server is gone": func() { freeze(x.c.namesrvs[0], long(5000)) },
		"kill -9 of the leader":   func() { n := x.awaitLeader(); n.Kill(); x.restart(n) },
		"stop in order, one by one": func() {
			for _, n := range x.c.brokers {
				n.terminate(x)
				x.restart(n)
			}
		},
		"kill -9 of all, another order": func() {
			for _, n := range x.c.brokers {
				n.Kill()
			}
			order := slices.Clone(x.c.brokers)
			x.rnd.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
			for _, n := range order {
				n.launch(x)
				time.Sleep(long(1000)) // the next one comes later
			}
			for _, n := range order {
				n.awaitBoot(x)
			}
		},
		"full disk": func() {
			n := x.awaitLeader()
			x.rules(n, slices.Concat(full["log"], full["queues"], full["index"], full["metadata"], []string{"usage * full=97"})...)
			time.Sleep(long(4000)) // how long there is no room
			x.rules(n)
		},
	}
	if x.replicated {
		all["a follower is frozen"] = func() { freeze(x.anyOf(x.others(x.awaitLeader())), long(freezes)) }
		all["the leader has no network to the others"] = func() {
			n := x.awaitLeader()
			x.isolate(n, []cluster.LinkState{{Hole: true}, {Reset: true}}[x.rnd.IntN(2)])
			time.Sleep(long(6000)) // how long it has none
			x.isolate(n, cluster.LinkState{Reset: true})
			x.isolate(n, cluster.LinkState{})
		}
	}
	if x.failsOver {
		all["one leader after the other"] = func() {
			for range 5 {
				n := x.awaitLeader()
				to := x.anyOf(x.others(n))
				_, err := x.handOver(n, to)
				x.Logf("%s is to lead: %v", to.ID, err)
				time.Sleep(long(2000)) // they change every few seconds
			}
		}
	}
	return all
}

// TestDrillMix proves that messages of every kind keep their promises while one fault follows the other: transactions, timed and delayed
// messages, ordered consumers, retries and dead letters, filters, batches, requests and offsets.
//
// By environment: RMQ_MODES, the columns; RMQ_SEED, a seed; RMQ_ROUNDS, how many faults; RMQ_CELLS, only those with that in their name.
func TestDrillMix(t *testing.T) {
	seed := labtest.Seed(t)
	for _, mode := range columns(t) {
		t.Run(fmt.Sprintf("%s/seed=%d", mode, seed), func(t *testing.T) {
			run := fault.Run{Key: seed}
			x := &mix{
				trial:  newTrial(t, mode, fault.Play{Faults: true}, &run),
				books:  map[string]*ledger.History{lineTopic: {}, workTopic: {}, timedTopic: {}, sqlTopic: {}, batchTopic: {}, deadTopic: {}},
				inside: map[client.MessageQueue]int{}, line: map[client.MessageQueue]int{}, ended: map[client.MessageQueue]int64{}, offset: map[client.MessageQueue]int64{},
			}
			x.play.Links = x.replicated
			x.live()
		})
	}
}

func (x *mix) live() {
	x.start(append(slices.Clone(askOften), "--transaction-time-out=3000", "--mapped-file-size-commit-log=1048576", "--enable-property-filter=true",
		"--default-topic-queue-type=BatchCQ")...)
	for _, topic := range []string{lineTopic, workTopic, timedTopic, sqlTopic, batchTopic, askTopic, "Books"} {
		labtest.Eventually(x, time.Minute, "the topic is made", func() bool { return tryCreateTopic(x, x.cl, x.awaitLeader(), topic, queuesOfTrial) == nil })
		createGroup(x, x.cl, x.awaitLeader(), "of"+topic)
	}
	x.ctx, x.stop = context.WithCancel(x.Context())
	defer x.apps.Wait()
	defer x.stop()
	x.tx = newBookkeeping(x, x.connect(), "Books")
	x.consume()
	x.produce()
	blows := x.blows()
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(blows)), func(name string) bool { return !strings.Contains(name, os.Getenv("RMQ_CELLS")) })
	for range rounds(x) {
		x.awaitAcks(350 + x.rnd.Int64N(1750))
		name := names[x.rnd.IntN(len(names))]
		x.Logf("%s: %s", time.Now().Format("15:04:05.000"), name)
		blows[name]()
		x.awaitAcks(20)
		x.Logf("%s: it goes on", time.Now().Format("15:04:05.000"))
		x.mu.Lock()
		wrong := slices.Clone(x.wrong)
		x.mu.Unlock()
		require.Empty(x, wrong)
	}
	x.awaitAcks(700)
	x.judge()
}

// judge ends the load and compares what the applications know with what there is.
func (x *mix) judge() {
	asked := func() int {
		x.mu.Lock()
		defer x.mu.Unlock()
		return x.asked - x.silent
	}
	before := asked()
	labtest.Eventually(x, time.Minute, "requests have replies", func() bool { return asked() > before+5 })
	x.stop()
	x.apps.Wait()
	x.tx.audit(x, x.awaitLeader())
	for _, topic := range []string{lineTopic, workTopic, sqlTopic} {
		awaitAudit(x, func() ledger.Violations { return x.books[topic].AuditGroup("of"+topic, nil) })
	}
	require.NoError(x, x.books[batchTopic].Audit(readTopic(x, x.cl, batchTopic)).Err())
	for _, topic := range []string{timedTopic, deadTopic} {
		awaitAudit(x, func() ledger.Violations {
			if _, err := x.cl.Admin().Queues(x.Context(), topic); err != nil { // the first dead letter creates its topic
				return x.books[topic].Audit(nil)
			}
			return x.books[topic].Audit(readTopic(x, x.cl, topic))
		})
	}
	for _, cl := range x.all { // while there is a broker to say good-bye to
		closeClient(x, cl)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	require.Empty(x, x.wrong)
	x.Logf("%d messages acknowledged; %d of %d requests had no reply; a committed offset went back by %d at most",
		x.acked.Load(), x.silent, x.asked, x.back)
}
