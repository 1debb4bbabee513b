package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that a consumer which has pulled a topic that was gone begins again when it is back, and only that consumer, and once.
func TestConsumerOfLostTopic(t *testing.T) {
	_, p := startSmall(t)
	pull := func(group, offset string) *codec.Command {
		return p.call(request(codec.RequestPullMessage, "consumerGroup", group, "topic", "T", "queueId", "0", "queueOffset", offset,
			"maxMsgNums", "32", "sysFlag", "4", "commitOffset", "0", "suspendTimeoutMillis", "0", "subscription", "*", "subVersion", "0"))
	}
	p.require(pull("G", "2"), protocol.ResponseTopicNotExist)
	for range 3 {
		p.send("T", 0, "x")
	}
	p.await("T", 0, 2)
	p.require(pull("Other", "2"), protocol.ResponseSuccess)
	for range 2 { // the first response may get lost
		moved := pull("G", "2")
		p.require(moved, protocol.ResponsePullOffsetMoved)
		require.Equal(t, "0", moved.GetString("nextBeginOffset"))
	}
	p.require(pull("G", "0"), protocol.ResponseSuccess)
	p.require(pull("G", "2"), protocol.ResponseSuccess)
}
