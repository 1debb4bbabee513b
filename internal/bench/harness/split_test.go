package harness

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/internal/measure/results"
)

// Proves that the shares of any task are valid, and together make its load.
func TestSplit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := testCell()
		c.Topics, c.Queues = rapid.IntRange(1, 9).Draw(t, "topics"), rapid.IntRange(1, 9).Draw(t, "queues")
		c.Producers, c.Consumers = rapid.IntRange(1, 20).Draw(t, "producers"), rapid.IntRange(0, 5).Draw(t, "consumers")
		if rapid.Bool().Draw(t, "shared connections") {
			c.Extra = map[string]string{FactorConnections: strconv.Itoa(rapid.IntRange(1, c.Producers).Draw(t, "connections"))}
		}
		task := Task{Workload: Workload{Cell: c, Duration: time.Second}, RatePerS: 6000}

		var queues, producers, connections, consumers int
		var rate float64
		ids := map[uint64]bool{}
		shares := task.Split(rapid.IntRange(1, 6).Draw(t, "hosts"))
		for _, s := range shares {
			require.NoError(t, s.Workload.Validate())
			own := s.Workload.Cell
			require.Equal(t, c.Consumers > 0, own.Consumers > 0, "each consumes its own topics")
			queues, producers, consumers = queues+own.Topics*own.Queues, producers+own.Producers, consumers+own.Consumers
			connections, rate = connections+Connections(own), rate+s.RatePerS
			ids[s.RunID] = true
		}
		require.Equal(t, []int{c.Topics * c.Queues, c.Producers, Connections(c), c.Consumers}, []int{queues, producers, connections, consumers})
		require.InDelta(t, 6000, rate, 0.001)
		require.Len(t, ids, len(shares))
	})
}

// Proves that percentiles come from merged histograms: a host with a tenth of the messages, all slow, has the p99 and not the p50.
func TestMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var shares []*Outcome
		for _, wait := range []time.Duration{10 * time.Millisecond, 100 * time.Millisecond} {
			shares = append(shares, runPart(t, &fakeTarget{send: func(ops []*Op) { after(wait, ops) }}, results.PartClosed, 0, nil))
		}
		shares[0].Result.Verify = &results.Verify{Acked: 10, ByQueue: 10}
		shares[1].Result.Verify = &results.Verify{Acked: 5, ByQueue: 4, Unread: 1}

		out := Task{Workload: Workload{Cell: testCell()}}.Merge(shares)
		r := out.Result
		require.InDelta(t, 880, r.Throughput.AckedPerS, 10)
		require.Equal(t, r.Counts.Acked, r.Latency.Response.N)
		require.InDelta(t, 10_000, r.Latency.Response.P50, 100)
		require.InDelta(t, 100_000, r.Latency.Response.P99, 1000)
		require.Equal(t, 16, r.Load.Outstanding)
		require.False(t, r.Verify.OK(), "one host misses a message")
		row := out.Rows[rowAt(out.Rows, 1)]
		require.InDelta(t, 880, row.Acked, 10)
		require.InDelta(t, 10_000, row.P50, 100)
		require.InDelta(t, 100_000, row.P99, 1000)
	})
}
