package harness

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
)

// Shows that syncs are counted between readings that enclose the measured phase and have every node.
func TestSyncsEncloseThePhase(t *testing.T) {
	p := &partRun{win: newWindow(25, 30)}
	for at := int64(0); at < 100; at += 10 {
		nodes := []ReplicaNode{{ID: "a", Flushes: new(at)}, {ID: "b", Flushes: new(at / 10)}}
		if at == 60 {
			nodes = nodes[:1]
		}
		p.snaps = append(p.snaps, snapshot{at: at, target: Counters{Flushes: new(at), Replicas: &Replicas{Nodes: nodes}}})
	}
	require.Equal(t, &results.Syncs{Leader: new(int64(50)), Nodes: map[string]int64{"a": 50, "b": 5}}, p.syncs())
}

// Shows that a broker which reports a weaker setting than the cell has breaks the result.
func TestWeakenedSetting(t *testing.T) {
	config := map[string]string{"flushDiskType": "ASYNC_FLUSH", "brokerRole": "ASYNC_MASTER"}
	for modes, want := range map[[2]string]string{
		{"async", "raft"}: "", {"async", "async"}: "", {"sync", "none"}: "flushDiskType=ASYNC_FLUSH", {"async", "sync"}: "brokerRole=ASYNC_MASTER",
	} {
		c := results.Cell{Flush: modes[0], Repl: modes[1]}
		r := results.Result{Weakened: weakened(c, config)}
		r.Judge(c, nil, nil)
		require.Equal(t, want, r.Weakened)
		require.Equal(t, want == "", r.Valid)
	}
}

// Shows that a load which is too high is not sustained although --max-bytes ends it, and that its backlog is not written.
func TestMaxBytesEndsALoadThatIsTooHigh(t *testing.T) {
	for rate, want := range map[float64]results.Grade{4000: results.GradeBroken, 40_000: results.GradeNotSustained} {
		synctest.Test(t, func(t *testing.T) {
			const allowed = 800
			sent := 0
			f := &fakeTarget{send: func(ops []*Op) {
				sent += len(ops)
				after(time.Millisecond, ops)
			}}
			r := runPart(t, f, results.PartOpen, rate, func(w *Workload) {
				w.MaxBytes = allowed * 164
				w.OpenWindow = 8 // 8000 msg/s
			}).Result
			r.Judge(testCell(), nil, nil)
			require.Equal(t, want, r.Grade, "%+v", r.FailedGates())
			require.Less(t, sent, allowed*3/2)
			require.Equal(t, r.Counts.Due, r.Counts.Acked+r.Counts.Unfinished)
		})
	}
}

// Proves that a master counts as alone even if it has paired again between two readings, but not if it missed a reading.
func TestPairingBroken(t *testing.T) {
	var p pairing
	for _, r := range []*Replicas{nil, {Pairing: "n0/2"}, {}, {Pairing: "n0/2"}} {
		require.False(t, p.broken(r))
	}
	require.True(t, p.broken(&Replicas{Pairing: "n0/4"}))
	require.True(t, new(pairing).broken(&Replicas{Pairing: "n0/3", Unpaired: true}))
}
