package layout

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"uuid"

	"rmq/engine/internal/disk"
	"rmq/internal/base/config"
	"rmq/internal/base/vfs"
)

// StoreManifest identifies a store directory. The file <root>/rmq/manifest has one line with the CRC-32 of
// the rest in eight hexadecimal digits, then JSON with the members below. It is written when
// the store is made or adopted, and again when a store without a cluster gets one.
//
// A directory without a manifest is new or Apache's.
type StoreManifest struct {
	FormatVersion   int    `json:"formatVersion"`
	StoreUUID       string `json:"storeUuid"`
	Cluster         string `json:"cluster,omitempty"`
	Format          string `json:"format,omitempty"` // of the log, "": plain
	SegmentBytes    int64  `json:"segmentBytes"`
	QueueFileBytes  int64  `json:"queueFileBytes"`
	MaxHashSlots    int32  `json:"maxHashSlots"`
	MaxIndexEntries int32  `json:"maxIndexEntries"`
}

// MismatchError is returned when a store directory and the options differ in Key.
type MismatchError struct {
	Dir, Key        string
	Stored, Options string // the two values
	Hint            string
}

func (e *MismatchError) Error() string {
	return fmt.Sprintf("%s was written with %s=%s, the options say %s: %s",
		e.Dir, e.Key, e.Stored, e.Options, e.Hint)
}

// FormatError is returned when the log of a directory has another framing than the options.
type FormatError struct {
	Dir             string
	Stored, Options string // the two formats; "": plain
}

func (e *FormatError) Error() string {
	fix := "start the broker with enableDLegerCommitLog=" + strconv.FormatBool(e.Stored == "raft")
	return fmt.Sprintf("%s holds a %s log and would be opened as a %s one; nothing was changed: "+
		"%s, or name another storePathRootDir",
		e.Dir, cmp.Or(e.Stored, "plain"), cmp.Or(e.Options, "plain"), fix)
}

// VersionError is returned for a directory of a newer program.
type VersionError struct {
	Path       string
	Have, Know int
}

func (e *VersionError) Error() string {
	return fmt.Sprintf("%s has format %d, this program knows up to %d: use a newer one", e.Path, e.Have, e.Know)
}

// RefusedError is returned for a directory with parts that the engine would not keep in step with the
// log. Opening it could lose their content.
type RefusedError struct{ Path, What string }

func (e *RefusedError) Error() string {
	return fmt.Sprintf("%s: %s is not supported: open the store with the broker that wrote it", e.Path, e.What)
}

