package fair

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// model is a store in virtual time: it syncs all that waits as one group, then the group crosses a link.
type model struct {
	sync, link     time.Duration
	bytesPerSecond float64

	gate  Gate
	began time.Time
	work  sync.WaitGroup
	queue chan batch

	mu        sync.Mutex
	stored    map[*Sender]int64 // after the first second
	latencies map[*Sender][]time.Duration
}

type batch struct {
	ticket  Ticket
	arrived time.Duration
}

// Senders run for modelTime, of which the first second is not measured.
const modelTime = 5 * time.Second

func (m *model) now() time.Duration { return time.Since(m.began) }

// run calls start, which adds senders, and returns when all their batches are stored.
func (m *model) run(t *testing.T, start func()) {
	synctest.Test(t, func(*testing.T) {
		m.began = time.Now()
		m.queue = make(chan batch, 1<<16)
		m.stored = map[*Sender]int64{}
		m.latencies = map[*Sender][]time.Duration{}
		var store sync.WaitGroup
		store.Go(func() { m.commit(&store) })
		start()
		m.work.Wait()
		close(m.queue)
		store.Wait()
	})
}

func (m *model) commit(acks *sync.WaitGroup) {
	for first := range m.queue {
		group := []batch{first}
		bytes := first.ticket.bytes
		for range len(m.queue) {
			b := <-m.queue
			group = append(group, b)
			bytes += b.ticket.bytes
		}
		time.Sleep(m.sync + time.Duration(float64(bytes)/m.bytesPerSecond*float64(time.Second)))
		acks.Go(func() {
			time.Sleep(m.link)
			for _, b := range group {
				m.ack(b)
			}
		})
	}
}

func (m *model) ack(b batch) {
	s, now := b.ticket.sender, m.now()
	m.gate.Done(&b.ticket, true, now)
	m.gate.Count(s, -1, -b.ticket.bytes)
	if now > time.Second && now <= modelTime {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.stored[s] += b.ticket.bytes
		m.latencies[s] = append(m.latencies[s], now-b.arrived)
	}
}

// send offers batches, with a pause after each.
func (m *model) send(bytes int64, pause time.Duration) *Sender {
	s := &Sender{}
	m.work.Go(func() {
		for m.now() < modelTime {
			arrived := m.now()
			m.gate.Count(s, 1, bytes)
			m.queue <- batch{m.gate.Wait(s, bytes, arrived, arrived), arrived}
			time.Sleep(pause)
		}
	})
	return s
}

func (m *model) flood(bytes int64) *Sender { return m.send(bytes, 50*time.Microsecond) }

// usedShare returns the part of the store's bandwidth that all senders have got.
func (m *model) usedShare() (share float64) {
	for _, bytes := range m.stored {
		share += float64(bytes) / (modelTime - time.Second).Seconds() / m.bytesPerSecond
	}
	return share
}

// Proves that the window fills a fast disk, a slow one and a long link, and that it keeps a modest producer's latency within
// a few round trips of each.
func TestWindow(t *testing.T) {
	for name, c := range map[string]struct {
		sync, link       time.Duration
		alone, neighbour float64 // the least part of the bandwidth
	}{
		"fast disk": {sync: 500 * time.Microsecond, alone: 0.9, neighbour: 0.7},
		"slow disk": {sync: 10 * time.Millisecond, alone: 0.85, neighbour: 0.5},
		"long link": {sync: 500 * time.Microsecond, link: 60 * time.Millisecond, alone: 0.9, neighbour: 0.9},
	} {
		t.Run(name, func(t *testing.T) {
			alone := &model{sync: c.sync, link: c.link, bytesPerSecond: 100 << 20}
			alone.run(t, func() { alone.flood(64 << 10) })
			require.Greater(t, alone.usedShare(), c.alone)

			m := &model{sync: c.sync, link: c.link, bytesPerSecond: 100 << 20}
			var modest *Sender
			m.run(t, func() {
				for range 4 {
					m.flood(64 << 10)
				}
				modest = m.send(1<<10, 20*time.Millisecond)
			})
			require.Greater(t, m.usedShare(), c.neighbour)
			waits := m.latencies[modest]
			slices.Sort(waits)
			require.Less(t, waits[len(waits)/2], 8*(c.sync+c.link)+10*time.Millisecond)
		})
	}
}

// Proves that senders get equal bytes, not equal turns.
func TestTurnsByBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		const small, large = 1 << 30, 8 << 30 // beyond the window
		admitted := make(chan Ticket, 1<<10)
		var done atomic.Bool
		for _, bytes := range []int64{small, large} {
			go func() {
				for s := new(Sender); !done.Load(); {
					admitted <- g.Wait(s, bytes, 0, 0)
				}
			}()
		}
		turns := map[int64]int{}
		for range 900 {
			synctest.Wait()
			ticket := <-admitted
			turns[ticket.bytes]++
			g.Done(&ticket, false, 0)
		}
		require.InDelta(t, 100, turns[large], 3)
		done.Store(true)
		synctest.Wait()
		g.Sweep(Patience)
	})
}

// Proves that a stalled store holds back only a sender with much in flight, and that one for no longer than Patience.
func TestStalledStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		var loud, quiet Sender
		first, ok := g.Try(&loud, 1<<30, 0)
		require.True(t, ok)
		second := g.Wait(&loud, 1<<30, 0, 0)
		admitted := make(chan Ticket, 1)
		go func() { admitted <- g.Wait(&loud, 1<<30, 0, 0) }()
		synctest.Wait()
		_, ok = g.Try(&quiet, 1<<10, 0)
		require.True(t, ok)

		g.Sweep(Patience - 1)
		require.Equal(t, 1, g.State(0).Waiting)
		g.Sweep(Patience)
		third := <-admitted
		_, ok = g.Try(&loud, 1<<30, Patience)
		require.True(t, ok, "the gate stays open during the stall")

		for _, ticket := range []Ticket{first, second} {
			g.Done(&ticket, false, Patience)
		}
		require.True(t, third.Heavy)
		_, ok = g.Try(&loud, 1<<30, Patience)
		require.False(t, ok, "it closes once the store works")
	})
}

