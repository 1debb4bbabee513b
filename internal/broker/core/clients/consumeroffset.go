package clients

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/shardmap"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// ConsumerOffsetManager stores the offsets of each group in each queue
// (org.apache.rocketmq.broker.offset.ConsumerOffsetManager).
//
// A queue has three offsets:
//   - The committed offset is saved every flushConsumerOffsetInterval. Commits may go backwards.
//   - The offset of the group's next pull is kept in memory only.
//   - After a reset, the owner of the queue must go on from the reset offset. The reset is pending until a pull has
//     returned it. Commits are dropped meanwhile, because they were sent before the reset.
//
// Finding a queue takes no lock and allocates nothing. Safe for concurrent use.
type ConsumerOffsetManager struct {
	conf  func() *conf.Config
	clock func() time.Time
	state func() int64 // returns the epoch that data versions carry
	leads func() bool
	log   *slog.Logger

	Table   *shardmap.Map[GroupOffsets] // by topic@group
	byTopic shardmap.TopicIndex[*GroupOffsets]
	pending atomic.Int64 // resets that no pull has handed out
	strays  atomic.Bool  // there may be offsets that the leader does not have
	commits atomic.Int64 // commits since the start; every ConsumerOffsetStep of them raise the version
	unlined atomic.Bool  // more than committed offsets has changed, so a delta is not enough
	touched touchedOffsets
	bounds  atomic.Pointer[bounds] // nil: the log has every message that consumers have received
	mu      sync.Mutex             // guards version
	version protocol.DataVersion
	Saver   tables.Saver
}

// GroupOffsets are the offsets of one group in one topic. Slots are made as queues show up.
type GroupOffsets struct {
	Topic  string
	Group  string
	queues shardmap.Slots[queueOffset]
	pops   atomic.Bool // the group has popped since the start; see places.go

	since     atomic.Int64 // the store time at which the group began; 0: unknown
	beginning sync.Mutex   // held while the starts are set
	unlogged  atomic.Bool  // the log lacks since or a start
	touched   atomic.Bool  // it is in the list of [touchedOffsets]
}

// queueOffset is a slot: the offsets of one group in one queue. A negative offset means none. Times are Unix
// milliseconds.
type queueOffset struct {
	mu        sync.Mutex
	committed int64
	pull      int64   // the offset of the group's next pull
	resets    int64   // the offset of a pending reset
	first     int64   // the start, until the first commit; see starts.go
	logged    int64   // the committed offset as last written to the log
	bounds    *bounds // the bounds from which bound was computed
	bound     int64   // the highest offset that the group may commit, see offsetbounds.go
	local     int64   // the time of a commit taken while another node leads; 0: the leader has it
	pulled    int64   // the time of the last pull
	set       int64   // the time of the last reset, clone or move to the bound; 0: none since the start
}

const (
	// OffsetsName is the table of consumer offsets.
	OffsetsName = "consumerOffset"
)

func newConsumerOffsetManager(o *metadata.ManagerOptions) *ConsumerOffsetManager {
	m := &ConsumerOffsetManager{
		conf:  o.Conf,
		clock: o.Clock,
		state: o.StateVersion,
		leads: o.Leads,
		log:   o.Logger,
		Table: shardmap.New[GroupOffsets](),
	}
	m.version = protocol.DataVersion{Timestamp: o.Clock().UnixMilli()}
	m.Saver = tables.Saver{
		Log:    o.Meta,
		Name:   OffsetsName,
		Encode: m.write,
		Delta:  m.delta,
		Logged: m.encodeLogged,
	}
	return m
}

// offsetsFile is consumerOffset.json. Apache skips all but the offsets.
type offsetsFile struct {
	DataVersion protocol.DataVersion       `json:"dataVersion"`
	OffsetTable map[string]map[int32]int64 `json:"offsetTable"`
	Resets      map[string]map[int32]int64 `json:"pendingResets"`
	Starts      map[string]map[int32]int64 `json:"starts,omitempty"`
	Since       map[string]int64           `json:"since,omitempty"`
}

