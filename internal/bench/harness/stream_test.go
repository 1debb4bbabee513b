package harness

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/nextack"
	"rmq/internal/measure/stream"
)

// respondAt is a client whose function decides when and how each message gets its response.
type respondAt func(seq int64) (time.Duration, error)

func (f respondAt) Send(_ string, _ int32, body []byte, done func(error)) {
	seq, _ := ledger.ParsePayload(body, 7) // 0 after an error, which the books would show
	after, err := f(seq)
	time.AfterFunc(after, func() { done(err) })
}

// Proves that a stream keeps its schedule through a stall that fills its window, and that its books and times have every message.
func TestStreamAcrossAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fault, stall, ms = 10 * time.Second, 400 * time.Millisecond, int64(time.Millisecond)
		unknown := errors.New("no response")
		s := &stream.Stream{
			RunID: 7, First: 100, Index: 1, Streams: 3, Start: time.Now(), PerS: 1000, Window: 50, Grace: time.Second,
			Topics: []string{"T"}, Queues: 2, SizeBytes: 64, Unknown: func(err error) bool { return errors.Is(err, unknown) },
		}
		s.Client = respondAt(func(seq int64) (time.Duration, error) {
			switch since := time.Since(s.Start) - fault; {
			case seq == s.Seq(9000):
				return 0, errors.New("rejected")
			case seq == s.Seq(10_000):
				return stall, unknown
			case since >= 0 && since < stall:
				return stall - since, nil
			}
			return 100 * time.Microsecond, nil
		})

		at := s.Start.Add(fault)
		time.AfterFunc(fault, func() { s.Forget(at) })
		time.AfterFunc(fault+stall/2, func() {
			require.Equal(t, at, s.Progress().Oldest)
			require.Equal(t, nextack.Send{Due: 99 * ms, Sent: nextack.Never, Done: nextack.Never}, s.Around(at, stall)[2099])
		})
		ctx, cancel := context.WithTimeout(t.Context(), fault+time.Second-time.Microsecond)
		defer cancel()
		books, err := generate(ctx, s, time.Sleep)
		require.NoError(t, err)

		require.Equal(t, s.Seq(11_000), books.Sent)
		for n := range int64(11_000) {
			require.Equal(t, n != 9000 && n != 10_000, books.Acked.Has(s.Seq(n)), n)
		}
		require.Equal(t, unknown, s.Progress().Failure)

		sends := s.Around(at, time.Second)
		require.Len(t, sends, 3000)
		require.Equal(t, nextack.Send{Due: -2000 * ms, Sent: -2000 * ms, Done: -2000*ms + ms/10}, sends[0])
		require.Equal(t, nextack.Send{Due: -1000 * ms, Sent: -1000 * ms, Done: -1000 * ms, Failed: true}, sends[1000])
		require.Equal(t, nextack.Send{Done: int64(stall), Failed: true, Unknown: true}, sends[2000])
		require.Equal(t, 50*ms, sends[2050].Due)
		require.GreaterOrEqual(t, sends[2050].Sent, int64(stall), "the window was full")
		require.EqualValues(t, stall, nextack.After(sends, int64(time.Second), 5*ms))
	})
}

// Proves that a closed stream keeps its window in flight, and sends nothing while it is held.
func TestClosedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stream.Stream{RunID: 7, Streams: 1, Start: time.Now(), Window: 4, Grace: time.Second, Topics: []string{"T"}, Queues: 1, SizeBytes: 64}
		s.Client = respondAt(func(int64) (time.Duration, error) { return 10 * time.Millisecond, nil })
		s.Hold = func() bool { return time.Since(s.Start) >= 95*time.Millisecond }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		books, err := generate(ctx, s, time.Sleep)
		require.NoError(t, err)
		require.EqualValues(t, 40, books.Sent)
		require.EqualValues(t, 40, s.Progress().Acks)
	})
}
