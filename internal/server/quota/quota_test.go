package quota

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	topic = Account{TopicSend, "T"}
	group = Account{GroupReceive, "G"}
	alice = Account{UserSend, "alice"}
)

// withBook runs a test in virtual time. set changes a quota.
func withBook(t *testing.T, test func(b *Book, set func(Account, Amount))) {
	synctest.Test(t, func(*testing.T) {
		var rates sync.Map
		b := &Book{Rates: func(a Account) Amount {
			r, _ := rates.LoadOrStore(a, Amount{})
			return r.(Amount)
		}}
		defer b.Close()
		test(b, func(a Account, r Amount) { rates.Store(a, r) })
	})
}

// sendAndWait sends as a synchronous producer does.
func sendAndWait(b *Book, to Accounts, n Amount) error {
	c, err := b.Send(to, n, time.Now(), maxDelay)
	if c.Delays() {
		responded := make(chan struct{})
		b.Delay(&c, func() { close(responded) })
		<-responded
	}
	return err
}

// receive waits for a grant, as a long poll does.
func receive(b *Book, from Accounts, want Amount) Grant {
	g, ok := b.Reserve(from, want, time.Now())
	if ok {
		return g
	}
	granted := make(chan Grant, 1)
	never := func(time.Time) bool { return false }
	b.Wait(Wait{Accounts: from, Want: want, Over: never, End: func(g Grant, _ error) { granted <- g }}, time.Now())
	return <-granted
}

// Proves that synchronous producers are slowed to the stricter of two quotas, and none is rejected.
func TestSendersAreSlowed(t *testing.T) {
	withBook(t, func(b *Book, set func(Account, Amount)) {
		set(topic, Amount{Messages: 200})
		set(alice, Amount{Bytes: 1000 << 10})
		var sent, rejected atomic.Int64
		var all sync.WaitGroup
		end := time.Now().Add(30 * time.Second)
		for range 8 {
			all.Go(func() {
				for time.Now().Before(end) && sent.Add(1) < 1e5 {
					if sendAndWait(b, Accounts{topic, alice}, Amount{1, 1 << 10}) != nil {
						rejected.Add(1)
					}
				}
			})
		}
		all.Wait()
		require.Zero(t, rejected.Load())
		require.InEpsilon(t, 30*200, sent.Load(), 0.02)
		usage := b.Usage(time.Now())
		require.True(t, usage[0].Limiting)
		require.False(t, usage[1].Limiting)
	})
}

// Proves that a lone synchronous producer gets every response in time, that it keeps to the quota if its batches allow that,
// and that larger ones leave a bounded debt.
func TestLoneSenderNeverFails(t *testing.T) {
	const rate, batches = 200, 50
	for _, size := range []int64{100, 300, 490, 1000, 100_000} {
		withBook(t, func(b *Book, set func(Account, Amount)) {
			set(topic, Amount{Messages: rate})
			set(alice, Amount{Messages: 2 * rate})
			send := func(messages int64) time.Duration {
				began := time.Now()
				require.NoError(t, sendAndWait(b, Accounts{topic, alice}, Amount{Messages: messages}), size)
				require.LessOrEqual(t, time.Since(began), maxDelay+tick, size)
				return time.Since(began)
			}
			var took time.Duration
			for range batches {
				took += send(size)
			}
			require.InEpsilon(t, min(time.Duration(size)*time.Second/rate, maxDelay), took/batches, 0.03, size)

			send(1)
			time.Sleep(maxDebt)
			require.Zero(t, send(1), size)
		})
	}
}

// Proves that a message far above a quota gets through, that its debt rejects others without charging their second quota,
// and that a raised quota or a refund ends the debt at once.
func TestOversizedSend(t *testing.T) {
	withBook(t, func(b *Book, set func(Account, Amount)) {
		set(topic, Amount{Bytes: 100 << 10})
		set(alice, Amount{Messages: 1})
		began := time.Now()
		require.NoError(t, sendAndWait(b, Accounts{topic}, Amount{1, 4 << 20}))
		require.LessOrEqual(t, time.Since(began), Patience+tick)
		_, err := b.Send(Accounts{topic}, Amount{1, 1}, time.Now(), maxDelay) // its response waits
		require.NoError(t, err)
		for range 5 {
			require.EqualError(t, sendAndWait(b, Accounts{topic, alice}, Amount{1, 1}),
				"the topic T exceeds its quota of quota.send.bytes=102400 a second: send less, or raise it")
		}
		set(topic, Amount{Bytes: 100 << 20})
		require.NoError(t, sendAndWait(b, Accounts{topic, alice}, Amount{1, 1}))

		c, err := b.Send(Accounts{topic}, Amount{1, 1 << 30}, time.Now(), maxDelay)
		require.NoError(t, err)
		b.Refund(&c)
		require.NoError(t, sendAndWait(b, Accounts{topic}, Amount{1, 1}))
	})
}

