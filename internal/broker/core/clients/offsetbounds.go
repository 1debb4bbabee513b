package clients

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/names"
	"rmq/internal/disk/evidence"
)

// A power cut may lose messages that groups have consumed, and so may the promotion of a slave. Consumers that stayed
// connected would go on after the lost messages, and skip as many of the new ones. So each queue of a group has a bound
// until the group's first pull from it: the end of the queue when this node began to lead.
//
//	old log:  0 1 2 3 4 5 6 |     the consumer goes on at 7
//	new log:  0 1 2 3 | a b c d   the bound is 4; a pull from 7 is moved there
//
// A consumer may read from a follower, or be away, for the whole term of that leader. So the leader of a raft group
// replicates its takeovers before it accepts a message, and later leaders apply them too. For a master, see
// pairbounds.go.

// boundTime is the time that consumers have to come back. Those that read from a slave meanwhile may get messages again.
const boundTime = 2 * time.Minute

// BoundsName is the document that keeps the bounds over a restart, and over a change of leader.
const BoundsName = "consumerBounds"

// bounds has the bounds of the latest takeover, and of earlier ones to which consumers may still have to come back.
type bounds struct {
	until     time.Time
	takeovers []takeover                                       // oldest first
	end       func(pos int64, topic string, queue int32) int64 // Broker.endsAt
}

// takeover records that a node began to lead with a log that may lack messages which consumers have received.
type takeover struct {
	Until time.Time `json:"until"`
	Pos   int64     `json:"pos"` // the end of the log at that time
	long  bool      // it may have happened long ago
	// Open marks one that no leader has served for boundTime yet. It outlasts Until, because consumers cannot come back
	// to a broker that is down.
	Open bool `json:"open,omitempty"`
	// Pending marks a loss after which the node has not led yet; see rememberLoss. It has no Until, so it bounds nothing.
	Pending bool `json:"pending,omitempty"`
}

// restoreTime is the time after a restore within which a new leader moves running consumers back to the end of their queues.
const restoreTime = time.Hour

// restoration is the last restore from a bucket, which every node learns from the log.
type restoration struct {
	mu sync.Mutex // held over bind
	takeover
	bound bool // bind has run
}

// Restored records that a restore has begun the log at pos.
func (svc *Service) Restored(pos int64, at time.Time) {
	r := &svc.restored
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Pos == pos {
		return
	}
	r.takeover = takeover{Until: at.Add(restoreTime), Pos: pos}
	// A member that is elected as soon as it is filled reads its metadata after bind.
	if now := svc.Clock(); r.bound && now.Before(r.Until) {
		b := &bounds{until: now.Add(boundTime), takeovers: []takeover{r.takeover}, end: svc.store.EndsAt}
		if old := svc.Offsets.bounded(); old != nil {
			b.takeovers = append(b.takeovers, old.takeovers...)
		}
		svc.Offsets.bounds.Store(b)
	}
}

// recentTakeovers returns the takeovers up to inherited that still apply, oldest first: those of a restore, of this
// node, and of other leaders of its raft group. Called with restored.mu held.
func (svc *Service) recentTakeovers(inherited int64, now time.Time) []takeover {
	takeovers := []takeover{svc.restored.takeover} // without a restore it has expired
	if b := svc.Offsets.bounded(); b != nil {
		takeovers = append(takeovers, b.takeovers...) // their save may have failed
	}
	add := func(doc []byte) error {
		var more []takeover
		if err := json.Unmarshal(doc, &more); err != nil {
			return err
		}
		takeovers = append(takeovers, more...)
		return nil
	}
	err := svc.tables.Load(BoundsName, add)
	if doc := svc.tables.Received(BoundsName); doc != nil {
		err = errors.Join(err, add(doc))
	}
	if err != nil {
		svc.Log.Warn("consumers that were away may pass over messages", "err", err)
	}

	// A leader closes all takeovers at once, so a closed one also ends the earlier ones in an outdated document.
	var closed time.Time
	for _, t := range takeovers {
		if !t.Open && t.Until.After(closed) && !now.Before(t.Until) {
			closed = t.Until
		}
	}
	takeovers = slices.DeleteFunc(takeovers, func(t takeover) bool {
		return !t.Until.After(closed) || t.Pos > inherited
	})
	// Of several at one position, keep the one that lasts longest.
	slices.SortFunc(takeovers, func(x, y takeover) int {
		return cmp.Or(cmp.Compare(x.Pos, y.Pos), y.Until.Compare(x.Until))
	})
	return slices.CompactFunc(takeovers, func(x, y takeover) bool {
		return x.Pos == y.Pos
	})
}

