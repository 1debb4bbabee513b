package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that a change is not acknowledged if its node has lost and regained the lead during the save, and is when it is repeated.
func TestChangeAcrossResignation(t *testing.T) {
	t.Parallel()
	b, p := startSmall(t, "flushConsumerOffsetInterval=3600000")
	p.send("T", 0, "x")
	p.require(p.setGroup("G"), protocol.ResponseSuccess)
	rejected := func(s *tables.Saver, change func() *codec.Command) string {
		saveTo := func(log tables.MetaLog) {
			s.Mu.Lock()
			defer s.Mu.Unlock()
			s.Log = log
		}
		saveTo(replacedLog{save: func() error {
			b.lead.Begin(b.lead.Role())
			return nil
		}})
		resp := change()
		saveTo(b.tables)
		p.require(change(), protocol.ResponseSuccess)
		return p.require(resp, protocol.ResponseServiceNotAvailable)
	}

	topic := func() *codec.Command { return p.call(topicRequest("made")) }
	require.Contains(t, rejected(&b.meta.Topics.Saver, topic), reject.UnknownOutcome)
	group := func() *codec.Command { return p.setGroup("made") }
	require.Contains(t, rejected(&b.meta.Groups.Saver, group), reject.UnknownOutcome)
	reset := func() *codec.Command {
		return p.call(request(codec.RequestInvokeBrokerToResetOffset, "topic", "T", "group", "G", "timestamp", "-1", "isForce", "true"))
	}
	require.Contains(t, rejected(&b.clients.Offsets.Saver, reset), reject.UnknownOutcome)
	set := func() *codec.Command {
		return p.call(request(codec.RequestUpdateConsumerOffset, "topic", "T", "consumerGroup", "G", "queueId", "0", "commitOffset", "0", "reset", "true"))
	}
	require.Contains(t, rejected(&b.clients.Offsets.Saver, set), reject.UnknownOutcome)
	forget := func() *codec.Command {
		return p.call(request(codec.RequestQueryCorrectionOffset, "topic", "T", "compareGroup", "other", "filterGroups", "G"))
	}
	require.Contains(t, rejected(&b.clients.Offsets.Saver, forget), reject.UnknownOutcome)
	send := func() *codec.Command { return p.call(sendRequest("new", 0, "x")) }
	require.NotContains(t, rejected(&b.meta.Topics.Saver, send), reject.UnknownOutcome, "the message is not stored")
}