// Proves that 64 queues share a quota of messages or of bytes evenly, also under a second quota, and that an unused
// reservation costs nothing.
func TestReceiversTakeTurns(t *testing.T) {
	bob := Account{UserReceive, "bob"}
	for _, rates := range [][2]Amount{
		{{Messages: 50}, {}},
		{{Bytes: 50_000}, {}},
		{{Messages: 60}, {Bytes: 50_000}},
	} {
		withBook(t, func(b *Book, set func(Account, Amount)) {
			set(group, rates[0])
			set(bob, rates[1])
			var got [64]int64
			var all sync.WaitGroup
			end := time.Now().Add(30 * time.Second)
			for i := range got {
				all.Go(func() {
					for got[i] < 1e4 {
						g := receive(b, Accounts{group, bob}, Amount{32, 1 << 20})
						if !time.Now().Before(end) {
							b.Settle(&g, Amount{})
							return
						}
						n := max(min(g.Messages, g.Bytes/1000), 1)
						got[i] += n
						b.Settle(&g, Amount{n, 1000 * n})
						time.Sleep(time.Millisecond)
					}
				})
			}
			all.Wait()
			var sum int64
			for _, n := range got {
				require.Greater(t, n, int64(15), rates)
				sum += n
			}
			require.InEpsilon(t, 30*50, sum, 0.02, rates)
		})
	}
}

// Proves how a wait without a grant ends: a long poll with its time, any other request after Patience, all at a stop.
func TestEndsOfWaits(t *testing.T) {
	withBook(t, func(b *Book, set func(Account, Amount)) {
		set(group, Amount{Bytes: 1})
		g := Unreserved(Accounts{group})
		b.Settle(&g, Amount{1, 1 << 20})
		ends := make(chan error, 1)
		began := time.Now()
		for _, over := range []func(time.Time) bool{
			nil,
			func(now time.Time) bool { return now.Sub(began) > 2*Patience },
			func(time.Time) bool { return false },
		} {
			b.Wait(Wait{Accounts: Accounts{group}, Want: Amount{1, 1}, Over: over, End: func(_ Grant, err error) { ends <- err }}, began)
		}
		b.Sweep(began.Add(Patience - 1))
		require.Empty(t, ends)
		b.Sweep(began.Add(Patience))
		require.ErrorAs(t, <-ends, new(*ExceededError))
		b.Sweep(began.Add(3 * Patience))
		require.ErrorIs(t, <-ends, ErrPollOver)
		require.Empty(t, ends)
		b.Close()
		require.ErrorIs(t, <-ends, ErrPollOver)
	})
}

// Proves that a wrong attribute gets its fix named, and sets no quota if another broker has stored it.
func TestCheck(t *testing.T) {
	require.NoError(t, Check("quota.send.bytes", "1.5MiB", TopicSend))
	require.Equal(t, Amount{7, 3 << 19}, TopicSend.Rates(map[string]string{"quota.send.bytes": "1.5MiB", "quota.send.messages": "7"}))
	require.EqualError(t, Check("quota.send.messages", "1", GroupReceive),
		"a consumer group has no such quota: use quota.receive.messages or quota.receive.bytes")
	for _, value := range []string{"", "0", "-1", "1.5", "10k", "ten", "99999999999999999999"} {
		require.ErrorContains(t, Check("quota.send.messages", value, TopicSend), "use a whole number of messages", value)
		require.Zero(t, TopicSend.Rates(map[string]string{"quota.send.messages": value}), value)
	}
}

// Proves that a send keeps its own limit of the delay, and that a client cannot evade its quota with that.
func TestSendWithin(t *testing.T) {
	b := &Book{Rates: func(Account) Amount { return Amount{Bytes: 1024} }}
	now := time.Now()
	for i := range 8 {
		c, err := b.Send(Accounts{{TopicSend, "T"}}, Amount{1, 1 << 20}, now, 0)
		require.NoError(t, err)
		require.Equal(t, i < 7, c.due.IsZero(), "send %d", i)
	}
}
