package timer

import (
	"context"
	"log/slog"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/disk/format"
	_ "rmq/internal/lab/labtest" // the disk may be nearly full
	"rmq/message"
)

// BenchmarkDeliver is a message on its way from the timer topic to its own, when all are due at once.
func BenchmarkDeliver(b *testing.B) {
	now := time.Now()
	store, err := engine.Open(b.Context(), engine.Options{Dir: b.TempDir(), Flush: engine.AsyncFlush, SegmentBytes: 256 << 20})
	require.NoError(b, err)
	defer func() { require.NoError(b, store.Close()) }()
	m := message.Message{Topic: message.TopicTimer, BornHost: host, StoreHost: host, Body: make([]byte, 100)}
	for _, p := range [][2]string{
		{message.PropTimerOut, strconv.FormatInt(message.TimerOut(now.UnixMilli()), 10)}, {message.PropRealTopic, "T"}, {message.PropRealQueue, "0"},
	} {
		m.Properties = message.AppendProperty(m.Properties, p[0], p[1])
	}
	rec, err := message.AppendRecord(nil, &m)
	require.NoError(b, err)
	for range b.N {
		_, err := store.Append(context.Background(), rec)
		require.NoError(b, err)
	}
	require.NoError(b, store.WaitDispatchedPos(context.Background(), store.Max()))
	s := New(Options{
		Store: store, Read: store.Read, Clock: func() time.Time { return now.Add(time.Second) }, StoreHost: host, Logger: slog.New(slog.DiscardHandler),
		Save: func([]byte) error { return nil }, Safe: store.Max, Stored: func(error) bool { return false }, Refused: func(error) bool { return false },
		Skipped: func(int64, error) { b.Error("skipped") }, Rewrite: func() time.Duration { return time.Hour },
	})
	b.ResetTimer()
	for {
		next, err := s.Step(context.Background())
		require.NoError(b, err)
		if next > 0 {
			break
		}
	}
	require.EqualValues(b, b.N, s.Progress().Totals["T"].Out)
}

// manyWait is a store in whose timer topic n messages wait.
type manyWait struct {
	Store
	n, from int64
}

func (m *manyWait) QueueRange(string, int32) (low, high int64, ok bool) { return 0, m.n, true }
func (m *manyWait) Max() int64                                          { return 1 }
func (m *manyWait) Min() int64                                          { return 0 }
func (m *manyWait) Scan(context.Context, int64, func(int64, *message.Record) bool) (int64, error) {
	return 0, nil
}

func (m *manyWait) Entries(_ string, _ int32, from int64, limit int) ([]format.CQEntry, error) {
	out := make([]format.CQEntry, min(int64(limit), m.n-from))
	for i := range out {
		at := from + int64(i)
		out[i] = format.CQEntry{Offset: at * 100, Size: 100, TagsHash: m.from + at*7919%(3*24*3600*1000)}
	}
	return out, nil
}

// BenchmarkBegin is the start of delivery with ten million waiting messages; heap-MB is what they take.
func BenchmarkBegin(b *testing.B) {
	now := time.Now()
	m := &manyWait{n: 10_000_000, from: now.UnixMilli() + 1000}
	for range b.N {
		s := New(Options{Store: m, Clock: func() time.Time { return now }, Logger: slog.New(slog.DiscardHandler)})
		s.state = State{Read: m.n, Log: 1}
		require.NoError(b, s.begin(b.Context()))
		runtime.GC()
		var mem runtime.MemStats
		runtime.ReadMemStats(&mem)
		b.ReportMetric(float64(mem.HeapAlloc)/1e6, "heap-MB")
		require.LessOrEqual(b, len(s.index.near), defaultMemory)
	}
}
