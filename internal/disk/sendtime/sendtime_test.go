package sendtime

import (
	"math"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// scripted is a recorder whose clock the test sets.
type scripted struct {
	*Recorder
	time  int64
	reads int
}

func script() *scripted {
	s := &scripted{Recorder: New()}
	s.now = func() int64 {
		s.reads++
		return s.time
	}
	return s
}

func (s *scripted) at(time int64) *scripted {
	s.time = time
	return s
}

func (s *scripted) parts(t *testing.T, pos, began, placed, answered int64) Parts {
	t.Helper()
	var timing Timing
	require.True(t, s.Complete(&timing, Send{pos, 1, began, placed, answered}))
	require.Equal(t, answered-began, timing.Parts.Total(), "the parts add up")
	return timing.Parts
}

// Proves that each step lands in its part, and that the wait for the previous batch counts as that batch's steps.
func TestParts(t *testing.T) {
	s := script()
	s.at(3).Taken(0, 100)
	s.at(7).Written()
	s.at(9).Written()
	s.at(15).Synced(100)
	s.at(31).Release(100, 100, true)
	require.Equal(t, Parts{Append: 1, Queue: 2, Write: 4, Sync: 8, Replica: 16, Response: 32}, s.parts(t, 0, 0, 1, 63))
	require.Equal(t, Parts{Append: 2, Write: 4, Sync: 8, Replica: 16, Queue: 32, Response: 1}, s.parts(t, 50, 1, Pending, 64))

	s.at(70).Taken(100, 200)
	s.at(71).Written()
	s.at(80).Release(200, 200, false)
	require.Equal(t, Parts{Append: 1, Queue: 39, Write: 1, Sync: 5, Replica: 16, Response: 10}, s.parts(t, 100, 9, 10, 81))
	require.False(t, s.Complete(new(Timing), Send{99, 1, 0, 0, 90}))
	require.False(t, s.Complete(new(Timing), Send{200, 1, 0, 0, 90}))

	count, sum, buckets := new(s.Histograms()[Sync]).Seconds()
	require.EqualValues(t, 3, count)
	require.InDelta(t, 21e-9, sum, 1e-12)
	require.EqualValues(t, 3, buckets[1])
}

// Proves that the bytes of a flood count as queue, but neither a send's own bytes nor a stalled write.
func TestLargeWrite(t *testing.T) {
	const bytes = 8 << 20
	for _, c := range []struct {
		size, took int64
		want       Part
	}{{100, 8e6, Queue}, {bytes, 8e6, Write}, {100, 1e9, Write}} {
		s := script()
		s.Taken(0, bytes)
		s.at(c.took).Written()
		s.Release(bytes, bytes, false)
		var timing Timing
		require.True(t, s.Complete(&timing, Send{Size: c.size, Answered: c.took}))
		require.Equal(t, c.took, timing.Parts.Total())
		require.Greater(t, timing.Parts[c.want], c.took*9/10)
	}
}

// Proves that any number of batches can wait for a replica, and that the responses of one are not the replica's time of the next.
func TestManyBatchesWait(t *testing.T) {
	const n = 10_000
	s := script()
	for i := range int64(n) {
		s.at(i).Taken(i, i+1)
		s.Written()
	}
	for i := range int64(n) {
		s.at(n+i).Release(i+1, n, true)
		require.Equal(t, Parts{Replica: n - i, Queue: max(0, i-1), Response: min(i, 1)}, s.parts(t, i, i, i, n+i))
		s.Taken(n+i, n+i+1)
		s.Written()
	}
}

// Proves that batches which were abandoned or truncated lend their times to no other.
func TestFailedBatches(t *testing.T) {
	s := script()
	for pos := int64(0); pos < 300; pos += 100 {
		s.Taken(pos, pos+100)
		s.Written()
		s.Synced(pos + 100)
	}
	s.at(50).Taken(100, 150)
	s.at(51).Written()
	s.at(53).Synced(150)
	s.at(57).Release(150, 150, true)
	require.Equal(t, Parts{Write: 1, Sync: 2, Replica: 4}, s.parts(t, 100, 50, 50, 57))
}

// Proves that a batch costs two to four clock reads and no allocation, whatever the number of its sends.
func TestCostOfABatch(t *testing.T) {
	for _, mode := range []struct {
		syncs, replicated bool
		reads             int
	}{{false, false, 2}, {true, false, 3}, {false, true, 3}, {true, true, 4}} {
		s := script()
		var pos int64
		var timing Timing
		buf := make([]byte, 0, 100)
		const batches = 2000
		// The count is that of the whole process: the mean of several runs drops an allocation by the runtime.
		require.Zero(t, testing.AllocsPerRun(20, func() {
			s.reads = 0
			for range batches {
				s.at(pos*1e6).Taken(pos, pos+10)
				s.Written()
				if mode.syncs {
					s.Synced(pos + 10)
				}
				s.Release(pos+10, pos+10, mode.replicated)
				for range 10 {
					s.Complete(&timing, Send{pos, 1, 0, 0, s.time})
					timing.Append(buf)
					pos++
				}
			}
		}))
		require.Equal(t, mode.reads*batches, s.reads)
	}
}

// Proves that a reader gets each event once, the newest if it comes late, and that any cursor is safe.
func TestReport(t *testing.T) {
	s := script()
	var cursor Cursor
	read := func() map[string][]Event {
		report := s.Report(cursor)
		cursor = report.Next
		kinds := map[string][]Event{}
		for _, e := range report.Events {
			kinds[e.Kind] = append(kinds[e.Kind], e)
		}
		return kinds
	}
	read()
	s.Event(EventFlush, "", time.Millisecond)
	s.at(7).Event(EventFlush, "", time.Second)
	s.at(2).Taken(0, 3)
	s.Written()
	s.at(1e9).Synced(3)
	s.Release(3, 3, false)
	for _, began := range []int64{1, 0, 2} {
		s.parts(t, 0, began, began, 1e9)
	}
	runtime.GC()
	got := read()
	require.Equal(t, []Event{{Kind: EventFlush, End: 7, Took: 1e9}}, got[EventFlush])
	require.Equal(t, []Event{{Kind: EventSlowSend, Detail: "sync", End: 1e9, Took: 1e9}}, got[EventSlowSend])
	require.NotEmpty(t, got[EventGC])
	require.Empty(t, read()[EventFlush])

	for i := range int64(ringEvents + 5) {
		s.at(i).Event(EventRoll, "", 0)
	}
	cursor = Cursor{math.MinInt64, math.MaxInt64, math.MinInt64}
	rolls := read()[EventRoll]
	require.Len(t, rolls, ringEvents)
	require.EqualValues(t, 5, rolls[0].End)
}

// Proves that neither the offset of two clocks nor their drift counts as a wait.
func TestWay(t *testing.T) {
	for _, drift := range []int64{-50_000, 0, 50_000} {
		var w Way
		left, arrived := int64(9e12), int64(0)
		for range 3600 {
			left += 1e9
			arrived += 1e9 + drift
			require.Zero(t, w.Waited(left, arrived))
		}
		require.InDelta(t, 5e6, w.Waited(left, arrived+5e6), 1e3)
	}
}

// Proves that whatever parses survives its encoding, and that a truncated timing does not parse.
func FuzzTiming(f *testing.F) {
	f.Add((&Timing{Began: -5, Parts: Parts{1, 2e3, 3e6, 4e9, 5e12, 6}}).Append(nil))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		var first, second Timing
		if !first.Parse(b) {
			return
		}
		require.GreaterOrEqual(t, first.Parts.Total(), int64(0))
		b = first.Append(nil)
		require.True(t, second.Parse(b))
		require.Equal(t, first, second)
		require.False(t, second.Parse(b[:len(b)-1]))
	})
}

