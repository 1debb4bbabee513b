package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/broker"
	"rmq/client"
	lab "rmq/internal/lab/cluster"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/test/goclient"
	"rmq/test/local"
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
	dir := t.TempDir()
	first, err := lab.FreePorts(t.Context(), 4) // three members, and the external port
	require.NoError(t, err)
	ns, err := local.Namesrv(dir, map[string]string{"externalListenPort": strconv.Itoa(first + 3)}, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, local.Stop(ns.Shutdown)) })
	far := &outside{forwards: map[string]string{"127.0.0.2:9876": fmt.Sprintf("127.0.0.1:%d", first+3)}}

	var nodes []*node
	for i := range 3 {
		port, err := local.Port()
		require.NoError(t, err)
		id := "n" + strconv.Itoa(i)
		external := fmt.Sprintf("127.0.0.2:%d", 20911+i)
		b, err := local.Broker(filepath.Join(dir, id), port, map[string]string{
			"brokerName": "broker-a", "namesrvAddr": ns.Addr().String(), "externalAddress": external, "directClientsFrom": "local",
			"enableDLegerCommitLog": "true", "dLegerGroup": "broker-a", "dLegerSelfId": id,
			"dLegerPeers":             fmt.Sprintf("n0-127.0.0.1:%d;n1-127.0.0.1:%d;n2-127.0.0.1:%d", first, first+1, first+2),
			"writeForwardingEnable":   strconv.FormatBool(forwarding),
			"mappedFileSizeCommitLog": "16M", "maxHashSlotNum": "1000", "maxIndexNum": "4000",
		}, broker.Options{})
		require.NoError(t, err)
		n := &node{Broker: b, port: port}
		t.Cleanup(func() { n.stop(t) })
		nodes = append(nodes, n)
		far.forwards[external] = n.addr()
	}

	c := &goclient.Cluster{T: t, NameServer: ns.Addr().String(), Patience: patience}
	inside := c.Client().Admin()
	leader := func() (at int) {
		c.Eventually("a leader", func() bool {
			route, err := inside.Route(t.Context(), "TBW102")
			for i, n := range nodes {
				if err == nil && n.Leads() && len(route.BrokerDatas[0].BrokerAddrs) == 3 && route.BrokerDatas[0].BrokerAddrs[0] == n.addr() {
					at = i
					return true
				}
			}
			return false
		})
		return at
	}
	require.NoError(t, inside.CreateTopic(t.Context(), nodes[leader()].addr(), protocol.NewTopicConfig("T", 1), ""))
	c.Brokers = []string{nodes[0].addr()} // one broker name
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
			_ = inside.TransferLeader(t.Context(), nodes[at].addr(), "n"+strconv.Itoa(next)) // it may have to catch up first
			return nodes[next].Leads() && nodes[at].LeaderAddr() == nodes[next].addr()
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
