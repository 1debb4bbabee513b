//go:build !race

package broker

import (
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/rpc"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
)

// Under the race detector pools drop things on purpose, so that there is nothing to be counted.

// A send costs the broker no allocation, from the bytes on the socket to the answer; nor does a batch.
func TestSendAllocatesNothing(t *testing.T) {
	labtest.NeedsTuned(t)
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "mappedFileSizeCommitLog=67108864"), Logger: slog.New(slog.DiscardHandler)})
	p := connect(t, b)
	p.send("T", 0, "x")
	cs := b.produce.Conns.Of(ownConn(t, b))
	b.mux.Routes.Find(int32(codec.RequestTimeSends)).Hot(cs.Conn, request(codec.RequestTimeSends)) // the longer path
	const id = "7F00000100002A9F0000000000001234"
	for _, c := range []struct {
		times int
		sent  *codec.Command
	}{
		{16, sendRequest("T", 0, strings.Repeat("x", 1024), "UNIQ_KEY", id, "WAIT", "true", "TAGS", "A")},
		{1, batchRequest(t, 20, 1024, nil, "UNIQ_KEY", id)}, // few bytes: the log allocates for each 1 MiB
		{1, batchRequest(t, 20, 1024, nil, "CLUSTER", "other")},
	} {
		frame := codec.AppendCommand(nil, c.sent)
		var req codec.Command
		sendAll := func() {
			for range c.times {
				if err := codec.ParseCommand(frame[4:], &req); err != nil {
					panic(err)
				}
				b.produce.ServeSend(cs, &req)
			}
			cs.SubmitGathered()
			for b.produce.Sending.Load() > 0 {
				runtime.Gosched()
			}
		}
		sendAll()
		labtest.Allocates(t, 0, 100, sendAll)
	}
}

// ownConn returns a state of the test's own for some connection, whose reader must not touch it.
func ownConn(tb testing.TB, b *Broker) (own *rpc.Conn) {
	tb.Helper()
	b.mux.EachConn(func(c *rpc.Conn) { own = b.mux.NewConn(c.Wire) })
	require.NotNil(tb, own)
	return own
}

// A pull of a used connection costs at most two allocations.
func TestPullAllocatesLittle(t *testing.T) {
	labtest.NeedsTuned(t)
	b := startBroker(t, Options{Settings: settings(t, t.TempDir()), Logger: slog.New(slog.DiscardHandler)})
	p := connect(t, b)
	for range 40 {
		p.send("T", 0, strings.Repeat("x", 100))
	}
	p.dispatched()
	cs := b.pull.Conns.Of(ownConn(t, b))
	frame := codec.AppendCommand(nil, pullRequest("G", "T", 0, 0, "*", 0))
	var req codec.Command
	var served atomic.Int64
	pullOnce := func() {
		if err := codec.ParseCommand(frame[4:], &req); err != nil {
			panic(err)
		}
		b.pull.ServePull(cs, &req)
		served.Add(1)
		for cs.Wire.Unsent() > 0 {
			runtime.Gosched()
		}
	}
	pullOnce()
	labtest.Allocates(t, 2, 100, pullOnce)
}
