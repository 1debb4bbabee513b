package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"rmq/engine"
	"rmq/internal/disk/objectstore"
	"rmq/message"
)

// A twin is another broker with the same history up to some point: a copy of the directory, a restore beside the
// original, or a master that goes on after its slave was promoted. Keys are random, so twins overwrite nothing. But each
// would take the other's objects for orphans, and may expire shared ones first. So a leader deletes no data while there is
// a head that its manifest does not know, and responds to a new one with a head of its own.
//
// The last heads of a replaced master are unknown too. They are no twin's if its successor has all their messages.

// Lack is what a head has beyond a store.
type Lack struct {
	Head     string // as 'mqadmin store restore --head' takes it
	Messages int64
	Queues   int
}

// String describes a lack of at least one message for an operator.
func (l Lack) String() string {
	return fmt.Sprintf("the bucket has %d messages in %d queues that this node lacks: "+
		"'mqadmin store restore --head=%s' makes a store that has them", l.Messages, l.Queues, l.Head)
}

// beyond compares h with the next offsets of a store, and returns the queues that end later in h. It ignores metadata.
func (h *Head) beyond(queues []engine.QueueOffset) (lack Lack, longer []engine.QueueOffset) {
	ends := make(map[engine.QueueName]int64, len(queues))
	for _, q := range queues {
		ends[engine.QueueName{Topic: q.Topic, ID: q.Queue}] = q.Next
	}
	lack.Head = h.Key
	for _, q := range h.Queues {
		if more := q.Next - ends[engine.QueueName{Topic: q.Topic, ID: q.Queue}]; more > 0 && q.Topic != message.TopicTables {
			lack.Messages += more
			lack.Queues++
			longer = append(longer, q)
		}
	}
	return lack, longer
}

// compare reads a head, whose key is below the directory of the broker, and compares it with the log up to pos.
func (t *Tier) compare(ctx context.Context, head objectstore.Object, pos int64) (Lack, []engine.QueueOffset, error) {
	h, err := t.root().readHead(ctx, head)
	if err != nil {
		return Lack{}, nil, err
	}
	return t.compareHead(ctx, h, pos)
}

// compareHead is compare for a head that was read.
func (t *Tier) compareHead(ctx context.Context, h *Head, pos int64) (Lack, []engine.QueueOffset, error) {
	if err := t.store.WaitDispatchedPos(ctx, pos); err != nil {
		return Lack{}, nil, err
	}
	queues, err := t.store.QueueOffsetsAt(pos)
	if err != nil {
		return Lack{}, nil, err
	}
	lack, longer := h.beyond(queues)
	return lack, longer, nil
}

// Compare returns what the newest head of any history has beyond this node, which is about to be promoted. A node that has
// never got a manifest is compared with each store of its broker name.
func (t *Tier) Compare(ctx context.Context) (Lack, error) {
	heads, err := t.root().listHeads(ctx)
	if err != nil {
		return Lack{}, err
	}
	if m := t.manifest.Load(); m != nil {
		heads = slices.DeleteFunc(heads, func(o objectstore.Object) bool { return storeOf(o.Key) != m.Store })
		if len(heads) == 0 {
			return Lack{}, t.root().checkMarker(ctx, m)
		}
	}
	tips, err := t.root().readTips(ctx, heads, true)
	if err != nil {
		return Lack{}, err
	}
	for _, h := range tips {
		if lack, _, err := t.compareHead(ctx, h, t.store.Max()); err != nil || lack.Messages > 0 {
			return lack, err
		}
	}
	return Lack{}, nil
}

// CheckPromotion returns an error if the log of this slave begins after the end of its manifest. It has then resumed from
// its master's oldest segment, and has not yet copied the manifest that names the messages before it.
func (t *Tier) CheckPromotion() error {
	m := cmp.Or(t.manifest.Load(), &Manifest{})
	begin := t.store.Begin()
	if m.End >= begin || t.unused() {
		return nil
	}
	return fmt.Errorf("not promoted: this slave knows its bucket up to %d and its log begins at %d, "+
		"so consumers would skip the messages between: let it catch up with its master, or run 'mqadmin store restore'; "+
		"to give them up, start it with tieredStorageLevel=DISABLE and promote it", m.End, begin)
}

// inherit records that this history has the messages of a generation up to pos.
func (m *Manifest) inherit(generation, pos int64) {
	const kept = 16 // generations; the heads of an older one count as a twin's
	if m.Inherited == nil {
		m.Inherited = map[int64]int64{}
	}
	m.Inherited[generation] = pos
	// By their count, because failed elections skip numbers.
	if len(m.Inherited) > 1+kept {
		delete(m.Inherited, slices.Min(slices.Collect(maps.Keys(m.Inherited))))
	}
}

// covers reports whether this history is known to have all messages of the head of a replaced master.
func (m *Manifest) covers(key string) bool {
	generation, pos := parseHeadKey(key)
	inherited, ok := m.Inherited[generation]
	return ok && pos <= inherited
}

