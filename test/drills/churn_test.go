//go:build drills

package drills

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
)

// storeCaches is what the store keeps of what was written last, and of what is not checkpointed yet.
const storeCaches = 96 << 20

// Proves that the broker loses nothing, mixes nothing up and keeps nothing when connections die under
// load: 5 % of 40 of them, at random, every tenth of a second; raw producers and a push consumer alike.
func TestRobustClientsKilled(t *testing.T) {
	t.Parallel()
	seed := labtest.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 1))
	// Clients are told of hostC, where connections are cut.
	c := newCluster(t, 1, []string{"conf/single/broker.conf"})
	b := c.brokers[0]
	b.Args = append(b.Args, "--brokerIP1="+hostC)
	c.namesrvs[0].start(t)
	b.start(t)
	cutAt := at(hostC, c.ports.broker)
	cut, err := cluster.NewLink(t.Context(), cutAt, b.addr())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cut.Close()) })
	cuts := 0
	cl := c.connect(t)
	labtest.Eventually(t, time.Minute, "the broker is listed", func() bool { return len(listed(t, cl)) == 1 })
	createTopic(t, cl, b, "Churn", 8)
	createTopic(t, cl, b, "App", 4)
	before := b.usage(t)

	l := newLoad(t, loadOptions{topic: "Churn", addr: cutAt, queues: 8, workers: 40, window: 4, bodyBytes: 200, retry: true})
	app := c.connect(t)
	tr := newTraffic(t, app, "App")
	tr.consume(t)
	tr.produce(t)
	for range (rounds(t) + 2) / 3 {
		l.start(t)
		for range 20 {
			time.Sleep(100 * time.Millisecond) // how often connections die
			cuts += cut.Break(0.05, rnd)
		}
		l.awaitAcks(t, 20)
		l.end(t)
		readBack(t, l, b)
	}
	tr.awaitAcked(t, "", 50)
	tr.finish(t)
	t.Logf("%d connections cut; sends of an application that failed with all attempts: %d", cuts, len(tr.failures))
	require.Positive(t, cuts)
	closeClient(t, app)
	require.NoError(t, l.client.Close())
	b.awaitUsage(t, before, storeCaches)
}
