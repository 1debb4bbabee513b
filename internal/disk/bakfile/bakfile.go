// Package bakfile keeps small files that are always replaced whole, such as the JSON tables of a
// broker and of a name server, so that one good generation is there whenever the power goes.
//
// Beside NAME there is NAME.bak, the generation before it, and for a moment NAME.tmp. Apache RocketMQ
// uses the same names (org.apache.rocketmq.common.MixAll#string2File and ConfigManager), so that
// either reads what the other wrote.
package bakfile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"rmq/internal/base/vfs"
)

// Save replaces the file by b and makes that durable; the previous file becomes the .bak. Missing directories are
// made. After a failure [Load] finds either the old content or b. A file that other users of the machine could not
// read stays unreadable to them.
//
// Two Saves of one name must not run at once.
func Save(fsys vfs.FS, name string, b []byte) error {
	return saveAs(fsys, name, b, vfs.FileMode)
}

// SaveSecret is [Save] for a file that only the user of this process may read.
func SaveSecret(fsys vfs.FS, name string, b []byte) error {
	return saveAs(fsys, name, b, 0o600)
}

func saveAs(fsys vfs.FS, name string, b []byte, perm os.FileMode) error {
	err := save(fsys, name, b, perm)
	if err != nil {
		return fmt.Errorf("save %s: %w", name, err)
	}
	return nil
}

func save(fsys vfs.FS, name string, b []byte, perm os.FileMode) error {
	dir := path.Dir(filepath.ToSlash(name))
	tmp := name + ".tmp"
	if err := makeDir(fsys, dir); err != nil {
		return err
	}
	// A configuration may contain passwords, so the new file gives other users no more rights than the old one.
	if old, err := fsys.Stat(name); err == nil {
		perm &= old.Mode().Perm() | 0o600
	}
	if err := vfs.WriteSynced(fsys, tmp, os.O_TRUNC, perm, b); err != nil {
		return err
	}

	// Each step is durable before the next one, so that there is always a .bak when there is no file.
	if err := fsys.Rename(name, name+".bak"); err == nil {
		err = fsys.SyncDir(dir)
		if err != nil {
			return err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := fsys.Rename(tmp, name); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// makeDir makes dir and what is above it, durably.
func makeDir(fsys vfs.FS, dir string) error {
	if _, err := fsys.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if parent := path.Dir(dir); parent != dir {
		if err := makeDir(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir, vfs.DirMode); err != nil {
		return err
	}
	return fsys.SyncDir(path.Dir(dir))
}

// Loaded is the result of [Load].
type Loaded struct {
	Text []byte // nil: there is nothing yet
	Path string // the file that it is from
	// Damage is the reason why the .bak was read, nil if it was not.
	Damage error
}

// Load reads the file, or its .bak if the file is missing, empty or refused by check. In that case it keeps the file
// aside as NAME.broken, so that the next Save does not make it the .bak.
//
// It is not an error if neither file exists. Load fails, and changes nothing, if neither file is good or one cannot
// be read.
func Load(fsys vfs.FS, name string, check func(text []byte) error) (Loaded, error) {
	text, err := read(fsys, name, check)
	if err != nil && !errors.As(err, new(*checkError)) {
		return Loaded{}, err
	}
	if err == nil && text != nil {
		return Loaded{Text: text, Path: name}, nil
	}

	damage := err
	bak := name + ".bak"
	switch text, err = read(fsys, bak, check); {
	case err != nil:
		return Loaded{}, errors.Join(damage, err)
	case text == nil:
		return Loaded{}, damage
	case damage == nil:
		damage = fmt.Errorf("%s is missing or empty", name)
	}
	if err := fsys.Rename(name, name+".broken"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Loaded{}, errors.Join(damage, err)
	}
	return Loaded{Text: text, Path: bak, Damage: damage}, nil
}

// checkError reports a file that could be read but was refused by the check of [Load].
type checkError struct {
	path string
	err  error
}

func (e *checkError) Error() string {
	return fmt.Sprintf("%s is corrupt: %v: put a good copy there, or take the file away to start without it",
		e.path, e.err)
}

func (e *checkError) Unwrap() error { return e.err }

// read returns nil for a file that is missing or empty.
func read(fsys vfs.FS, name string, check func([]byte) error) ([]byte, error) {
	text, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, nil
	}
	if err := check(text); err != nil {
		return nil, &checkError{name, err}
	}
	return text, nil
}
