package node

import (
	"context"

	"rmq/broker/internal/addon/tiering/tier"
)

// Tier is the bucket of a node, see package tier. Only Compare waits for it; the reads of [Node.Store] may.
type Tier interface {
	// Local returns the store without the bucket.
	Local() Store
	// Start returns the position of the oldest message in the bucket or the log.
	Start() int64
	Stats() tier.Stats
	Compare(ctx context.Context) (tier.Lack, error)
	CheckPromotion() error
	ColdBytes(topic string, queue int32) int64
	TimeNear(topic string, queue int32, offset int64) int64
}

// Local returns the store without what only its bucket has, for readers that must not wait for that.
func (n *Node) Local() Store {
	if n.Tier == nil {
		return n.Store
	}
	return n.Tier.Local()
}

// Start returns the position before which no message can be read.
func (n *Node) Start() int64 {
	if b := n.Absent.Load(); b != nil {
		return min(b.From, n.Store.Min())
	}
	if n.Tier == nil {
		return n.Store.Min()
	}
	return n.Tier.Start()
}

// LossMillis returns how far back a restore from the bucket of st would lose messages, as the leader knows it.
func (n *Node) LossMillis(st *tier.Stats) int64 {
	since := st.Restorable
	if since == 0 {
		since = n.Earliest() // before the first head everything would be lost
	}
	if since < 0 {
		return 0
	}
	return max(n.Can.Ager.RetentionTime().UnixMilli()-since, 0)
}

// Cold reports whether a read of a queue at offset may wait for the bucket.
func (n *Node) Cold(topic string, queue int32, offset int64) bool {
	if n.Tier == nil {
		return false
	}
	low, _, _ := n.Tier.Local().QueueRange(topic, queue)
	return offset < low
}

// ColdAt is Cold for a position of the log.
func (n *Node) ColdAt(pos int64) bool {
	return n.Tier != nil && pos < n.Store.Min()
}
