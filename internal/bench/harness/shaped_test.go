package harness

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
	"rmq/internal/measure/traffic"
	"rmq/message"
)

// evenRows returns n messages, a gap apart.
func evenRows(n int, gap time.Duration) (rows []traffic.Message) {
	for i := range n {
		rows = append(rows, traffic.Message{At: time.Duration(i) * gap, SizeBytes: 8 + i%90, Topic: i % 2, Queue: i / 3 % 2, Producer: i / 2 % 3})
	}
	return rows
}

// replayCell writes a trace, and returns the cell that sends it at a rate such as 1x.
func replayCell(t *testing.T, rows []traffic.Message, rate string) results.Cell {
	var text bytes.Buffer
	w := traffic.NewWriter(&text)
	for _, m := range rows {
		require.NoError(t, w.Write(m))
	}
	require.NoError(t, w.Flush())
	path := filepath.Join(t.TempDir(), "trace.csv")
	require.NoError(t, os.WriteFile(path, text.Bytes(), 0o600))
	trace, err := shape.FindTrace(path)
	require.NoError(t, err)
	c := testCell().With(map[string]string{factor.Replay: trace.ID()})
	c.Rate = rate
	return c
}

// runCell measures one round, and returns it with its report on one line.
func runCell(t *testing.T, d Driver, c results.Cell) (*results.CellRuns, string) {
	p := testPlan(t, nil)
	p.Drivers["fake"] = d
	p.Cells = []results.Cell{c}
	p.Reps = 1
	p.Base.MaxBytes = 0
	p.Base.Grace = time.Minute
	p.Base.Workers = 2
	if c.SearchesRate() {
		p.Base.OpenWindow = 64 // so that full speed ends soon
	}
	if _, serial := d.(*limited); serial {
		p.Base.Workers = 1
	}
	st, err := Run(t.Context(), p)
	require.NoError(t, err)
	r, err := report.New(st)
	require.NoError(t, err)
	var text strings.Builder
	require.NoError(t, r.Text(&text))
	return r.Run().Cells[0], strings.Join(strings.Fields(text.String()), " ")
}

// tracer records the messages of all its sessions.
type tracer struct {
	fakeTarget
	got []traffic.Message
}

func (d *tracer) Open(context.Context, Config) (Session, error) { return d, nil }
func (d *tracer) Sender([]*Op) (Sender, error)                  { return d, nil }
func (d *tracer) Abilities() SessionAbilities                   { return SessionAbilities{Lanes: 3, BySlot: true} }
func (d *tracer) Send(ops []*Op)                                { after(time.Millisecond, ops) }
func (d *tracer) Encode(o *Op, m *message.Message) (int, error) {
	if d.got == nil {
		d.opened = time.Now()
	}
	topic := int(m.Topic[len(m.Topic)-1] - '0')
	d.got = append(d.got, traffic.Message{At: time.Since(d.opened), SizeBytes: len(m.Body), Topic: topic, Queue: int(m.QueueID), Producer: o.Lane})
	return len(m.Body), nil
}

// Proves that a run sends each row once, at its time and on its connection, and nothing else.
func TestReplaySendsEachRowOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &tracer{}
		runs, _ := runCell(t, d, replayCell(t, evenRows(180, 20*time.Millisecond), "4x"))
		require.Equal(t, evenRows(180, 5*time.Millisecond), d.got)
		r := runs.Reps[0].Open
		require.EqualValues(t, 180, r.Counts.Acked)
		require.InDelta(t, 52.5, r.Throughput.BodyBytesPerS/r.Throughput.AckedPerS, 0.01)
	})
}

// Proves that a message of a trace costs no allocation.
func TestReplayDoesNotAllocate(t *testing.T) {
	f := &fakeTarget{send: func(ops []*Op) { ops[0].Complete() }}
	wl := &Workload{Cell: replayCell(t, evenRows(2000, time.Millisecond), "1x"), Duration: time.Hour}
	p := &partRun{wl: wl, part: results.PartOpen, rate: 1000, driver: f, clock: newClock()}
	require.NoError(t, p.makeWorkers(t.Context(), f, []string{"a", "b"}))
	defer p.closeSources()
	p.schedule()
	w := p.workers[0]
	require.Zero(t, testing.AllocsPerRun(1000, func() {
		w.markDue(w.nextDue)
		w.sendDue(w.nextDue)
		w.drain()
	}))
	require.EqualValues(t, 1001, w.n)
}

