//go:build drills

package drills

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
)

// endsUnderLoad ends a broker at full load and starts it again, in turns with and without a flush before each answer, and reads
// everything back each time. It returns the books.
func endsUnderLoad(t *testing.T, many int, o loadOptions, end func(*node), judged func(*judgement)) (run *fault.Run) {
	t.Helper()
	c := newCluster(t, 1, []string{"conf/single/broker.conf"})
	c.start(t)
	b := c.brokers[0]
	createTopic(t, c.connect(t), b, "End", 8)
	o.topic, o.addr, o.queues, o.workers, o.window, o.bodyBytes = "End", b.addr(), 8, 4, 64, 160
	l := newLoad(t, o)
	for round := range many {
		l.start(t)
		l.awaitAcks(t, 500)
		end(b)
		b.start(t, "--flush-disk-type="+[]string{"ASYNC_FLUSH", "SYNC_FLUSH"}[round%2])
		l.awaitAcks(t, 200)
		l.end(t)
		var j *judgement
		run, j = readBack(t, l, b)
		judged(j)
	}
	t.Logf("%d rounds: %+v; trouble: %v", many, run, l.trouble())
	return run
}

// Proves that kill -9 of the broker at full load loses no acknowledged message, with the disk flushed or
// not before the answer, keeps the order of every queue and connection, and stores nothing twice that was
// not sent twice; audited over the wire after each of RMQ_ROUNDS kills.
func TestRobustKillUnderLoad(t *testing.T) {
	// A kill may fall when the broker has responded to everything. Such a run is audited too, but proves less.
	met := false
	for try := 0; try < 5 && !met && !t.Failed(); try++ {
		t.Run("", func(t *testing.T) {
			run := endsUnderLoad(t, rounds(t), loadOptions{retry: true}, func(b *node) {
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
	endsUnderLoad(t, 2*rounds(t), loadOptions{}, func(b *node) { mqshutdown(t, b, "broker") }, func(j *judgement) {
		require.Zero(t, j.guessed, "messages that are stored and were not answered")
	})
}
