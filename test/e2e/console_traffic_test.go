package e2e

import (
	"context"
	"fmt"
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/freeport"
	"rmq/internal/base/run"
	lab "rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
	"rmq/replication/modes"
	"rmq/test/internal/goclient"
)

// Proves in Chromium that the console of a real raft group shows its roles, its traffic and a consumer group at its quota.
// Its picture is docs/console.png. The charts get a value each minute, and RMQ_ROUNDS is the number of minutes.
func TestConsoleUnderTraffic(t *testing.T) {
	if os.Getenv("RMQ_PICTURES") == "" {
		t.Skip("set RMQ_PICTURES to a directory")
	}
	labtest.Needs(t, labtest.Tool(labtest.Chromium()))
	minutes := labtest.Rounds(t, 0)
	group := startRaftPrograms(t)
	leader, err := group.Leader(t.Context())
	require.NoError(t, err)
	c := goclient.Cluster{T: t, NameServer: group.NameServer, Patience: patience}

	admin := c.Client().Admin()
	for _, topic := range []string{"Orders", "Clicks"} {
		require.NoError(t, admin.CreateTopic(t.Context(), leader.Addr, protocol.NewTopicConfig(topic, 8), ""))
		c.Eventually("the route of "+topic, func() bool {
			_, err := admin.Route(t.Context(), topic)
			return err == nil
		})
	}
	limited := protocol.NewSubscriptionGroupConfig("Analytics")
	limited.Attributes = map[string]string{"+quota.receive.messages": "500"}
	require.NoError(t, admin.CreateGroup(t.Context(), leader.Addr, limited))
	for name, topic := range map[string]string{"Billing": "Orders", "Shipping": "Orders", "Search": "Clicks", "Analytics": "Clicks"} {
		accept := func(context.Context, []*client.MessageExt) error { return nil }
		c.Consumer(topic, accept, func(o *client.PushConsumerOptions) { o.Group = name })
	}
	produceInWaves(t, c.Producer(), "Orders", 300, 3*time.Minute)
	produceInWaves(t, c.Producer(), "Clicks", 900, 8*time.Minute)
	require.True(t, run.Sleep(t.Context(), time.Duration(minutes)*time.Minute, nil))

	b := startBrowser(t)
	// The picture is as high as the page, if the window is lower.
	b.do("Emulation.setDeviceMetricsOverride", map[string]any{"width": 1280, "height": 300, "deviceScaleFactor": 1, "mobile": false})
	url := "http://" + leader.HTTP
	b.open(url)
	b.awaitLoad() // the page comes again in the zone of the browser
	busy := regexp.MustCompile(`(?s)All is well.*leader raft\s+\S+\s+[1-9]\S*\s+[1-9].*Limited by a quota.*Analytics`)
	var text string
	c.Eventually("traffic on the first page", func() bool {
		b.open(url)
		text = b.text()
		return busy.MatchString(text)
	})
	require.Equal(t, 2, strings.Count(text, "follower raft"), text)
	b.picture("console")
	b.clean(url)
}

// startRaftPrograms starts the programs of a name server and a raft group, whose members serve HTTP and gRPC.
func startRaftPrograms(t *testing.T) *lab.Cluster {
	t.Helper()
	programs := lab.Programs{Dir: t.TempDir()}
	require.NoError(t, labtest.Programs(t.Context(), programs.Dir))
	c, err := lab.New(t.Context(), programs, t.TempDir(), lab.Spec{Flush: "async", Repl: modes.Raft, SegmentBytes: 64 << 20, Pages: true})
	require.NoError(t, err)
	t.Cleanup(func() {
		c.Kill()
		require.NoError(t, c.Stop())
	})
	grpc, err := freeport.Take(t.Context(), len(c.Nodes))
	require.NoError(t, err)
	for i, n := range c.Nodes {
		n.Args = append(n.Args, "--grpcServerPort="+strconv.Itoa(grpc+i))
	}
	require.NoError(t, c.Launch(t.Context()))
	return c
}

// produceInWaves sends messages until the test ends. Their rate swings by a third around perS, once in each period.
func produceInWaves(t *testing.T, p *client.Producer, topic string, perS float64, period time.Duration) {
	t.Helper()
	g := run.New(t.Context(), topic)
	t.Cleanup(func() { require.NoError(t, g.Wait()) })
	g.Go("produce", func(ctx context.Context) error {
		began := time.Now()
		last := began
		due := 0.0
		for range run.Ticks(ctx, 50*time.Millisecond) {
			now := time.Now()
			swing := math.Sin(2 * math.Pi * now.Sub(began).Seconds() / period.Seconds())
			due += perS * (1 + swing/3) * now.Sub(last).Seconds()
			last = now
			for ; due >= 1; due-- {
				m := &client.Message{Topic: topic, Body: make([]byte, 200)}
				if err := p.SendAsync(ctx, m, func(*client.SendResult, error) {}); err != nil && ctx.Err() == nil {
					return fmt.Errorf("send to %s: %w", topic, err)
				}
			}
		}
		return nil
	})
}
