package e2e

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/freeport"
	"rmq/internal/lab/sim"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication/modes"
	"rmq/test/internal/goclient"
)

// outside is a network on which only some addresses lead to a server. It implements [remoting.Dialer].
type outside struct {
	forwards map[string]string // not changed while clients run

	mu     sync.Mutex
	strays []string // other addresses that were dialled
}

func (o *outside) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if to := o.forwards[addr]; to != "" {
		return (&net.Dialer{}).DialContext(ctx, network, to)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.strays = append(o.strays, addr)
	return nil, fmt.Errorf("no route to %s", addr)
}

// Proves that the Go client on an external network follows a raft group's leader without polling its route, by the
// hints of forwarded and of rejected sends; that it finds a message by its offset id; and that it never dials an
// internal address.
func TestExternalClientFollowsLeader(t *testing.T) {
	for _, forwarding := range []bool{true, false} {
		t.Run(fmt.Sprint("forwarding=", forwarding), func(t *testing.T) {
			t.Parallel()
			followLeaderFromOutside(t, forwarding)
		})
	}
}

func followLeaderFromOutside(t *testing.T, forwarding bool) {
	port, err := freeport.Take(t.Context(), 1)
	require.NoError(t, err)
	far := &outside{forwards: map[string]string{"127.0.0.2:9876": fmt.Sprint("127.0.0.1:", port)}}
	conf := sim.Conf{"directClientsFrom": "local", "writeForwardingEnable": strconv.FormatBool(forwarding)}
	group := sim.For(t, sim.Spec{Repl: modes.Raft, Conf: conf, Dir: t.TempDir()})
	group.NameServer.Conf["externalListenPort"] = strconv.Itoa(port)
	nodes := group.Nodes
	for i, n := range nodes {
		external := fmt.Sprint("127.0.0.2:", 20911+i)
		n.Conf["externalAddress"] = external
		far.forwards[external] = n.Addr
	}
	require.NoError(t, group.Launch(t.Context()))

	c := &goclient.Cluster{T: t, NameServer: group.NameServer.Addr, Patience: patience}
	inside := c.Client().Admin()
	leader := func() int {
		require.NoError(t, group.AwaitInSync(t.Context()))
		c.Eventually("a route with all members", func() bool {
			route, err := inside.Route(t.Context(), "TBW102")
			return err == nil && len(route.BrokerDatas[0].BrokerAddrs) == len(nodes)
		})
		n, err := group.Leader(t.Context())
		require.NoError(t, err)
		return slices.Index(nodes, n)
	}
	require.NoError(t, inside.CreateTopic(t.Context(), nodes[leader()].Addr, protocol.NewTopicConfig("T", 1), ""))
	c.Brokers = []string{nodes[0].Addr} // one broker name
	c.AwaitRoute("T")

	// Without probes and polls, only a hint leads to the next leader.
	cl := c.Client(func(o *client.Options) {
		o.NameServers = "127.0.0.2:9876"
		o.Dialer = far
		o.RouteInterval = time.Hour
		o.LeaderProbe = -1
	})
	p, err := cl.NewProducer(client.ProducerOptions{Group: "outside", Timeout: patience})
	require.NoError(t, err)
	var sent *client.SendResult
	for range 3 {
		// The second send follows the hint of the first.
		for range 2 {
			sent, err = p.Send(t.Context(), &client.Message{Topic: "T", Body: []byte("x")})
			require.NoError(t, err)
		}
		at := leader()
		next := (at + 1) % 3
		c.Eventually("the lead is handed over", func() bool {
			_ = inside.TransferLeader(t.Context(), nodes[at].Addr, nodes[next].ID) // it may have to catch up first
			return nodes[next].Leads() && nodes[at].Broker().LeaderAddr() == nodes[next].Addr
		})
	}

	leader()
	m, err := cl.Admin().MessageByOffsetID(t.Context(), sent.OffsetID)
	require.NoError(t, err)
	require.Equal(t, sent.ID, m.ID())
	require.True(t, strings.HasPrefix(m.StoreHost.String(), "127.0.0.1:"), "records keep the internal address")
	_, err = cl.Admin().MessageByOffsetID(t.Context(), message.ID{Host: m.StoreHost, Pos: 1 << 40}.String())
	require.ErrorIs(t, err, client.ErrNotFound)

	far.mu.Lock()
	defer far.mu.Unlock()
	require.Empty(t, far.strays)
}
