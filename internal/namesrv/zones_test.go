package namesrv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that a client in zone mode gets the brokers whose master is in its zone, with their queues and ways, and those
// without a zone; that a broker without a master stays in one zone; and that other clients get all.
func TestZones(t *testing.T) {
	f := newFixture(t, "", nil)
	c := f.dial()
	for _, b := range []struct{ name, id, zone, forwards string }{
		{"a", "0", "east", "true"},
		{"a", "1", "west", "true"},
		{"b", "0", "west", "false"},
		{"c", "0", "", "false"},
		{"d", "1", "north", "false"},
		{"d", "2", "east", "false"},
	} {
		req := register(b.name, b.name+b.id, "__ZONE_NAME", b.zone, "writeForwarding", b.forwards, "enableActingMaster", "false")
		req.Remove("brokerId")
		req.Add("brokerId", b.id)
		require.NoError(t, call(t, c, req).Err())
	}

	all := []string{"a", "b", "c", "d", "~1~a", "~1~b", "~1~c", "~2~a", "~2~b", "~2~c"}
	for _, tc := range []struct {
		mode, zone string
		want       []string
	}{
		{"true", "EAST", []string{"a", "c", "~1~a", "~1~c", "~2~a", "~2~c"}},
		{"true", "west", []string{"b", "c"}},
		{"true", "north", []string{"c", "d"}},
		{"true", "south", []string{"c"}},
		{"true", " ", all},
		{"false", "east", all},
	} {
		resp := call(t, c, request(codec.RequestGetRouteInfoByTopic, "", "topic", "A", "__ZONE_MODE", tc.mode, "__ZONE_NAME", tc.zone))
		var route protocol.TopicRouteData
		require.NoError(t, codec.DecodeBody(resp.Body, &route))
		var brokers, queues []string
		for i, b := range route.BrokerDatas {
			brokers = append(brokers, b.BrokerName)
			queues = append(queues, route.QueueDatas[i].BrokerName)
		}
		require.Equal(t, tc.want, brokers, "%+v", tc)
		require.Equal(t, tc.want, queues, "%+v", tc)
		require.Len(t, route.QueueDatas, len(tc.want))
	}
}
