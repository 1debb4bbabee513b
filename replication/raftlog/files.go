package raftlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"sync"

	"rmq/engine"
	"rmq/internal/vfs"
)

// docFile is a small file that is replaced as a whole: a line with the CRC-32 of the rest in eight hexadecimal digits,
// followed by JSON. It remembers its content, so that corruption can be repaired while the node runs. Safe for
// concurrent use.
type docFile struct {
	fs   vfs.FS
	name string

	mu      sync.Mutex // held over its I/O
	content []byte     // as last loaded or saved; nil: none
}

func newDocFile(fsys vfs.FS, dir, name string) *docFile {
	return &docFile{fs: fsys, name: path.Join(dir, name)}
}

// load decodes the file into v, and returns false if there is none. It returns an [engine.CorruptionError] for a file
// that is corrupt or that the disk cannot deliver; v may be partly filled then.
func (d *docFile) load(v any) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	b, err := vfs.ReadFile(d.fs, d.name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case errors.Is(err, vfs.ErrIO):
		return false, d.corrupt("the disk cannot read it", err)
	case err != nil:
		return false, err
	}
	body, ok := vfs.Unseal(b)
	if !ok {
		return false, d.corrupt("its checksum does not match", nil)
	}
	if err := json.Unmarshal(body, v); err != nil {
		return false, d.corrupt("it does not parse", err)
	}
	d.content = b
	return true, nil
}

func (d *docFile) corrupt(what string, err error) error {
	return &engine.CorruptionError{Path: d.name, What: what, Err: err}
}

// save replaces the file with v, so that a crash leaves the old or the new one.
func (d *docFile) save(v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	b := vfs.Seal(body)

	d.mu.Lock()
	defer d.mu.Unlock()
	if err := replaceFile(d.fs, d.name, b); err != nil {
		return err
	}
	d.content = b
	return nil
}

// remove deletes the file, if it is there.
func (d *docFile) remove() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.content = nil
	if err := d.fs.Remove(d.name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// check writes the file again if the disk has other bytes than were loaded or saved, and then returns its name.
func (d *docFile) check() (repaired []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.content == nil {
		return nil, nil
	}
	b, err := readUncached(d.fs, d.name)
	if err != nil || bytes.Equal(b, d.content) {
		return nil, err
	}
	if err := replaceFile(d.fs, d.name, d.content); err != nil {
		return nil, err
	}
	return []string{d.name}, nil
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

// readUncached reads a file from the disk rather than from the page cache. A file that is missing, or that gives an
// I/O error, has no bytes.
func readUncached(fsys vfs.FS, name string) ([]byte, error) {
	b, err := vfs.ReadUncached(fsys, name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrIO) {
		return nil, nil
	}
	return b, err
}

// CheckFiles verifies the files below rmq/raft on the disk. It rewrites those that are corrupt, missing or out of date:
// the index from the log, the others from memory. It returns their number. After an error it still checks the rest.
func (n *Node) CheckFiles() (repaired int, err error) {
	n.checking.Lock()
	defer n.checking.Unlock()
	if n.group.Context().Err() != nil {
		return 0, engine.ErrClosed
	}

	checks := []func() ([]string, error){
		n.id.file.check,
		n.origin.file.check,
		n.votes.check,
		n.logs.startFile.check,
		n.logs.members.file.check,
		n.snaps.check,
		n.logs.side.check,
	}
	for _, check := range checks {
		names, failed := check()
		err = errors.Join(err, failed)
		repaired += len(names)
		for _, name := range names {
			n.o.Logger.Warn("a corrupt file was rewritten, nothing is lost: check the disk", "path", name)
		}
	}
	return repaired, err
}
