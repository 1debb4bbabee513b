package broker

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/steady/steadytest"
	"rmq/internal/broker/addon/receive"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// The tests here are about messages that a pop could lose, hold up, or bring out of order.

// startPopping starts a broker whose group g has so many retries, with n messages in queue 0 of the topic t.
func startPopping(t *testing.T, retries int32, n int) (*peer, *movedClock) {
	t.Helper()
	clock := &movedClock{}
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir()), Clock: clock.now}))
	group := protocol.NewSubscriptionGroupConfig("g")
	group.RetryMaxTimes = retries
	require.NoError(t, p.b.meta.Groups.Put(group))
	for i := range n {
		p.send("t", 0, fmt.Sprint(i))
	}
	p.dispatched()
	return p, clock
}

func poppedBodies(all []popped) (bodies []string) {
	for _, m := range all {
		bodies = append(bodies, m.body)
	}
	return bodies
}

func (p *peer) popOrdered(n int) []popped {
	return p.pop(popRequest("g", "t", time.Minute, 0, "order=true", fmt.Sprint("maxMsgNums=", n)))
}

func (p *peer) deadLetters() []string {
	p.dispatched()
	if p.b.meta.Topics.Get("%DLQ%g") == nil {
		return nil
	}
	return p.pull("x", "%DLQ%g", 0, 0, "*", 0).bodies()
}

func (p *peer) giveUp(m popped) protocol.ResponseCode {
	req := codec.NewRequest(codec.RequestAckMessage)
	codec.EncodeExt(req, codec.AckMessageHeader{
		ConsumerGroup: "g", Topic: "t", QueueID: m.queue, Offset: m.offset, ExtraInfo: m.receipt, DeadLetter: true,
	})
	return protocol.ResponseCode(p.call(req).Code)
}

// Proves that an ordered queue brings no later message while an earlier one is unacknowledged.
func TestOrderedPopWaitsForFailedMessage(t *testing.T) {
	t.Parallel()
	p, clock := startPopping(t, 16, 9)
	got := p.popOrdered(3)
	for _, m := range got[1:] {
		require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", m))
	}
	clock.move(2 * time.Minute)
	again := p.popOrdered(3)
	require.Equal(t, []string{"0"}, poppedBodies(again))
	require.Empty(t, p.popOrdered(3))
	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", again[0]))
	require.Equal(t, []string{"3", "4", "5"}, poppedBodies(p.popOrdered(3)))
}

// replacedLog calls a func in place of each save.
type replacedLog struct {
	tables.MetaLog
	save func() error
}

func (l replacedLog) Save(string, []byte) error { return l.save() }

// refuseSaves makes the saves of pop state fail until the result is called.
func refuseSaves(b *Broker) (end func()) {
	return replaceSaves(b, func() error { return errors.New("no space") })
}

// replaceSaves has save called in place of the saves of pop state, until the result is called.
func replaceSaves(b *Broker, save func() error) (end func()) {
	s := &b.receive.Pops.Saver
	set := func(log tables.MetaLog) {
		s.Mu.Lock()
		defer s.Mu.Unlock()
		s.Log = log
	}
	set(replacedLog{save: save})
	return func() { set(b.tables) }
}

// Proves that a pop which the broker rejects uses up no delivery, of an ordinary or a lite topic.
func TestRejectedPopIsNoDelivery(t *testing.T) {
	t.Parallel()
	p, clock := startPopping(t, 1, 3)
	p.makeChats()
	m := member{p, "lite", "c1"}
	m.require(m.setGroup("lite", "+lite.bind.topic", chats), protocol.ResponseSuccess)
	m.subscribe("a")
	m.say("a", "a0")
	m.indexed()

	end := refuseSaves(p.b)
	for i := range 5 {
		p.require(p.call(popRequest("g", "t", time.Minute, 0, "holdFor=c1", fmt.Sprint("attemptId=", i))), protocol.ResponseSystemError)
		m.require(m.call(m.popRequest(0)), protocol.ResponseSystemError)
		clock.move(time.Millisecond)
	}
	end()

	got := p.pop(popRequest("g", "t", time.Minute, 0))
	require.Equal(t, []string{"0", "1", "2"}, poppedBodies(got))
	require.Zero(t, got[0].times)
	lites := m.messages(m.call(m.popRequest(0)))
	require.Len(t, lites, 1)
	require.Zero(t, lites[0].times)
}

