package raftlog

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/lab/labtest"
	"rmq/message"
	"rmq/replication"
)

// restartWorld is a group that acks from page caches. Until all members are back, and vote as they should, one of them alone loses
// power, so that every acked message is left on another one.
type restartWorld struct {
	*cluster
	t     *testing.T
	rng   *rand.Rand
	weak  string           // the member that loses power
	votes map[string]bool  // who has a vote when all is well
	acked map[int64]string // by queue offset
	sent  int
}

// Proves that acked messages stay while one member of a group loses power again and again, and members are stopped, killed and
// started in any order: also the one that waits to be let in, and the leader that lets it in. Afterwards every member is back, and
// votes if it did before.
func TestRandomRestarts(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	seed := labtest.Seed(t)
	for i := range uint64(3) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			w := &restartWorld{t: t, rng: rand.New(rand.NewPCG(seed, i)), acked: map[int64]string{}, votes: map[string]bool{}}
			w.cluster = startCluster(t, engine.AsyncFlush, 3, func(id string, o *Options) {
				quick(id, o)
				unsynced(id, o)
				o.HeartbeatTimeout = 200 * time.Millisecond
			})
			for _, id := range w.ids {
				w.votes[id] = true
			}
			w.addMember("n3", i%2 == 0)
			w.votes["n3"] = i%2 == 0
			for range 3 {
				w.weak = w.ids[w.rng.IntN(len(w.ids))]
				for range 10 {
					w.step()
				}
				w.settle()
			}
		})
	}
}

func (w *restartWorld) step() {
	w.t.Helper()
	id := w.ids[w.rng.IntN(len(w.ids))]
	if w.rng.IntN(3) == 0 {
		id = w.weak
	}
	if w.node(id) == nil {
		n := w.start(id)
		w.t.Logf("%s starts, forgetful: %v", id, n.self.Forgetful())
		// It may be ended at any moment of its way back.
		time.Sleep(time.Duration(w.rng.IntN(100)) * time.Millisecond)
		return
	}
	switch how := w.rng.IntN(5); {
	case how == 0:
		w.stop(id)
		w.t.Logf("%s is stopped", id)
	case how == 1:
		w.kill(id, false, 0)
		w.t.Logf("%s is killed", id)
	case how == 2 && id == w.weak:
		w.losePower(id, w.rng.Uint64())
		w.t.Logf("%s loses power", id)
	default:
		w.t.Logf("%d messages are acked", w.sendSome())
	}
}

// sendSome appends some messages if there is a leader, and returns how many were acked.
func (w *restartWorld) sendSome() (acked int) {
	for _, id := range w.ids {
		n := w.node(id)
		if n == nil || n.Status().Role != replication.Leader {
			continue
		}
		for range 1 + w.rng.IntN(20) {
			w.sent++
			body := fmt.Sprint("message ", w.sent)
			ctx, cancel := context.WithTimeout(w.t.Context(), 200*time.Millisecond)
			res, err := n.Append(ctx, record("random", 0, []byte(body)))
			cancel()
			if err != nil {
				return acked
			}
			require.NotContains(w.t, w.acked, res.QueueOffset, "%s has the offset of an acked message", body)
			w.acked[res.QueueOffset] = body
			acked++
		}
	}
	return acked
}

// settle starts all members, waits until they are who they were, and reads every acked message from each.
func (w *restartWorld) settle() {
	w.t.Helper()
	for _, id := range w.ids {
		if w.node(id) == nil {
			w.start(id)
		}
	}
	require.Eventually(w.t, func() bool {
		for id, votes := range w.votes {
			if n := w.node(id); n.self.Forgetful() || !n.members.HasSelf() || n.mayVote() != votes {
				return false
			}
		}
		return true
	}, patience, 5*time.Millisecond, "votes: %v", w.votes)
	w.send("t", 0, "all are back")
	w.same()
	for _, id := range w.ids {
		n := w.node(id)
		if len(w.acked) > 0 {
			w.high(n, "random", 0)
		}
		for offset, body := range w.acked {
			r, err := n.Get("random", 0, offset, 1, 1<<20)
			require.NoError(w.t, err, "LOST on %s: %s, acked at %d", id, body, offset)
			r.Each(func(b []byte) {
				var rec message.Record
				require.NoError(w.t, message.ParseRecord(b, &rec))
				require.Equal(w.t, body, string(rec.Body), "at %d of %s", offset, id)
			})
			require.Equal(w.t, 1, r.Count(), "LOST on %s: %s, acked at %d", id, body, offset)
			r.Release()
		}
	}
	w.t.Logf("all are back with %d acked messages", len(w.acked))
}
