package broker

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"rmq/internal/config"
	"rmq/internal/vfs"
)

const keptChangesName = "changedKeys.json"

// The configuration file may belong to an OS package, and a container has none that can be written. Changes at run
// time are then kept next to the tables of the store.

// keptChange is such a change. It applies as long as the key has the same value in the configuration file as when the
// change was made: a later edit of the file wins.
type keptChange struct {
	Value      string `json:"value"`
	Configured string `json:"configured"`
}

// keptFile returns the path of the file with the kept changes.
func (c *Config) keptFile() string {
	return path.Join(c.StoreDir(), "config", keptChangesName)
}

// loadKept reads the kept changes, by key.
func loadKept(fsys vfs.FS, file string) (map[string]keptChange, error) {
	kept := map[string]keptChange{}
	newest, backup := readWithBackup(fsys, file)
	good := parseOwn(&newest, &backup, func(doc []byte) error {
		clear(kept)
		return json.Unmarshal(doc, &kept)
	})
	if err := errors.Join(newest.refusal(editOwn), backup.refusal(editOwn)); good == nil && err != nil {
		return nil, fmt.Errorf("changes of the configuration: %w", err)
	}
	return kept, nil
}

// watchKept repairs the file of the kept changes from its .bak, and keeps it repaired while the broker runs.
func (b *Broker) watchKept() {
	if file := b.conf().keptFile(); b.o.KeepChanges {
		if _, err := loadKept(b.o.FS, file); err == nil { // WithKeptChanges has reported an error
			_ = b.tables.own.load(file, validJSON)
		}
	}
}

// WithKeptChanges applies the changes that a broker has kept in its store to s, which was read from files and flags.
func WithKeptChanges(s *Settings) (*Settings, []config.Notice, error) {
	file := s.Get().keptFile()
	var notices []config.Notice
	kept, err := loadKept(vfs.OS, file)
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		// Another user may be printing the configuration. If the store itself is at fault, the start reports it.
		notices = append(notices, config.Notice{
			Key:  "storePathRootDir",
			From: s.Origin("storePathRootDir"),
			Text: err.Error(),
		})
		return s, notices, nil
	}
	if err != nil {
		return nil, nil, err
	}

	// Apply the changes one by one, so that an invalid one does not cancel the others.
	for _, key := range slices.Sorted(maps.Keys(kept)) {
		from := config.Origin(file)
		now, _ := s.Text(key)
		if now != kept[key].Configured {
			notices = append(notices, config.Notice{
				Key:  key,
				From: from,
				Text: "a change at run time counts no more, since the configuration has another value than then",
			})
			continue
		}
		setting := config.Setting{
			Key:   key,
			Value: kept[key].Value,
			From:  from,
		}
		next, _, _, err := s.Update([]config.Setting{setting})
		if err != nil {
			notices = append(notices, config.Notice{
				Key:  key,
				From: from,
				Text: "a change at run time counts no more: " + err.Error(),
			})
			continue
		}
		s = next
	}
	return s, notices, nil
}

// keepChanges records changes that could not be saved in the configuration file. If they were saved, it drops the
// earlier records of their keys.
func (b *Broker) keepChanges(old *Settings, changes []config.Change, saved bool) error {
	file := old.Get().keptFile()
	kept, err := loadKept(b.o.FS, file)
	if err != nil {
		return err
	}

	before := maps.Clone(kept)
	for _, c := range changes {
		// A key that is changed again keeps the configured value of its first change: c.Old is not from the file then.
		was, again := kept[c.Key]
		if !again {
			was.Configured = c.Old
		}
		delete(kept, c.Key)
		if !saved && c.New != was.Configured {
			kept[c.Key] = keptChange{Value: c.New, Configured: was.Configured}
		}
	}
	if maps.Equal(before, kept) {
		return nil
	}

	text, err := json.MarshalIndent(kept, "", "  ")
	if err != nil {
		return err
	}
	return b.tables.own.save(file, text)
}
