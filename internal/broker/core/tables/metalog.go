package tables

import (
	"cmp"
	"fmt"
	"log/slog"
	"path"
	"sync"

	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/names"
	"rmq/internal/disk/bakfile"
)

// MetaLog stores the state of a broker except its messages: topics, groups, consumer offsets, the progress of delays.
// Each is a named document, saved as a whole. Names have no directory and no extension: topics, subscriptionGroup,
// consumerOffset, delayOffset. Safe for concurrent use.
type MetaLog interface {
	// Load passes the newest document of a name to parse, and an older one if parse refuses it. If there is no
	// document, it returns nil without calling parse. parse may keep the bytes.
	Load(name string, parse func(b []byte) error) error
	// Save replaces the document of a name. When it returns nil, the document survives a crash of the machine.
	Save(name string, b []byte) error
}

// FileMetaLog keeps each document in DIR/NAME.json, and the one before it in DIR/NAME.json.bak, as
// Apache does (org.apache.rocketmq.common.ConfigManager); see [bakfile].
type FileMetaLog struct {
	fs  vfs.FS
	dir string
	log *slog.Logger

	mu      sync.Mutex      // one save at a time; held over its I/O
	changes map[string]bool // the documents that have a file of changes
}

// NewFileMetaLog keeps documents in dir, which is made by the first save. A nil logger is silent.
func NewFileMetaLog(fsys vfs.FS, dir string, log *slog.Logger) *FileMetaLog {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	return &FileMetaLog{
		fs:      fsys,
		dir:     dir,
		log:     log,
		changes: map[string]bool{},
	}
}

// path returns the path of the file with a document.
func (l *FileMetaLog) path(name string) string {
	return path.Join(l.dir, name+".json")
}

// Load implements MetaLog. Without a readable file it falls back to the .bak; when that cannot be read
// either, the error names both.
func (l *FileMetaLog) Load(name string, parse func(b []byte) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	got, err := bakfile.Load(l.fs, l.path(name), parse)
	if err != nil {
		return fmt.Errorf("load %s: %w", name, err)
	}
	if got.Damage != nil {
		l.log.Warn("config file replaced by its backup", "backup", got.Path, "cause", got.Damage)
	}

	if later := l.readChanges(name, got.Text); later != nil {
		if err := parse(later); err != nil {
			return fmt.Errorf("load %s: %s: %w", name, l.changesPath(name), err)
		}
	}
	return nil
}

// Save implements MetaLog.
func (l *FileMetaLog) Save(name string, b []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	save := bakfile.Save
	if name == names.UsersName {
		save = bakfile.SaveSecret
	}
	if err := save(l.fs, l.path(name), b); err != nil {
		return err
	}
	l.dropChanges(name)
	return nil
}
