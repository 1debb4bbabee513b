package broker

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/clockstep"
	"rmq/internal/base/steady/steadytest"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// A wall clock that moves by an hour, forward and back, loses and reorders nothing: store times never go
// back, a pull that is held is woken, what is delayed comes after its delay, not before and not an hour
// later, and all of it is there after a restart.
func TestClockMoves(t *testing.T) {
	t.Parallel()
	var shift atomic.Int64
	clock := func() time.Time { return time.Now().Add(time.Duration(shift.Load())) }
	dir := t.TempDir()
	s := settings(t, dir, "messageDelayLevel=1s 1s")
	b, err := New(Options{Settings: s, Clock: clock})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	p := connect(t, b)
	var want []string
	send := func(n int) {
		for range n {
			body := fmt.Sprintf("m%d", len(want))
			p.send("Jump", 0, body)
			want = append(want, body)
		}
	}
	for _, by := range []time.Duration{0, time.Hour, -time.Hour, 0} {
		shift.Store(int64(by))
		held := make(chan pulled, 1)
		waiter := connect(t, b)
		at := int64(len(want))
		go func() { held <- waiter.pull("G", "Jump", 0, at, "*", 15*time.Second) }()
		require.Eventually(t, func() bool { return b.heldPulls() > 0 || len(held) > 0 }, eventually, time.Millisecond)
		send(5)
		select {
		case r := <-held:
			if len(r.records) > 0 {
				require.Equal(t, want[at], string(r.records[0].Body))
			}
		case <-time.After(eventually):
			t.Fatal("the pull was not answered")
		}
	}
	sent := time.Now()
	p.send("Late", 0, "late", "DELAY", "1")
	require.Eventually(t, func() bool {
		r := p.pull("G", "Late", 0, 0, "*", 0)
		return len(r.records) == 1 && string(r.records[0].Body) == "late"
	}, eventually, 20*time.Millisecond)
	require.GreaterOrEqual(t, time.Since(sent), time.Second)

	check := func(p *peer) {
		p.dispatched()
		var got []string
		last := int64(0)
		for len(got) < len(want) {
			r := p.pull("G", "Jump", 0, int64(len(got)), "*", 0)
			require.NotEmpty(t, r.records)
			for _, rec := range r.records {
				require.GreaterOrEqual(t, rec.StoreTimestamp, last, "store times do not go back")
				last = rec.StoreTimestamp
			}
			got = append(got, r.bodies()...)
		}
		require.Equal(t, want, got)
	}
	check(p)
	require.NoError(t, stopBroker(b))
	shift.Store(-int64(time.Hour))
	p = connect(t, startBroker(t, Options{Settings: s, Clock: clock}))
	check(p)
	send(5)
	check(p)
}

// stepping is a broker whose clock steps, with one of each kind of wait. All end after 30 minutes.
type stepping struct {
	*peer
	clock  *steadytest.Clock
	handle string // of a message to recall
	probes int64
}

var steppingKeys = []string{"messageDelayLevel=30m 1s", "recallMessageEnable=true"}

func (s *stepping) popJob() []popped {
	return s.pop(popRequest("P", "Jobs", 30*time.Minute, 0, "initMode=0"))
}

func (s *stepping) begin() {
	s.send("Jobs", 0, "job")
	require.Len(s.tb, s.popJob(), 1)
	s.handle = s.send("Later", 0, "recalled", "TIMER_DELAY_SEC", "1799", "UNIQ_KEY", "U").GetString("recallHandle")
	s.send("Later", 0, "timed", "TIMER_DELAY_SEC", "1800")
	s.send("Later", 0, "delayed", "DELAY", "1")
}

// pass lets time pass, and returns what has arrived. A short delay of each kind shows that the deliveries have run.
func (s *stepping) pass(d time.Duration) []string {
	s.clock.Pass(d)
	s.send("Probe", 0, "timed", "TIMER_DELAY_MS", "1")
	s.send("Probe", 0, "delayed", "DELAY", "2")
	s.clock.Pass(2 * time.Second)
	s.b.delay.ClockStepped()
	for range 2 {
		require.Nil(s.tb, s.await("Probe", 0, s.probes).Properties.Get(clockstep.Property))
		s.probes++
	}
	return s.pull("G", "Later", 0, 0, "*", 0).bodies()
}

