package metadata

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// ErrTopicNotExist is returned for a topic that does not exist and must not be created by a send.
var ErrTopicNotExist = errors.New("topic does not exist")

// TopicConfigManager is the table of topics (org.apache.rocketmq.broker.topic.TopicConfigManager).
//
// A change returns when it is durable and the func of OnChange has returned. Concurrent changes share a write. Safe for
// concurrent use.
type TopicConfigManager struct {
	configTable[protocol.TopicConfig]
	onChange atomic.Pointer[func(ctx context.Context, changed []*protocol.TopicConfig)]
	creating sync.Mutex // serialises creations and deletions, from the check to the change
	dynamic  []string   // system topics named after this broker

	// beforeCreate is called with creating held, with topics that are about to exist. An error prevents that.
	beforeCreate func(topics []string) error
}

const (
	// TopicsName is the table of topics.
	TopicsName  = "topics"
	topicsTable = "topicConfigTable"
)

// NewTopicConfigManager returns an empty table of topics.
func NewTopicConfigManager(o *ManagerOptions) *TopicConfigManager {
	m := &TopicConfigManager{}
	m.beforeCreate = func([]string) error { return nil }
	nameOf := func(c *protocol.TopicConfig) *string {
		return &c.TopicName
	}
	m.begin(o, TopicsName, topicsTable, nameOf, m.Encode)
	return m
}

// TopicsFile is topics.json.
type TopicsFile struct {
	DataVersion      protocol.DataVersion             `json:"dataVersion"`
	TopicConfigTable map[string]*protocol.TopicConfig `json:"topicConfigTable"`
}

// load reads the table and adds the topics that a broker always has.
func (m *TopicConfigManager) load() error {
	err := m.Saver.Log.Load(TopicsName, func(b []byte) error {
		var f TopicsFile
		if err := codec.DecodeBody(m.LoadRows(b), &f); err != nil {
			return err
		}
		m.version = f.DataVersion
		m.PutAll(f.TopicConfigTable)
		return nil
	})
	if err != nil {
		return err
	}
	m.addSystemTopics()
	return m.Saver.Save()
}

// Adopt replaces the table with a document of another node, and reports whether that changes it.
// Topics that the document lacks are removed; their messages stay in the store.
func (m *TopicConfigManager) Adopt(doc []byte) (changed bool, err error) {
	var f TopicsFile
	if err := codec.DecodeBody(doc, &f); err != nil {
		return false, err
	}
	m.Saver.Adopt(&m.Mu, func() {
		changed = m.replace(f.TopicConfigTable, f.DataVersion)
	})
	return changed, nil
}

// mergeChange applies the topics that the leader has changed since the last document, and reports whether any differs
// from the one here.
func (m *TopicConfigManager) mergeChange(doc []byte) (changed bool, added []*protocol.TopicConfig, err error) {
	var f TopicsFile
	if err := codec.DecodeBody(doc, &f); err != nil {
		return false, nil, err
	}
	m.Saver.Adopt(&m.Mu, func() {
		changed = m.PutAll(f.TopicConfigTable)
		m.version = f.DataVersion
	})
	if added = slices.Collect(maps.Values(f.TopicConfigTable)); slices.Contains(added, nil) {
		added = nil // only a whole table shows a removal
	}
	return changed, added, nil
}

// addSystemTopics gives the broker its own topics, with the queues that they have in Apache. A topic
// that is there already stays as it is.
func (m *TopicConfigManager) addSystemTopics() {
	c := m.conf()
	inherit := func(on bool) int32 {
		if on {
			return protocol.PermInherit | protocol.PermRead | protocol.PermWrite
		}
		return protocol.PermInherit
	}

	const rw = protocol.PermRead | protocol.PermWrite
	for _, t := range []struct {
		name   string
		queues int32
		perm   int32
		absent bool
	}{
		{names.TopicSelfTest, 1, rw, false},
		{names.TopicAutoCreate, int32(c.DefaultTopicQueueNums), names.PermTemplate, !c.AutoCreateTopic},
		{names.TopicBenchmark, 1024, rw, false},
		{c.BrokerClusterName, 16, inherit(c.ClusterTopic), false},
		{c.BrokerName, 1, inherit(c.BrokerTopic), false},
		{names.TopicOffsetMoved, 1, rw, false},
		{message.TopicSchedule, 18, rw, false},
		{c.TraceTopicName, 1, rw, !c.TraceTopic},
		{c.BrokerClusterName + "_REPLY_TOPIC", 1, rw, false},
		{names.ReviveTopicPrefix + c.BrokerClusterName, 8, rw, false},
		{names.SystemTopicPrefix + "SYNC_BROKER_MEMBER_" + c.BrokerName, 1, protocol.PermInherit, false},
		{names.TopicTransHalf, 1, rw, false},
		{names.TopicTransOp, 1, rw, false},
		{message.TopicTimer, 1, rw, false},
	} {
		if t.absent {
			continue
		}
		// Names that come from the configuration cannot be recognised by a prefix or a fixed list.
		if !m.IsSystem(t.name) {
			m.dynamic = append(m.dynamic, t.name)
		}
		if m.Get(t.name) == nil {
			m.change(NewTopicConfig(t.name, t.queues, t.perm))
		}
	}
}

