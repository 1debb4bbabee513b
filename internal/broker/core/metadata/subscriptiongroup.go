package metadata

import (
	"maps"
	"slices"
	"sync/atomic"

	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// SubscriptionGroupManager is the table of consumer groups
// (org.apache.rocketmq.broker.subscription.SubscriptionGroupManager).
//
// A change returns when it is durable. A group that is created automatically is saved soon afterwards. Safe for
// concurrent use.
type SubscriptionGroupManager struct {
	configTable[protocol.SubscriptionGroupConfig]
	forbidden atomic.Pointer[forbiddenTable] // changes under mu
}

// forbiddenTable has, by group and topic, the bits of the forbidden actions. It is immutable.
type forbiddenTable map[string]map[string]int32

const (
	// GroupsName is the table of consumer groups.
	GroupsName  = "subscriptionGroup"
	groupsTable = "subscriptionGroupTable"

	// forbidRead is the bit of the forbidden table that keeps a group from reading a topic
	// (PermName.INDEX_PERM_READ).
	forbidRead = 1 << 2
)

func newSubscriptionGroupManager(o *ManagerOptions) *SubscriptionGroupManager {
	m := &SubscriptionGroupManager{}
	nameOf := func(c *protocol.SubscriptionGroupConfig) *string {
		return &c.GroupName
	}
	m.begin(o, GroupsName, groupsTable, nameOf, m.encode)
	m.forbidden.Store(&forbiddenTable{})
	return m
}

// groupsFile is subscriptionGroup.json. Groups are decoded over the defaults.
type groupsFile struct {
	DataVersion            protocol.DataVersion                         `json:"dataVersion"`
	ForbiddenTable         forbiddenTable                               `json:"forbiddenTable"`
	SubscriptionGroupTable map[string]*protocol.SubscriptionGroupConfig `json:"subscriptionGroupTable"`
}

// load reads the table and adds the groups that a broker always has.
func (m *SubscriptionGroupManager) load() error {
	err := m.Saver.Log.Load(GroupsName, func(b []byte) error {
		var f groupsFile
		if err := codec.DecodeBody(m.LoadRows(b), &f); err != nil {
			return err
		}
		m.version = f.DataVersion
		if f.ForbiddenTable != nil { // a change of a group has none
			m.forbid(f.ForbiddenTable)
		}
		m.PutAll(f.SubscriptionGroupTable)
		return nil
	})
	if err != nil {
		return err
	}

	for _, name := range names.SystemGroups {
		if m.Get(name) == nil {
			m.change(protocol.NewSubscriptionGroupConfig(name))
		}
	}
	return m.Saver.Save()
}

// Adopt replaces the table with a document of another node.
func (m *SubscriptionGroupManager) Adopt(doc []byte) error {
	var f groupsFile
	if err := codec.DecodeBody(doc, &f); err != nil {
		return err
	}
	m.Saver.Adopt(&m.Mu, func() {
		m.forbid(f.ForbiddenTable)
		m.replace(f.SubscriptionGroupTable, f.DataVersion)
	})
	return nil
}

// mergeChange applies the groups that the leader has changed since the last document.
func (m *SubscriptionGroupManager) mergeChange(doc []byte) error {
	var f groupsFile
	if err := codec.DecodeBody(doc, &f); err != nil {
		return err
	}
	m.Saver.Adopt(&m.Mu, func() {
		m.PutAll(f.SubscriptionGroupTable)
		m.version = f.DataVersion
	})
	return nil
}

// forbid replaces the forbidden table. Called with mu held, or during load.
func (m *SubscriptionGroupManager) forbid(all forbiddenTable) {
	if all == nil {
		all = forbiddenTable{}
	}
	maps.DeleteFunc(all, func(_ string, topics map[string]int32) bool {
		return len(topics) == 0
	})
	m.forbidden.Store(&all)
}

// Find returns a group, and creates it if autoCreateSubscriptionGroup and memory, or its name, allow that. Otherwise it
// returns nil. It never blocks on the disk.
func (m *SubscriptionGroupManager) Find(group string) *protocol.SubscriptionGroupConfig {
	return m.FindWith(group, nil)
}

// FindWith is Find, and gives a group that it creates these attributes.
func (m *SubscriptionGroupManager) FindWith(
	group string,
	attributes map[string]string,
) *protocol.SubscriptionGroupConfig {
	if c := m.Get(group); c != nil {
		return c
	}
	mayCreate := m.conf().AutoCreateGroup || names.IsSystemGroup(group)
	if !mayCreate || names.ValidateGroup(group) != nil {
		return nil
	}

	m.Mu.Lock()
	defer m.Mu.Unlock()
	if c := m.Get(group); c != nil {
		return c
	}
	c := protocol.NewSubscriptionGroupConfig(group)
	c.Attributes = attributes
	if !names.IsSystemGroup(group) && m.roomFor("consumer group", c) != nil {
		return nil
	}
	m.apply(c)
	m.log.Info("consumer group created by a client", "group", group)
	return m.Get(group)
}

// FindBytes is Find for a name in a buffer, without an allocation where the group exists.
func (m *SubscriptionGroupManager) FindBytes(group []byte) *protocol.SubscriptionGroupConfig {
	if c := m.GetBytes(group); c != nil {
		return c
	}
	return m.Find(string(group))
}

// Snapshot returns the groups sorted by name, the forbidden table, and the version of both.
func (m *SubscriptionGroupManager) Snapshot() (
	[]*protocol.SubscriptionGroupConfig,
	map[string]map[string]int32,
	protocol.DataVersion,
) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	return m.all(), *m.forbidden.Load(), m.version
}