// end checks the waits, of which 20 minutes are left.
func (s *stepping) end() {
	s.ask(request(codec.RequestRecallMessage, "producerGroup", "G", "topic", "Later", "recallHandle", s.handle), nil)
	require.Empty(s.tb, s.pass(18*time.Minute))
	require.Empty(s.tb, s.popJob())
	require.ElementsMatch(s.tb, []string{"timed", "delayed"}, s.pass(3*time.Minute))
	require.Len(s.tb, s.popJob(), 1)
}

// Proves that delays and invisible times keep their length, whenever the clock steps and the broker restarts.
func TestClockSteps(t *testing.T) {
	t.Parallel()
	for _, events := range []string{"send step", "step send stop start", "send step stop start", "send stop step start", "send step undo"} {
		for _, step := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
			t.Run(fmt.Sprint(events, " ", step), func(t *testing.T) {
				t.Parallel()
				s, dir := &stepping{clock: new(steadytest.Clock)}, t.TempDir()
				for event := range strings.FieldsSeq("start " + events) {
					switch event {
					case "start":
						s.peer = connect(t, startBroker(t, Options{Clock: s.clock.Now, Settings: settings(t, dir, steppingKeys...)}))
					case "stop":
						require.NoError(t, stopBroker(s.b))
					case "send":
						s.begin()
						s.clock.Pass(10 * time.Minute)
					case "step":
						s.clock.Step(step)
					case "undo":
						require.Empty(t, s.pass(0))
						s.clock.Step(-step)
						s.clock.Pass(time.Second)
						s.send("T", 0, "dated")
						require.WithinDuration(t, s.clock.Now(), time.UnixMilli(s.await("T", 0, 0).StoreTimestamp), time.Minute)
					}
				}
				s.end()
			})
		}
	}
}

// Proves the same for a new leader on another machine, whose clock differs.
func TestLeaderWithOtherClock(t *testing.T) {
	t.Parallel()
	for _, ahead := range []time.Duration{time.Hour, -time.Hour} {
		h := newHub()
		start := func(id string) *stepping {
			clock := new(steadytest.Clock)
			b := startBroker(t, Options{Clock: clock.Now, BootID: id, Open: h.open(id), Settings: settings(t, t.TempDir(), steppingKeys...)})
			return &stepping{peer: connect(t, b), clock: clock}
		}
		elect := func(id string, s *stepping) {
			h.elect(id, "")
			require.Eventually(t, s.b.lead.Writes, eventually, time.Millisecond)
		}
		first, second := start("1"), start("2")
		second.clock.Step(ahead)
		elect("1", first)
		first.begin()
		require.NoError(t, first.b.clocks.Save())
		require.Eventually(t, func() bool {
			return second.b.clocks.Compare(t.Context(), first.b.Config().ClientAddr())
		}, eventually, time.Millisecond)
		second.clock.Pass(10 * time.Minute)
		second.handle = first.handle
		elect("2", second)
		second.end()
	}
}

// Proves that a wrong step forwards dates no message in the future, which the next leader could not undo.
func TestStoreTimesDuringStep(t *testing.T) {
	t.Parallel()
	var clock steadytest.Clock
	p := connect(t, startBroker(t, Options{Clock: clock.Now, Settings: settings(t, t.TempDir())}))
	clock.Step(24 * time.Hour)
	clock.Pass(time.Second)
	p.send("T", 0, "dated")
	require.WithinDuration(t, time.Now(), time.UnixMilli(p.await("T", 0, 0).StoreTimestamp), time.Hour)
}

// Proves that a wrong step forwards ends no wait that began before steps were recorded, as in an earlier release.
func TestStepAfterUpgrade(t *testing.T) {
	t.Parallel()
	s, dir := &stepping{clock: new(steadytest.Clock)}, t.TempDir()
	wallOnly := func() time.Time { return s.clock.Now().Round(0) }
	s.peer = connect(t, startBroker(t, Options{Clock: wallOnly, Settings: settings(t, dir, steppingKeys...)}))
	s.begin()
	require.NoError(t, stopBroker(s.b))
	s.peer = connect(t, startBroker(t, Options{Clock: s.clock.Now, Settings: settings(t, dir, steppingKeys...)}))
	s.clock.Step(8 * time.Hour)
	require.Empty(t, s.pass(10*time.Minute))
	s.clock.Step(-8 * time.Hour)
	s.end()
}

