package broker

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/steady/steadytest"
	"rmq/remoting/protocol"
)

// A wall clock that moves by an hour, forward and back, loses and reorders nothing: store times never go
// back, a pull that is held is woken, what is delayed comes after its delay, not before and not an hour
// later, and all of it is there after a restart.
func TestClockMoves(t *testing.T) {
	t.Parallel()
	var shift atomic.Int64
	clock := func() time.Time { return time.Now().Add(time.Duration(shift.Load())) }
	dir := t.TempDir()
	s := settings(t, dir, "messageDelayLevel=1s 1s")
	b, err := New(Options{Settings: s, Clock: clock})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	p := connect(t, b)
	var want []string
	send := func(n int) {
		for range n {
			body := fmt.Sprintf("m%d", len(want))
			p.send("Jump", 0, body)
			want = append(want, body)
		}
	}
	for _, by := range []time.Duration{0, time.Hour, -time.Hour, 0} {
		shift.Store(int64(by))
		held := make(chan pulled, 1)
		waiter := connect(t, b)
		at := int64(len(want))
		go func() { held <- waiter.pull("G", "Jump", 0, at, "*", 15*time.Second) }()
		require.Eventually(t, func() bool { return b.pull.Holds.Len() > 0 || len(held) > 0 }, eventually, time.Millisecond)
		send(5)
		select {
		case r := <-held:
			if len(r.records) > 0 {
				require.Equal(t, want[at], string(r.records[0].Body))
			}
		case <-time.After(eventually):
			t.Fatal("the pull was not answered")
		}
	}
	sent := time.Now()
	p.send("Late", 0, "late", "DELAY", "1")
	require.Eventually(t, func() bool {
		r := p.pull("G", "Late", 0, 0, "*", 0)
		return len(r.records) == 1 && string(r.records[0].Body) == "late"
	}, eventually, 20*time.Millisecond)
	require.GreaterOrEqual(t, time.Since(sent), time.Second)

	check := func(p *peer) {
		p.dispatched()
		var got []string
		last := int64(0)
		for len(got) < len(want) {
			r := p.pull("G", "Jump", 0, int64(len(got)), "*", 0)
			require.NotEmpty(t, r.records)
			for _, rec := range r.records {
				require.GreaterOrEqual(t, rec.StoreTimestamp, last, "store times do not go back")
				last = rec.StoreTimestamp
			}
			got = append(got, r.bodies()...)
		}
		require.Equal(t, want, got)
	}
	check(p)
	require.NoError(t, stopBroker(b))
	shift.Store(-int64(time.Hour))
	p = connect(t, startBroker(t, Options{Settings: s, Clock: clock}))
	check(p)
	send(5)
	check(p)
}

// Proves that a step of the wall clock dates no message, and moves no delay and no invisible time.
func TestClockSteps(t *testing.T) {
	t.Parallel()
	for _, step := range []time.Duration{24 * time.Hour, -24 * time.Hour} {
		var clock steadytest.Clock
		p := connect(t, startBroker(t, Options{Clock: clock.Now, Settings: settings(t, t.TempDir(), "messageDelayLevel=1m")}))
		pop := func() []popped { return p.pop(popRequest("P", "Jobs", time.Minute, 0, "initMode=0")) }
		p.send("Jobs", 0, "job")
		require.Len(t, pop(), 1)
		p.send("Later", 0, "timed", "TIMER_DELAY_SEC", "60")
		p.send("Later", 0, "delayed", "DELAY", "1")

		clock.Step(step)
		require.Contains(t, strings.Join(p.b.monitor.Notes(), ""), "has stepped")
		p.send("Later", 0, "soon", "TIMER_DELAY_MS", "1")
		first := p.await("Later", 0, 0)
		require.Equal(t, "soon", string(first.Body))
		require.WithinDuration(t, time.Now(), time.UnixMilli(first.StoreTimestamp), time.Minute)
		require.Empty(t, pop())

		clock.Pass(2 * time.Minute)
		p.b.delay.Timer.Arrive()
		p.b.delay.Schedule.Arrive()
		p.await("Later", 0, 1)
		p.await("Later", 0, 2)
		require.Len(t, pop(), 1)
	}
}

// Proves that a broker which has run under a clock that was ahead says so, and that resetStoreTime brings back store
// times, searches by time and key, and deletions, for good.
func TestClockWasAhead(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	dir, clock := t.TempDir(), new(movedClock)
	var said complaints
	var p *peer
	restart := func(later time.Duration, keys ...string) {
		if p != nil {
			require.NoError(t, stopBroker(p.b))
		}
		clock.move(later)
		p = connect(t, startBroker(t, Options{Clock: clock.now, Logger: said.logger(), Settings: settings(t, dir, keys...)}))
	}
	pop := func() []popped { return p.pop(popRequest("P", "T", time.Minute, 0, "initMode=0")) }
	restart(year)
	p.sendNumbered("T", 10)
	require.Len(t, pop(), 10)

	restart(-year)
	require.Positive(t, said.count("store times are ahead"))
	require.Contains(t, strings.Join(p.b.monitor.Notes(), ""), "resetStoreTime=true")
	require.Empty(t, pop())
	clock.move(2 * time.Minute)
	require.Len(t, pop(), 10)

	restart(0, "resetStoreTime=true")
	p.send("T", 0, "reset")
	restart(time.Minute)
	require.Empty(t, p.b.monitor.Notes())
	since := clock.now().UnixMilli() - 1000
	p.send("T", 0, "new", "KEYS", "k")
	p.dispatched()
	from, to := strconv.FormatInt(since, 10), strconv.FormatInt(since+60_000, 10)
	require.EqualValues(t, 11, p.offset(protocol.RequestSearchOffsetByTimestamp, "topic", "T", "queueId", "0", "timestamp", from))
	p.ask(request(protocol.RequestQueryMessage, "topic", "T", "key", "k", "maxNum", "1", "beginTimestamp", from, "endTimestamp", to), nil)
	old := p.await("T", 0, 0)
	p.deleteTopic("T")
	require.True(t, p.b.meta.Deletions.Covers(&old))
}
