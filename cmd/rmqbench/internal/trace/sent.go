package trace

import (
	"bytes"
	"slices"

	"rmq/internal/disk/format"
	"rmq/message"
)

var (
	// A message waits in one of these topics for its time, or for the end of its transaction.
	waitingTopics = []string{message.TopicSchedule, message.TopicTimer, "RMQ_SYS_TRANS_HALF_TOPIC", "RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC"}

	// These properties mark a record there that is no new message: a recall, or one that the broker has written again.
	rewriteMarks = []string{
		message.PropTimerRecall, "TIMER_ROLL_TIMES",
		"TRANSACTION_CHECK_TIMES", "TRAN_PREPARED_QUEUE_OFFSET", "TRAN_FIRST_QUEUE_OFFSET",
	}

	// RMQ_SYS_TRACE_TOPIC is not among the topics of the broker: clients send to it.
	brokerTopics = []string{
		"RMQ_SYS_TRANS_OP_HALF_TOPIC", "RMQ_SYS_ROCKSDB_TRANS_OP_HALF_TOPIC", "TRANS_CHECK_MAX_TIME_TOPIC",
		"OFFSET_MOVED_EVENT", "CHECKPOINT_TOPIC",
	}
	brokerPrefixes = []string{"rmq_sys_", message.RetryPrefix, message.DLQPrefix}
)

// sentTo returns the topic and the queue to which a producer has sent a record; false if the broker has written it.
// A delayed, timed or transactional message is in the log at least twice, and counts at its arrival.
func sentTo(r *message.Record) (topic []byte, queue int32, ok bool) {
	has := func(property string) bool { return r.Properties.Get(property) != nil }
	switch {
	case r.SysFlag.Transaction() == message.FlagCommit, r.SysFlag.Transaction() == message.FlagRollback:
		return nil, 0, false
	case r.QueueID == format.ExpiryQueue:
		return nil, 0, false
	case slices.Contains(waitingTopics, string(r.Topic)):
		name, queue, err := r.Properties.Destination()
		return []byte(name), queue, err == nil && !slices.ContainsFunc(rewriteMarks, has) && !ofBroker([]byte(name))
	}
	return r.Topic, r.QueueID, !ofBroker(r.Topic) && !delivered(r)
}

func ofBroker(topic []byte) bool {
	begins := func(prefix string) bool { return bytes.HasPrefix(topic, []byte(prefix)) }
	return slices.Contains(brokerTopics, string(topic)) || slices.ContainsFunc(brokerPrefixes, begins)
}

// delivered reports whether the broker has moved r to its topic after a wait.
func delivered(r *message.Record) bool {
	if destination := r.Properties.Get(message.PropRealTopic); destination != nil {
		return bytes.Equal(destination, r.Topic) // else a client has forwarded it with its properties
	}
	return r.Properties.Get("TIMER_DEQUEUE_MS") != nil // Apache's timer removes the destination
}
