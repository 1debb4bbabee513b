package failover

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
	"rmq/internal/measure/stream"
)

// audited returns a run of two clients that each sent 5,000 messages, one a millisecond. Its trial has those from 1,000
// to 2,999. Message 2,500 of each was consumed, but never acknowledged. The queue has copies(client, n) of a message,
// after whatever begin adds.
func audited(t *testing.T, copies func(client int, n int64) int, begin func(*ledger.QueueReader)) *results.Failover {
	const runID, earlier, messages, unacked = 7, 101, 5000, 2500
	start := time.Now()
	trial := &results.FailoverTrial{At: start.Add(2 * time.Second), AfterS: 1, Clients: make([]results.FailoverClientTrial, 2)}
	f := &results.Failover{Trials: []*results.FailoverTrial{trial}}
	e := &clusterRun{r: &failoverRun{f: f, o: &Options{}}, trials: f.Trials, runID: runID}
	for i := range trial.Clients {
		p := &producer{Stream: &stream.Stream{First: earlier, Index: i, Streams: 2, Start: start, PerS: 1000}}
		p.books = &ledger.Books{Sent: p.Seq(messages)}
		for n := range int64(messages) {
			if n != unacked {
				p.books.Acked.Add(p.Seq(n))
			}
		}
		e.tail.seqs.Add(p.Seq(unacked))
		e.sent = p.books.Sent
		e.producers = append(e.producers, p)
	}

	payload := ledger.NewPayload(runID, ledger.HeaderBytes, 1, 0)
	body := payload.Body()
	read := func(_ context.Context, a *ledger.Auditor) error {
		q := a.Queue("T", 0)
		begin(q)
		for i, p := range e.producers {
			for n := range int64(messages) {
				payload.Fill(body, p.Seq(n), 0)
				for range copies(i, n) {
					q.Body(0, body)
				}
			}
		}
		return nil
	}
	require.NoError(t, e.audit(t.Context(), ledger.Search{Read: read}))
	return f
}

// withoutFirst leaves out the first 1,500 messages of the second client.
func withoutFirst(client int, n int64) int {
	if client == 1 && n < 1500 {
		return 0
	}
	return 1
}

// Proves that each loss and duplicate is assigned to its client, and to its trial or to the time between trials.
func TestAuditDivides(t *testing.T) {
	f := audited(t, func(client int, n int64) int {
		switch {
		case client == 0 && (n == 2500 || n == 2999 || n == 3000):
			return 0
		case client == 0 && n == 1000:
			return 2
		}
		return withoutFirst(client, n)
	}, func(*ledger.QueueReader) {})
	trial := f.Trials[0]
	require.Equal(t, []results.FailoverClientTrial{{Lost: 1, Duplicated: 1}, {Lost: 500}}, trial.Clients)
	require.EqualValues(t, 1001, f.LostBetween)
	require.EqualValues(t, 1, trial.ReadAndGone)
	require.True(t, trial.Audited)
	require.Empty(t, trial.Void)
	require.Zero(t, f.Damaged)
}

// Proves that messages which retention has removed are not lost, and void their trials.
func TestRetentionIsNoLoss(t *testing.T) {
	f := audited(t, withoutFirst, func(q *ledger.QueueReader) { q.Expired(1500) })
	require.EqualValues(t, 1000, f.ExpiredBetween)
	require.EqualValues(t, 500, f.Trials[0].Clients[1].Expired)
	require.Contains(t, f.Trials[0].Void, "retention removed 1500 messages")
	require.Zero(t, f.Broken())
}

// Proves that a hole in a queue or a corrupt body breaks the run, and that a queue with a hole does not count as read.
func TestCorruptionBreaksTheRun(t *testing.T) {
	f := audited(t, withoutFirst, func(q *ledger.QueueReader) { q.Missing(0, errors.New("bad checksum")) })
	require.EqualValues(t, 1, f.Broken())
	require.False(t, f.Trials[0].Audited)
	require.Contains(t, f.Notes[0], "bad checksum; 1500 acknowledged messages were not found")

	f = audited(t, func(int, int64) int { return 1 }, func(q *ledger.QueueReader) { q.Body(0, make([]byte, ledger.HeaderBytes)) })
	require.EqualValues(t, 1, f.Broken())
	require.True(t, f.Trials[0].Audited)
}