// Proves that a rejected pop uses up no delivery even if its save outlasts the invisible time, so that another takes the message.
func TestOvertakenPopIsNoDelivery(t *testing.T) {
	t.Parallel()
	p, clock := startPopping(t, 1, 1)
	pops := p.b.receive.Pops
	overtake := sync.OnceFunc(func() {
		clock.move(2 * time.Minute)
		now := pops.Now().UnixMilli()
		q := pops.Table.Find(pop.Key{Group: "g", Topic: "t"})
		q.Advance(now, now, nil)
		q.Take(&pop.Take{Offsets: []int64{0}, Now: now, Due: now})
		q.Change(0, now, now, true) // that pop is rejected too
	})
	end := replaceSaves(p.b, func() error {
		overtake()
		return errors.New("no space")
	})
	p.require(p.call(popRequest("g", "t", time.Minute, 0)), protocol.ResponseSystemError)
	end()

	got := p.pop(popRequest("g", "t", time.Minute, 0))
	require.Equal(t, []string{"0"}, poppedBodies(got))
	require.Zero(t, got[0].times)
}

// Proves that requests which clients repeat take effect once: a move to the dead letters, and giving back without a count.
func TestRepeatedPopRequests(t *testing.T) {
	t.Parallel()
	p, clock := startPopping(t, 16, 2)
	got := p.popOrdered(2)
	for range 3 {
		require.Equal(t, protocol.ResponseSuccess, p.giveUp(got[0]))
	}
	require.Equal(t, []string{"0"}, p.deadLetters())

	clock.move(2 * time.Minute)
	second := p.popOrdered(2)[0]
	require.Equal(t, protocol.ResponseSuccess, p.giveUp(got[1]), "the receipt of an earlier delivery")
	require.Equal(t, []string{"0"}, p.deadLetters())
	for range 2 {
		req := codec.NewRequest(codec.RequestChangeMessageInvisibleTime)
		codec.EncodeExt(req, codec.ChangeInvisibleTimeHeader{
			ConsumerGroup: "g", Topic: "t", Offset: second.offset, ExtraInfo: second.receipt, Suspend: true,
		})
		p.require(p.call(req), protocol.ResponseSuccess)
	}
	require.EqualValues(t, 1, p.popOrdered(2)[0].times)
}

// Proves that a message which fails every answer that it is in becomes a dead letter alone.
func TestLastDeliveryIsAlone(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"order=true", "order=false"} {
		p, clock := startPopping(t, 2, 3)
		var done []string
		for range 8 {
			got := p.pop(popRequest("g", "t", time.Minute, 0, order))
			if strings.Contains(strings.Join(poppedBodies(got), ""), "1") {
				clock.move(2 * time.Minute)
				continue
			}
			for _, m := range got {
				require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", m))
				done = append(done, m.body)
			}
		}
		require.Equal(t, []string{"0", "2"}, done, order)
		require.Equal(t, []string{"1"}, p.deadLetters(), order)
	}
}

// Proves that a message which cannot become a dead letter now holds up no other, and becomes one later.
func TestDeadLetterWaitsAlone(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"order=true", "order=false"} {
		p, clock := startPopping(t, 0, 3)
		full := reject.New(protocol.ResponseServiceNotAvailable, "the disk is full")
		refuses := make(chan struct{})
		p.b.produce.Transforms = append(p.b.produce.Transforms, func(*msgstore.Draft) *reject.Error {
			select {
			case <-refuses:
				return nil
			default:
				return full
			}
		})

		require.Len(t, p.pop(popRequest("g", "t", time.Minute, 0, order, "maxMsgNums=1")), 1)
		clock.move(2 * time.Minute)
		require.Equal(t, []string{"1", "2"}, poppedBodies(p.pop(popRequest("g", "t", time.Hour, 0, order))), order)
		close(refuses)
		clock.move(2 * receive.PopAside)
		p.b.receive.Pops.BuryFailed()
		require.Equal(t, []string{"0"}, p.deadLetters(), order)
	}
}

// Proves that a message without room for more properties still becomes a dead letter.
func TestDeadLetterWithFullProperties(t *testing.T) {
	t.Parallel()
	p, _ := startPopping(t, 0, 0)
	size := message.MaxPropertiesBytes
	for p.call(sendRequest("t", 0, "full", "k", strings.Repeat("x", size))).Code != 0 {
		size -= 8
	}
	p.dispatched()
	require.Equal(t, protocol.ResponseSuccess, p.giveUp(p.popOrdered(1)[0]))
	require.Equal(t, []string{"full"}, p.deadLetters())
}