// Proves that the broker's optional properties neither reject nor lose a message whose own are near the limit.
func TestWaitWithFullProperties(t *testing.T) {
	t.Parallel()
	var clock steadytest.Clock
	p := connect(t, startBroker(t, Options{Clock: clock.Now, Settings: settings(t, t.TempDir())}))
	for key, waitsIn := range map[string]string{"DELAY": message.TopicSchedule, "TIMER_DELAY_SEC": message.TopicTimer} {
		p.send(key, 0, "small", key, "1", "pad", "x")
		p.dispatched()
		small, err := p.b.store.HeadAt(waitsIn, 0, 0)
		require.NoError(t, err)
		needed := message.AppendPropertiesWithout(message.Properties(nil), small.Properties, clockstep.Property, message.PropCRC)
		p.send(key, 0, "full", key, "1", "pad", strings.Repeat("x", message.MaxPropertiesBytes-len(needed)))
		clock.Pass(2 * time.Second)
		p.b.delay.ClockStepped()
		p.await(key, 0, 0)
		require.Equal(t, "full", string(p.await(key, 0, 1).Body))
	}
}

// Proves that a named time follows the corrected clock.
func TestNamedTimeAfterCorrection(t *testing.T) {
	t.Parallel()
	for _, wrong := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
		s := &stepping{clock: new(steadytest.Clock)}
		s.clock.Step(wrong)
		s.peer = connect(t, startBroker(t, Options{Clock: s.clock.Now, Settings: settings(t, t.TempDir(), steppingKeys...)}))
		s.clock.Step(-wrong)
		s.send("Later", 0, "named", "TIMER_DELIVER_MS", strconv.FormatInt(time.Now().Add(5*time.Minute).UnixMilli(), 10))
		require.Empty(t, s.pass(3*time.Minute))
		require.Len(t, s.pass(3*time.Minute), 1)
	}
}

// Proves that a broker which has run under a clock that was ahead says so, and that resetStoreTime brings back store
// times, searches by time and key, and deletions, for good.
func TestClockWasAhead(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	dir, clock := t.TempDir(), new(movedClock)
	var said complaints
	var p *peer
	restart := func(later time.Duration, keys ...string) {
		if p != nil {
			require.NoError(t, stopBroker(p.b))
		}
		clock.move(later)
		p = connect(t, startBroker(t, Options{Clock: clock.now, Logger: said.logger(), Settings: settings(t, dir, keys...)}))
	}
	pop := func() []popped { return p.pop(popRequest("P", "T", time.Minute, 0, "initMode=0")) }
	restart(year)
	p.sendNumbered("T", 10)
	require.Len(t, pop(), 10)

	restart(-year)
	require.Positive(t, said.count("store times are ahead"))
	require.Contains(t, strings.Join(p.b.monitor.Notes(), ""), "resetStoreTime=true")
	require.Empty(t, pop())
	clock.move(2 * time.Minute)
	require.Len(t, pop(), 10)

	restart(0, "resetStoreTime=true")
	p.send("T", 0, "reset")
	restart(time.Minute)
	require.Empty(t, p.b.monitor.Notes())
	since := clock.now().UnixMilli() - 1000
	p.send("T", 0, "new", "KEYS", "k")
	p.dispatched()
	from, to := strconv.FormatInt(since, 10), strconv.FormatInt(since+60_000, 10)
	require.EqualValues(t, 11, p.offset(codec.RequestSearchOffsetByTimestamp, "topic", "T", "queueId", "0", "timestamp", from))
	p.ask(request(codec.RequestQueryMessage, "topic", "T", "key", "k", "maxNum", "1", "beginTimestamp", from, "endTimestamp", to), nil)
	old := p.await("T", 0, 0)
	p.deleteTopic("T")
	require.True(t, p.b.meta.Deletions.Covers(&old))
}
