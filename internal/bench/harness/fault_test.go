package harness

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/measure/traffic"
	"rmq/message"
)

const (
	mortalLatency = 5 * time.Millisecond
	mortalOutage  = 700 * time.Millisecond
)

// mortal is a target in memory that is its own process.
type mortal struct {
	fakeTarget
	perS     float64       // of an open loop; 0: 1,000
	loses    time.Duration // a fault takes the messages of so much time before it
	gone     bool          // it does not come back
	hole     bool          // its first queue offset cannot be read
	acksLate bool          // after a freeze it acknowledges the messages in flight, and stores none
	lingers  time.Duration // it acknowledges probes for so long after a fault

	unrecovered error // of the operator

	mu       sync.Mutex
	struck   time.Time
	inFlight map[*Op][]byte
	hit      int // messages in flight at the fault
	bodies   [][]byte
	acked    []time.Time
}

func (m *mortal) Open(context.Context, Config) (Session, error) { return m, nil }
func (m *mortal) Sender([]*Op) (Sender, error)                  { return m, nil }
func (m *mortal) Kill()                                         {}
func (m *mortal) Freeze() error                                 { return m.Signal(syscall.SIGKILL) }

func (m *mortal) Encode(o *Op, msg *message.Message) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inFlight[o] = bytes.Clone(msg.Body)
	return len(msg.Body), nil
}

func (m *mortal) Send(ops []*Op) {
	for _, o := range ops {
		time.AfterFunc(mortalLatency, func() { m.respond(o) })
	}
}

func (m *mortal) respond(o *Op) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.struck.IsZero():
		m.bodies = append(m.bodies, m.inFlight[o])
		m.acked = append(m.acked, time.Now())
	case m.acksLate:
		time.AfterFunc(factor.FaultNamed(results.FaultFreeze).Lasts, o.Complete)
		return
	default:
		o.Err = errors.New("connection reset")
	}
	delete(m.inFlight, o)
	o.Complete()
}

func (m *mortal) Signal(s syscall.Signal) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s == syscall.SIGKILL {
		m.struck = time.Now()
		m.hit = len(m.inFlight)
	}
	return nil
}

func (m *mortal) Abilities() SessionAbilities {
	v := Victim{
		Aim:     func(context.Context) ([]Process, error) { return []Process{m}, nil },
		Lose:    func() error { return m.Signal(syscall.SIGKILL) },
		Recover: func(context.Context) error { return m.unrecovered },
		Probe:   m.probe,
		Read:    m.read,
	}
	return SessionAbilities{Fault: func(context.Context) (Victim, error) { return v, nil }}
}

func (m *mortal) probe(_ context.Context, done func(error)) {
	if since := time.Since(m.struck); !m.struck.IsZero() && since >= m.lingers && (m.gone || since < mortalOutage) {
		done(errors.New("connection refused"))
		return
	}
	done(nil)
}

func (m *mortal) read(_ context.Context, a *Auditor) error {
	q := a.Queue("T", 0)
	for i, body := range m.bodies {
		if i == 0 && m.hole {
			q.Missing(0, errors.New("bad checksum"))
		} else if m.struck.Sub(m.acked[i]) >= m.loses {
			q.Body(int64(i), body)
		}
	}
	return nil
}

// strike measures a part with a fault, and judges it.
func (m *mortal) strike(t *testing.T, kind string, part results.Part, change func(*Workload)) (r *results.Result) {
	t.Helper()
	m.inFlight = map[*Op][]byte{}
	c := testCell().With(map[string]string{results.FactorFault: kind})
	task := Task{Workload: Workload{Cell: c, Duration: time.Second, Workers: 2, Timeout: 10 * time.Second}, Part: part}
	task.RatePerS = cmp.Or(m.perS, 1000)
	if change != nil {
		change(&task.Workload)
	}
	synctest.Test(t, func(t *testing.T) {
		out, err := task.Run(t.Context(), m, t.TempDir(), Hooks{Sleep: time.Sleep})
		require.NoError(t, err)
		r = out.Result
	})
	r.Judge(task.Workload.Cell, nil, nil)
	return r
}

// Proves that a fault meets messages in flight, and that they spoil no figure of the time before it.
func TestFaultEndsTheLoad(t *testing.T) {
	for _, kind := range []string{results.FaultKill, results.FaultFreeze} {
		m := &mortal{}
		r := m.strike(t, kind, results.PartOpen, nil)
		require.Positive(t, m.hit)
		require.True(t, r.Valid, "%+v", r.FailedGates())
		require.Equal(t, r.Counts.Due, r.Counts.Acked+r.Counts.Unfinished)
		require.InEpsilon(t, 1000, r.Throughput.AckedPerS, 0.02)
		require.InEpsilon(t, mortalLatency.Microseconds(), r.Latency.Response.Max, 0.02)
		require.Equal(t, &results.Fault{Kind: kind, Acked: int64(len(m.bodies)), OutageS: new(mortalOutage.Seconds())}, r.Fault)
	}
}

// Proves that acknowledgements before a fault takes effect do not end its outage.
func TestOutageOutlastsEarlyAcks(t *testing.T) {
	r := (&mortal{lingers: 25 * time.Millisecond}).strike(t, results.FaultKill, results.PartOpen, nil)
	require.Equal(t, new(mortalOutage.Seconds()), r.Fault.OutageS)
}

