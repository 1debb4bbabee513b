//go:build interop

package wire

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/test/internal/goclient"
)

// Proves that a Java consumer and one of ours in one group agree on who has which queue: each has its own, nothing is
// consumed twice, and the one that stays takes over when the other leaves.
func TestMixedGroup(t *testing.T) {
	beside(t)
	for _, l := range []line{client49, client54} {
		t.Run(string(l), func(t *testing.T) { mixedGroup(t, l) })
	}
}

func mixedGroup(t *testing.T, l line) {
	ns := ourNamesrv(t)
	c := goclient.Cluster{T: t, NameServer: ns.addr, Brokers: []string{ourBroker(t, ns.addr, t.TempDir()).addr}, Patience: 3 * time.Minute}
	c.AwaitRoute("TBW102")
	c.Topic("Mixed", 5)
	java := startFlow(t, l, "mixed.Main", ns.addr, "mixed", "Mixed")
	javas := func() (bodies []string) {
		java.each("GOT", func(s said) bool { bodies = append(bodies, s.fields[2]); return true })
		return bodies
	}
	// Ours comes second, so that the other one has queues to keep when the first messages arrive.
	c.Eventually("the Java consumer has started", func() (started bool) {
		java.each("STARTED", func(said) bool { started = true; return false })
		return started
	})

	ours := &goclient.Inbox{}
	p := c.Consumer("Mixed", ours.Handle, func(o *client.PushConsumerOptions) { o.Group = "mixed" })
	mine := func() (out []client.MessageQueue) {
		return slices.DeleteFunc(p.Assigned(), func(q client.MessageQueue) bool { return q.Topic != "Mixed" })
	}
	producer := c.Producer()
	sent := 0
	send := func(n int) []string {
		sent += n
		return goclient.Produce(t, producer, "Mixed", sent-n, sent)
	}
	all := func() []string { return slices.Sorted(slices.Values(append(ours.Bodies(), javas()...))) }
	c.Eventually("a share of two or three queues", func() bool { n := len(mine()); return n == 2 || n == 3 })
	// Java takes its share at its own pace: from a first round on that ended in both hands, nothing is consumed twice.
	want := send(20)
	c.Eventually("both have had messages", func() bool {
		return len(javas()) > 0 && slices.Equal(want, slices.Compact(all()))
	})
	before := len(all())
	settled := time.Now()
	want = append(want, send(100)...)
	c.Eventually("messages", func() bool { return slices.Equal(want, slices.Compact(all())) })
	require.Len(t, all(), before+100, "nothing twice")
	queues := map[string]bool{} // that Java got messages of since
	java.each("GOT", func(s said) bool {
		if s.at.After(settled) {
			queues[s.fields[1]] = true
		}
		return true
	})
	for _, q := range mine() {
		require.False(t, queues[fmt.Sprint(q.QueueID)], "%v is consumed by both", q)
	}
	require.Len(t, queues, 5-len(mine()))
	require.NoError(t, java.in.Close()) // it ends with its input
	require.NoError(t, java.AwaitEnd(time.Minute))
	c.Eventually("all queues", func() bool { return len(mine()) == 5 })
	want = append(want, send(20)...)
	c.Eventually("messages", func() bool { return slices.Equal(want, slices.Compact(all())) })
}
