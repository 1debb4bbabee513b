//go:build interop

package wire

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/front/diagnose"
	"rmq/internal/lab/labtest"
)

// orders is how many orders the producer of TestProducersGoOn has whose messages must stay in order.
const orders = 16

// TestProducersGoOn proves that unmodified producers with the settings of every client go on when the leader of a group is
// killed or stopped in order, though they ask for the route every 30 seconds only. A send may fail where more than one leader is
// lost in that time. Messages that a producer sends to one queue by a key lie in one queue, in order, whichever way they took.
func TestProducersGoOn(t *testing.T) {
	g := newLedgerGroup(t, rmq)
	lead := g.nodes[g.leader(t)]
	makeTopic(t, g.c, lead, "GoOn", 4, "GoOnReaders")
	makeTopic(t, g.c, lead, "Orders", 4, "OrderReaders")
	writers := map[line]*flow{}
	for _, l := range []line{client49, client54} {
		writers[l] = startFlow(t, l, "flow.Write", g.ns, "GoOn", string(l), "1000000", "5", "200")
	}
	ordered := startFlow(t, client54, "flow.Write", g.ns, "Orders", "order", "1000000", "5", "200", strconv.Itoa(orders))
	// past waits until producers have gone on for a while since a moment.
	past := func(since time.Time) {
		t.Helper()
		for l, w := range writers {
			labtest.Eventually(t, 3*time.Minute, string(l)+" goes on", func() bool { return w.since("ACK", since) > 200 })
		}
	}
	past(time.Now())
	began := time.Now()
	for i := range 6 {
		n, at, how := g.leader(t), time.Now(), "killed"
		if i%2 == 0 {
			g.nodes[n].kill()
		} else {
			g.nodes[n].stop(t)
			how = "stopped"
		}
		past(at)
		until := time.Now()
		g.start(t, n)
		back := time.Now() // a send to a chosen queue is made once: what went to the dead node waits for it, or for the next route
		labtest.Eventually(t, 3*time.Minute, "the producer of orders goes on", func() bool { return ordered.since("ACK", back) > 4*orders })
		labtest.Eventually(t, 3*time.Minute, "it is in sync again", func() bool {
			info, err := diagnose.HAStatus(t.Context(), g.c.Admin(), g.nodes[g.leader(t)].addr())
			return err == nil && info.InSyncSlaveNums == 2
		})
		for l, w := range writers {
			silence := w.silence("ACK", at, until)
			t.Logf("n%d %s: no ack for %v with %s", n, how, silence, l)
			require.Less(t, silence, 15*time.Second, "half of what they wait for a route")
		}
	}
	for l, w := range writers {
		acked, failed := w.end(t)
		w.each("ERR", func(s said) bool { t.Log(l, strings.Join(s.fields, " ")); return true })
		t.Logf("%s: %d acked, %d failed; the longest wait of one that was acked was %v", l, len(acked), failed, w.longest())
		require.Less(t, w.since("ERR", began), 6, "sends of %s", l)
	}
	sent, failed := ordered.end(t)
	t.Logf("%d acked in order, %d attempts failed", len(sent), failed)

	type place struct{ queue, offset int }
	first := map[int]place{} // by number
	reader := startReader(t, client54, g.ns, "Orders", "OrderReaders")
	labtest.Eventually(t, 3*time.Minute, "all orders are read", func() bool { return len(reader.keys()) >= len(sent) })
	reader.each("GOT", func(s said) bool {
		n, err := strconv.Atoi(strings.TrimPrefix(s.fields[4], "order-"))
		require.NoError(t, err)
		queue, _ := strconv.Atoi(s.fields[2])
		offset, _ := strconv.Atoi(s.fields[3])
		if at, ok := first[n]; !ok || offset < at.offset {
			first[n] = place{queue, offset}
		}
		return true
	})
	for n := orders; n < len(first); n++ {
		before, at := first[n-orders], first[n]
		require.Equal(t, before.queue, at.queue, "messages %d and %d of one order", n-orders, n)
		require.Less(t, before.offset, at.offset, "messages %d and %d of one order", n-orders, n)
	}
}

// since is how many lines of a word came after a moment.
func (f *flow) since(word string, from time.Time) (n int) {
	f.each(word, func(s said) bool {
		if s.at.After(from) {
			n++
		}
		return true
	})
	return n
}
