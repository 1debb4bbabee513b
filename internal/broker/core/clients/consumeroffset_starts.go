package clients

import (
	"slices"
	"strconv"

	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/tables"
)

// of returns the offsets of a group in a topic, or nil.
func (m *ConsumerOffsetManager) of(group, topic string) *GroupOffsets {
	return m.findGroup([]byte(group), []byte(topic))
}

// Begun reports whether a group has begun in a topic.
func (m *ConsumerOffsetManager) Begun(group, topic string) bool {
	g := m.of(group, topic)
	return g != nil && g.Begun()
}

// Begun reports whether the group has begun in the topic. Apache and earlier releases have stored only its offsets.
func (g *GroupOffsets) Begun() bool {
	if g.since.Load() != 0 {
		return true
	}
	for _, q := range g.queues.All() {
		q.mu.Lock()
		committed := q.committed >= 0
		q.mu.Unlock()
		if committed {
			return true
		}
	}
	return false
}

// begin sets the starts of a group by queue id, and reports true, unless it has begun.
func (m *ConsumerOffsetManager) begin(group, topic string, since int64, starts []int64) bool {
	g := m.group(group, topic)
	g.beginning.Lock()
	defer g.beginning.Unlock()
	if g.Begun() {
		return false
	}
	g.queues.Grow(len(starts))
	for id := range starts {
		q := g.queues.Make(int32(id), newQueueOffset)
		q.mu.Lock()
		q.first = starts[id]
		q.mu.Unlock()
	}
	g.since.Store(since) // last, so that a group that has begun has all its starts
	g.unlogged.Store(true)
	m.touched.add(g)
	m.Saver.Changed()
	return true
}

// start returns the start of a group in a queue, below 0 if it has none, and whether the group has begun.
func (m *ConsumerOffsetManager) start(group, topic string, queueID int32) (offset int64, begun bool) {
	g := m.of(group, topic)
	if g == nil || !g.Begun() {
		return -1, false
	}
	q := g.at(queueID)
	if q == nil {
		return -1, true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.first, true
}

// lowerStart moves a start back to an offset that the group has pulled, and reports whether it has moved. After a restart
// its members would choose again, although they have consumed nothing. A queue without a start is read from its beginning anyway.
func (m *ConsumerOffsetManager) lowerStart(group, topic string, queueID int32, offset int64) bool {
	g := m.of(group, topic)
	if g == nil || g.at(queueID) == nil {
		return false
	}
	q := g.at(queueID)
	q.mu.Lock()
	defer q.mu.Unlock()
	if offset < 0 || offset >= q.first {
		return false
	}
	q.first = offset
	g.unlogged.Store(true)
	m.touched.add(g)
	m.Saver.Changed()
	return true
}

// loadStarts takes over the starts of a document.
func (m *ConsumerOffsetManager) loadStarts(f *offsetsFile) {
	m.loadTable(f.Starts, func(q *queueOffset, offset int64) {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.first = offset
	})
	for key, since := range f.Since {
		if topic, group, ok := cutOffsetKey(key); ok {
			m.group(group, topic).since.Store(since)
		}
	}
}

// addStarts adds the tables of the groups that have begun at a known time. A start is left out once the log has an offset.
func addStarts(f *tables.TableFile, all []*GroupOffsets) {
	all = slices.DeleteFunc(all, func(g *GroupOffsets) bool { return g.since.Load() == 0 })
	if len(all) == 0 {
		return
	}
	f.EndTable()
	f.Table("starts")
	addOffsets(f, all, func(q *queueOffset) int64 {
		if q.logged >= 0 {
			return -1
		}
		return q.first
	})
	f.EndTable()
	f.Table("since")
	for _, g := range all {
		f.Key(g.Topic + names.TopicGroupSeparator + g.Group)
		f.Bytes = strconv.AppendInt(f.Bytes, g.since.Load(), 10)
	}
}
