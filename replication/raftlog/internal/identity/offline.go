package identity

import (
	"io/fs"
	"path"

	"rmq/engine"
	"rmq/internal/vfs"
	"rmq/replication/raftlog/internal/storage"
)

// VerifyFiles checks the files below rmq/raft of a member's directory that no node has open. It changes nothing, and
// returns the reason for each file that is corrupt or missing, by path.
func VerifyFiles(fsys vfs.FS, root string) map[string]error {
	dir := path.Join(root, "rmq", "raft")
	bad := storage.Findings{}

	var id record
	file := storage.NewDocFile(fsys, dir, identityName)
	known, err := file.Load(&id)
	bad.Note(file.Name, err)
	if term := bad.VerifyVote(fsys, dir, id.ID != "" && id.Clean); term > 0 && !known && err == nil {
		bad.Note(file.Name, fs.ErrNotExist)
	}
	bad.VerifyDoc(fsys, dir, originName)
	bad.VerifyLog(fsys, dir, id.Clean)
	return bad
}

// NoteLoss records in the directory of a member that no node has open that its log is about to lose entries. The member
// then neither votes nor leads until it has caught up.
func NoteLoss(fsys vfs.FS, root, why string) error {
	id := record{file: storage.NewDocFile(fsys, path.Join(root, "rmq", "raft"), identityName)}
	known, err := id.file.Load(&id)
	if engine.IsDamage(err) || err == nil && (!known || id.ID == "") {
		return nil // it enters as a new incarnation anyway
	}
	if err != nil {
		return err
	}
	return id.saveLoss(why)
}
