package tiering

import (
	"context"

	"rmq/engine"
	"rmq/internal/broker/addon/tiering/tier"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/disk/format"
)

// store is a [msgstore.Backend] whose reads reach into the bucket.
type store struct {
	msgstore.Backend
	tier *tier.Tier
}

func (s *store) Read(r *engine.ReadResult, q *engine.ReadQuery) error { return s.tier.Read(r, q) }

func (s *store) Lookup(pos int64) (*engine.ReadResult, error) { return s.tier.Lookup(pos) }

func (s *store) Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error) {
	return s.tier.Entries(topic, queueID, from, limit)
}

func (s *store) QueueRange(topic string, queueID int32) (low, high int64, ok bool) {
	return s.tier.QueueRange(topic, queueID)
}

func (s *store) OffsetByTime(topic string, queueID int32, millis int64, bound engine.TimeBound) (int64, error) {
	return s.tier.OffsetByTime(topic, queueID, millis, bound)
}

func (s *store) StoreTime(topic string, queueID int32, offset int64) (int64, error) {
	return s.tier.StoreTime(topic, queueID, offset)
}

// bucket implements [msgstore.Tier].
type bucket struct {
	*tier.Tier
	local msgstore.Backend
}

func (b bucket) Local() msgstore.Backend { return b.local }

func (b bucket) Start() int64 {
	start := b.local.Min()
	m := b.Manifest()
	if m == nil {
		return start
	}
	// The trash counts too: the pages of a deleted topic would be revived if its deletion were forgotten.
	for _, x := range m.Trash {
		if x.Page != nil {
			start = min(start, x.Page.From)
		}
	}
	return min(start, m.Sum().From)
}

func (b bucket) Restorable() int64 { return b.Stats().Restorable }

func (b bucket) Lack(ctx context.Context) (string, error) {
	lack, err := b.Compare(ctx)
	if err != nil || lack.Messages == 0 {
		return "", err
	}
	return lack.String(), nil
}
