package namesrv

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"

	"rmq/internal/base/vfs"
	"rmq/internal/disk/bakfile"
	"rmq/internal/wire/codec"
)

// OrderNamespace maps a topic to the order of its queues, in the form "broker:queues;broker:queues".
const OrderNamespace = "ORDER_TOPIC_CONFIG"

// KVConfigManager keeps texts by namespace and key, in a file that is compatible with Apache's name server in both
// directions (org.apache.rocketmq.namesrv.kvconfig.KVConfigManager). Each name server has its own; tools write to
// all of them.
//
// Safe for concurrent use. Reads take no lock.
type KVConfigManager struct {
	fs   vfs.FS
	path string

	mu    sync.Mutex // held while the file is written
	table atomic.Pointer[kvTable]
}

// kvTable maps a namespace and a key to a value. It is immutable once it is published.
type kvTable map[string]map[string]string

// kvFile is the content of the file (KVConfigSerializeWrapper).
type kvFile struct {
	ConfigTable kvTable `json:"configTable"`
}

// KVChange sets a key, or deletes it.
type KVChange struct {
	Namespace, Key, Value string
	Delete                bool
}

// LoadKVConfig reads the file. If that is damaged, it logs a warning and uses the previous generation.
func LoadKVConfig(fsys vfs.FS, path string, log *slog.Logger) (*KVConfigManager, error) {
	m := &KVConfigManager{fs: fsys, path: path}
	m.table.Store(&kvTable{})
	var f kvFile
	l, err := bakfile.Load(fsys, path, func(text []byte) error {
		f = kvFile{}
		return codec.DecodeBody(text, &f)
	})
	if err != nil {
		return nil, err
	}
	if l.Damage != nil {
		log.Warn("the key-value file is corrupt: the one before it is used",
			"file", l.Path, "err", l.Damage)
	}
	if f.ConfigTable != nil && l.Text != nil {
		m.table.Store(&f.ConfigTable)
	}
	return m, nil
}

// Get returns one value.
func (m *KVConfigManager) Get(namespace, key string) (value string, ok bool) {
	value, ok = (*m.table.Load())[namespace][key]
	return value, ok
}

// Namespace returns all pairs of a namespace, or nil if it does not exist. The caller must not change the map.
func (m *KVConfigManager) Namespace(namespace string) map[string]string {
	return (*m.table.Load())[namespace]
}

// Apply makes changes, all or none, and returns when they are on the disk. Together they cost one write.
func (m *KVConfigManager) Apply(changes []KVChange) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	next := maps.Clone(*m.table.Load())
	copied := map[string]bool{}
	for _, c := range changes {
		old, ok := next[c.Namespace][c.Key]
		alreadyGone := c.Delete && !ok
		alreadySet := !c.Delete && ok && old == c.Value
		if alreadyGone || alreadySet {
			continue
		}

		// Readers use the current tables without a lock, so copy a namespace before its first change.
		if !copied[c.Namespace] {
			next[c.Namespace] = maps.Clone(next[c.Namespace])
			if next[c.Namespace] == nil {
				next[c.Namespace] = map[string]string{}
			}
			copied[c.Namespace] = true
		}
		if c.Delete {
			delete(next[c.Namespace], c.Key)
		} else {
			next[c.Namespace][c.Key] = c.Value
		}
	}
	if len(copied) == 0 {
		return nil
	}

	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	e.SetIndent("", "\t")
	if err := e.Encode(kvFile{next}); err != nil {
		return err
	}
	if err := bakfile.Save(m.fs, m.path, text.Bytes()); err != nil {
		return err
	}
	// Readers see the changes once they are on the disk, so that a restart takes none of them back.
	m.table.Store(&next)
	return nil
}
