package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that a topic is kept in the order configuration while one of its brokers cannot be told to delete it, that a slave answers
// where a queue begins and ends while there is no master, and what calls say that a broker does not answer.
func TestAdminWithoutMaster(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a", "broker-b").createTopic("T", 2)
	a := c.client().Admin()
	slaves := func(yes bool, names ...string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, name := range names {
			c.brokers[name].slave = yes
		}
	}
	slaves(true, "broker-b")
	require.NoError(t, a.SetOrder(t.Context(), "T", map[string]int{"broker-b": 1}))
	err := a.DeleteTopic(t.Context(), "DefaultCluster", "T")
	require.ErrorIs(t, err, ErrNoBroker)
	require.ErrorContains(t, err, "broker broker-b: ")
	_, err = a.KV(t.Context(), OrderNamespace, "T")
	require.NoError(t, err)
	high, err := a.Client().MaxOffset(t.Context(), MessageQueue{Topic: "T", BrokerName: "broker-b"})
	require.NoError(t, err)
	require.Zero(t, high)
	slaves(true, "broker-a")
	_, err = a.Masters(t.Context(), "DefaultCluster")
	require.ErrorIs(t, err, ErrNoBroker)
	slaves(false, "broker-a", "broker-b")
	require.NoError(t, a.DeleteTopic(t.Context(), "DefaultCluster", "T"))
	_, err = a.KV(t.Context(), OrderNamespace, "T")
	require.ErrorIs(t, err, ErrNotFound)

	addr := c.broker("broker-a").addr.String()
	resp, err := codec.Invoke(t.Context(), a, addr, 9999, nil, nil)
	require.NoError(t, err)
	require.EqualValues(t, protocol.ResponseRequestCodeNotSupported, resp.Code)
	_, err = a.TopicConfigs(t.Context(), addr)
	require.ErrorContains(t, err, "GET_ALL_TOPIC_CONFIG to "+addr)
}

// Proves the answers to relayed requests about groups that are not here, and to requests that a client does not know.
func TestIncomingWithoutConsumer(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a")
	cl := c.client()
	producer := newProducer(t, cl)
	req := codec.NewRequest(codec.RequestGetConsumerRunningInfo)
	req.Add("consumerGroup", "nobody")
	require.EqualValues(t, protocol.ResponseSystemError, cl.runningInfo(t.Context(), req).Code)
	require.EqualValues(t, protocol.ResponseSystemError, cl.consumeDirectly(t.Context(), req).Code)
	require.EqualValues(t, protocol.ResponseSystemError, cl.consumerStatus(req).Code)
	require.Nil(t, cl.resetOffsets(t.Context(), req))
	p := newPuller(t, cl, func(o *PullConsumerOptions) { o.Group = "nobody" })
	q := MessageQueue{Topic: "T", BrokerName: "broker-a"}
	c.createTopic("T", 1)
	require.NoError(t, p.Assign(t.Context(), q))
	require.Equal(t, map[MessageQueue]int64{q: 0}, p.offsets("T"))
	sent := sendAll(t, producer, "T", 0, 4) // the broker would correct an offset beyond the end
	p.reset(t.Context(), "T", map[MessageQueue]int64{q: 3})
	require.Equal(t, map[MessageQueue]int64{q: 3}, p.offsets("T"))
	require.Equal(t, sent[3:], poll(t, p, 1))
	require.Equal(t, codec.ConsumeActively, p.runningInfo().Properties[codec.PropConsumeType])
	require.Equal(t, codec.CMThrowException, p.consumeDirectly(t.Context(), nil).ConsumeResult)
}
