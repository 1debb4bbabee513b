package namesrv

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// Proves that a broker is missed until it returns, at whatever address and in whatever role, or is forgotten.
func TestDeparted(t *testing.T) {
	m := NewRouteInfoManager(slog.New(slog.DiscardHandler), time.Now)
	register := func(id int64, addr string) {
		_, err := m.Register(&Registration{Cluster: "C", Name: "a", ID: id, Addr: addr, Owner: addr, Topics: &protocol.TopicConfigWrapper{}})
		require.NoError(t, err)
	}
	missed := func() (addrs []string) {
		for _, d := range m.departedBrokers(false) {
			addrs = append(addrs, d.Addr)
		}
		return addrs
	}

	register(0, "master:1")
	m.OwnerClosed("master:1")
	register(1, "slave:1")
	require.Equal(t, []string{"master:1"}, missed(), "a slave does not replace it")
	register(0, "master:2")
	require.Empty(t, missed())

	register(0, "slave:1")
	require.Equal(t, []string{"master:2"}, missed(), "it is frozen, and its slave was promoted")
	register(2, "master:3")
	require.Empty(t, missed())

	m.unregister(brokerKey{"a", "master:3"}, false)
	require.False(t, m.forget("b"))
	require.True(t, m.forget("a"))
	require.Empty(t, missed())

	register(1, "stopped:1")
	register(2, "killed:1")
	m.unregister(brokerKey{"a", "stopped:1"}, false)
	m.OwnerClosed("killed:1")
	m.unregister(brokerKey{"a", "slave:1"}, true)
	require.Equal(t, []string{"killed:1"}, missed(), "the broker is retired")
	register(0, "slave:1")
	require.Equal(t, []string{"stopped:1", "killed:1"}, missed())
}