// Proves that one acknowledgement is enough before the fault, however long the next probe waits.
func TestProbeBeforeTheFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &faultRun{partRun: &partRun{clock: &clock{origin: time.Now()}}}
		p := &prober{}
		first := true
		p.send = func(_ context.Context, done func(error)) {
			if first {
				time.AfterFunc(probeEvery*3/2, func() { done(nil) })
			} else {
				time.Sleep(time.Second)
			}
			first = false
		}
		p.run(t.Context(), f.clock.now, 0)
		require.NoError(t, p.err)
		require.Len(t, p.sends, 2)
	})
}

// Proves that a fault strikes in a burst, wherever the pauses are.
func TestFaultAvoidsPauses(t *testing.T) {
	straggler := append(evenRows(1000, time.Millisecond), traffic.Message{At: 4 * time.Second, SizeBytes: 50})
	for _, rate := range []string{"1k:1s+0:3s", "0:3s+1k:1s", "1x"} {
		m := &mortal{loses: 200 * time.Millisecond, perS: 250}
		r := m.strike(t, results.FaultKill, results.PartOpen, func(w *Workload) {
			if rate == "1x" {
				w.Cell = replayCell(t, straggler, rate).With(w.Cell.Extra)
				w.Workers = 1
			}
			w.Cell.Rate = rate
			w.Duration = 4 * time.Second
		})
		require.Positive(t, m.hit, rate)
		require.InDelta(t, 200, r.Fault.Lost, 3, rate)
	}
}

// Proves that a fault comes before --max-bytes leaves the target idle.
func TestFaultPrecedesMaxBytes(t *testing.T) {
	const most = 1000
	r := (&mortal{}).strike(t, results.FaultKill, results.PartClosed, func(w *Workload) { w.MaxBytes = most * int64(w.Cell.SizeBytes) })
	require.Less(t, r.Fault.Acked, int64(most*0.95))
}

// Proves that a loss is counted and timed, and fails a result only if its class rules it out.
func TestLossAgainstClass(t *testing.T) {
	r := (&mortal{loses: 200 * time.Millisecond}).strike(t, results.FaultKill, results.PartOpen, nil)
	require.InDelta(t, 200, r.Fault.Lost, 2)
	require.InDelta(t, 0.2, r.Fault.LostS, 0.003)
	for _, c := range []struct {
		kind, flush, repl string
		allowed           bool
	}{
		{"powercut", "async", "raft", true},
		{"powercut", "sync", "async", false},
		{"kill", "async", "none", false},
		{"kill", "sync", "async", true},
		{"kill", "async", "sync", false},
		{"freeze", "async", "async", false},
		{"machine", "sync", "none", true},
		{"machine", "sync", "async", true},
		{"machine", "async", "sync", false},
		{"machine", "async", "sync-failover", false},
		{"machine", "async", "raft", false},
		{"machine", "sync", "raft", false},
	} {
		r.Judge(results.Cell{Flush: c.flush, Repl: c.repl, Extra: map[string]string{results.FactorFault: c.kind}}, nil, nil)
		require.Equal(t, c.allowed, r.KillFault() == "", "%v: %s", c, r.KillFault())
		require.True(t, c.allowed || !r.Valid, c)
	}
}

// Proves that a lost machine has an outage only where nodes fail over, and that its loss is audited with and without one.
func TestLostMachine(t *testing.T) {
	lose := func(m *mortal, repl string) *results.Fault {
		return m.strike(t, results.FaultMachine, results.PartOpen, func(w *Workload) { w.Cell.Repl = repl }).Fault
	}
	for repl, outage := range map[string]*float64{"none": nil, "async": nil, "sync": nil, "raft": new(mortalOutage.Seconds())} {
		f := lose(&mortal{loses: 200 * time.Millisecond}, repl)
		require.Equal(t, outage, f.OutageS, repl)
		require.InDelta(t, 200, f.Lost, 2, repl)
		require.Empty(t, f.Why, repl)
	}

	f := lose(&mortal{unrecovered: errors.New("no promotion")}, "sync")
	require.Equal(t, &results.Fault{Kind: "machine", Acked: f.Acked, Unread: f.Acked, Why: "no other node took over: no promotion"}, f)
}

// Proves that the acknowledgements of a leader that has thawed count, although the load has long ended.
func TestLateAcknowledgementsAreAudited(t *testing.T) {
	m := &mortal{acksLate: true}
	r := m.strike(t, results.FaultFreeze, results.PartOpen, nil)
	require.EqualValues(t, len(m.inFlight), r.Fault.Lost)
	require.False(t, r.Valid)
}

// Proves that messages which nobody could look for are not lost, and that a system which stays away has no outage.
func TestUnreadIsNotLost(t *testing.T) {
	f := (&mortal{gone: true}).strike(t, results.FaultKill, results.PartClosed, nil).Fault
	require.Equal(t, &results.Fault{Kind: "kill", Acked: f.Acked, Unread: f.Acked, Why: "it did not come back within 10s: connection refused"}, f)

	f = (&mortal{hole: true}).strike(t, results.FaultKill, results.PartClosed, nil).Fault
	require.Zero(t, f.Lost)
	require.EqualValues(t, 1, f.Unread)
	require.Contains(t, f.Why, "bad checksum")
}
