package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/front/overview"
	"rmq/internal/front/userdiff"
	"rmq/internal/lab/sim"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that the wipeWritePerm of Apache's tool outlasts changes of topics but no restart, and a retirement also a restart and
// an empty name server. addWritePerm gives each topic its own permission back. Only a broker that should return is missed.
func TestWipedAndRetiredBroker(t *testing.T) {
	c := startCluster(t, "a")
	c.Topic("T", 1)
	ctx := t.Context()
	admin := c.Client().Admin()
	tell := func(code codec.RequestCode) {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			require.NoError(t, overview.Ask(ctx, admin, c.NameServer, code, &codec.WritePermHeader{BrokerName: "a"}, nil, nil))
		}, patience, time.Millisecond)
	}
	has := func(topic string, perm int32) {
		t.Helper()
		require.Eventually(t, func() bool {
			r, err := admin.Route(ctx, topic)
			return err == nil && r.QueueDatas[0].Perm == perm
		}, patience, time.Millisecond)
	}

	tell(codec.RequestWipeWritePermOfBroker)
	moving := protocol.NewTopicConfig("Moving", 1)
	moving.Perm = protocol.PermRead
	require.NoError(t, admin.CreateTopics(ctx, c.Brokers[0], []*protocol.TopicConfig{moving, protocol.NewTopicConfig("New", 1)}))
	has("New", protocol.PermRead)
	require.NoError(t, admin.DeleteTopicFrom(ctx, c.Brokers[0], "New"))
	has("T", protocol.PermRead)

	stop := func() (missed []string) {
		require.NoError(t, c.brokers["a"].Stop())
		missed, err := userdiff.Absent(ctx, admin, "DefaultCluster")
		require.NoError(t, err)
		return missed
	}
	require.Equal(t, []string{"a"}, stop())
	require.NoError(t, c.brokers["a"].Launch(t.Context()))
	has("T", protocol.PermRead|protocol.PermWrite)

	_, err := admin.RetireBroker(ctx, "a")
	require.NoError(t, err)
	require.Empty(t, stop())
	_, err = admin.RetireBroker(ctx, "a")
	require.ErrorContains(t, err, "has not stored")
	c.NameServer = sim.StartNameServer(t, nil).Addr
	c.brokers["a"].Conf["namesrvAddr"] = c.NameServer
	require.NoError(t, c.brokers["a"].Launch(t.Context()))
	admin = c.Client().Admin()
	has("T", protocol.PermRead)

	tell(codec.RequestAddWritePermOfBroker)
	has("T", protocol.PermRead|protocol.PermWrite)
	has("Moving", protocol.PermRead)

	tell(codec.RequestWipeWritePermOfBroker)
	require.NoError(t, admin.DeleteTopics(ctx, "DefaultCluster", []string{"T", "Moving"}))
	require.Empty(t, stop(), "it is closed, and has no topics")
}
