package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/replication/modes"
)

// Proves that the Go client stays in the zone of its options, or in that of Apache's variables if they turn zone mode on.
func TestClientInZone(t *testing.T) {
	c := startCluster(t)
	for _, zone := range []string{"east", "west"} {
		c.more = map[string]string{"zoneName": zone}
		c.add(zone, modes.None)
	}
	c.Topic("T", 1)
	t.Setenv("ROCKETMQ_ZONE", "east")
	for _, tc := range []struct {
		mode, option string
		want         []string
	}{
		{"", "", []string{"east", "west"}},
		{"true", "", []string{"east"}},
		{"true", "west", []string{"west"}},
	} {
		t.Setenv("ROCKETMQ_ZONE_MODE", tc.mode)
		queues, err := c.Producer(func(o *client.Options) { o.Zone = tc.option }).Queues(t.Context(), "T")
		require.NoError(t, err)
		var brokers []string
		for _, q := range queues {
			brokers = append(brokers, q.BrokerName)
		}
		require.Equal(t, tc.want, brokers)
	}

	_, err := c.Producer(func(o *client.Options) { o.Zone = "north" }).Send(t.Context(), &client.Message{Topic: "T", Body: []byte("x")})
	require.ErrorIs(t, err, client.ErrNoRoute)
	require.ErrorContains(t, err, "in zone north")
}
