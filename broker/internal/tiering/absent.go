package tiering

import (
	"errors"
	"fmt"
	"math"

	"rmq/broker/internal/conf"
	"rmq/broker/internal/node"
	"rmq/broker/tier"
	"rmq/engine"
)

var (
	errNoKeys = errors.New("this store has messages in a bucket, and none is configured: give this node the objectStore keys " +
		"or the tieredStoreFilePath of the others and restart it, or set tieredStorageLevel=DISABLE to go on without those messages")
	errDisabled = errors.New("older messages are in the bucket, and wait until they expire because tieredStorageLevel is DISABLE: " +
		"remove that key and restart the broker, or skip them with mqadmin resetOffsetByTime")
)

// absent describes the bucket of m for a node that does not use it. It returns nil if m is nil.
func (svc *Service) absent(m *tier.Manifest) *node.AbsentBucket {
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
		return disabled && sum.Newest < svc.Can.Ager.RetentionTime().Add(-svc.meta.BucketRetention(topic)).UnixMilli()
	}
	return &node.AbsentBucket{
		Err:  fmt.Errorf("%w%.0w", why, engine.ErrRepairing),
		From: sum.From,
		First: func(topic string, queue int32) int64 {
			if svc.hidden(topic) || expired(topic) {
				return math.MaxInt64
			}
			if first, retention := svc.rule(topic, queue); retention > 0 {
				return first
			}
			return math.MaxInt64 // the topic is deleted
		},
	}
}