// NewTopicConfig returns a topic with as many queues to read as to write.
func NewTopicConfig(name string, queues, perm int32) *protocol.TopicConfig {
	return &protocol.TopicConfig{
		TopicName:       name,
		ReadQueueNums:   queues,
		WriteQueueNums:  queues,
		Perm:            perm,
		TopicFilterType: "SINGLE_TAG",
		Attributes:      map[string]string{},
	}
}

// OnChange sets the func that is called with topics that were added or changed, after they were saved and before the
// change returns. It may block. changed is nil when the whole table is affected: a topic of a small table was removed,
// or the permission of the broker has changed.
func (m *TopicConfigManager) OnChange(f func(ctx context.Context, changed []*protocol.TopicConfig)) {
	m.onChange.Store(&f)
}

// All lists the topics by name.
func (m *TopicConfigManager) All() []*protocol.TopicConfig {
	all, _ := m.Snapshot()
	return all
}

// Snapshot lists the topics by name together with the version of the table.
func (m *TopicConfigManager) Snapshot() ([]*protocol.TopicConfig, protocol.DataVersion) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	return m.all(), m.version
}

// BumpVersion makes a new version without a change of a topic. It is for settings such as brokerPermission, which
// change the registration of all topics.
func (m *TopicConfigManager) BumpVersion(ctx context.Context) error {
	m.bump()
	return m.publish(ctx)
}

// bump is BumpVersion without the disk.
func (m *TopicConfigManager) bump() {
	m.renew()
	m.Saver.Changed()
}

// renew makes a new version for the name servers. It is not saved: the next epoch has a later one anyway.
func (m *TopicConfigManager) renew() {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.next()
}

// IsSystem reports whether a topic belongs to the broker: it is not to be changed or deleted by clients.
func (m *TopicConfigManager) IsSystem(topic string) bool {
	return strings.HasPrefix(topic, names.SystemTopicPrefix) ||
		slices.Contains(names.FixedSystemTopics, topic) ||
		slices.Contains(m.dynamic, topic)
}

