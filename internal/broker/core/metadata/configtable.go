package metadata

import (
	"cmp"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/memory"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/shardmap"
	"rmq/internal/broker/core/stats"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// configTable is a table of configurations by name: of topics, or of consumer groups. Their managers embed it.
//
// Values that it returns never change: a change puts a new one in its place. Reading takes no lock.
type configTable[C any] struct {
	conf   func() *conf.Config
	clock  func() time.Time
	state  func() int64 // returns the epoch that data versions carry
	log    *slog.Logger
	memory *memory.Budget   // may be nil
	part   string           // the name of the table in its file
	nameOf func(*C) *string // returns the name field of a configuration

	rows    *shardmap.Map[configRow[C]]
	Mu      sync.Mutex // serializes changes; guards sorted and version
	sorted  sortedRows
	version protocol.DataVersion
	Saver   tables.Saver
}

// configRow is one configuration, and its text in the file.
type configRow[C any] struct {
	rowText
	Config C
	sent   atomic.Pointer[stats.TopicStats] // a topic's statistics, to save a send the lookup; nil before the first send
}

// TopicRow is a topic in its table.
type TopicRow = configRow[protocol.TopicConfig]

// roomFor charges what configurations add to the table, or returns an error if that does not fit. kind is for its text.
func (t *configTable[C]) roomFor(kind string, configs ...*C) error {
	if t.memory == nil || t.memory.Limit == 0 {
		return nil
	}
	var more int64
	var what string
	for _, c := range configs {
		name := *t.nameOf(c)
		if old := t.Get(name); old == nil {
			more += t.price(c)
			what = cmp.Or(what, "the new "+kind+" "+name)
		} else if grown := t.price(c) - t.price(old); grown > 0 {
			more += grown
			what = cmp.Or(what, "more queues of the "+kind+" "+name)
		}
	}
	if more == 0 {
		return nil
	}
	return t.memory.Admit(memory.Buffer, more, what)
}

// price returns the memory of a configuration. A send is never rejected for the queue that it uses first, so all count.
func (t *configTable[C]) price(c *C) int64 {
	if topic, ok := any(c).(*protocol.TopicConfig); ok {
		return memory.Topic.Bytes + int64(max(topic.ReadQueueNums, topic.WriteQueueNums))*memory.Queue.Bytes
	}
	return memory.Group.Bytes
}

// count adds the table to a bill.
func (t *configTable[C]) count(b *memory.Bill) {
	t.rows.Each(func(_ string, r *configRow[C]) bool {
		b.Lasting += t.price(&r.Config)
		return true
	})
}

// begin initializes an empty table that is saved in a file of the MetaLog.
func (t *configTable[C]) begin(
	o *ManagerOptions,
	file, part string,
	nameOf func(*C) *string,
	encode func() []byte,
) {
	t.conf = o.Conf
	t.clock = o.Clock
	t.state = o.StateVersion
	t.log = o.Logger
	t.memory = o.Memory
	t.part = part
	t.nameOf = nameOf
	t.rows = shardmap.New[configRow[C]]()
	t.version = protocol.DataVersion{Timestamp: o.Clock().UnixMilli()}
	t.Saver = tables.Saver{
		Log:    o.Meta,
		Name:   file,
		Encode: encode,
	}
}

// Get finds a configuration by its name, nil if there is none. It creates nothing.
func (t *configTable[C]) Get(name string) *C {
	if r, ok := t.rows.Get(name); ok {
		return &r.Config
	}
	return nil
}

// GetBytes is Get for a name in a buffer, without an allocation. The name in the result is a string to keep.
func (t *configTable[C]) GetBytes(name []byte) *C {
	if r := t.FindRow(name); r != nil {
		return &r.Config
	}
	return nil
}

// FindRow is like GetBytes, but returns the whole row.
func (t *configTable[C]) FindRow(name []byte) *configRow[C] {
	r, _ := t.rows.GetBytes(name)
	return r
}

// Len returns the number of configurations.
func (t *configTable[C]) Len() int {
	return t.rows.Len()
}

// DataVersion returns the version of the table.
func (t *configTable[C]) DataVersion() protocol.DataVersion {
	t.Mu.Lock()
	defer t.Mu.Unlock()
	return t.version
}

// row returns a new row with a copy of c. It does not add the row to the table.
func (t *configTable[C]) row(c *C) *configRow[C] {
	return newRow(*t.nameOf(c), c, codec.EncodeBody(c))
}

func newRow[C any](name string, c *C, text []byte) *configRow[C] {
	r := &configRow[C]{Config: *c}
	r.rowText = rowText{Name: name, text: text, config: &r.Config}
	return r
}

// has reports whether the table has exactly this row.
func (t *configTable[C]) has(r *configRow[C]) bool {
	old, ok := t.rows.Get(r.Name)
	return ok && string(old.text) == string(r.text)
}

// all lists the configurations by name. It and the methods below, except change and changeAll, are called with mu held.
func (t *configTable[C]) all() []*C {
	all := make([]*C, len(t.sorted))
	for i, r := range t.sorted {
		all[i] = r.config.(*C)
	}
	return all
}

// next gives the table its next version.
func (t *configTable[C]) next() {
	t.version = t.version.Next(t.state(), t.clock().UnixMilli())
}

// apply puts c into the table, as a change that is to be saved.
func (t *configTable[C]) apply(c *C) {
	r := t.row(c)
	t.rows.Update(r.Name, func(*configRow[C], bool) (*configRow[C], bool) {
		return r, true
	})
	t.sorted = t.sorted.with(&r.rowText)
	t.next()
	t.Saver.ChangedEntry(t.version, t.part, r.Name, r.text)
}

// change is apply for callers that do not hold mu.
func (t *configTable[C]) change(c *C) {
	t.Mu.Lock()
	defer t.Mu.Unlock()
	t.apply(c)
}

// changeAll calls change for each configuration that is new or differs from the stored one, and returns those.
func (t *configTable[C]) changeAll(configs []*C) (changed []*C) {
	t.Mu.Lock()
	defer t.Mu.Unlock()

	rows := map[string]*configRow[C]{}
	for _, c := range configs {
		r := t.row(c)
		if rows[r.Name] == nil && t.has(r) {
			continue
		}
		changed = append(changed, c)
		rows[r.Name] = r
		t.next()
		t.Saver.ChangedEntry(t.version, t.part, r.Name, r.text)
	}
	t.putRows(rows)
	return changed
}

// remove takes a configuration out, and reports whether it was there.
func (t *configTable[C]) remove(name string) bool {
	had := t.rows.Remove(name)
	if had {
		t.sorted = t.sorted.without(name)
	}
	return had
}

// removeFunc takes the matching configurations out, and reports whether there were any.
func (t *configTable[C]) removeFunc(match func(c *C) bool) bool {
	before := len(t.sorted)
	t.sorted = t.sorted.withoutFunc(func(r *rowText) bool {
		return match(r.config.(*C)) && t.rows.Remove(r.Name)
	})
	return len(t.sorted) < before
}

// drop removes a configuration and saves the removal, even if there was nothing to remove: an earlier deletion may
// have failed, or another node may have become the leader since.
func (t *configTable[C]) drop(name string) bool {
	had := t.remove(name)
	if had {
		t.next()
	}
	t.Saver.ChangedEntry(t.version, t.part, name, nil)
	return had
}

// PutAll takes over configurations from a file or another node. It sorts once, because inserting them one by one would
// take quadratic time. A nil value removes the configuration. It reports whether the table has changed.
func (t *configTable[C]) PutAll(configs map[string]*C) (changed bool) {
	rows := make(map[string]*configRow[C], len(configs))
	for name, c := range configs {
		switch {
		case c == nil:
			changed = t.remove(name) || changed
		case name != "":
			*t.nameOf(c) = name
			if r := t.row(c); !t.has(r) {
				rows[name] = r
			}
		}
	}
	t.putRows(rows)
	return changed || len(rows) > 0
}

// putRows puts rows into the table, in place of those with their names.
func (t *configTable[C]) putRows(rows map[string]*configRow[C]) {
	if len(rows) == 0 {
		return
	}
	t.rows.PutAll(maps.All(rows))
	texts := make(map[string]*rowText, len(rows))
	for name, r := range rows {
		texts[name] = &r.rowText
	}
	t.sorted = t.sorted.withAll(texts)
}

// replace replaces the table with the one that another node has saved, and reports whether it has changed.
func (t *configTable[C]) replace(configs map[string]*C, version protocol.DataVersion) (changed bool) {
	changed = t.removeFunc(func(c *C) bool {
		return configs[*t.nameOf(c)] == nil
	})
	changed = t.PutAll(configs) || changed || t.version != version
	t.version = version
	return changed
}

// Stats returns the statistics of the topic in a row, in which it caches them.
func (t *configRow[C]) Stats(s *stats.BrokerStats) *stats.TopicStats {
	if found := t.sent.Load(); found != nil {
		return found
	}
	found := s.Topic([]byte(t.Name))
	t.sent.Store(found)
	return found
}
