package pull

import (
	"sync"
	"sync/atomic"

	"rmq/internal/broker/core/names"
	"rmq/internal/disk/evidence"
)

// A loss at the end of the log may take a whole topic, which the next message creates again, perhaps much later. A consumer that
// has pulled meanwhile has an offset of the former topic, and would skip as many messages of the new one.

// maxLostQueues bounds lostTopics. It begins again when it is full, since consumers repeat a rejected pull within seconds.
const maxLostQueues = 4096

// lostTopics has the offsets from which consumer groups have pulled topics that do not exist.
type lostTopics struct {
	some    atomic.Bool
	mu      sync.Mutex
	offsets map[lostQueue]int64
}

type lostQueue struct {
	group, topic string
	id           int32
}

// note records a pull of a topic that does not exist.
func (l *lostTopics) note(group, topic []byte, id int32, offset int64) {
	if offset <= 0 || names.ValidateTopic(string(topic)) != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.offsets == nil || len(l.offsets) >= maxLostQueues {
		l.offsets = map[lostQueue]int64{}
	}
	l.offsets[lostQueue{string(group), string(topic), id}] = offset
	l.some.Store(true)
}

// has reports whether a pull is from a noted offset. The note stays until the group pulls from another: a response may get lost.
func (l *lostTopics) has(group, topic []byte, id int32, offset int64) bool {
	if !l.some.Load() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	noted, ok := l.offsets[lostQueue{string(group), string(topic), id}]
	if ok && noted != offset {
		delete(l.offsets, lostQueue{string(group), string(topic), id})
		l.some.Store(len(l.offsets) > 0)
	}
	return ok && noted == offset
}

// ofLostTopic returns the beginning of the queue if op has an offset of a former topic with its name.
func (op *PullOp) ofLostTopic(group, topic []byte) (to int64, moved bool) {
	svc := op.cs.svc
	if !svc.lost.has(group, topic, op.queueID, op.offset) {
		return 0, false
	}
	if to, _, _ = svc.store.Backend.QueueRange(op.Topic.TopicName, op.queueID); to >= op.offset {
		return 0, false
	}
	evidence.MoveOffset.Record(svc.Log, op.offset-to).Warn("a topic was lost or deleted: its consumer group begins again in the new one",
		"group", string(group), "topic", string(topic), "queue", op.queueID, "at", to, "was", op.offset)
	return to, true
}
