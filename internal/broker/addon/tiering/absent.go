package tiering

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"rmq/engine"
	"rmq/internal/broker/addon/tiering/tier"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/message"
)

var (
	errNoKeys = errors.New("this store has messages in a bucket, and none is configured: give this node the objectStore keys " +
		"or the tieredStoreFilePath of the others and restart it, or set tieredStorageLevel=DISABLE to go on without those messages")
	errDisabled = errors.New("older messages are in the bucket, and wait until they expire because tieredStorageLevel is DISABLE: " +
		"remove that key and restart the broker, or skip them with mqadmin resetOffsetByTime")
)

// absent describes the bucket of m for a node that does not use it. It returns nil if m is nil.
func (svc *Service) absent(m *tier.Manifest) *msgstore.AbsentBucket {
	if m == nil {
		return nil
	}
	sum := m.Sum()
	disabled := svc.Conf().TierLevel == conf.TierDisabled
	why := errNoKeys
	if disabled {
		why = errDisabled
	}
	// A node without the keys may lack tieredStoreFileReservedTime too, so it takes nothing for expired.
	expired := func(topic string) bool {
		return disabled && sum.Newest < svc.store.RetentionTime().Add(-svc.meta.BucketRetention(topic)).UnixMilli()
	}
	var ends *bucketEnds
	if disabled { // a node without the keys keeps all that is not uploaded
		ends = svc.endsOf(m)
	}
	return &msgstore.AbsentBucket{
		Err:    fmt.Errorf("%w%.0w", why, engine.ErrRepairing),
		From:   sum.From,
		To:     sum.To,
		Newest: sum.Newest,
		End:    ends.of,
		First: func(topic string, queue int32) int64 {
			if svc.hidden(topic) || expired(topic) {
				return math.MaxInt64
			}
			if first, retention := svc.rule(topic, queue); retention > 0 && first < ends.of(topic, queue) {
				return first
			}
			return math.MaxInt64 // the topic is deleted, or nothing of it was uploaded
		},
	}
}

// bucketEnds has the offset at which each queue ends in the bucket, at the latest. The queues show that only until
// retention passes it, so it is kept in a file.
type bucketEnds struct {
	Store  string                     `json:"store"` // Store and End are those of the manifest
	End    int64                      `json:"end"`
	Queues map[string]map[int32]int64 `json:"queues"`
}

// of returns the end of a queue. If e is nil, the bucket may have any offset.
func (e *bucketEnds) of(topic string, queue int32) int64 {
	if e == nil {
		return math.MaxInt64
	}
	end := e.Queues[topic][queue]
	switch topic {
	case message.TopicSchedule, message.TopicTimer, names.TopicTransHalf, names.TopicTransOp:
		// Their readers pass what is unknown, and expect removed messages only at the start of a queue.
		if end > 0 {
			return math.MaxInt64
		}
	}
	return end
}

// endsOf returns the ends of the queues in the bucket of m, or nil if they are unknown.
func (svc *Service) endsOf(m *tier.Manifest) *bucketEnds {
	var saved bucketEnds
	err := svc.tables.LoadOwn(names.BucketEndsName, func(doc []byte) error { return json.Unmarshal(doc, &saved) })
	if err == nil && saved.Store == m.Store && saved.End == m.End {
		return &saved
	}
	ends, failure := svc.findEnds(m)
	if ends != nil {
		doc, _ := json.Marshal(ends) // it has only numbers and strings
		failure = svc.tables.SaveOwn(names.BucketEndsName, doc)
	}
	if err := errors.Join(err, failure); err != nil && svc.complained.Due("ends") {
		svc.Log.Warn("cannot keep track of what the bucket has: consumers may wait for messages that were not uploaded", "err", err)
	}
	return ends
}

// findEnds reads the ends from the queues.
func (svc *Service) findEnds(m *tier.Manifest) (*bucketEnds, error) {
	if svc.engine == nil {
		return nil, errors.New("the store hides its engine")
	}
	pos := m.End
	if pos < svc.engine.Begin() {
		pos = svc.engine.Max() // a converted log has uploaded messages at later positions
	}
	ctx, cancel := context.WithTimeout(svc.Tasks.Context(), time.Second)
	defer cancel()
	if err := svc.engine.WaitDispatchedPos(ctx, pos); err != nil {
		return nil, err
	}
	queues, err := svc.engine.QueueOffsetsAt(pos)
	if err != nil {
		return nil, err
	}
	ends := &bucketEnds{Store: m.Store, End: m.End, Queues: map[string]map[int32]int64{}}
	for _, q := range queues {
		if ends.Queues[q.Topic] == nil {
			ends.Queues[q.Topic] = map[int32]int64{}
		}
		ends.Queues[q.Topic][q.Queue] = q.Next
	}
	return ends, nil
}
