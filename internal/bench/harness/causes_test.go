package harness

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/results"
)

// Proves each rule for the cause of a message that took from 0 to 100, and that coincidence is no cause.
func TestCause(t *testing.T) {
	long := func(kind, detail string) event { return event{at: 95, took: 90, kind: kind, detail: detail} }
	synced := sendtime.Parts{sendtime.Sync: 70, sendtime.Queue: 20}
	little := sendtime.Parts{sendtime.Sync: 40}
	for name, c := range map[string]struct {
		parts         sendtime.Parts
		event         event
		foreign       bool
		cause, during string
	}{
		"largest part":      {parts: synced, event: long("checkpoint", ""), cause: "sync", during: "checkpoint"},
		"mostly unknown":    {parts: little, event: long("checkpoint", ""), during: "checkpoint"},
		"long pause":        {parts: synced, event: long("gc", ""), cause: "gc", during: "gc"},
		"short pause":       {parts: synced, event: event{at: 50, took: 20, kind: "gc"}, cause: "sync", during: "gc"},
		"earlier pause":     {parts: synced, event: event{at: -1, took: 900, kind: "gc"}, cause: "sync"},
		"follower's pause":  {parts: synced, event: event{at: 95, took: 90, kind: "gc", follower: true}, cause: "sync", during: "gc"},
		"election the rest": {parts: little, event: event{at: 45, took: 45, kind: "election"}, cause: "election", during: "election"},
		"no room":           {parts: sendtime.Parts{sendtime.Append: 95}, event: long("stall", "flush"), cause: "sync", during: "stall"},
		"no timing":         {event: long(sendtime.EventSlowSend, "replica"), cause: "replica"},
		"another's send":    {parts: little, event: long(sendtime.EventSlowSend, "replica")},
		"another driver":    {event: long("compaction", ""), foreign: true, cause: "compaction", during: "compaction"},
	} {
		var l eventLog
		l.put(c.event)
		cause, during := l.explain(&worst{resp: 100, parts: c.parts, timed: c.parts.Total() > 0}, !c.foreign)
		require.Equal(t, []string{c.cause, c.during}, []string{cause, during}, name)
	}
}

// Proves that frequent events displace neither a rare one nor a long one.
func TestFrequentEvents(t *testing.T) {
	var l eventLog
	l.put(event{kind: results.EventRoll})
	for range 3 * maxEvents {
		l.put(event{at: 2e9, took: 1e7, kind: results.EventFlush})
	}
	l.put(event{at: 9e9, took: 1e9, kind: results.EventFlush})
	events, dropped := l.list(0)
	require.LessOrEqual(t, len(events), maxEvents)
	require.Equal(t, 3*maxEvents+2, len(events)+dropped)
	require.Equal(t, results.EventRoll, events[0].Kind)
	require.InDelta(t, 1e6, events[len(events)-1].TookUS, 1)
}

// Proves that the parts of several load hosts are those of all their messages, and that the brokers' pause is kept.
func TestBreakdownOfHosts(t *testing.T) {
	share := func(n int, latency int64, parts sendtime.Parts) *Outcome {
		s := sendtime.NewSpectrum()
		for range n {
			s.Add(latency, &parts)
		}
		o := &Outcome{Result: &results.Result{Resources: results.Resources{TargetGCPauseMaxUS: new(7.0)}}}
		o.setBreakdown(s)
		return o
	}
	r := Task{}.Merge([]*Outcome{share(99, 3000, sendtime.Parts{sendtime.Write: 2000}), share(1, 9000, sendtime.Parts{sendtime.Sync: 9000})}).Result
	SetNodes(r, nil)
	require.Equal(t, &results.Breakdown{Median: results.Spent{WriteUS: 2, UnexplainedUS: 1}, Slowest: results.Spent{SyncUS: 9}}, r.Breakdown)
	require.Equal(t, new(7.0), r.Resources.TargetGCPauseMaxUS)
}

// Proves that a timed message costs the generator no allocation.
func TestTimingAllocatesNothing(t *testing.T) {
	op := &Op{owner: newInbox(newClock())}
	rec := newRecorder(true, newWindow(0, neverEnds), 0)
	var way sendtime.Way
	require.Zero(t, testing.AllocsPerRun(1000, func() {
		CompleteTimed(op, &sendtime.Timing{Parts: sendtime.Parts{sendtime.Sync: 1}}, &way)
		rec.add(op.owner.take()[0], 0)
	}))
	require.True(t, rec.timed)
}