// BenchmarkSend is the cost for each send, in batches of 64.
func BenchmarkSend(b *testing.B) {
	r := New()
	var timing Timing
	var now int64
	b.ReportAllocs()
	for pos := int64(0); b.Loop(); pos++ {
		if pos%64 == 0 {
			now = Now()
			r.Taken(pos, pos+64)
			r.Written()
			r.Release(pos+64, pos+64, false)
		}
		r.Complete(&timing, Send{pos, 1, now, now, now})
	}
}

// Proves that the median and the slowest percent each get the parts of their own sends, also after a merge.
func TestSpectrum(t *testing.T) {
	s, other := NewSpectrum(), NewSpectrum()
	require.Zero(t, s.Median())
	require.Zero(t, s.SlowestPercent())
	for range 499 {
		s.Add(100, &Parts{Append: 90})
	}
	s.Add(1000, &Parts{Write: 900})
	for range 495 {
		other.Add(1100, &Parts{Queue: 1000})
	}
	for range 5 {
		other.Add(1e15, &Parts{Sync: 8e14})
	}
	s.Merge(other)
	require.Equal(t, Band{1, 1000, Parts{Write: 900}}, s.Median())
	require.Equal(t, Band{1, 5e14 + 550, Parts{Queue: 500, Sync: 4e14}}, s.SlowestPercent())
}
