package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

func queueOf(id int32) MessageQueue {
	return MessageQueue{Topic: "T", BrokerName: "broker-a", QueueID: id}
}

// Proves that positions are stored when Subscribe returns, and that a queue which is added while the consumer group is down is
// read from its beginning.
func TestPullStoresFirstPositions(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	prod := newProducer(t, c.client())
	sendAll(t, prod, "T", 0, 3)
	start := func() *PullConsumer {
		p := newPuller(t, c.client(), func(o *PullConsumerOptions) { o.From, o.CommitInterval = FromLast, patience })
		require.NoError(t, p.Subscribe(t.Context(), "T", Expression{}))
		return p
	}
	c.kill(start().c)
	require.EqualValues(t, 3, c.broker("broker-a").committed("pullers", theQueue))

	want := sendAll(t, prod, "T", 3, 5)
	c.createTopic("T", 2)
	want = append(want, sendAll(t, prod, "T", 5, 7, ToQueue(queueOf(1)))...)
	require.Equal(t, want, sorted(poll(t, start(), 4)))
}

// Proves that a consumer which starts at the end misses nothing of a topic that appears later, and nothing of a queue whose end
// could not be read at the start.
func TestPushMissesNothingAfterStart(t *testing.T) {
	for _, model := range []MessageModel{Clustering, Broadcasting} {
		c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
		b := c.broker("broker-a")
		b.setIntercept(func(req *codec.Command) *codec.Command {
			if code := codec.RequestCode(req.Code); code == codec.RequestGetMaxOffset || code == codec.RequestSearchOffsetByTimestamp {
				return refuse(req, protocol.ResponseSystemError, "not now")
			}
			return nil
		})
		s := newSink(nil)
		p := startConsumer(t, c.client(), "T", Expression{}, s.handle, func(o *PushConsumerOptions) { o.From, o.Model = FromLast, model })
		require.NoError(t, p.Subscribe("Later", Expression{}))
		prod := newProducer(t, c.client())
		want := append(sendAll(t, prod, "T", 0, 3), sendAll(t, prod, "Later", 3, 6)...)
		b.setIntercept(nil)
		require.Equal(t, want, sorted(s.wait(t, 6)))
		require.NoError(t, p.Close(t.Context()))
	}
}
