package namesrv

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// Proves that the keys of Apache's embedded controller are accepted, with a notice.
func TestControllerKeys(t *testing.T) {
	text := "enableControllerInNamesrv=true\nenableElectUncleanMaster=true\ncontrollerDLegerGroup=g\ncontrollerDLegerPeers=n0-127.0.0.1:1\ncontrollerDLegerSelfId=n0"
	_, notices, err := LoadConfig(LoadOptions{Text: []byte(text), Strict: true})
	require.NoError(t, err)
	require.NotEmpty(t, notices)
	require.Contains(t, notices[0].Text, noController)
}

// Proves that nodes which propose the same id are all listed, and that one moves up when its id is free.
func TestAnyID(t *testing.T) {
	m := NewRouteInfoManager(slog.New(slog.DiscardHandler), time.Now)
	register := func(host string, id int64) map[int64]string {
		_, err := m.Register(&Registration{
			Cluster: "c", Name: "b", ID: id, Addr: host + ":1", HAAddr: "ip2:2", Topics: &protocol.TopicConfigWrapper{}, anyID: true,
		})
		require.NoError(t, err)
		return m.MemberGroup("c", "b").BrokerAddrs
	}
	register("x", 1)
	require.Equal(t, map[int64]string{1: "x:1", 2: "y:1"}, register("y", 1))
	require.Equal(t, []string{"ip2:2", "ip2:2"}, m.replicationAddrs("c", "b"))
	require.Empty(t, m.replicationAddrs("another", "b"))
	require.Equal(t, map[int64]string{0: "x:1", 1: "y:1"}, register("x", 0))
	require.Equal(t, map[int64]string{0: "y:1"}, register("y", 0))
}

// Proves that a witness reports a master only while that sends heartbeats.
func TestRunningMaster(t *testing.T) {
	now := time.Now()
	m := NewRouteInfoManager(slog.New(slog.DiscardHandler), func() time.Time { return now })
	_, err := m.Register(&Registration{Cluster: "c", Name: "b", Addr: "x:1", Topics: &protocol.TopicConfigWrapper{}})
	require.NoError(t, err)
	now = now.Add(waySilence + 1)
	require.Empty(t, m.runningMaster("c", "b"))
	m.Heartbeat("b", "x:1", nil)
	require.Equal(t, "x:1", m.runningMaster("c", "b"))
	require.Empty(t, m.runningMaster("another", "b"))
}
