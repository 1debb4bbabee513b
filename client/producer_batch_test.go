package client

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

func autoBatch(o *ProducerOptions) { o.AutoBatch = true }

// holdFirst keeps the first send to b from being answered until release is called.
func holdFirst(b *fakeBroker) (held <-chan struct{}, release func()) {
	came, gate := make(chan struct{}), make(chan struct{})
	var sends atomic.Int32
	b.setIntercept(func(req *codec.Command) *codec.Command {
		if code := codec.RequestCode(req.Code); (code == codec.RequestSendMessageV2 || code == codec.RequestSendBatchMessage) && sends.Add(1) == 1 {
			close(came)
			<-gate
		}
		return nil
	})
	return came, sync.OnceFunc(func() { close(gate) })
}

// sent is what became of a message.
type sent struct {
	body string
	res  *SendResult
	err  error
}

// sendEach sends a message asynchronously for each body and returns where the outcomes arrive.
func sendEach(t *testing.T, p *Producer, bodies []string, opts ...SendOption) <-chan sent {
	t.Helper()
	out := make(chan sent, len(bodies))
	for _, body := range bodies {
		require.NoError(t, p.SendAsync(t.Context(), text("T", body), func(res *SendResult, err error) { out <- sent{body, res, err} }, opts...))
	}
	return out
}

// underWay returns the number of requests of p, once its lanes have started all that may leave.
func underWay(t *testing.T, p *Producer) int {
	t.Helper()
	for _, l := range p.lanes {
		require.Eventually(t, func() bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			return !l.starting
		}, patience, time.Millisecond)
	}
	return int(p.requests.Load())
}

func bodies(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprint("m", i))
	}
	return all
}

// Proves that a message that comes alone goes alone and at once, that those which come while it is under way go together and in their
// order, and that each gets the result that says where it is.
func TestAutoBatch(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 4)
	b := c.broker("broker-a")
	p := newProducer(t, c.client(), autoBatch)
	q := MessageQueue{Topic: "T", BrokerName: "broker-a", QueueID: 2}
	held, release := holdFirst(b)
	defer release()
	all := bodies(100)
	first := sendEach(t, p, all[:1], ToQueue(q))
	<-held
	rest := sendEach(t, p, all[1:], ToQueue(q))
	release()
	results := []sent{<-first}
	for range all[1:] {
		results = append(results, <-rest)
	}
	require.Equal(t, 1, b.count(codec.RequestSendMessageV2))
	require.Equal(t, 1, b.count(codec.RequestSendBatchMessage))
	stored := b.all("T")
	require.Len(t, stored, len(all))
	for i, r := range results {
		require.NoError(t, r.err)
		require.Equal(t, all[i], r.body, "callbacks come in the order of the messages")
		m := stored[i]
		require.Equal(t, r.body, string(m.Body))
		require.Equal(t, SendResult{Status: SendOK, ID: m.UniqueKey(), OffsetID: m.OffsetID(), Queue: q, QueueOffset: m.QueueOffset, Region: "DefaultRegion"}, *r.res)
	}
}

// Proves that callers of Send share requests too, and that what a batch cannot hold goes apart from it: other flags, and more bytes than fit.
func TestAutoBatchParts(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	b := c.broker("broker-a")
	p := newProducer(t, c.client(), autoBatch, func(o *ProducerOptions) { o.CompressBytes = 1000 })
	held, release := holdFirst(b)
	defer release()
	q := ToQueue(MessageQueue{Topic: "T", BrokerName: "broker-a"})
	var callers sync.WaitGroup
	send := func(m *Message) {
		callers.Go(func() {
			if _, err := p.Send(t.Context(), m, q); err != nil {
				t.Error(err)
			}
		})
	}
	send(text("T", "first"))
	<-held
	packed := bytes.Repeat([]byte("x"), 1000)
	for range 10 {
		send(text("T", "plain"))
		send(&Message{Topic: "T", Body: packed})
		send(&Message{Topic: "T", Body: []byte("no wait"), NoWait: true})
		send(&Message{Topic: "T", Body: []byte("later"), DelayLevel: 1})
	}
	release()
	callers.Wait()
	require.Eventually(t, func() bool { return len(b.all("T")) == 41 }, patience, time.Millisecond)
	count := map[string]int{}
	for _, m := range b.all("T") {
		count[string(m.Body)+m.Property("WAIT")]++
	}
	require.Equal(t, map[string]int{"firsttrue": 1, "plaintrue": 10, string(packed) + "true": 10, "no waitfalse": 10, "latertrue": 10}, count)

	// Two bodies fill more than a request takes.
	held, release = holdFirst(b)
	defer release()
	big := newProducer(t, p.c, autoBatch, func(o *ProducerOptions) { o.Group, o.CompressBytes = "big", -1 })
	send = func(m *Message) {
		callers.Go(func() {
			if _, err := big.Send(t.Context(), m, q); err != nil {
				t.Error(err)
			}
		})
	}
	before := b.count(codec.RequestSendMessageV2)
	send(text("T", "first"))
	<-held
	for range 3 {
		send(&Message{Topic: "T", Body: make([]byte, maxBatchBytes/2+1)})
	}
	release()
	callers.Wait()
	require.Equal(t, 4, b.count(codec.RequestSendMessageV2)-before)
}

