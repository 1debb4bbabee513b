package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/remoting/protocol"
)

// Proves that power cuts at any moment between two answers, under synchronous flush, neither lose a message nor bring back one that was
// acknowledged or that a client still has.
func TestPopOutlivesPowerCuts(t *testing.T) {
	const seed = 11
	rnd := rand.New(rand.NewPCG(seed, seed))
	disk := vfstest.NewHeap()
	start := func() (*Broker, *peer) {
		b := startBroker(t, Options{FS: disk, Settings: settings(t, "/store", "flushDiskType=SYNC_FLUSH")})
		return b, connect(t, b)
	}
	b, p := start()
	hands := map[string]popped{} // what the client has, by body
	acked := map[string]bool{}
	sent := 0
	take := func(got []popped) {
		for _, m := range got {
			require.False(t, acked[m.body], "%s was acknowledged", m.body)
			require.NotContains(t, hands, m.body, "the client has it")
			hands[m.body] = m
		}
	}
	for step := range 150 {
		var some popped
		if len(hands) > 0 {
			all := slices.Sorted(func(yield func(string) bool) {
				for body := range hands {
					if !yield(body) {
						return
					}
				}
			})
			some = hands[all[rnd.IntN(len(all))]]
		}
		switch do := rnd.IntN(10); {
		case do < 3:
			p.send("t", rnd.IntN(3), fmt.Sprint(sent))
			sent++
			p.dispatched()
		case do < 5:
			take(p.pop(popRequest("g", "t", time.Hour, 0, fmt.Sprint("maxMsgNums=", 1+rnd.IntN(4)))))
		case do < 8 && some.body != "":
			require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", some))
			delete(hands, some.body)
			acked[some.body] = true
		case do == 8 && some.body != "":
			require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", some, 0))
			delete(hands, some.body)
		}
		if step%30 == 29 {
			image := disk.CrashImage(rnd.Uint64())
			require.NoError(t, stopBroker(b))
			disk = image
			b, p = start()
		}
	}
	for _, m := range hands {
		require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", m, 0))
	}
	clear(hands)
	for len(acked)+len(hands) < sent {
		got := p.pop(popRequest("g", "t", time.Hour, eventually))
		require.NotEmpty(t, got, "%d of %d messages are lost", sent-len(acked)-len(hands), sent)
		take(got)
	}
	require.Greater(t, len(acked), 20)
}