// bind gives the queues their bounds if this log may lack messages that consumers have received, or may have lacked
// them under a recent earlier leader. inherited is the end of the log when this node began to lead.
// It returns the takeovers in force.
func (svc *Service) bind(inherited int64) []takeover {
	r := &svc.restored
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bound = true

	now := svc.Clock()
	takeovers := svc.recentTakeovers(inherited, now)

	// Save a new takeover, because this node may restart before the consumers have come back.
	if svc.mayLack() {
		takeovers = append(takeovers, takeover{
			Until: now.Add(boundTime),
			Pos:   inherited,
			Open:  true,
		})
		doc, err := json.Marshal(takeovers)
		if err == nil {
			err = svc.tables.Save(BoundsName, doc)
		}
		if err != nil {
			svc.Log.Warn("after a restart in the next minutes consumers may pass over messages", "err", err)
		}
	}

	// A node that dies right after its promotion has saved no takeover, so add one for the last promotion. It does no
	// harm to groups that have come back since: they have committed beyond that position.
	promotion := svc.lastPromotion()
	promoted := promotion.Start
	atPromotion := func(t takeover) bool {
		return t.Pos == promoted
	}
	if promoted >= 0 && !promotion.Lossless && !slices.ContainsFunc(takeovers, atPromotion) {
		takeovers = append(takeovers, takeover{Pos: promoted, long: promoted < inherited})
		slices.SortFunc(takeovers, func(x, y takeover) int {
			return cmp.Compare(x.Pos, y.Pos)
		})
	}

	if len(takeovers) > 0 {
		svc.Offsets.bounds.Store(&bounds{
			until:     now.Add(boundTime),
			takeovers: takeovers,
			end:       svc.store.EndsAt,
		})
	}
	return takeovers
}

// closeTakeovers closes the takeovers with which this node has begun to lead, once it has served them for boundTime.
func (svc *Service) closeTakeovers(ctx context.Context, served []takeover) {
	if !slices.ContainsFunc(served, func(t takeover) bool { return t.Open }) {
		return
	}
	takeovers := slices.Clone(served)
	for i := range takeovers {
		takeovers[i].Open = false
	}
	doc, _ := json.Marshal(takeovers) // it has only plain fields
	for range run.Ticks(ctx, returnPeriod) {
		if svc.Offsets.bounded() == nil && svc.tables.Save(BoundsName, doc) == nil && svc.shareTakeovers(takeovers) == nil {
			return
		}
	}
}

// replicateTimeout is not slaveTimeout, which under ASYNC_FLUSH may be set too short for any sync.
const replicateTimeout = 5 * time.Second

// replicate stores takeovers on the disks of a majority of the raft group. They are a document and not a table, because a
// leader may accept messages before it can write tables.
func (svc *Service) replicate(takeovers []takeover) error {
	doc, err := json.Marshal(takeovers)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), replicateTimeout)
	defer cancel()
	return svc.store.SaveMeta(ctx, BoundsName, doc)
}

// ApplyBounds lowers the offsets that this node took as a follower to their bounds. It is called just before the node
// leads: in the log, an offset beyond a bound would count as proof that its group has come back.
func (svc *Service) ApplyBounds() {
	m := svc.Offsets
	if m.bounded() == nil {
		return
	}
	svc.KeepLocalOffsets()
	m.eachQueue(func(g *GroupOffsets, id int32, q *queueOffset) {
		q.bounds = nil // a commit may have computed the bound before this node had read the whole log
		if q.committed <= q.logged {
			return
		}
		if bound := m.bound(q, []byte(g.Topic), id); bound >= 0 {
			q.committed = min(q.committed, bound)
		}
	})
	if svc.lead.Mode().Consensus() {
		// The file of another member may have offsets that the log has lost. Only a whole table removes them.
		m.changedWhole()
	}
}

// of returns the bound of a queue for a group with the given committed offset, or a negative value if there is none.
// It skips a bound that the group has committed beyond, because the group has then come back to it. A group without a
// commit may or may not have come back. It may get the messages of the last minutes twice, but misses none.
func (b *bounds) of(topic string, queue int32, committed int64) int64 {
	for _, t := range b.takeovers {
		if committed < 0 && t.long {
			continue
		}
		end := b.end(t.Pos, topic, queue)
		if committed <= end {
			return end
		}
	}
	return -1
}

// bounded returns the bounds in force, or nil. It drops expired ones, so that pulls no longer pay for them.
func (m *ConsumerOffsetManager) bounded() *bounds {
	b := m.bounds.Load()
	if b == nil || !m.clock().After(b.until) {
		return b
	}
	m.bounds.CompareAndSwap(b, nil) // bind may have stored new bounds meanwhile
	return nil
}

// bound returns the bound of a queue, below 0 if there is none. Called with q.mu held.
func (m *ConsumerOffsetManager) bound(q *queueOffset, topic []byte, queueID int32) int64 {
	b := m.bounded()
	if b == nil {
		return -1
	}
	if q.bounds != b {
		// Only the log shows that the group has come back: a follower takes commits without checking them.
		committed := min(q.committed, q.logged)
		q.bound = b.of(string(topic), queueID, committed)
		q.bounds = b
	}
	return q.bound
}

// TakeBound checks a pull from offset against the queue's bound. If moved is true, the pull must be answered with
// PULL_OFFSET_MOVED and the offset to. Otherwise the group has come back, and the bound is lifted.
func (m *ConsumerOffsetManager) TakeBound(group, topic []byte, queueID int32, offset int64) (to int64, moved bool) {
	if m.bounded() == nil || string(group) == names.ToolsGroup {
		return 0, false
	}
	q := m.slot(group, topic, queueID)
	if q == nil {
		return 0, false
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	to = m.bound(q, topic, queueID)
	if to < 0 || offset <= to {
		q.bound = -1
		return to, false
	}

	// The bound stays until the group pulls from it: this answer may get lost, and earlier commits are still under way.
	// Those that a slave has taken may arrive even later: for them this counts as a reset.
	q.set = m.clock().UnixMilli()
	log := evidence.MoveOffset.Record(m.log, offset-to)
	log.Warn("the log has lost messages that a consumer group had consumed: it resumes with those that replaced them",
		"group", string(group), "topic", string(topic), "queue", queueID, "at", to, "was", offset)
	return to, true
}
