package storage

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"sync"

	"rmq/engine"
	"rmq/internal/base/vfs"
)

// DocFile is a small file that is replaced as a whole: a line with the CRC-32 of the rest in eight hexadecimal digits,
// followed by JSON. It remembers its content, so that corruption can be repaired while the node runs. Safe for
// concurrent use.
type DocFile struct {
	fs   vfs.FS
	Name string

	mu      sync.Mutex // held over its I/O
	content []byte     // as last loaded or saved; nil: none
}

// NewDocFile returns the file name in dir, without reading it.
func NewDocFile(fsys vfs.FS, dir, name string) *DocFile {
	return &DocFile{fs: fsys, Name: path.Join(dir, name)}
}

// Load decodes the file into v, and returns false if there is none. It returns an [engine.CorruptionError] for a file
// that is corrupt or that the disk cannot deliver; v may be partly filled then.
func (d *DocFile) Load(v any) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	b, err := vfs.ReadFile(d.fs, d.Name)
	switch {
	case errors.Is(err, vfs.ErrIO):
		return false, d.Corrupt("the disk cannot read it", err)
	case err != nil:
		return false, ignoreMissing(err)
	}
	body, ok := vfs.Unseal(b)
	if !ok {
		return false, d.Corrupt("its checksum does not match", nil)
	}
	if err := json.Unmarshal(body, v); err != nil {
		return false, d.Corrupt("it does not parse", err)
	}
	d.content = b
	return true, nil
}

// Corrupt returns an [engine.CorruptionError] for this file.
func (d *DocFile) Corrupt(what string, err error) error {
	return &engine.CorruptionError{Path: d.Name, What: what, Err: err}
}

// Save replaces the file with v, so that a crash leaves the old or the new one.
func (d *DocFile) Save(v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	b := vfs.Seal(body)

	d.mu.Lock()
	defer d.mu.Unlock()
	if err := replaceFile(d.fs, d.Name, b); err != nil {
		return err
	}
	d.content = b
	return nil
}

// remove deletes the file, if it is there.
func (d *DocFile) remove() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.content = nil
	return ignoreMissing(d.fs.Remove(d.Name))
}

// ignoreMissing drops the error for a file that does not exist.
func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Check writes the file again if the disk has other bytes than were loaded or saved, and then returns its name.
func (d *DocFile) Check() (repaired []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.content == nil {
		return nil, nil
	}
	b, err := readUncached(d.fs, d.Name)
	if err != nil || bytes.Equal(b, d.content) {
		return nil, err
	}
	if err := replaceFile(d.fs, d.Name, d.content); err != nil {
		return nil, err
	}
	return []string{d.Name}, nil
}

// replaceFile is [vfs.ReplaceFile], and creates the directory again if it was deleted.
func replaceFile(fsys vfs.FS, name string, b []byte) error {
	err := vfs.ReplaceFile(fsys, name, b)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	dir := path.Dir(name)
	if err := fsys.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return errors.Join(fsys.SyncDir(path.Dir(dir)), vfs.ReplaceFile(fsys, name, b))
}

// replaceOpen is replaceFile for a file that is kept open in *f, which may be nil. After an error *f is unchanged.
func replaceOpen(fsys vfs.FS, name string, b []byte, f *vfs.File) error {
	if err := replaceFile(fsys, name, b); err != nil {
		return err
	}
	opened, err := fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if *f != nil {
		_ = (*f).Close() // it has no name any more
	}
	*f = opened
	return nil
}

// readUncached reads a file from the disk rather than from the page cache. A file that is missing, or that gives an
// I/O error, has no bytes.
func readUncached(fsys vfs.FS, name string) ([]byte, error) {
	b, err := vfs.ReadUncached(fsys, name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrIO) {
		return nil, nil
	}
	return b, err
}