// Proves that a message counts as bare exactly if it has no properties of its own, whichever field is set.
func TestBareMessages(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Message]()) {
		var m Message
		for _, value := range []any{"x", []byte("x"), []string{"x"}, int32(1), 1, true, time.Now(), map[string]string{"x": "x"}} {
			if v := reflect.ValueOf(value); v.Type() == field.Type {
				reflect.ValueOf(&m).Elem().FieldByIndex(field.Index).Set(v)
			}
		}
		require.NotZero(t, m, field.Name)
		props, err := m.appendOwn(nil, 0)
		require.NoError(t, err)
		require.Equal(t, len(props) == 0, m.bare(), field.Name)
	}
}

// Proves that a message which the broker refuses costs no other one that shared its request.
func TestAutoBatchRefused(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	b := c.broker("broker-a")
	p := newProducer(t, c.client(), autoBatch)
	held, release := holdFirst(b)
	defer release()
	first := sendEach(t, p, []string{"first"}, ToQueue(MessageQueue{Topic: "T", BrokerName: "broker-a"}))
	<-held
	b.setIntercept(func(req *codec.Command) *codec.Command {
		if bytes.Contains(req.Body, []byte("m5")) {
			return codec.NewResponse(req, protocol.ResponseMessageIllegal, "not this one")
		}
		return nil
	})
	rest := sendEach(t, p, bodies(10), ToQueue(MessageQueue{Topic: "T", BrokerName: "broker-a"}))
	release()
	require.NoError(t, (<-first).err)
	for i := range 10 {
		r := <-rest
		require.Equal(t, fmt.Sprint("m", i), r.body)
		offset := 1 + i
		switch {
		case i == 5:
			require.ErrorContains(t, r.err, "not this one")
			continue
		case i > 5:
			offset--
		}
		require.NoError(t, r.err)
		require.EqualValues(t, offset, r.res.QueueOffset)
	}
}

// Proves that a caller who gives up learns whether its message may be stored, and that Close waits for those that wait for their turn.
func TestAutoBatchGivesUp(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	b := c.broker("broker-a")
	p := newProducer(t, c.client(), autoBatch)
	_, err := p.Queues(t.Context(), "T")
	require.NoError(t, err)
	held, release := holdFirst(b)
	defer release()
	q := ToQueue(MessageQueue{Topic: "T", BrokerName: "broker-a"})
	ctx, cancel := context.WithCancel(t.Context())
	gone := make(chan error, 1)
	go func() {
		_, err := p.Send(ctx, text("T", "under way"), q)
		gone <- err
	}()
	<-held
	rest := sendEach(t, p, bodies(10), q)
	soon, stop := context.WithTimeout(t.Context(), time.Millisecond)
	defer stop()
	_, err = p.Send(soon, text("T", "waits"), q)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotErrorAs(t, err, new(*UnknownOutcomeError))
	cancel()
	err = <-gone
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorAs(t, err, new(*UnknownOutcomeError))
	closed := make(chan error, 1)
	go func() { closed <- p.Close(t.Context()) }()
	release()
	require.NoError(t, <-closed)
	for range 10 {
		require.NoError(t, (<-rest).err)
	}
	require.Len(t, b.all("T"), 11)
	_, err = p.Send(t.Context(), text("T", "late"), q)
	require.ErrorIs(t, err, ErrClosed)
}