// OpenManifest reads the manifest and checks it, and the directory, against the options. Nil
// without error means there is none.
func OpenManifest(o *Shape) (*StoreManifest, error) {
	if err := refuseDLedger(o.FS, o.Dir); err != nil {
		return nil, err
	}
	if err := RefuseForeign(o); err != nil {
		return nil, err
	}
	m, err := LoadManifest(o.FS, o.Dir)
	if err != nil {
		return nil, err
	}
	if m == nil {
		return nil, refuseUnmarked(o)
	}
	if err := m.check(o); err != nil {
		return nil, err
	}
	if m.Cluster == "" && o.Cluster != "" {
		m.Cluster = o.Cluster
		if err := saveManifest(o.FS, o.Dir, m); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// refuseUnmarked checks a directory without a manifest against the format of the options. A log there is Apache's, and
// so plain. A directory with the store of a raft member inside belongs to that member, and is not opened as plain.
func refuseUnmarked(o *Shape) error {
	if o.Format != "" {
		entries, err := disk.ReadDirOrNone(o.FS, o.CommitLogDir)
		if err == nil && len(entries) > 0 {
			return &FormatError{Dir: o.Dir, Options: o.Format}
		}
		return err
	}

	return disk.EachEntry(o.FS, o.Dir, func(e fs.DirEntry, dir string) error {
		if !e.IsDir() || !strings.HasPrefix(e.Name(), "raft-") {
			return nil
		}
		m, err := LoadManifest(o.FS, dir)
		framed := m != nil && m.Format != ""
		if err != nil || framed {
			return errors.Join(err, &FormatError{Dir: dir, Stored: "raft"})
		}
		return nil
	})
}

// CreateManifest makes the directory one of ours.
func CreateManifest(o *Shape) error {
	m := o.StoreManifest
	m.StoreUUID = uuid.NewV4().String()
	m.FormatVersion = max(m.FormatVersion, VersionPlain)
	if m.Format != "" {
		m.FormatVersion = max(m.FormatVersion, VersionFramed)
	}
	return saveManifest(o.FS, o.Dir, &m)
}

// RaiseManifest gives the manifest the version of o. One that cannot be read is made anew.
func RaiseManifest(o *Shape) error {
	m, _ := LoadManifest(o.FS, o.Dir)
	if m == nil {
		return CreateManifest(o)
	}
	m.FormatVersion = o.FormatVersion
	return saveManifest(o.FS, o.Dir, m)
}

// check compares the manifest with the options and reports every difference.
func (m *StoreManifest) check(o *Shape) error {
	var errs []error
	differ := func(key, stored, options, hint string) {
		if stored != options {
			errs = append(errs, &MismatchError{
				Dir:     o.Dir,
				Key:     key,
				Stored:  stored,
				Options: options,
				Hint:    hint,
			})
		}
	}
	number := func(key string, stored, options int64) {
		differ(key, strconv.FormatInt(stored, 10), strconv.FormatInt(options, 10),
			"open it with the value it was written with")
	}

	// Another format is reported alone: no change of the other options would help.
	if m.Format != o.Format {
		return &FormatError{
			Dir:     o.Dir,
			Stored:  m.Format,
			Options: o.Format,
		}
	}
	number("mappedFileSizeCommitLog", m.SegmentBytes, o.SegmentBytes)
	number("mappedFileSizeConsumeQueue", m.QueueFileBytes, o.QueueFileBytes)
	if !o.IndexDisabled {
		number("maxHashSlotNum", int64(m.MaxHashSlots), int64(o.MaxHashSlots))
		number("maxIndexNum", int64(m.MaxIndexEntries), int64(o.MaxIndexEntries))
	}
	bothNamed := m.Cluster != "" && o.Cluster != ""
	if bothNamed && !config.SameName(m.Cluster, o.Cluster) {
		differ("cluster", m.Cluster, o.Cluster, "use the directory of that cluster, or another one")
	}
	return errors.Join(errs...)
}

// LoadManifest reads <root>/rmq/manifest. Nil without error means there is none; a damaged one is
// a [*CorruptionError], one of a newer program a [*VersionError].
func LoadManifest(fsys vfs.FS, root string) (*StoreManifest, error) {
	name := path.Join(OwnDir(root), Manifest)
	b, err := disk.ReadFileOrNone(fsys, name)
	if err != nil || b == nil {
		return nil, err
	}

	damaged := func(what string, err error) (*StoreManifest, error) {
		return nil, &disk.CorruptionError{Path: name, What: what, Err: err}
	}
	body, ok := vfs.Unseal(b)
	if !ok {
		return damaged("its checksum does not match", nil)
	}
	m := &StoreManifest{}
	if err := json.Unmarshal(body, m); err != nil {
		return damaged("it does not parse", err)
	}
	if m.FormatVersion > Version {
		return nil, &VersionError{
			Path: name,
			Have: m.FormatVersion,
			Know: Version,
		}
	}
	return m, nil
}

// saveManifest replaces the manifest atomically.
func saveManifest(fsys vfs.FS, root string, m *StoreManifest) error {
	body, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	body = append(body, '\n')
	dir := OwnDir(root)
	if err := fsys.MkdirAll(dir, vfs.DirMode); err != nil {
		return err
	}
	name := path.Join(dir, Manifest)
	if err := vfs.ReplaceFile(fsys, name, vfs.Seal(body)); err != nil {
		return err
	}
	return fsys.SyncDir(root)
}

// OwnDir is the directory of our own files below the root. Apache never looks there.
func OwnDir(root string) string {
	return path.Join(root, "rmq")
}

// Shape is the options of a store that decide on its files.
type Shape struct {
	StoreManifest // without UUID; the version is the least

	FS                          vfs.FS
	Dir, CommitLogDir, QueueDir string
	IndexDisabled               bool
}