// listHeads lists the heads of this store, newest first. A listing that lacks this leader's own proves nothing of others.
func (c *collector) listHeads(ctx context.Context) (heads []objectstore.Object, err error) {
	var own string
	c.mu.Lock()
	if len(c.heads) > 0 {
		own = c.heads[len(c.heads)-1].key
	}
	c.mu.Unlock()
	for o, err := range c.dir.list(ctx, headsDir) {
		if err != nil {
			return nil, err
		}
		heads = append(heads, o)
	}
	if own == "" || slices.ContainsFunc(heads, func(o objectstore.Object) bool { return o.Key == own }) {
		slices.SortFunc(heads, newestFirst)
		return heads, nil
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.heads = nil // so nothing is deleted until the next head has had its grace
	c.headLost.Store(true)
	return nil, fmt.Errorf("%s is missing: a restore may be impossible until the next head is written", c.dir.name(own))
}

// inStore returns an entry of listHeads with its key below the directory of the broker.
func (c *collector) inStore(head objectstore.Object) objectstore.Object {
	head.Key = c.current().Store + "/" + head.Key
	return head
}

var errQueueBehind = errors.New("ends before its uploaded part, so no object is deleted")

// checkQueueEnds compares the queues with the last head of an earlier leader, once. A queue whose messages have all left
// the disk loses its end with the files of the queues, and would use offsets again that the bucket has.
func (c *collector) checkQueueEnds(ctx context.Context, heads []objectstore.Object) error {
	i := slices.IndexFunc(heads, func(o objectstore.Object) bool {
		return slices.ContainsFunc(c.current().Heads, func(h Mention) bool { return h.Key == o.Key && h.Seq < c.firstSeq })
	})
	if c.checked || i < 0 {
		return nil
	}
	lack, longer, err := c.compare(ctx, c.inStore(heads[i]), c.store.Max())
	// The members of a raft group must agree on offsets, so one alone does not change them.
	if len(longer) > 0 && c.o.Promotes {
		if err = c.store.AdoptQueueOffsets(longer); err != nil {
			return err
		}
		c.headWanted.Store(true)
		c.o.Logger.Warn("queues end earlier than in the bucket: the empty ones resume at its offsets", "queues", lack.Queues)
		lack, longer, err = c.compare(ctx, c.inStore(heads[i]), c.store.Max())
	}
	if len(longer) > 0 {
		return fmt.Errorf("queue %s/%d %w (offset %d): %v", longer[0].Topic, longer[0].Queue, errQueueBehind, longer[0].Next, lack)
	}
	c.checked = err == nil
	return err
}

// lookForTwins reports whether all heads are of this history. That holds with an error too.
func (c *collector) lookForTwins(ctx context.Context, heads []objectstore.Object) (alone bool, failure error) {
	heads = slices.DeleteFunc(heads, func(o objectstore.Object) bool { return c.current().knows(o.Key) })
	failure = c.compareUnknown(ctx, heads)
	var newest, twin string
	for _, o := range heads {
		generation := generationOf(o.Key)
		switch {
		case generation >= 0 && !c.current().covers(o.Key):
			newest = max(newest, o.Key)
			twin = max(twin, o.Key)
		case c.o.now().Sub(o.Modified) >= orphanAge:
			// The rest of an interrupted write, or the last heads of a master that its successor has not heard of.
			failure = cmp.Or(failure, c.dir.delete(ctx, o.Key))
		case generation >= 0:
			newest = max(newest, o.Key)
		}
	}

	if newest != c.foreign && newest != "" {
		c.headWanted.Store(true)
	}
	c.foreign = newest
	c.twin.Store(twin != "")
	if twin != "" && c.complained.Due("twin") {
		log := c.o.Logger.With("head", c.dir.name(twin))
		if lack := c.lacks[twin]; lack.Messages > 0 {
			log = log.With("effect", lack.String())
		}
		log.Warn("a copy of this store, a restore of it or a former master has written to the bucket: no expired object is deleted. " +
			"If this store is an older backup or was behind, 'mqadmin store restore' brings back more. " +
			"To give up what the other has, delete everything in the directory heads, and restart this broker")
	}
	return newest == "", failure
}

// compareUnknown compares the newest of the unknown heads of each generation with this store. That of a replaced master
// is covered from then on if it has only metadata after the promotion.
func (c *collector) compareUnknown(ctx context.Context, heads []objectstore.Object) (failure error) {
	before := c.lacks
	c.lacks = map[string]Lack{}
	seen := map[int64]bool{-1: true}
	for _, o := range heads {
		generation, end := parseHeadKey(o.Key)
		if seen[generation] || c.current().covers(o.Key) {
			continue
		}
		seen[generation] = true
		if lack, ok := before[o.Key]; ok {
			c.lacks[o.Key] = lack
			continue
		}

		// The ends of the queues at the promotion are known while the log has that position, and no later promotion hides it.
		pos := c.store.Max()
		replaced := c.o.Promotes && generation == c.predecessor() && c.o.PromotedAt != nil
		if replaced {
			pos = max(c.o.PromotedAt(), 0)
		}
		lack, _, err := c.compare(ctx, c.inStore(o), pos)
		if err == nil && replaced && lack.Messages == 0 && pos >= c.store.Begin() {
			err = c.inheritIfAlone(ctx, heads, generation, end)
		}
		if failure = cmp.Or(failure, err); err == nil {
			c.lacks[o.Key] = lack
		}
	}
	return failure
}

// predecessor returns the generation that the last promotion has ended.
func (c *collector) predecessor() int64 {
	if c.o.Skipped == nil {
		return c.generation - 1
	}
	return c.generation - 1 - c.o.Skipped()
}

// inheritIfAlone covers the unknown heads of a generation up to end, unless a twin has written any of them. The newest head
// vouches only for its own history, and that of a restore sorts after all others.
func (c *collector) inheritIfAlone(ctx context.Context, unknown []objectstore.Object, generation, end int64) error {
	var heads []objectstore.Object
	for _, o := range unknown {
		if generationOf(o.Key) == generation && !c.current().covers(o.Key) {
			heads = append(heads, c.inStore(o))
		}
	}
	tips, err := c.root().readTips(ctx, heads, false)
	if err != nil || len(tips) != 1 {
		return err
	}
	if restored := tips[0].Manifest.Restored; restored != nil && restored.Pos > c.o.PromotedAt() {
		return nil
	}
	_, err = c.commit(ctx, func(m *Manifest) { m.inherit(generation, end) })
	c.headWanted.Store(true)
	return err
}