// Proves that a full queue rejects those who have filled it, and everybody once the reserve is gone too.
func TestRejects(t *testing.T) {
	var g Gate
	var loud, quiet Sender
	g.Count(&loud, 99, 0)
	require.False(t, g.Rejects(&loud, (*Sender).Sends, 99, 100))
	g.Count(&quiet, 2, 0)
	require.True(t, g.Rejects(&loud, (*Sender).Sends, 101, 100))
	require.False(t, g.Rejects(&quiet, (*Sender).Sends, 101, 100))
	require.True(t, g.Rejects(&quiet, (*Sender).Sends, 126, 100))
}

// Proves that bulk traffic within the window never waits, not for a probe either.
func TestNoProbeWithinWindow(t *testing.T) {
	var g Gate
	var s Sender
	const bytes, step = 64 << 10, 10 * time.Millisecond
	var inFlight []Ticket
	for now := time.Duration(0); now < time.Minute; now += step {
		ticket, ok := g.Try(&s, bytes, now)
		require.True(t, ok, now)
		if inFlight = append(inFlight, ticket); len(inFlight) > 10 {
			g.Done(&inFlight[0], true, now)
			inFlight = inFlight[1:]
		}
	}
}

// Proves that a producer which sends at its own pace waits for no turn among so many bulk connections that an equal share
// would be below its rate.
func TestModestAmongMany(t *testing.T) {
	m := &model{sync: 5 * time.Millisecond, bytesPerSecond: 50 << 20}
	var modest *Sender
	m.run(t, func() {
		for range 256 {
			m.flood(32 << 10)
		}
		modest = m.send(2<<10, time.Millisecond)
	})
	require.Greater(t, float64(m.stored[modest]), 0.95*(2<<10)*float64((modelTime-time.Second)/time.Millisecond))
}

// Proves that modesty outlasts a short stall, and ends with a high rate or with much in flight for long.
func TestModesty(t *testing.T) {
	var now time.Duration
	send := func(m *modesty, n int, bytes, inFlight int64) (modest bool) {
		for range n {
			now += time.Millisecond
			modest = m.add(bytes, inFlight, bytes <= minSmallBytes, now)
		}
		return modest
	}
	newModest := func() *modesty {
		m := &modesty{}
		require.False(t, send(m, modestBatches-1, 1<<10, 1<<10))
		require.True(t, send(m, 1, 1<<10, 1<<10))
		return m
	}
	m := newModest()
	require.True(t, send(m, 2000, 1<<10, 1<<20), "the store stalls")
	require.True(t, send(m, 8, 64<<10, 1<<20), "the reader catches up")
	require.False(t, send(m, 1000, 1<<10, 1<<20))
	require.False(t, send(newModest(), 100, 64<<10, 1<<10))
	require.False(t, send(&modesty{}, 1000, 8<<10, 8<<10), "small batches at a high rate")
}

// Proves that one stall hardly shrinks the window, and that a store which stays slow does.
func TestEstimate(t *testing.T) {
	w := window{rate: 100}
	w.estimate(1, true)
	w.estimate(1, true)
	require.Greater(t, w.rate, 90.0)
	for range 4 {
		w.estimate(1, true)
	}
	require.Less(t, w.rate, 10.0)
}

// Proves that the time for the bytes of large batches does not widen the window.
func TestRoundTripOfLargeBatch(t *testing.T) {
	w := window{rate: 100 << 20}
	w.measure(&Ticket{bytes: 1<<20 + smallBatchBytes}, 15*time.Millisecond)
	require.InDelta(t, 5*time.Millisecond, w.roundTrip(), float64(time.Microsecond))
}

// Proves that bulk gets short turns only while a low-rate producer is there, and only where batches wait for no sync.
func TestShortTurns(t *testing.T) {
	for _, grouping := range []bool{true, false} {
		m := &model{bytesPerSecond: 100 << 20}
		m.gate.SetGrouping(grouping)
		m.run(t, func() { m.send(1<<10, 20*time.Millisecond) })

		var bulk Sender
		admitted := 0
		ticket := m.gate.Wait(&bulk, 256<<10, modelTime, modelTime)
		for admitted++; m.gate.fits(256<<10, modelTime); admitted++ {
			m.gate.Wait(&bulk, 256<<10, modelTime, modelTime)
		}
		require.Equal(t, !grouping, admitted == minBatches, admitted)
		require.Equal(t, !grouping, ticket.BatchBytes == shortBatchBytes)
		require.False(t, m.gate.shortTurns(modelTime+time.Minute))
	}
}

// Proves that a producer which begins slowly is not held to short turns by its own beginning.
func TestShortTurnsEndWithTheirCause(t *testing.T) {
	var g Gate
	var s Sender
	g.SetGrouping(false)
	now := time.Second
	send := func(bytes int64) Ticket {
		now += time.Millisecond
		ticket := g.Wait(&s, bytes, now, now)
		g.Done(&ticket, true, now)
		return ticket
	}
	for range modestBatches {
		send(100)
	}
	require.True(t, g.shortTurns(now))
	for range 8 {
		require.Zero(t, send(256<<10).BatchBytes)
	}
	require.False(t, g.shortTurns(now))
}
