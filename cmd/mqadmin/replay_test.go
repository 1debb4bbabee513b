package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/disk/format"
	"rmq/message"
)

// Proves that a replay sends no record that a broker has written for itself.
func TestReplayLeavesOutOwnRecords(t *testing.T) {
	cut := &replay{}
	whole := &replay{all: true}
	for _, topic := range []string{"Orders", "%DLQ%g"} {
		require.True(t, whole.fromClient(topic, &message.Record{}), topic)
	}
	for _, topic := range []string{
		message.TopicTables, "RMQ_SYS_TRANS_OP_HALF_TOPIC", "rmq_sys_REVIVE_LOG_c", "TRANS_CHECK_MAX_TIME_TOPIC", "OFFSET_MOVED_EVENT",
	} {
		require.False(t, cut.fromClient(topic, &message.Record{}), topic)
	}
	require.False(t, cut.fromClient("Chats", &message.Record{QueueID: format.ExpiryQueue}))
	require.False(t, whole.fromClient("%RETRY%g", &message.Record{}))
	require.True(t, cut.fromClient("%RETRY%g", &message.Record{}), "its group has gone past the original")
}