// SystemTopics lists the names of system topics, those that a client could not guess included.
func (m *TopicConfigManager) SystemTopics() []string {
	out := slices.Concat(names.FixedSystemTopics, m.dynamic)
	for _, c := range m.All() {
		if m.IsSystem(c.TopicName) {
			out = append(out, c.TopicName)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// CreateOnSend creates the topic that a producer has sent to, from the template defaultTopic. The topic gets
// clientQueueNums queues, but not more than the template has. CreateOnSend returns the topic if it exists by now. It
// blocks on the disk.
//
// Errors: [ErrTopicNotExist] if the template does not exist or does not allow it; a remark for a bad name; the error of
// the save, after which the topic exists but may not survive a restart.
func (m *TopicConfigManager) CreateOnSend(
	ctx context.Context,
	topic, defaultTopic string,
	clientQueueNums int32,
	unit bool,
) (*protocol.TopicConfig, error) {
	c, created, err := m.createOnSend(topic, defaultTopic, clientQueueNums, unit)
	switch {
	case err != nil:
		return nil, err
	case !created:
		return c, reject.UnlessStored(m.Saver.Save()) // the goroutine that created it may not have saved it yet
	}
	return c, m.publish(ctx, c)
}

// createOnSend is CreateOnSend without the disk, and reports whether there is something to publish.
func (m *TopicConfigManager) createOnSend(
	topic, defaultTopic string,
	clientQueueNums int32,
	unit bool,
) (c *protocol.TopicConfig, created bool, err error) {
	if err := names.ValidateTopic(topic); err != nil {
		return nil, false, err
	}

	m.creating.Lock()
	defer m.creating.Unlock()
	if c = m.Get(topic); c != nil {
		return c, false, nil
	}
	c = m.fromTemplate(topic, defaultTopic, clientQueueNums, unit)
	if c == nil {
		return nil, false, fmt.Errorf("%w: %s, create it, or let %s allow it (autoCreateTopicEnable=true)",
			ErrTopicNotExist, topic, defaultTopic)
	}
	if err := m.roomFor("topic", c); err != nil {
		return nil, false, err
	}
	if err := m.prepare(c); err != nil {
		return nil, false, err
	}
	m.change(c)
	m.log.Info("topic created by a message",
		"topic", topic, "template", defaultTopic, "queues", c.WriteQueueNums)
	return c, true, nil
}

// prepare calls beforeCreate once for all of the configurations that are new. Called with creating held.
func (m *TopicConfigManager) prepare(configs ...*protocol.TopicConfig) error {
	var topics []string
	for _, c := range configs {
		if c != nil && m.Get(c.TopicName) == nil {
			topics = append(topics, c.TopicName)
		}
	}
	return m.beforeCreate(topics)
}

// TopicWish has the arguments of CreateOnSend for one topic.
type TopicWish struct {
	Topic, DefaultTopic string
	ClientQueueNums     int32
	Unit                bool
}

// CreateAllOnSend creates all of the topics that may be created, with one write and one registration. It ignores
// errors: a later CreateOnSend for a single topic returns them.
func (m *TopicConfigManager) CreateAllOnSend(ctx context.Context, wishes []TopicWish) {
	// Topics that are created again share one write here, in place of one each in createOnSend.
	wanted := make([]*protocol.TopicConfig, len(wishes))
	for i, w := range wishes {
		wanted[i] = m.fromTemplate(w.Topic, w.DefaultTopic, w.ClientQueueNums, w.Unit)
	}
	m.creating.Lock()
	err := m.prepare(wanted...)
	m.creating.Unlock()
	if err != nil {
		return
	}

	var all []*protocol.TopicConfig
	for _, w := range wishes {
		c, created, err := m.createOnSend(w.Topic, w.DefaultTopic, w.ClientQueueNums, w.Unit)
		if err == nil && created {
			all = append(all, c)
		}
	}
	if len(all) > 0 {
		_ = m.publish(ctx, all...) // the error is logged, and the save is repeated for each message
	}
}

// fromTemplate returns a new topic that inherits from defaultTopic, nil if that does not exist or does not allow it.
func (m *TopicConfigManager) fromTemplate(
	topic, defaultTopic string,
	clientQueueNums int32,
	unit bool,
) *protocol.TopicConfig {
	template := m.Get(defaultTopic)
	if template == nil || template.Perm&protocol.PermInherit == 0 {
		return nil
	}
	if defaultTopic == names.TopicAutoCreate && !m.conf().AutoCreateTopic {
		return nil
	}

	queues := max(0, min(clientQueueNums, template.WriteQueueNums))
	c := NewTopicConfig(topic, queues, template.Perm&^protocol.PermInherit)
	c.TopicFilterType = template.TopicFilterType
	if unit {
		c.TopicSysFlag = names.TopicFlagUnit
	}
	m.SetQueueType(c)
	return c
}

// CreateInternal creates a topic that clients need but do not request: the retry and the dead-letter topics of a group.
// An existing topic keeps its queues, but becomes ordered if order is set. It fails and blocks as CreateOnSend does.
func (m *TopicConfigManager) CreateInternal(
	ctx context.Context,
	topic string,
	queues, perm int32,
	order bool,
	sysFlag int32,
) (*protocol.TopicConfig, error) {
	suits := func(c *protocol.TopicConfig) bool {
		return c != nil && (c.Order == order || !order)
	}
	// Heartbeats come here, and must not wait for the deletion of another topic.
	if c := m.Get(topic); suits(c) {
		return c, nil
	}
	m.creating.Lock()
	c := m.Get(topic)
	if suits(c) {
		m.creating.Unlock()
		return c, nil
	}

	if c == nil {
		c = NewTopicConfig(topic, queues, perm)
		c.TopicSysFlag = sysFlag
	} else {
		changed := *c
		c = &changed
	}
	c.Order = order
	if err := m.prepare(c); err != nil {
		m.creating.Unlock()
		return nil, err
	}
	m.change(c)
	m.creating.Unlock()
	return c, m.publish(ctx, c)
}

// CreateRetry creates the retry topic of a group.
func (m *TopicConfigManager) CreateRetry(
	ctx context.Context,
	group string,
	queues int32,
	order, unit bool,
) (*protocol.TopicConfig, error) {
	var flag int32
	if unit {
		flag = names.TopicFlagUnitSub
	}
	const perm = protocol.PermRead | protocol.PermWrite
	return m.CreateInternal(ctx, message.RetryPrefix+group, queues, perm, order, flag)
}

// NoWait returns a context with which a change is registered at the name servers without its caller waiting for that.
func NoWait() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// CreateDLQ creates the dead-letter topic of a group. No consumer needs its route now.
func (m *TopicConfigManager) CreateDLQ(group string) (*protocol.TopicConfig, error) {
	const perm = protocol.PermRead | protocol.PermWrite
	return m.CreateInternal(NoWait(), message.DLQPrefix+group, 1, perm, false, 0)
}

// Put adds or replaces topics, which must not be changed afterwards. It skips topics that equal the existing ones.
func (m *TopicConfigManager) Put(ctx context.Context, configs ...*protocol.TopicConfig) error {
	if err := m.roomFor("topic", configs...); err != nil {
		return err
	}
	m.creating.Lock()
	if err := m.prepare(configs...); err != nil {
		m.creating.Unlock()
		return err
	}
	changed := m.changeAll(configs)
	m.creating.Unlock()
	if len(changed) == 0 {
		return reject.UnlessStored(m.Saver.Save()) // an earlier save may have failed
	}
	return m.publish(ctx, changed...)
}

// ApplyOrder makes the topics in a name server's order configuration ordered. The others stay as they are, because name
// servers may differ, and a topic may have been made ordered here.
func (m *TopicConfigManager) ApplyOrder(table map[string]string) {
	var changed []*protocol.TopicConfig
	for _, topic := range slices.Sorted(maps.Keys(table)) {
		if c := m.Get(topic); c != nil && !c.Order {
			next := *c
			next.Order = true
			changed = append(changed, &next)
		}
	}

	if err := m.Put(NoWait(), changed...); err != nil { // the registrar is the caller
		m.log.Error("the order configuration of topics cannot be saved, trying again", "err", err)
	}
}

// LargeTopicTable is the number of topics up to which a table is registered whole after each deletion.
const LargeTopicTable = 1000

// DeleteAll removes topics with one write, and reports whether any was there. It calls dropped when clients no longer
// find the topics, before the removal is saved, and before a topic can be created again.
func (m *TopicConfigManager) DeleteAll(ctx context.Context, topics []string, dropped func() error) (bool, error) {
	large := m.Len() > LargeTopicTable
	had := false
	m.creating.Lock()
	for _, topic := range topics {
		m.Mu.Lock()
		had = m.drop(topic) || had
		m.Mu.Unlock()
	}
	err := dropped()
	m.creating.Unlock()
	return had, errors.Join(err, m.publishRemoval(ctx, had, large))
}

// publishRemoval is publish after DeleteAll. had and large describe the table before the removal.
func (m *TopicConfigManager) publishRemoval(ctx context.Context, had, large bool) error {
	if !had {
		return reject.UnlessStored(m.Saver.Save())
	}

	// The caller removes the topic's route next, so no registration with the topic may still be under way. Waiting for
	// one more registration, of any topic, ensures that.
	if c := m.Get(names.TopicSelfTest); large && c != nil {
		return m.publish(ctx, c)
	}
	return m.publish(ctx)
}

// publish saves the changes and calls the listener. It does so even after an error of the disk, because the change is
// in force.
func (m *TopicConfigManager) publish(ctx context.Context, changed ...*protocol.TopicConfig) error {
	err := m.Saver.Save()
	if err != nil {
		m.log.Log(ctx, reject.SavingLevel(err), "topics cannot be saved on all nodes, trying again", "err", err)
	}
	if f := m.onChange.Load(); f != nil {
		(*f)(ctx, changed)
	}
	return reject.UnlessStored(err)
}

// AppendTable appends the part of the table that cut chooses, in the form of GET_ALL_TOPIC_CONFIG, and returns
// the number of all topics.
func (m *TopicConfigManager) AppendTable(dst []byte, cut func(total int) (from, to int)) ([]byte, int) {
	m.Mu.Lock()
	defer m.Mu.Unlock()

	from, to := cut(len(m.sorted))
	version := codec.EncodeBody(m.version)
	dst = append(dst, `{"dataVersion":`...)
	dst = append(dst, version...)
	dst = append(dst, `,"mappingDataVersion":`...)
	dst = append(dst, version...)
	dst = append(dst, `,"topicConfigTable":{`...)
	dst = m.sorted[from:to].appendJSON(dst)
	return append(dst, `},"topicQueueMappingDetailMap":{},"topicQueueMappingInfoMap":{}}`...), len(m.sorted)
}

// Encode writes the whole table, one topic a line.
func (m *TopicConfigManager) Encode() []byte {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	f := tables.NewTableFile(m.version, topicsTable, 256*len(m.sorted))
	m.sorted.addTo(f)
	return f.End()
}
