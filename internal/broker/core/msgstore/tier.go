package msgstore

import (
	"context"
)

// Tier is the bucket of a node, see package tier. Only Lack waits for it; the reads of [Store] may.
type Tier interface {
	// Local returns the store without the bucket.
	Local() Backend
	// Start returns the position of the oldest message in the bucket or the log.
	Start() int64
	// Restorable returns the time up to which a restore from the bucket has all messages, in milliseconds.
	Restorable() int64
	// Lack describes the messages that the bucket has and this node lacks, or returns "".
	Lack(ctx context.Context) (string, error)
	CheckPromotion() error
	ColdBytes(topic string, queue int32) int64
	TimeNear(topic string, queue int32, offset int64) int64
}

// Local returns the store without what only its bucket has, for readers that must not wait for that.
func (s *Store) Local() Backend {
	if s.Tier == nil {
		return s.Backend
	}
	return s.Tier.Local()
}

// Start returns the position before which no message can be read.
func (s *Store) Start() int64 {
	if b := s.Absent.Load(); b != nil {
		return min(b.From, s.Min())
	}
	if s.Tier == nil {
		return s.Min()
	}
	return s.Tier.Start()
}

// Cold reports whether a read of a queue at offset may wait for the bucket.
func (s *Store) Cold(topic string, queue int32, offset int64) bool {
	return s.Tier != nil && offset < s.LocalLow(topic, queue)
}

// ColdAt is Cold for a position of the log.
func (s *Store) ColdAt(pos int64) bool {
	return s.Tier != nil && pos < s.Min()
}

// LocalLow returns the first offset of a queue that is on the disk.
func (s *Store) LocalLow(topic string, queue int32) int64 {
	low, _, _ := s.Local().QueueRange(topic, queue)
	return low
}
