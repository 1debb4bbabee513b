package results_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

// paced is an open loop of 1000 msg/s for 2 s, beside a process that keeps the device flushing.
func paced() *results.Result {
	return &results.Result{
		Part: results.PartOpen, MeasuredS: 2, AskedS: 2,
		Load:       results.Load{Outstanding: 16},
		Counts:     results.Counts{Due: 2000, Acked: 2000},
		Throughput: results.Throughput{OfferedPerS: 1000, AckedPerS: 1000},
		Resources:  results.Resources{DevFlushes: new(int64(900))},
	}
}

// Proves that a class needs the syncs of as many nodes as it names, whatever the device counts, and is claimed without them.
func TestClassIsChecked(t *testing.T) {
	require.NoError(t, modes.Add(modes.Mode{Name: "ring", Nodes: 3, AsyncClass: "D4", SyncClass: "D5"}))
	const many, few = 1900, 4
	for name, c := range map[string]struct {
		flush, repl            string
		syncs                  []int64 // the leader first
		rival, broken, claimed bool
	}{
		"one node":              {flush: "sync", repl: "none", syncs: []int64{many}},
		"one lazy node":         {flush: "sync", repl: "none", syncs: []int64{few}, broken: true},
		"no sync guaranteed":    {flush: "async", repl: "raft", syncs: []int64{few, few, few}},
		"lazy async slave":      {flush: "sync", repl: "async", syncs: []int64{many, few}},
		"lazy master":           {flush: "sync", repl: "async", syncs: []int64{few, many}, broken: true},
		"lazy sync slave":       {flush: "sync", repl: "sync", syncs: []int64{many, few}, broken: true},
		"lazy minority":         {flush: "sync", repl: "raft", syncs: []int64{many, few, many}},
		"lazy majority":         {flush: "sync", repl: "raft", syncs: []int64{many, few, few}, broken: true},
		"silent follower":       {flush: "sync", repl: "raft", syncs: []int64{many, few}, claimed: true},
		"plugin":                {flush: "sync", repl: "ring", syncs: []int64{many, many, many}, claimed: true},
		"plugin, lazy":          {flush: "sync", repl: "ring", syncs: []int64{many, few, few}, claimed: true, broken: true},
		"plugin, page cache":    {flush: "async", repl: "ring", claimed: true},
		"rival":                 {flush: "sync", repl: "none", rival: true, claimed: true},
		"rival that counts":     {flush: "sync", repl: "none", rival: true, syncs: []int64{many}},
		"rival, page cache":     {flush: "async", repl: "none", rival: true},
		"rival with a majority": {flush: "async", repl: "raft", rival: true, claimed: true},
	} {
		r := paced()
		r.Syncs = &results.Syncs{Nodes: map[string]int64{}}
		for i, n := range c.syncs {
			r.Syncs.Leader = &c.syncs[0]
			r.Syncs.Nodes[fmt.Sprint(i)] = n
		}
		if c.rival {
			r.Target = &results.Target{Name: "Other"}
		}
		r.Judge(results.Cell{Driver: "wire", Flush: c.flush, Repl: c.repl}, nil, nil)
		require.Equal(t, c.broken, !r.Valid, "%s: %+v", name, r.FailedGates())
		require.Equal(t, c.broken, r.EarlyAcks(), name)
		require.Equal(t, c.claimed, r.Claimed, name)
	}

	// One stall and a large window must not excuse the other messages.
	stalled := paced()
	stalled.Load.Outstanding = 4096
	stalled.Latency.Response = results.Latency{N: 2000, P50: 200, P99: 500_000}
	stalled.Latency.Service = stalled.Latency.Response
	stalled.Syncs = &results.Syncs{Leader: new(int64(few))}
	stalled.Judge(results.Cell{Driver: "wire", Flush: "sync", Repl: "none"}, nil, nil)
	require.False(t, stalled.Valid)

	older := paced()
	older.Resources.EngineFlushes = new(int64(few))
	older.Judge(results.Cell{Driver: "wire", Flush: "sync", Repl: "none"}, nil, nil)
	require.Contains(t, older.FailedGates()[0].Note, "a node made 4 syncs for 2000 messages")
}

// Proves that a full disk is named, instead of the load or --max-bytes, and that a disk with little room is not.
func TestFullDiskIsNamed(t *testing.T) {
	for name, c := range map[string]struct {
		free float64
		edit func(*results.Result)
		full bool
	}{
		"rejected":        {0.09, func(r *results.Result) { r.Counts.Failed = map[string]int64{"code 14": 9} }, true},
		"freed meanwhile": {0.5, func(r *results.Result) { r.Counts.Failed = map[string]int64{"No space left on device": 9} }, true},
		"stalled":         {0, func(r *results.Result) { overload(r, 0.5) }, true},
		"ended":           {0.02, func(r *results.Result) { r.AskedS = 60 }, true},
		"little room":     {0.05, func(*results.Result) {}, false},
		"other failures":  {0.13, func(r *results.Result) { r.Counts.Failed = map[string]int64{"busy": 9} }, false},
	} {
		r := paced()
		r.Resources.FreeDiskFrac = &c.free
		c.edit(r)
		r.Judge(results.Cell{Driver: "wire", Flush: "async", Repl: "none"}, nil, nil)
		require.Equal(t, c.full, r.DiskFull(), name)
		if c.full {
			require.Equal(t, results.GradeBroken, r.Grade, name)
			require.Contains(t, fmt.Sprint(r.FailedGates()), "the disk was full", name)
			require.NotContains(t, fmt.Sprint(r.FailedGates()), "--max-bytes", name)
		}
	}
}