// Proves that a load which ends with a burst is sustained if the target takes its mean, and only then.
func TestBurstAtTheEnd(t *testing.T) {
	for each, sustained := range map[time.Duration]bool{2 * time.Millisecond: true, 8 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			c := testCell()
			c.Rate = "0:3s+1k:1s"
			runs, text := runCell(t, &limited{each: each, tiresAfter: time.Hour}, c)
			require.Equal(t, sustained, runs.Reps[0].Open.Grade != results.GradeNotSustained, text)
			require.Contains(t, text, "a shorter burst appears lower")
			require.Regexp(t, `Latency over time .* 2s 0 0 – 3s 1(\.00)? k `, text)
		})
	}
}

// Proves that the few syncs of a trace with long pauses break no gate, as they would at a steady rate.
func TestPausesNeedNoSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rows := append(evenRows(60, 0), traffic.Message{At: 5 * time.Second, SizeBytes: 50})
		runs, _ := runCell(t, &tracer{}, replayCell(t, rows, "1x"))
		c := runs.Cell
		c.Flush = "sync"
		r := runs.Reps[0].Open
		r.Resources.DevFlushes = new(int64(2))
		r.Syncs = &results.Syncs{Leader: new(int64(2))}
		r.Judge(c, nil, nil)
		require.NotEqual(t, results.GradeBroken, r.Grade, "%v", r.FailedGates())
		r.Load.Uneven = false
		r.Judge(c, nil, nil)
		require.Equal(t, results.GradeBroken, r.Grade)
	})
}

// Proves that the search finds the speed that a target of known capacity allows, and gives up hopeless tries early.
func TestHighestSpeed(t *testing.T) {
	labtest.Long(t)
	for _, c := range []struct {
		each      time.Duration
		objective string
		want      string
	}{
		{2500 * time.Microsecond, "p99:10ms", `trace fits (3\.[6-9]|4\.0)\d times over`},
		{9900 * time.Microsecond, "p99:20ms", `trace fits 1(\.0\d)? times over`},
		{20 * time.Millisecond, "p99:30ms", `does not fit; it keeps p99 within 30ms only up to speed 0\.(4[5-9]|5)x`},
		{time.Millisecond, "p99:4ms", `does not fit; no speed down to 0\.1x`},
		{time.Millisecond, "p99:1s", `fits at least 19\.9 times over`},
	} {
		synctest.Test(t, func(t *testing.T) {
			cell := replayCell(t, evenRows(200, 10*time.Millisecond), "").With(map[string]string{results.FactorObjective: c.objective})
			began := time.Now()
			_, text := runCell(t, &limited{each: c.each, tiresAfter: time.Hour}, cell)
			require.Regexp(t, c.want, text)
			require.NotContains(t, text, "--window", "a replay does not use it")
			require.Less(t, time.Since(began), 40*time.Second, "two whole tries at the lowest speed take so long")
		})
	}
}

// Proves that a trace of one moment gets no search: every speed would send it alike, and noise would decide.
func TestOneMomentHasNoHighestSpeed(t *testing.T) {
	p := testPlan(t, nil)
	w := p.workload(replayCell(t, evenRows(50, 0), "").With(map[string]string{results.FactorObjective: "p99:10ms"}))
	require.ErrorContains(t, w.Validate(), "add --speed=1")
	w.Cell.Rate = "1x"
	require.NoError(t, w.Validate())
}

// Proves that the fix for a replay names no flag that the trace decides.
func TestAdviceForReplay(t *testing.T) {
	p := testPlan(t, nil)
	p.Probe = nil
	p.Base.SegmentBytes = 1
	p.Cells = []results.Cell{replayCell(t, evenRows(50, time.Second), "1x")}
	_, fix := p.needBytes()
	require.Contains(t, fix, "replay fewer")

	w := p.workload(p.Cells[0])
	w.Cell.Driver = "grpc"
	w.Cell.Consumers = 1
	require.ErrorContains(t, w.Validate(), "leave --consumers out")
}
