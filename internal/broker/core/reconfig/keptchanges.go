package reconfig

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"rmq/internal/base/config"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/tables"
)

// The configuration file may belong to an OS package, and a container has none that can be written. Changes at run
// time are then kept next to the tables of the store.

// keptChange is such a change. It applies as long as the key has the same value in the configuration file as when the
// change was made: a later edit of the file wins.
type keptChange struct {
	Value      string `json:"value"`
	Configured string `json:"configured"`
}

// keptFile returns the path of the file with the kept changes.
func keptFile(c *conf.Config) string {
	return path.Join(c.StoreDir(), "config", names.KeptChangesName)
}

// LoadKept reads the kept changes, by key.
func LoadKept(fsys vfs.FS, file string) (map[string]keptChange, error) {
	kept := map[string]keptChange{}
	newest, backup := tables.ReadWithBackup(fsys, file)
	good := tables.ParseOwn(&newest, &backup, func(doc []byte) error {
		clear(kept)
		return json.Unmarshal(doc, &kept)
	})
	if err := errors.Join(newest.Refusal(tables.EditOwn), backup.Refusal(tables.EditOwn)); good == nil && err != nil {
		return nil, fmt.Errorf("changes of the configuration: %w", err)
	}
	return kept, nil
}

// watchKept repairs the file of the kept changes from its .bak, and keeps it repaired while the broker runs.
func (svc *Service) watchKept() {
	if file := keptFile(svc.Conf()); svc.changes.KeepChanges {
		if _, err := LoadKept(svc.FS, file); err == nil { // WithKeptChanges has reported an error
			_ = svc.tables.Own.Load(file, tables.ValidJSON)
		}
	}
}

// WithKeptChanges applies the changes that a broker has kept in its store to s, which was read from files and flags.
func WithKeptChanges(s *conf.Settings) (*conf.Settings, []config.Notice, error) {
	file := keptFile(s.Get())
	var notices []config.Notice
	kept, err := LoadKept(vfs.OS, file)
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
func (svc *Service) keepChanges(old *conf.Settings, changes []config.Change, saved bool) error {
	file := keptFile(old.Get())
	kept, err := LoadKept(svc.FS, file)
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
	return svc.tables.Own.Save(file, text)
}
