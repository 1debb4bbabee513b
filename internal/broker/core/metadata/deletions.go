package metadata

import (
	"bytes"
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tables"
	"rmq/internal/disk/evidence"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// A deleted topic's messages stay in the log, so the log must also record that they are deleted. The table of deletions
// has a point of the log for each such topic, and every node removes the messages before it:
//
//	log:    a b c | deletion | re-creation | d e
//	queue:  0 1 2                            3 4     offsets go on, so they are equal on all nodes
//
// Removing is idempotent. A node repeats it at each start, because its queues may have been rebuilt from the log.

// The table of deletions is kept in the log, and with a bucket in a file too. Earlier releases ignore it.
const (
	DeletionsName  = "deletedTopics"
	deletionsTable = "deletedTopicTable"
)

// Deletion is the last deletion of one topic.
type Deletion struct {
	topic  string
	Before engine.LogPoint `json:"before"` // the topic's messages before this point are deleted
	// Recreated is set once a topic of this name exists again. First has the offsets at which its queues began.
	Recreated bool            `json:"recreated,omitempty"`
	First     map[int32]int64 `json:"first,omitempty"`
}

// deletions is the table of deleted topics. Safe for concurrent use.
type deletions struct {
	configTable[Deletion]
	svc *Service

	applying  sync.Mutex                 // held over the I/O of commit; guards prunedAt
	prunedAt  int64                      // the start of the log at the last prune
	unapplied map[string]engine.LogPoint // deletions that the queues still lack; under mu
}

// loadDeletions reads the table, and applies it.
func (svc *Service) loadDeletions(o *ManagerOptions) error {
	d := &deletions{
		svc:       svc,
		unapplied: map[string]engine.LogPoint{},
	}
	nameOf := func(c *Deletion) *string {
		return &c.topic
	}
	d.begin(o, DeletionsName, deletionsTable, nameOf, d.encode)
	svc.Deletions = d
	svc.Topics.beforeCreate = d.recreate

	err := svc.tables.Load(DeletionsName, func(doc []byte) error {
		return d.merge(doc, false)
	})
	if err != nil {
		return err
	}
	d.logFailure(d.Commit())
	return nil
}

// takeIn applies a whole table, or changes to it, that another node has written.
func (d *deletions) takeIn(doc []byte, whole bool) error {
	if err := d.merge(doc, whole); err != nil {
		return err
	}
	d.logFailure(d.Commit())
	return nil
}

// DeletionsFile is the table, or changes to it, as the log has them.
type DeletionsFile struct {
	DataVersion protocol.DataVersion `json:"dataVersion"`
	Table       map[string]*Deletion `json:"deletedTopicTable"`
}

// merge puts a text of the log into the table.
func (d *deletions) merge(doc []byte, whole bool) error {
	var f DeletionsFile
	if err := codec.DecodeBody(doc, &f); err != nil {
		return err
	}
	d.Saver.Adopt(&d.Mu, func() {
		if whole {
			d.replace(f.Table, f.DataVersion)
			clear(d.unapplied) // those of a former leader that never reached the log
		} else {
			d.PutAll(f.Table)
		}
		for topic, c := range f.Table {
			if c != nil {
				d.unapplied[topic] = c.Before
			}
		}
	})
	return nil
}

// encode writes the whole table, one topic a line.
func (d *deletions) encode() []byte {
	d.Mu.Lock()
	defer d.Mu.Unlock()
	f := tables.NewTableFile(d.version, deletionsTable, 96*len(d.sorted))
	d.sorted.addTo(f)
	return f.End()
}

// put changes the table. The changes take effect in the queues with the next commit.
func (d *deletions) put(changes []*Deletion) {
	d.changeAll(changes)
	d.Mu.Lock()
	defer d.Mu.Unlock()
	for _, c := range changes {
		d.unapplied[c.topic] = c.Before
	}
}

// Delete marks all messages that topics have now as deleted. The caller calls commit next.
func (d *deletions) Delete(topics []string) {
	end := d.svc.store.End()
	changes := make([]*Deletion, len(topics))
	for i, topic := range topics {
		changes[i] = &Deletion{topic: topic, Before: end}
	}
	d.put(changes)
}

// Commit saves the changes of the table, and then removes the deleted messages from the queues. Nothing is removed
// unless the log has the deletion: otherwise this node alone would lack messages.
func (d *deletions) Commit() error {
	d.applying.Lock()
	defer d.applying.Unlock()

	d.Mu.Lock()
	points := maps.Clone(d.unapplied)
	d.Mu.Unlock()
	if err := reject.UnlessStored(d.Saver.Save()); err != nil {
		return err
	}
	if d.Saver.Dirty() && !d.svc.lead.Writes() {
		return d.svc.lead.NotLeader()
	}

	// A new leader's table may have replaced the changes since.
	maps.DeleteFunc(points, func(topic string, before engine.LogPoint) bool {
		c := d.Get(topic)
		return c == nil || c.Before.Pos < before.Pos
	})
	changed, err := d.svc.store.RemoveBefore(points)
	if len(changed) > 0 {
		const named = 8
		evidence.DeleteTopic.Record(d.log, int64(len(changed))).Info("messages of deleted topics removed",
			"why", "the log has the deletion", "topics", changed[:min(len(changed), named)])
	}
	if d.svc.OnEmptied != nil {
		d.svc.OnEmptied(changed)
	}
	if err != nil {
		return err
	}

	d.Mu.Lock()
	defer d.Mu.Unlock()
	for topic, before := range points {
		if d.unapplied[topic] == before {
			delete(d.unapplied, topic)
		}
	}
	return nil
}

// logFailure logs an error of commit that no client gets. The periodic save of the tables commits again.
func (d *deletions) logFailure(err error) {
	if reject.UnlessElsewhere(err) != nil {
		d.svc.store.Trouble.Log(d.log, "messages of deleted topics are still in their queues, trying again", "err", err)
	}
}

// recreate prepares the creation of topics that do not exist. For those that were deleted it moves the point of the
// deletion to now, which also removes the sends that were under way during the deletion. It may block on the disk.
func (d *deletions) recreate(topics []string) error {
	if !d.svc.lead.Writes() {
		return nil // see takeOver
	}
	var again []string
	for _, topic := range topics {
		// Empty queues without an entry are those of a deletion that was pruned, or made by an earlier release.
		// Queues with messages are those of a topic whose configuration was lost: their messages must stay.
		next, hasMessages := d.svc.store.QueuesOf(topic)
		c := d.Get(topic)
		if (c != nil && !c.Recreated) || (c == nil && next != nil && !hasMessages) {
			again = append(again, topic)
		}
	}
	if len(again) == 0 {
		return nil
	}

	end := d.AwaitEnd()
	changes := make([]*Deletion, len(again))
	for i, topic := range again {
		next, _ := d.svc.store.QueuesOf(topic)
		changes[i] = &Deletion{
			topic:     topic,
			Before:    end,
			Recreated: true,
			First:     next,
		}
	}
	d.put(changes)
	return d.Commit()
}

// AwaitEnd returns the end of the log, once the queues have the records before it. If that takes too long, the next
// commit of the table removes the rest.
func (d *deletions) AwaitEnd() engine.LogPoint {
	end := d.svc.store.End()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = d.svc.store.WaitDispatchedPos(ctx, end.Pos)
	return end
}

// takeOver is called when this node begins to lead. It completes the deletions that a crash has interrupted.
func (d *deletions) takeOver() {
	d.Mu.Lock()
	all := d.all()
	for _, c := range all {
		d.unapplied[c.topic] = c.Before
	}
	d.Mu.Unlock()
	d.logFailure(d.Commit())

	gone := map[string]bool{}
	var recreated []*Deletion
	for _, c := range all {
		switch {
		case c.Recreated:
		case d.svc.Topics.Get(c.topic) == nil:
			gone[c.topic] = true
		default:
			// The topic may have new messages, so the point stays.
			next, _ := d.svc.store.QueuesOf(c.topic)
			for id := range next {
				next[id], _, _ = d.svc.store.Local().QueueRange(c.topic, id)
			}
			recreated = append(recreated, &Deletion{
				topic:     c.topic,
				Before:    c.Before,
				Recreated: true,
				First:     next,
			})
		}
	}
	d.put(recreated)
	if len(gone) > 0 {
		d.svc.OnGone(gone)
	}
}

// Maintain is the periodic work: it repeats a commit that has failed, and prunes the table.
func (d *deletions) Maintain() {
	if d.svc.lead.Writes() {
		d.Prune(d.svc.store.Start())
	}
	d.logFailure(d.Commit())
}

// Prune drops the entries of topics that do not exist, and whose messages are before the start of the log and its bucket.
func (d *deletions) Prune(start int64) {
	d.applying.Lock()
	defer d.applying.Unlock()
	if start == d.prunedAt {
		return
	}
	d.prunedAt = start

	d.Mu.Lock()
	defer d.Mu.Unlock()
	pruned := d.removeFunc(func(c *Deletion) bool {
		return c.Before.Pos <= start && d.svc.Topics.Get(c.topic) == nil
	})
	if pruned {
		d.Saver.Changed()
	}
}

// FirstOffset returns the queue offset of the first message that a queue has had since its topic was created.
func (d *deletions) FirstOffset(topic string, queue int32) int64 {
	if c := d.Get(topic); c != nil {
		return c.First[queue]
	}
	return 0
}

// MayCover reports whether the queues of a topic may have deleted messages, which readers must skip.
func (d *deletions) MayCover(topic string) bool {
	return strings.HasPrefix(topic, message.RetryPrefix) && d.Len() > 0
}

// Covers reports whether a stored message was deleted with its topic. That includes messages that wait elsewhere: for
// their time, for the end of their transaction, or for a retry. Dead letters belong to their group, and stay.
func (d *deletions) Covers(r *message.Record) bool {
	deleted := func(topic []byte) bool {
		c := d.GetBytes(topic)
		return c != nil && c.Before.Follows(r.PhysicalOffset, r.StoreTimestamp)
	}
	topic := names.Destination(r)
	if deleted(topic) {
		return true
	}
	return bytes.HasPrefix(topic, []byte(message.RetryPrefix)) && deleted(r.Properties.Get(names.PropRetryTopic))
}
