//go:build drills

package drills

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/replication/modes"
)

// timed is what was sent for a time of its own.
type timed struct {
	ledger.History
	round int
}

// burst sends messages that are due together in a while, and more spread over the time until then.
func (a *timed) burst(t *testing.T, p *client.Producer, n int, in time.Duration) (due time.Time) {
	t.Helper()
	a.round++
	due = time.Now().Add(in)
	var all sync.WaitGroup
	for i := range n {
		at := due
		if i%4 == 0 {
			at = time.Now().Add(in * time.Duration(i) / time.Duration(n))
		}
		body := fmt.Sprintf("%d/%d", a.round, i)
		a.Send(ledger.Message{ID: body, Due: at})
		all.Add(1)
		err := p.SendAsync(t.Context(), &client.Message{Topic: "Timed", Body: []byte(body), DeliverAt: at}, func(_ *client.SendResult, err error) {
			defer all.Done()
			if err == nil {
				a.Ack(body)
			} else {
				a.Update(body, func(m *ledger.Message) { m.Repeats = ledger.Unlimited }) // the producer has retried
			}
		})
		require.NoError(t, err)
	}
	all.Wait()
	return due
}

// moved is how many messages are in their topic.
func (a *timed) moved(t *testing.T, cl *client.Client) (n int) {
	t.Helper()
	queues, err := cl.Admin().Queues(t.Context(), "Timed")
	require.NoError(t, err)
	for _, q := range queues {
		end, err := cl.MaxOffset(t.Context(), q)
		require.NoError(t, err)
		n += int(end)
	}
	return n
}

// audit reads the topic from its beginning: every acknowledged message is there once, none came before its time. It returns how many of the
// last round had come before a moment.
func (a *timed) audit(t *testing.T, cl *client.Client, moment time.Time) (before int) {
	t.Helper()
	c, err := cl.NewPullConsumer(client.PullConsumerOptions{Group: "Audit" + strconv.Itoa(a.round)})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close(t.Context())) }()
	var queues []client.MessageQueue
	labtest.Eventually(t, time.Minute, "there is a route again", func() bool {
		queues, err = cl.Admin().Queues(t.Context(), "Timed")
		return err == nil && len(queues) == 4
	})
	// A master that has just started is in the route while it still waits for its slaves.
	labtest.Eventually(t, time.Minute, "the leader knows the offsets", func() bool { return c.Assign(t.Context(), queues...) == nil })
	for _, q := range queues {
		require.NoError(t, c.SeekToBegin(t.Context(), q))
	}
	found := ledger.Found{}
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	for done := false; !done && ctx.Err() == nil; { // what comes twice after a quiet second is in the next audit
		poll, stop := context.WithTimeout(ctx, time.Second)
		msgs, _ := c.Poll(poll) // the audit finds what has not come
		stop()
		for _, m := range msgs {
			collect(found)(m)
			if m.StoreTime.Before(moment) && strings.HasPrefix(string(m.Body), strconv.Itoa(a.round)+"/") {
				before++
			}
		}
		done = len(msgs) == 0 && len(a.Audit(found).Of(ledger.Missing)) == 0
	}
	require.NoError(t, a.Audit(found).Err())
	return before
}

// timerKills kills the leader at each step of timed messages: when they are stored, while they move to their topic, and when all have moved.
func timerKills(t *testing.T, s *succession) {
	seed := labtest.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 1))
	labtest.Eventually(t, time.Minute, "the topic is made", func() bool { return tryCreateTopic(t, s.cl, s.leader(), "Timed", 4) == nil })
	p, err := s.cl.NewProducer(client.ProducerOptions{Group: "Timers", Timeout: 20 * time.Second})
	require.NoError(t, err)
	a := &timed{}
	for range rounds(t) {
		for _, step := range []string{"stored", "moving", "moved"} {
			due := a.burst(t, p, 2000, 1500*time.Millisecond)
			_, acked := a.Count()
			leader := s.leader()
			switch step { // the sleeps say when the kill falls, they wait for nothing
			case "moving":
				time.Sleep(time.Until(due))
				seen := acked - rnd.IntN(3000) // 1500 are due together: half of the kills wait to see some of them
				labtest.Eventually(t, time.Minute, "some have moved", func() bool { return a.moved(t, s.cl) >= seen })
			case "moved":
				labtest.Eventually(t, time.Minute, "all have moved", func() bool { return a.moved(t, s.cl) >= acked })
				time.Sleep(time.Duration(rnd.IntN(1000)) * time.Millisecond) // the broker saves its progress once a second
			}
			killed := time.Now()
			leader.Kill()
			s.goOn(leader)
			before := a.audit(t, s.cl, killed)
			t.Logf("killed when %s, %d of the last 2000 had moved: %d messages came", step, before, acked)
		}
	}
}

// Proves that kill -9 of the leader at any step loses no timed message, and delivers none early or twice.
func TestDrillTimers(t *testing.T) {
	inEachMode(t, []string{modes.None}, func(t *testing.T, start topology) { timerKills(t, start(t)) })
}