// load reads the saved table. It locks no slots, so it must run before the manager is shared.
func (m *ConsumerOffsetManager) load() error {
	return m.Saver.Log.Load(OffsetsName, func(b []byte) error {
		var f offsetsFile
		if err := codec.DecodeBody(b, &f); err != nil {
			return err
		}

		m.version = f.DataVersion
		m.loadTable(f.OffsetTable, func(q *queueOffset, offset int64) {
			q.committed = offset
			q.logged = offset
		})
		m.loadTable(f.Resets, func(q *queueOffset, offset int64) {
			q.resets = offset
			m.pending.Add(1)
		})
		m.loadStarts(&f)
		return nil
	})
}

// cutOffsetKey splits a key of the form topic@group, and reports whether it is well-formed.
func cutOffsetKey(key string) (topic, group string, ok bool) {
	topic, group, found := strings.Cut(key, names.TopicGroupSeparator)
	ok = found && topic != "" && group != "" && !strings.Contains(group, names.TopicGroupSeparator)
	return topic, group, ok
}

// loadTable calls set for each valid offset in table, and creates the slots that are missing.
func (m *ConsumerOffsetManager) loadTable(table map[string]map[int32]int64, set func(q *queueOffset, offset int64)) {
	// Add the missing keys in one step, which is cheaper than one by one.
	missing := map[string]*GroupOffsets{}
	for key := range table {
		if _, ok := m.Table.Get(key); ok {
			continue
		}
		if topic, group, ok := cutOffsetKey(key); ok {
			missing[key] = &GroupOffsets{Topic: topic, Group: group}
		}
	}
	m.Table.PutAll(maps.All(missing))

	for key, queues := range table {
		topic, group, ok := cutOffsetKey(key)
		if !ok {
			m.log.Warn("consumer offset without a topic or a consumer group is dropped", "key", key)
			continue
		}
		g := m.group(group, topic)
		for id, offset := range queues {
			q := g.queue(id)
			if q == nil || offset < 0 {
				m.log.Warn("consumer offset is dropped", "key", key, "queue", id, "offset", offset)
				continue
			}
			set(q, offset)
		}
	}
}

// findGroup returns the offsets of a group in a topic, or nil.
func (m *ConsumerOffsetManager) findGroup(group, topic []byte) *GroupOffsets {
	var buf [512]byte
	key := append(buf[:0], topic...)
	key = append(key, names.TopicGroupSeparator...)
	g, _ := m.Table.GetBytes(append(key, group...))
	return g
}

// find returns the queue's slot, or nil if there is none.
func (m *ConsumerOffsetManager) find(group, topic []byte, queueID int32) *queueOffset {
	if g := m.findGroup(group, topic); g != nil {
		return g.at(queueID)
	}
	return nil
}

// groupOf is group without an allocation for offsets that exist.
func (m *ConsumerOffsetManager) groupOf(group, topic []byte) *GroupOffsets {
	if g := m.findGroup(group, topic); g != nil {
		return g
	}
	return m.group(string(group), string(topic))
}

// group returns the offsets of a group in a topic, and creates them if they are missing.
func (m *ConsumerOffsetManager) group(group, topic string) *GroupOffsets {
	return m.Table.GetOrMake(topic+names.TopicGroupSeparator+group, func() *GroupOffsets {
		return &GroupOffsets{Topic: topic, Group: group}
	})
}

// at returns the slot of a queue, or nil if there is none.
func (g *GroupOffsets) at(id int32) *queueOffset {
	return g.queues.At(id)
}

// queue is like at, but creates a missing slot. It returns nil for an id that no queue can have.
func (g *GroupOffsets) queue(id int32) *queueOffset {
	if id < 0 || id >= names.MaxQueueID {
		return nil
	}
	return g.queues.Make(id, newQueueOffset)
}

func newQueueOffset() *queueOffset {
	return &queueOffset{
		committed: -1,
		pull:      -1,
		resets:    -1,
		first:     -1,
		logged:    -1,
	}
}

// slot is like find, but creates a missing slot. It returns nil for an id that no queue can have.
func (m *ConsumerOffsetManager) slot(group, topic []byte, queueID int32) *queueOffset {
	return m.groupOf(group, topic).queue(queueID)
}

