package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/tablelog"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Proves that a delivery time which is no number is refused wherever a client can write one, with the property, its value and what is
// allowed: nothing is delivered at once for it.
func TestDeliveryTimeRefused(t *testing.T) {
	b, p := startSmall(t)
	p.ask(topicRequest("T"), nil)
	p.ask(topicRequest("%RETRY%G"), nil)
	for _, name := range []string{message.PropDelay, message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs} {
		for _, value := range []string{"3.0", " 3", "3 ", "5s", "x", "1e3", "0x10", "3,0", "null", "99999999999999999999"} {
			for where, req := range map[string]*codec.Command{
				"alone":             sendRequest("T", 0, "x", name, value),
				"with a level":      sendRequest("T", 0, "x", message.PropDelay, "3", name, value),
				"in a batch":        batchRequest(t, 2, 1, nil, name, value),
				"header of a batch": batchRequest(t, 2, 1, message.AppendProperty(message.Properties(nil), name, value)),
				"in a transaction":  half("T", "x", name, value),
				"a retry":           sendRequest("%RETRY%G", 0, "x", name, value),
			} {
				remark := p.refused(req, protocol.ResponseMessageIllegal)
				require.Contains(t, remark, name, where)
				require.Contains(t, remark, value, where)
				require.Contains(t, remark, "whole number", where)
			}
		}
	}
	for _, name := range []string{message.PropDelay, message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs} {
		require.Contains(t, p.refused(batchRequest(t, 2, 1, nil, name, "2"), protocol.ResponseMessageIllegal), "send it alone")
		require.Contains(t, p.refused(half("T", "x", name, "2"), protocol.ResponseMessageIllegal), "delay")
	}
	for _, q := range b.store.Queues() {
		require.Equal(t, tablelog.Topic, q.Topic, "something was stored")
	}
}

// Proves that a message arrives at once which says so: no delay, a level of 0 or below, a time that has passed, or a property without a value.
func TestDeliveryTimeNow(t *testing.T) {
	b, p := startSmall(t)
	offset := int64(0)
	for _, props := range [][]string{
		nil, {message.PropDelay, "0"}, {message.PropDelay, "-1"}, {message.PropDelay, ""}, {message.PropTimerDelayMs, "0"}, {message.PropTimerDelaySec, ""},
		{message.PropTimerDeliverMs, "1700000000000"},
	} {
		p.send("T", 0, "x", props...)
		p.require(p.call(batchRequest(t, 1, 1, nil, message.PropDelay, "0")), protocol.ResponseSuccess)
		offset += 2
		require.Eventually(t, func() bool {
			_, high, _ := b.store.QueueRange("T", 0)
			return high == offset
		}, eventually, time.Millisecond, "%q", props)
	}
}
