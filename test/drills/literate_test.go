//go:build drills

package drills

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/message"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/results"
)

// The load of TestMeasureRateOfLite, as in docs/PERFORMANCE.md.
const (
	floodConns  = 4
	floodWindow = 64
	floodBody   = 1024
)

// flooded is a broker whose lite topics get messages at full speed, and the results of its turns.
type flooded struct {
	*sessions
	topics int
	conns  []*remoting.Conn

	messages int
	seconds  float64
	cpu      float64   // seconds of the broker
	rates    []float64 // of each turn
	p99s     []float64
}

// startFlooded starts a broker, and sends n messages to its lite topics in turn.
func startFlooded(t *testing.T, topics, n int) *flooded {
	f := &flooded{sessions: startSessions(t), topics: topics}
	f.send(n, func(i int) int { return firstSession + i%topics })
	f.await(topics)
	for range floodConns {
		conn, err := f.wire.Dial(t.Context(), f.b.addr())
		require.NoError(t, err)
		f.conns = append(f.conns, conn)
	}
	return f
}

// firstSession gives the names of up to nine million sessions one length.
const firstSession = 1_000_000

// turn sends for a time. It ends when the index has all messages, so that no work of it falls into the other's turn.
func (f *flooded) turn(length time.Duration, seed uint64) {
	cpu := f.b.cpu(f.t)
	began := time.Now()
	var all sync.WaitGroup
	waits := make([][]time.Duration, floodConns*floodWindow)
	for i := range waits {
		all.Add(1)
		rnd := rand.New(rand.NewPCG(seed, uint64(i)))
		f.keepSending(f.conns[i%floodConns], rnd, began.Add(length), &waits[i], all.Done)
	}
	all.Wait()
	f.await(f.topics)
	took := time.Since(began).Seconds()

	sorted := slices.Concat(waits...)
	slices.Sort(sorted)
	f.messages += len(sorted)
	f.seconds += took
	f.cpu += f.b.cpu(f.t) - cpu
	f.rates = append(f.rates, float64(len(sorted))/took)
	f.p99s = append(f.p99s, sorted[len(sorted)*99/100].Seconds())
}

// keepSending keeps one message in flight until end, each to a lite topic drawn at random, and notes how long each took.
func (f *flooded) keepSending(conn *remoting.Conn, rnd *rand.Rand, end time.Time, waits *[]time.Duration, done func()) {
	body := make([]byte, floodBody)
	call := &remoting.Call{Request: &protocol.Command{}}
	var props []byte
	var sent time.Time
	send := func() {
		name := session(firstSession + rnd.IntN(f.topics))
		props = message.AppendProperty(props[:0], message.PropLiteTopic, name)
		req := call.Request
		req.Reset()
		req.Code = int32(protocol.RequestSendMessageV2)
		req.Add("a", "Measure")
		req.Add("b", liteParent)
		req.Add("c", "TBW102")
		for _, number := range []string{"d", "e", "f", "g", "h"} {
			req.Add(number, "0")
		}
		req.AddBytes("i", props)
		req.Body = body
		sent = time.Now()
		if err := conn.Start(call); err != nil {
			f.t.Error(err)
			done()
		}
	}
	call.Done = func(call *remoting.Call) {
		now := time.Now()
		*waits = append(*waits, now.Sub(sent))
		switch {
		case call.Err != nil || call.Response.Err() != nil:
			f.t.Error(call.Err, call.Response)
			done()
		case now.After(end):
			done()
		default:
			send()
		}
	}
	send()
}

// TestMeasureRateOfLite prints the rate of a broker with RMQ_COUNT lite topics against that of a broker with one.
// Both run all the time, have got as many messages before, and take short turns in an order drawn by lot.
// A machine whose speed changes from minute to minute then treats both alike.
func TestMeasureRateOfLite(t *testing.T) {
	const (
		seed  = 1
		turns = 50
	)
	n := count(t, 20_000)
	one := startFlooded(t, 1, n)
	many := startFlooded(t, n, n)
	lots := rand.New(rand.NewPCG(seed, seed))
	for range turns {
		pair := []*flooded{one, many}
		if lots.IntN(2) == 0 {
			slices.Reverse(pair)
		}
		for _, f := range pair {
			f.turn(time.Second, lots.Uint64())
		}
		require.False(t, t.Failed())
	}

	for _, f := range []*flooded{one, many} {
		t.Logf("%d lite topics: %.0f messages a second, %.2f µs of the broker's CPU each, median p99 %.2f ms",
			f.topics, float64(f.messages)/f.seconds, f.cpu/float64(f.messages)*1e6, results.Median(f.p99s)*1e3)
	}
	times := func(a, b []float64) string {
		r := results.PairedRatio(a, b, results.DefaultBand)
		return fmt.Sprintf("%.2f times (%.2f to %.2f)", r.Value, r.Interval.Lo, r.Interval.Hi)
	}
	t.Logf("seed %d, %d turns: rate %s, p99 %s", seed, turns, times(one.rates, many.rates), times(one.p99s, many.p99s))
}