// Query returns the offset from which a group must go on: that of a pending reset, else the committed one. It returns
// 0 and false for a group that has committed nothing.
func (m *ConsumerOffsetManager) Query(group, topic []byte, queueID int32) (int64, bool) {
	q := m.find(group, topic, queueID)
	if q == nil {
		return 0, false
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.resets >= 0 {
		return q.resets, true
	}
	return max(q.committed, 0), q.committed >= 0
}

// Commit stores an offset. It drops the offset and returns false while a reset is pending, or if the offset is beyond
// the queue's bound. A node that does not lead keeps the offset only if it is larger than the stored one, and sends it
// to the leader, which takes the maximum.
func (m *ConsumerOffsetManager) Commit(group, topic []byte, queueID int32, offset int64) bool {
	g := m.groupOf(group, topic)
	q := g.queue(queueID)
	if q == nil || offset < 0 {
		return true
	}

	q.mu.Lock()
	// An offset beyond the bound counts messages that the log has lost, see offsetbounds.go.
	bound := m.bound(q, topic, queueID)
	beyondBound := bound >= 0 && offset > bound
	if q.resets >= 0 || beyondBound {
		q.mu.Unlock()
		return false
	}
	if !m.leads() {
		if offset <= q.committed {
			q.mu.Unlock()
			return true
		}
		q.local = m.clock().UnixMilli()
		m.strays.Store(true)
	}
	changed := q.committed != offset
	q.committed = offset
	q.mu.Unlock()

	if changed {
		m.touched.add(g)
		m.Saver.Changed()
	}
	commits := m.commits.Add(1)
	if commits%int64(m.conf().ConsumerOffsetStep) == 0 {
		m.bump()
	}
	return true
}

// bump gives the table its next version and marks it as changed.
func (m *ConsumerOffsetManager) bump() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.version = m.version.Next(m.state(), m.clock().UnixMilli())
	m.Saver.Changed()
}

// NotePull implements Pulled, and reports whether the group has committed an offset.
func (m *ConsumerOffsetManager) NotePull(group, topic []byte, queueID int32, offset int64) (committed bool) {
	q := m.slot(group, topic, queueID)
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pull = offset
	q.pulled = m.clock().UnixMilli()
	return q.committed >= 0
}

// Popped records the offset up to which a group has popped messages. Unlike Pulled it does not count as a pull.
func (m *ConsumerOffsetManager) Popped(group, topic []byte, queueID int32, offset int64) {
	if q := m.slot(group, topic, queueID); q != nil {
		q.mu.Lock()
		q.pull = offset
		q.mu.Unlock()
	}
}