// Put adds or replaces groups, which must not be changed afterwards.
func (m *SubscriptionGroupManager) Put(configs ...*protocol.SubscriptionGroupConfig) error {
	if err := m.roomFor("consumer group", configs...); err != nil {
		return err
	}
	for _, c := range configs {
		m.change(c)
	}
	return reject.UnlessStored(m.Saver.Save())
}

// Delete removes a group, also from the forbidden table. It reports whether the group existed.
func (m *SubscriptionGroupManager) Delete(group string) (bool, error) {
	m.Mu.Lock()
	had := m.drop(group)
	if all := *m.forbidden.Load(); all[group] != nil {
		all = maps.Clone(all)
		delete(all, group)
		m.forbid(all)
		m.Saver.Changed() // of the forbidden table
	}
	m.Mu.Unlock()
	return had, reject.UnlessStored(m.Saver.Save())
}

// Forbidden reports whether a group is kept from reading a topic.
func (m *SubscriptionGroupManager) Forbidden(group, topic string) bool {
	topics := (*m.forbidden.Load())[group]
	return topics[topic]&forbidRead != 0
}

// ForbiddenBytes is Forbidden for names in buffers, without an allocation.
func (m *SubscriptionGroupManager) ForbiddenBytes(group, topic []byte) bool {
	topics := (*m.forbidden.Load())[string(group)]
	return topics[string(topic)]&forbidRead != 0
}

// SetForbidden keeps a group from reading a topic, or lets it. The group must exist.
func (m *SubscriptionGroupManager) SetForbidden(group, topic string, forbidden bool) error {
	m.Mu.Lock()
	c := m.Get(group)
	if c == nil {
		m.Mu.Unlock()
		return reject.Invalidf("No group in this broker. group: %s", group)
	}

	// Readers take no lock, so the change goes into copies.
	all := maps.Clone(*m.forbidden.Load())
	topics := maps.Clone(all[group])
	if topics == nil {
		topics = map[string]int32{}
	}
	topics[topic] &^= forbidRead
	if forbidden {
		topics[topic] |= forbidRead
	}
	if topics[topic] == 0 {
		delete(topics, topic)
	}
	all[group] = topics

	m.forbid(all)
	m.apply(c)
	m.Saver.Changed() // of the forbidden table
	m.Mu.Unlock()
	return reject.UnlessStored(m.Saver.Save())
}

// AppendTable appends the part of the table that cut chooses, in the form of GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
// and returns the number of all groups.
func (m *SubscriptionGroupManager) AppendTable(dst []byte, cut func(total int) (from, to int)) ([]byte, int) {
	m.Mu.Lock()
	defer m.Mu.Unlock()

	from, to := cut(len(m.sorted))
	dst = append(dst, `{"dataVersion":`...)
	dst = codec.AppendBody(dst, m.version)
	dst = append(dst, `,"forbiddenTable":`...)
	dst = codec.AppendBody(dst, *m.forbidden.Load())
	dst = append(dst, `,"subscriptionGroupTable":{`...)
	dst = m.sorted[from:to].appendJSON(dst)
	return append(dst, "}}"...), len(m.sorted)
}

// encode writes the whole table, one group a line.
func (m *SubscriptionGroupManager) encode() []byte {
	m.Mu.Lock()
	defer m.Mu.Unlock()

	f := tables.NewTableFile(m.version, "forbiddenTable", 512*len(m.sorted))
	forbidden := *m.forbidden.Load()
	for _, group := range slices.Sorted(maps.Keys(forbidden)) {
		f.Add(group, codec.EncodeBody(forbidden[group]))
	}
	f.EndTable()

	f.Table(groupsTable)
	m.sorted.addTo(f)
	return f.End()
}