// Proves that the callbacks of a queue keep the order of its messages when a request ends as soon as it starts.
func TestAutoBatchCallbackOrder(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	p := newProducer(t, c.client(), autoBatch)
	held, release := holdFirst(c.broker("broker-a"))
	defer release()
	all := bodies(3)
	var order []string
	for _, body := range all {
		require.NoError(t, p.SendAsync(t.Context(), text("T", body), func(*SendResult, error) {
			order = append(order, body)
			release() // Close unregisters over the same connection
		}))
		<-held
	}

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, p.Close(ended))
	require.Equal(t, all, order)
}

// Proves that full batches do not wait for each other where they go to different queues, that a single queue still gets one at
// a time and in order, and that each message has its own result although a request is repeated.
func TestAutoBatchPipelines(t *testing.T) {
	for queues, depth := range map[int32]int{1: 1, 2: 2, 8: maxDepth} {
		t.Run(fmt.Sprint(queues, " queues"), func(t *testing.T) {
			c := newFakeCluster(t, 1, "broker-a").createTopic("T", queues)
			b := c.broker("broker-a")
			p := newProducer(t, c.client(), autoBatch, func(o *ProducerOptions) {
				o.MaxInFlight = 4096
				o.Timeout = patience
			})
			for range 2 { // the first one has to dial
				_, err := p.Send(t.Context(), text("T", "warm"))
				require.NoError(t, err)
			}

			gate := make(chan struct{})
			release := sync.OnceFunc(func() { close(gate) })
			defer release()
			var batches atomic.Int32
			b.setIntercept(func(req *codec.Command) *codec.Command {
				<-gate
				if codec.RequestCode(req.Code) == codec.RequestSendBatchMessage && batches.Add(1) == 2 {
					return codec.NewResponse(req, protocol.ResponseSystemBusy, "not now")
				}
				return nil
			})
			all := bodies(3000)
			for i := range all {
				all[i] += strings.Repeat(".", 1000)
			}
			outcomes := sendEach(t, p, all)
			require.Equal(t, depth, underWay(t, p))
			release()

			places := map[string]*SendResult{}
			for range all {
				r := <-outcomes
				require.NoError(t, r.err)
				places[r.body] = r.res
			}
			stored := slices.DeleteFunc(b.all("T"), func(m *MessageExt) bool { return string(m.Body) == "warm" })
			require.Len(t, stored, len(all))
			for i, m := range stored {
				res := places[string(m.Body)]
				require.Equal(t, []any{m.UniqueKey(), m.Queue, m.QueueOffset}, []any{res.ID, res.Queue, res.QueueOffset})
				if queues == 1 {
					require.Equal(t, all[i], string(m.Body))
				}
			}
		})
	}
}

// Proves that the end of one batch lets all callers go on that wait because of MaxInFlight.
func TestAutoBatchMakesRoomForAll(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	p := newProducer(t, c.client(), autoBatch, func(o *ProducerOptions) { o.MaxInFlight = 8 })
	var callers sync.WaitGroup
	for range 64 {
		callers.Add(1)
		callers.Go(func() {
			assert.NoError(t, p.SendAsync(t.Context(), text("T", "x"), func(_ *SendResult, err error) {
				assert.NoError(t, err)
				callers.Done()
			}))
		})
	}
	callers.Wait()
	require.Len(t, c.broker("broker-a").all("T"), 64)
}

// Proves that a producer of many topics does not pipeline its connection full, which would fail sends.
func TestAutoBatchManyLanes(t *testing.T) {
	const topics, each = 24, 4
	c := newFakeCluster(t, 1, "broker-a")
	p := newProducer(t, c.client(), autoBatch, func(o *ProducerOptions) {
		o.CompressBytes = -1
		o.Timeout = patience
	})
	for i := range 2 * topics {
		topic := fmt.Sprint("T", i/2)
		c.createTopic(topic, 8)
		_, err := p.Send(t.Context(), text(topic, "warm"))
		require.NoError(t, err)
	}

	held, release := holdFirst(c.broker("broker-a"))
	defer release()
	outcomes := make(chan error, topics*each)
	body := make([]byte, maxBatchBytes/2-1000)
	for i := range topics * each {
		m := &Message{Topic: fmt.Sprint("T", i/each), Body: body}
		require.NoError(t, p.SendAsync(t.Context(), m, func(_ *SendResult, err error) { outcomes <- err }))
	}
	<-held
	require.GreaterOrEqual(t, underWay(t, p), topics, "each lane has one")
	require.LessOrEqual(t, underWay(t, p), busyRequests+topics)
	release()
	for range topics * each {
		require.NoError(t, <-outcomes)
	}
}