// LastPull returns the time of the group's last pull from the queue in Unix milliseconds, 0 if none since the start.
func (m *ConsumerOffsetManager) LastPull(group, topic []byte, queueID int32) int64 {
	q := m.find(group, topic, queueID)
	if q == nil {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.pulled
}

// PullOffset returns the offset of the group's next pull, or the committed offset if there was no pull.
func (m *ConsumerOffsetManager) PullOffset(group, topic []byte, queueID int32) (int64, bool) {
	q := m.find(group, topic, queueID)
	if q == nil {
		return 0, false
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.pull >= 0 {
		return q.pull, true
	}
	return max(q.committed, 0), q.committed >= 0
}

// Reset makes offset the committed one and hands it to the next pull of the queue. Until then commits
// are dropped.
func (m *ConsumerOffsetManager) Reset(group, topic string, queueID int32, offset int64) {
	q := m.group(group, topic).queue(queueID)
	if q == nil || offset < 0 {
		return
	}

	q.mu.Lock()
	if q.resets < 0 {
		m.pending.Add(1)
	}
	q.resets = offset
	q.committed = offset
	q.pull = -1
	q.set = m.clock().UnixMilli()
	q.mu.Unlock()

	m.changedWhole()
}

// TakeReset returns the offset of a pending reset and ends it. The pull that calls it must answer PULL_OFFSET_MOVED.
func (m *ConsumerOffsetManager) TakeReset(group, topic []byte, queueID int32) (int64, bool) {
	if m.pending.Load() == 0 {
		return 0, false
	}
	q := m.find(group, topic, queueID)
	if q == nil {
		return 0, false
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.resets < 0 {
		return 0, false
	}
	offset := q.resets
	q.resets = -1
	m.pending.Add(-1)
	m.changedWhole()
	return offset, true
}

// HasReset reports whether a reset is pending.
func (m *ConsumerOffsetManager) HasReset(group, topic string, queueID int32) bool {
	if m.pending.Load() == 0 {
		return false
	}
	q := m.find([]byte(group), []byte(topic), queueID)
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.resets >= 0
}

// Offsets returns the committed offsets of a group in a topic, by queue, or nil if it has none.
func (m *ConsumerOffsetManager) Offsets(group, topic string) map[int32]int64 {
	g, ok := m.Table.Get(topic + names.TopicGroupSeparator + group)
	if !ok {
		return nil
	}
	return g.committed()
}

// committed returns the committed offsets by queue id, or nil if there are none.
func (g *GroupOffsets) committed() map[int32]int64 {
	return g.collect(func(q *queueOffset) int64 {
		return q.committed
	})
}

// collect returns of(q) by queue id, without the negative values. It returns nil if none is left.
func (g *GroupOffsets) collect(of func(q *queueOffset) int64) (out map[int32]int64) {
	g.each(of, func(id int, offset int64) {
		if out == nil {
			out = map[int32]int64{}
		}
		out[int32(id)] = offset
	})
	return out
}

// each calls f(id, of(q)) for every queue, except where of(q) is negative.
func (g *GroupOffsets) each(of func(q *queueOffset) int64, f func(id int, offset int64)) {
	for id, q := range g.queues.All() {
		q.mu.Lock()
		offset := of(q)
		q.mu.Unlock()
		if offset >= 0 {
			f(id, offset)
		}
	}
}

// TopicsOf lists the topics in which a group has committed offsets.
func (m *ConsumerOffsetManager) TopicsOf(group string) []string {
	var out []string
	m.Table.Each(func(_ string, g *GroupOffsets) bool {
		if g.Group == group && g.committed() != nil {
			out = append(out, g.Topic)
		}
		return true
	})
	slices.Sort(out)
	return out
}

// GroupsOf lists the groups that have committed offsets in a topic.
func (m *ConsumerOffsetManager) GroupsOf(topic string) []string {
	index := func(add func(string, *GroupOffsets)) {
		m.Table.Each(func(_ string, g *GroupOffsets) bool {
			add(g.Topic, g)
			return true
		})
	}
	all := m.byTopic.Get(topic, m.Table.Changes(), index)

	var out []string
	for _, g := range all {
		if g.committed() != nil {
			out = append(out, g.Group)
		}
	}
	slices.Sort(out)
	return out
}

// RemoveGroup drops all offsets of a group.
func (m *ConsumerOffsetManager) RemoveGroup(group string) {
	m.RemoveIf(func(g *GroupOffsets) bool {
		return g.Group == group
	})
}

// RemoveIf drops the offsets of the matching pairs of group and topic, and their pending resets.
func (m *ConsumerOffsetManager) RemoveIf(match func(g *GroupOffsets) bool) {
	var gone []string
	m.Table.Each(func(key string, g *GroupOffsets) bool {
		if match(g) {
			gone = append(gone, key)
		}
		return true
	})

	for _, key := range gone {
		if g, ok := m.Table.Get(key); ok {
			resets := g.collect(func(q *queueOffset) int64 {
				return q.resets
			})
			m.pending.Add(-int64(len(resets)))
		}
		m.Table.Remove(key)
	}
	if len(gone) > 0 {
		m.unlined.Store(true)
		m.bump()
	}
}

// DataVersion returns the version of the table.
func (m *ConsumerOffsetManager) DataVersion() protocol.DataVersion {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.version
}

// Save writes the offsets if any has changed.
func (m *ConsumerOffsetManager) Save() error {
	err := m.Saver.Save()
	if l, ok := m.Saver.Log.(*tables.Log); ok && reject.UnlessStored(err) == nil {
		// The file is only a copy of the table in the log. The next flush tries again, and logs a failure.
		_ = l.Export(l.Table(OffsetsName))
	}
	return err
}

// changedWhole records a change that a delta cannot express, so that the whole table is saved next.
func (m *ConsumerOffsetManager) changedWhole() {
	m.unlined.Store(true)
	m.Saver.Changed()
}

// delta encodes the offsets that were committed since the last call. It returns nil if more than that has changed.
func (m *ConsumerOffsetManager) delta() []byte {
	if m.unlined.Swap(false) {
		return nil
	}
	unlogged := func(q *queueOffset) int64 {
		if q.committed == q.logged {
			return -1
		}
		q.logged = q.committed
		return q.committed
	}
	touched, known := m.touched.take()
	touched = slices.DeleteFunc(touched, func(g *GroupOffsets) bool { return m.of(g.Group, g.Topic) != g })
	if !known {
		touched = m.all()
	}
	return m.encodeOf(touched, unlogged, false, func(g *GroupOffsets) bool { return g.unlogged.Swap(false) })
}

// write is like encode, and also marks the offsets as written to the log.
func (m *ConsumerOffsetManager) write() []byte {
	markLogged := func(q *queueOffset) int64 {
		q.logged = q.committed
		return q.committed
	}
	return m.encodeOf(m.all(), markLogged, true, func(g *GroupOffsets) bool {
		g.unlogged.Store(false)
		return true
	})
}

// Encode writes the whole table, one group and topic a line.
func (m *ConsumerOffsetManager) Encode() []byte {
	return m.encodeOf(m.all(), func(q *queueOffset) int64 {
		return q.committed
	}, true, func(*GroupOffsets) bool { return true })
}

// encodeLogged encodes the table as the log has it. A later commit may refer to messages that a power cut would lose.
func (m *ConsumerOffsetManager) encodeLogged() []byte {
	return m.encodeOf(m.all(), func(q *queueOffset) int64 {
		return q.logged
	}, true, func(g *GroupOffsets) bool { return !g.unlogged.Load() })
}

// all lists the offsets of every group in every topic.
func (m *ConsumerOffsetManager) all() (all []*GroupOffsets) {
	m.Table.Each(func(_ string, g *GroupOffsets) bool {
		all = append(all, g)
		return true
	})
	return all
}

// encodeOf encodes offset(q) of every slot in all, except where it is negative. If whole is set, the lines are sorted and the
// pending resets are included. withStarts selects the groups whose starts are.
func (m *ConsumerOffsetManager) encodeOf(all []*GroupOffsets, offset func(q *queueOffset) int64, whole bool, withStarts func(*GroupOffsets) bool) []byte {
	if whole {
		slices.SortFunc(all, func(a, b *GroupOffsets) int {
			return cmp.Or(
				strings.Compare(a.Topic, b.Topic),
				strings.Compare(a.Group, b.Group),
			)
		})
	}

	f := tables.NewTableFile(m.DataVersion(), "offsetTable", 128*len(all))
	addOffsets(f, all, offset)
	if whole && m.pending.Load() > 0 {
		f.EndTable()
		f.Table("pendingResets")
		addOffsets(f, all, func(q *queueOffset) int64 {
			return q.resets
		})
	}
	addStarts(f, slices.DeleteFunc(all, func(g *GroupOffsets) bool { return !withStarts(g) }))
	return f.End()
}

// addOffsets adds a line for each element of all, with of(q) for each of its queues except where that is negative:
//
//	"orders@billing":{"0":17,"1":4}
func addOffsets(f *tables.TableFile, all []*GroupOffsets, of func(q *queueOffset) int64) {
	for _, g := range all {
		// The key is written with the first offset, so that a group without any leaves no entry.
		sep := byte('{')
		g.each(of, func(id int, offset int64) {
			if sep == '{' {
				f.Key(g.Topic + names.TopicGroupSeparator + g.Group)
			}
			f.Bytes = append(f.Bytes, sep, '"')
			f.Bytes = strconv.AppendInt(f.Bytes, int64(id), 10)
			f.Bytes = append(f.Bytes, '"', ':')
			f.Bytes = strconv.AppendInt(f.Bytes, offset, 10)
			sep = ','
		})
		if sep == ',' {
			f.Bytes = append(f.Bytes, '}')
		}
	}
}

// ClampOffsets lowers the offsets that are beyond the end of their queue. Their groups would skip new messages.
func ClampOffsets(text []byte, end func(topic string, queue int32) int64) ([]byte, error) {
	var f offsetsFile
	if err := codec.DecodeBody(text, &f); err != nil {
		return nil, err
	}
	for _, table := range []map[string]map[int32]int64{f.OffsetTable, f.Resets, f.Starts} {
		for key, queues := range table {
			topic, _, _ := cutOffsetKey(key)
			for id, offset := range queues {
				if offset != unchosen {
					queues[id] = min(offset, end(topic, id))
				}
			}
		}
	}
	return codec.EncodeBody(f), nil
}
