package proxy

import (
	"fmt"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// Proves that the list of a broker's nodes outlasts a restart, and keeps no node that has moved or stays away.
func TestListOfNodes(t *testing.T) {
	var n nodes
	now := time.Now()
	for _, step := range []struct {
		later        time.Duration
		routed, want []string
	}{
		{0, []string{"b", "a", "c"}, []string{"a", "b", "c"}},
		{time.Second, []string{"b", "c"}, []string{"a", "b", "c"}},
		{time.Second, []string{"b", "c", "d"}, []string{"b", "c", "d"}},
		{nodeGrace + 1, []string{"c", "d"}, []string{"c", "d"}},
	} {
		now = now.Add(step.later)
		require.Equal(t, step.want, n.list("r", step.routed, now))
	}
}

// Proves that only a client which has called a node by its own address, and can use several, gets those of all nodes.
func TestEndpointsOfGroup(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	own := r.s.Addr().String()
	b := brokerQueues{QueueData: protocol.QueueData{BrokerName: "broker-a"}, nodes: []string{"127.0.0.1:1", "127.0.0.2:1"}}
	known := time.Now().Add(time.Hour)
	r.s.nodes.ports.of = map[string]*memoEntry[int]{
		b.nodes[0]: {value: r.s.Addr().(*net.TCPAddr).Port, read: known},
		b.nodes[1]: {value: 8081, read: known},
	}
	both := []string{own, "127.0.0.2:8081"}

	for _, c := range []struct {
		language     codec.Language
		version      string
		called, want []string
	}{
		{codec.Java, "5.0.8", []string{own}, both},
		{codec.Go, "5.1.4", both[1:], both},
		{codec.Java, "5.0.8", []string{"127.0.9.9:30081"}, []string{"127.0.9.9:30081"}},
		{codec.Python, "5.1.2", []string{"127.0.0.1:30081"}, []string{"127.0.0.1:30081"}},
		{codec.Java, "5.0.8", []string{"rmq.example:8081"}, []string{"rmq.example:8081"}},
		{codec.DotNet, "5.2.1", []string{"127.0.9.9:30081"}, []string{"127.0.9.9:30081"}},
		{codec.DotNet, "5.2.1", []string{own}, []string{own}},
		{codec.Go, "5.0.1-rc1", both, []string{own}},
		{codec.HTTP, "1.0.8", []string{own}, []string{own}},
	} {
		via := &v2.Endpoints{}
		for _, addr := range c.called {
			host, text, _ := net.SplitHostPort(addr)
			port, _ := strconv.Atoi(text)
			via.Addresses = append(via.Addresses, &v2.Address{Host: host, Port: int32(port)})
		}
		caller := &client{s: r.s, oneAddress: needsOneAddress(c.language, c.version)}
		var got []string
		alone := brokerQueues{QueueData: protocol.QueueData{BrokerName: "broker-b"}, nodes: []string{"127.0.0.3:1"}}
		all := r.s.endpoints(t.Context(), caller, &route{brokers: []brokerQueues{b, alone}}, via)
		require.Equal(t, all[0].String(), all[1].String(), "a broker on its own is reached through the same nodes")
		for _, a := range all[0].Addresses {
			got = append(got, fmt.Sprint(a.Host, ":", a.Port))
		}
		require.Equal(t, c.want, got, "%v", c)
	}
}
