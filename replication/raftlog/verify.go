package raftlog

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"path"

	"rmq/engine"
	"rmq/engine/format"
	"rmq/internal/vfs"
)

// VerifyFiles checks the files below rmq/raft of a member's directory that no node has open. It changes nothing, and
// returns the reason for each file that is corrupt or missing, by path.
func VerifyFiles(fsys vfs.FS, root string) map[string]error {
	dir := path.Join(root, "rmq", "raft")
	bad := map[string]error{}
	note := func(name string, err error) {
		if c, ok := errors.AsType[*engine.CorruptionError](err); ok {
			err = errors.New(c.What)
		}
		if err != nil {
			bad[name] = err
		}
	}

	var id identity
	file := newDocFile(fsys, dir, identityName)
	known, err := file.load(&id)
	note(file.name, err)

	name := path.Join(dir, voteName)
	vote, err := loadVote(fsys, name)
	note(name, err)
	if err == nil && !known && bad[file.name] == nil && vote.term > 0 {
		bad[file.name] = fs.ErrNotExist
	}
	if _, err := fsys.Stat(name); id.ID != "" && id.Clean && errors.Is(err, fs.ErrNotExist) {
		bad[name] = fs.ErrNotExist
	}

	docs := []string{startName, membersName, originName}
	snapshots, _ := fsys.ReadDir(path.Join(dir, snapshotDir)) // there may be none
	for _, e := range snapshots {
		if path.Ext(e.Name()) != ".tmp" {
			docs = append(docs, path.Join(snapshotDir, e.Name()))
		}
	}
	for _, doc := range docs {
		file := newDocFile(fsys, dir, doc)
		_, err := file.load(new(any))
		note(file.name, err)
	}

	// The index is written without a sync, so it has to be whole only after a clean stop.
	indexes, _ := fsys.ReadDir(path.Join(dir, indexDir))
	for _, e := range indexes {
		if start, err := format.ParseFileName(e.Name()); err == nil && id.Clean {
			name := path.Join(dir, indexDir, e.Name())
			note(name, verifyIndexFile(fsys, name, start))
		}
	}
	return bad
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

// NoteLoss records in the directory of a member that no node has open that its log is about to lose entries. The member
// then neither votes nor leads until it has caught up.
func NoteLoss(fsys vfs.FS, root, why string) error {
	id := identity{file: newDocFile(fsys, path.Join(root, "rmq", "raft"), identityName)}
	known, err := id.file.load(&id)
	if engine.IsDamage(err) || err == nil && (!known || id.ID == "") {
		return nil // it enters as a new incarnation anyway
	}
	if err != nil {
		return err
	}
	return id.saveLoss(why)
}