// Proves that the next leader leaves a message with its living client if the answer had time to arrive.
func TestOldDeliveryIsNotDoubted(t *testing.T) {
	t.Parallel()
	var clock steadytest.Clock
	dir := t.TempDir()
	b := startBroker(t, Options{Settings: settings(t, dir), Clock: clock.Now})
	p := connect(t, b)
	clock.Step(time.Hour) // store times stay behind
	p.send("t", 0, "0")
	p.dispatched()
	require.Len(t, p.pop(popRequest("g", "t", 0, 0, "holdFor=c1", "attemptId=a")), 1)
	clock.Pass(receive.PopAnswer + time.Second)
	b.mux.Conns.Range(func(k, _ any) bool { // connections measure the age of their answers by the real clock
		cs := b.receive.Conns.Of(k.(*rpc.Conn))
		cs.Mu.Lock()
		defer cs.Mu.Unlock()
		cs.Pops = nil
		return true
	})
	b.receive.Pops.Confirm()
	require.NoError(t, stopBroker(b))

	p = connect(t, startBroker(t, Options{Settings: settings(t, dir), Clock: clock.Now}))
	p.beat("c1", "g", "t")
	clock.Pass(receive.PopDoubt + time.Second)
	require.Empty(t, p.pop(popRequest("g", "t", 0, 0)))
}

// Proves that waiting pops end with their connection, and that one connection leaves places to others.
func TestWaitingPopsAreShared(t *testing.T) {
	t.Parallel()
	p, _ := startPopping(t, 16, 1)
	p.makeChats()
	require.Len(t, p.popOrdered(1), 1)
	holds := p.b.receive.PopHolds
	const free = 10
	holds.Lock()
	holds.Places = receive.MaxPopHolds - free
	holds.Unlock()
	waiting := func(n int) {
		t.Helper()
		require.Eventually(t, func() bool {
			holds.Lock()
			defer holds.Unlock()
			return holds.Places == receive.MaxPopHolds-free+n
		}, eventually, time.Millisecond)
	}

	greedy := member{connect(t, p.b), "lite", "c1"}
	greedy.subscribe("a")
	greedy.indexed()
	for i := range free / 2 {
		req := popRequest("g", "t", time.Minute, time.Minute)
		if i%2 == 0 {
			req = greedy.popRequest(time.Minute)
		}
		require.NoError(t, greedy.conn.Start(&remoting.Call{Request: req, Timeout: time.Minute, Done: func(*remoting.Call) {}}))
		waiting(i + 1)
	}
	greedy.require(greedy.call(popRequest("g", "t", time.Minute, time.Minute)), protocol.ResponsePollingFull)
	p.require(p.call(popRequest("g", "t", time.Minute, 10*time.Millisecond)), protocol.ResponsePollingTimeout)
	require.NoError(t, greedy.conn.Close())
	waiting(0)
}

// Proves that a client which is online does not keep the messages of a response so late that it may have given it up.
func TestLateResponseIsDoubted(t *testing.T) {
	t.Parallel()
	p, _ := startPopping(t, 16, 2)
	held := func(poll time.Duration, offset int64) bool {
		got := p.pop(popRequest("g", "t", 0, poll, "holdFor=c1", "maxMsgNums=1"))
		require.Len(t, got, 1)
		taken, err := receive.Receipt(got[0].receipt)
		require.NoError(t, err)
		_, held, open := p.b.receive.Pops.Table.Find(pop.Key{Group: "g", Topic: "t"}).Held(offset, taken)
		require.True(t, open)
		return held
	}
	defer replaceSaves(p.b, func() error {
		time.Sleep(receive.PopLate + 10*time.Millisecond) // a stalled disk
		return nil
	})()
	require.True(t, held(time.Minute, 0), "the poll is not over")
	require.False(t, held(0, 1))
}

// Proves that a client does not keep the messages of two responses to one attempt, since it waits for only one of them.
func TestTwinResponsesAreDoubted(t *testing.T) {
	t.Parallel()
	p, clock := startPopping(t, 16, 2)
	p.send("t", 1, "x")
	p.dispatched()
	take := func(queue int32, attempt string) (held func() bool) {
		clock.move(time.Second) // deliveries differ by their time
		got := p.pop(popRequest("g", "t", 0, time.Minute, "holdFor=c1", "maxMsgNums=1", "attemptId="+attempt, fmt.Sprint("queueId=", queue)))
		require.Len(t, got, 1)
		taken, err := receive.Receipt(got[0].receipt)
		require.NoError(t, err)
		return func() bool {
			_, held, open := p.b.receive.Pops.Table.Find(pop.Key{Group: "g", Topic: "t", ID: queue}).Held(got[0].offset, taken)
			require.True(t, open)
			return held
		}
	}
	other := take(0, "a")
	first := take(0, "b")
	require.True(t, first())
	second := take(1, "b")
	require.Equal(t, []bool{true, false, false}, []bool{other(), first(), second()})
}
