//go:build drills

package drills

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/replication/modes"
)

// endsUnderLoad ends the leader at full load and starts it again, in turns with and without a flush before each answer, and reads
// everything back each time. It returns the books.
func endsUnderLoad(t *testing.T, s *succession, many int, o loadOptions, end func(*node), judged func(*judgement)) (run *fault.Run) {
	t.Helper()
	b := s.leader()
	createTopic(t, s.cl, b, "End", 8)
	if len(s.nodes) > 1 {
		o.addrs = addrsOf(s.nodes)
	}
	o.topic, o.addr, o.queues, o.workers, o.window, o.bodyBytes = "End", b.addr(), 8, 4, 64, 160
	l := newLoad(t, o)
	for round := range many {
		l.start(t)
		l.awaitAcks(t, 500)
		b = s.leader()
		end(b)
		b.Args = append(b.Args, "--flush-disk-type="+[]string{"ASYNC_FLUSH", "SYNC_FLUSH"}[round/len(s.nodes)%2]) // the last one counts
		s.goOn(b)
		l.awaitAcks(t, 200)
		l.end(t)
		var j *judgement
		run, j = readBack(t, l, s.leader())
		judged(j)
	}
	t.Logf("%d rounds: %+v; trouble: %v", many, run, l.trouble())
	return run
}

// Proves that kill -9 of the leader at full load loses no acknowledged message, with the disk flushed or
// not before the answer, keeps the order of every queue and connection, and stores nothing twice that was
// not sent twice; audited over the wire after each of RMQ_ROUNDS kills.
func TestRobustKillUnderLoad(t *testing.T) { inEachMode(t, []string{modes.None}, killUnderLoad) }

func killUnderLoad(t *testing.T, start topology) {
	// A kill may fall when the broker has responded to everything. Such a run is audited too, but proves less.
	met := false
	for try := 0; try < 5 && !met && !t.Failed(); try++ {
		t.Run("", func(t *testing.T) {
			run := endsUnderLoad(t, start(t), rounds(t), loadOptions{retry: true}, func(b *node) {
				time.Sleep(rand.N(400 * time.Millisecond)) // when the kill falls, not a wait for anything
				b.Kill()
			}, func(*judgement) {})
			met = run.Indeterminate > 0
		})
	}
	require.True(t, met, "no kill met a message under way")
}

// Proves that a broker which is told to stop at full load answers everything that it stores before it
// ends, well and soon: no producer is left to guess about a message that is there.
func TestDrillStopUnderLoad(t *testing.T) {
	endsUnderLoad(t, alone(t), 2*rounds(t), loadOptions{}, func(b *node) { mqshutdown(t, b, "broker") }, func(j *judgement) {
		require.Zero(t, j.guessed, "messages that are stored and were not answered")
	})
}