// Proves that a caller may change a message, body included, as soon as SendAsync has returned, that the keys of a long batch
// are all different, and that a message which leaves a batch takes nothing else with it.
func TestAutoBatchCopies(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	b := c.broker("broker-a")
	p := newProducer(t, c.client(), autoBatch)
	held, release := holdFirst(b)
	defer release()
	all := bodies(500)
	outcomes := make(chan sent, len(all))
	m := &Message{Topic: "T"}
	for i, body := range all {
		m.Body, m.Tags, m.Flag = append(m.Body[:0], body...), body, int32(i)
		require.NoError(t, p.SendAsync(t.Context(), m, func(res *SendResult, err error) { outcomes <- sent{body, res, err} }))
		<-held
		if i%100 == 1 {
			gone, cancel := context.WithCancel(t.Context())
			cancel()
			_, err := p.Send(gone, text("T", "gives up"))
			require.ErrorContains(t, err, "before its turn came")
		}
	}
	clear(m.Body)
	release()

	var results []sent
	for range all {
		results = append(results, <-outcomes)
	}
	stored := b.all("T")
	require.Len(t, stored, len(all))
	keys := map[string]bool{}
	for i, m := range stored {
		require.NoError(t, results[i].err)
		res := results[i].res
		require.Equal(t, []any{all[i], all[i], int32(i)}, []any{string(m.Body), m.Tags(), m.Flag})
		require.Equal(t, []any{m.UniqueKey(), m.OffsetID(), m.QueueOffset}, []any{res.ID, res.OffsetID, res.QueueOffset})
		made, err := UniqueKeyTime(res.ID, time.Now())
		require.NoError(t, err)
		require.WithinDuration(t, time.Now(), made, patience)
		keys[res.ID] = true
	}
	require.Len(t, keys, len(all))
}

// Proves that a callback may wait for a Send of its own producer, although both share requests.
func TestAutoBatchSendInCallback(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	p := newProducer(t, c.client(), autoBatch)
	const n = 50
	errs := make(chan error, n)
	for range n {
		require.NoError(t, p.SendAsync(t.Context(), text("T", "outer"), func(*SendResult, error) {
			_, err := p.Send(t.Context(), text("T", "inner"))
			errs <- err
		}))
	}
	for range n {
		require.NoError(t, <-errs)
	}
	require.Len(t, c.broker("broker-a").all("T"), 2*n)
}

// Proves that an illegal message is rejected at once, also in a lane that exists, and uses up nothing of MaxInFlight.
func TestAutoBatchRejects(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	p := newProducer(t, c.client(), autoBatch, func(o *ProducerOptions) { o.MaxInFlight = 1 })
	require.NoError(t, (<-sendEach(t, p, []string{"first"})).err)
	for _, m := range []*Message{
		text("no good", "x"), text("", "x"), text("T", ""),
		{Topic: "T", Body: []byte("x"), Tags: strings.Repeat("t", 40_000)},
	} {
		for _, opts := range [][]SendOption{nil, {ToQueue(theQueue)}} {
			err := p.SendAsync(t.Context(), m, func(*SendResult, error) { t.Error("called back") }, opts...)
			require.ErrorAs(t, err, new(*LimitError))
		}
	}
	require.NoError(t, (<-sendEach(t, p, []string{"last"})).err)
	require.Equal(t, []string{"T"}, p.topics())
}

// Proves that a message of a lite topic is retried with AutoBatch as it is without, and one for a chosen queue is not.
func TestAutoBatchRetriesLite(t *testing.T) {
	for _, batching := range []bool{false, true} {
		c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
		p := newProducer(t, c.client(), func(o *ProducerOptions) { o.AutoBatch = batching })
		var sends atomic.Int32
		c.broker("broker-a").setIntercept(func(req *codec.Command) *codec.Command {
			if codec.RequestCode(req.Code) == codec.RequestSendMessageV2 && sends.Add(1)%2 == 1 {
				return codec.NewResponse(req, protocol.ResponseSystemBusy, "not now")
			}
			return nil
		})
		m := &Message{Topic: "T", Body: []byte("x"), LiteTopic: "session"}
		_, err := p.Send(t.Context(), m)
		require.NoError(t, err, "AutoBatch: %v", batching)
		_, err = p.Send(t.Context(), m, ToQueue(theQueue))
		require.ErrorContains(t, err, "not now")
	}
}
