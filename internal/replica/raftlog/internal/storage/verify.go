package storage

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"path"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// Check verifies files of a running node on the disk, rewrites those that are corrupt, and returns their names.
type Check func() (repaired []string, err error)

// Checks returns the checks for the files that the three stores have now.
func Checks(log *LogStore, votes *StableStore, snaps *SnapshotStore) []Check {
	checks := []Check{votes.check, log.startFile.Check, log.members.file.Check}
	snaps.mu.Lock()
	defer snaps.mu.Unlock()
	for _, x := range snaps.list {
		checks = append(checks, x.file.Check)
	}
	return append(checks, log.side.check)
}

// Findings has the reason for each corrupt or missing file of a stopped node, by path. Its methods change no file.
type Findings map[string]error

// Note records err, unless it is nil.
func (f Findings) Note(name string, err error) {
	if c, ok := errors.AsType[*engine.CorruptionError](err); ok {
		err = errors.New(c.What)
	}
	if err != nil {
		f[name] = err
	}
}

// VerifyDoc checks a [DocFile], which may be missing.
func (f Findings) VerifyDoc(fsys vfs.FS, dir, name string) {
	file := NewDocFile(fsys, dir, name)
	_, err := file.Load(new(any))
	f.Note(file.Name, err)
}

// VerifyVote checks the vote file, and returns its term; 0 if it is corrupt.
func (f Findings) VerifyVote(fsys vfs.FS, dir string, required bool) uint64 {
	name := path.Join(dir, voteName)
	vote, err := loadVote(fsys, name)
	if err != nil {
		f.Note(name, err)
		return 0
	}
	if _, err := fsys.Stat(name); required && errors.Is(err, fs.ErrNotExist) {
		f.Note(name, fs.ErrNotExist)
	}
	return vote.term
}

// VerifyLog checks the files of the log and its snapshots. clean is set after an orderly stop.
func (f Findings) VerifyLog(fsys vfs.FS, dir string, clean bool) {
	docs := []string{startName, membersName}
	snapshots, _ := fsys.ReadDir(path.Join(dir, snapshotDir)) // there may be none
	for _, e := range snapshots {
		if path.Ext(e.Name()) != ".tmp" {
			docs = append(docs, path.Join(snapshotDir, e.Name()))
		}
	}
	for _, doc := range docs {
		f.VerifyDoc(fsys, dir, doc)
	}

	// The index is written without a sync, so it has to be whole only after a clean stop.
	indexes, _ := fsys.ReadDir(path.Join(dir, indexDir))
	for _, e := range indexes {
		if start, err := format.ParseFileName(e.Name()); err == nil && clean {
			name := path.Join(dir, indexDir, e.Name())
			f.Note(name, verifyIndexFile(fsys, name, start))
		}
	}
}

// verifyIndexFile checks the header and the entries of the index file of the segment at start.
func verifyIndexFile(fsys vfs.FS, name string, start int64) error {
	b, err := vfs.ReadFile(fsys, name)
	if err != nil {
		return err
	}
	if len(b) >= sideHead && (len(b)-sideHead)%sideEntry == 0 {
		side := &sidecar{seg: int64(binary.BigEndian.Uint32(b[24:]))}
		end := binary.BigEndian.Uint64(b[16:]) + uint64(len(b)-sideHead)/sideEntry
		if valid := side.validUpto(start, b); valid > 0 && valid == end {
			return nil
		}
	}
	return errors.New("a checksum does not match")
}
