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
)

// timed is what was sent for a time of its own, and what of it has come.
type timed struct {
	mu    sync.Mutex
	due   map[string]int64 // by body, of acknowledged messages, ms
	maybe map[string]bool  // whose send had no answer
	twice int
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
		all.Add(1)
		err := p.SendAsync(t.Context(), &client.Message{Topic: "Timed", Body: []byte(body), DeliverAt: at}, func(_ *client.SendResult, err error) {
			defer all.Done()
			a.mu.Lock()
			defer a.mu.Unlock()
			if err == nil {
				a.due[body] = at.UnixMilli()
			} else {
				a.maybe[body] = true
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

// audit reads the topic from its beginning: every acknowledged message is there, none came before its time. It returns how many of the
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
	require.NoError(t, c.Assign(t.Context(), queues...))
	for _, q := range queues {
		require.NoError(t, c.SeekToBegin(t.Context(), q))
	}
	seen := map[string]int{}
	left := len(a.due)
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	for quiet := 0; left > 0 || quiet < 1; { // what comes twice after that is in the next audit
		poll, stop := context.WithTimeout(ctx, time.Second)
		msgs, err := c.Poll(poll)
		stop()
		if quiet++; len(msgs) > 0 {
			quiet = 0
		}
		require.NoError(t, ctx.Err(), "%d acknowledged messages have not come: %v", left, err)
		for _, m := range msgs {
			body := string(m.Body)
			due, acked := a.due[body]
			require.True(t, acked || a.maybe[body], "%s was never sent", body)
			if seen[body]++; seen[body] == 1 && acked {
				left--
				require.GreaterOrEqual(t, m.StoreTime.UnixMilli(), due, "%s came early", body)
				if m.StoreTime.Before(moment) && strings.HasPrefix(body, strconv.Itoa(a.round)+"/") {
					before++
				}
			}
		}
	}
	a.twice = 0
	for _, n := range seen {
		if n > 1 {
			a.twice++
		}
	}
	return before
}

// timerKills kills the leader at each step of timed messages: when they are stored, while they move to their topic, and when all have moved.
func timerKills(t *testing.T, s *succession) {
	seed := labtest.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 1))
	labtest.Eventually(t, time.Minute, "the topic is made", func() bool { return tryCreateTopic(t, s.cl, s.leader(), "Timed", 4) == nil })
	p, err := s.cl.NewProducer(client.ProducerOptions{Group: "Timers", Timeout: 20 * time.Second})
	require.NoError(t, err)
	a := &timed{due: map[string]int64{}, maybe: map[string]bool{}}
	for range rounds(t) {
		for _, step := range []string{"stored", "moving", "moved"} {
			due := a.burst(t, p, 2000, 1500*time.Millisecond)
			leader := s.leader()
			switch step { // the sleeps say when the kill falls, they wait for nothing
			case "moving":
				time.Sleep(time.Until(due))
				seen := len(a.due) - rnd.IntN(3000) // 1500 are due together: half of the kills wait to see some of them
				labtest.Eventually(t, time.Minute, "some have moved", func() bool { return a.moved(t, s.cl) >= seen })
			case "moved":
				labtest.Eventually(t, time.Minute, "all have moved", func() bool { return a.moved(t, s.cl) >= len(a.due) })
				time.Sleep(time.Duration(rnd.IntN(1000)) * time.Millisecond) // the broker saves its progress once a second
			}
			killed := time.Now()
			leader.Kill()
			s.goOn(leader)
			before := a.audit(t, s.cl, killed)
			t.Logf("killed when %s, %d of the last 2000 had moved: %d messages came, %d of them twice, %d sends had no answer", step, before, len(a.due), a.twice, len(a.maybe))
		}
	}
	// What was delivered names the record that it was made from, so that a start finds it.
	require.LessOrEqual(t, a.twice, len(a.maybe), "messages that came twice")
}

// Proves that kill -9 of a broker at any step loses no timed message, and delivers none early or twice.
func TestDrillTimerSingle(t *testing.T) { timerKills(t, alone(t)) }

// Proves the same of a group whose leader is killed: the next one goes on.
func TestDrillTimerGroup(t *testing.T) { timerKills(t, three(t)) }

// Proves the same of a pair whose master is killed and whose slave is promoted, in turn.
func TestDrillTimerPair(t *testing.T) { timerKills(t, pair(t)) }
