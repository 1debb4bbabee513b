package broker

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

// Proves that a broker tells what came in, went out and waits, a value a minute, for itself, a topic and a group.
func TestHistory(t *testing.T) {
	var later atomic.Int64
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir()), Clock: func() time.Time { return time.Now().Add(time.Duration(later.Load())) }}))
	p.ask(topicRequest("T", "readQueueNums", "1", "writeQueueNums", "1"), nil)
	ask := func(fields ...string) (h codec.History) {
		p.ask(request(codec.RequestGetHistory, fields...), &h)
		return h
	}
	require.Empty(t, ask().In, "nothing is known before the first minute")

	p.beat("c", "G", "T")
	for range 6 {
		p.send("T", 0, "x")
	}
	p.dispatched()
	p.pull("G", "T", 0, 0, "*", 0)
	p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0", "commitOffset", "2"), nil)
	later.Add(int64(time.Minute / 2))
	p.b.monitor.SampleHistory()
	p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0", "commitOffset", "6"), nil)
	later.Add(int64(time.Minute))
	p.b.monitor.SampleHistory()

	require.Equal(t, []float64{4, 0}, ask("group", "G").Lag)
	for _, rates := range [][]float64{ask().In, ask().Out, ask("topic", "T").In, ask("group", "G").Out} {
		require.Len(t, rates, 2)
		require.InDelta(t, 0.2, rates[0], 0.05, "6 messages in half a minute")
	}
	require.Equal(t, []float64{0, 0}, ask("topic", "None").In)
	require.EqualValues(t, 60_000, ask().StepMillis)
}
