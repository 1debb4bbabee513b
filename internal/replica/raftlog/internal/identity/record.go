package identity

import (
	"io/fs"
	"path"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/raftlog/internal/storage"
)

// record is the name of this node in the group: its id with an incarnation, n0#1. It is kept in rmq/raft/identity.
//
// A node may have forgotten its votes and acks: its directory or a part of it was lost, or it acked from the page cache
// and the machine restarted without a clean stop. Such a node takes part only under the next incarnation, once the
// leader has let that in.
type record struct {
	ID     string `json:"id"`
	Group  string `json:"group"`
	BootID string `json:"bootId"` // of the machine when the node was opened last
	Clean  bool   `json:"clean"`  // it was closed
	Flush  string `json:"flush"`  // how it acked
	// Resolved means that losses of power have taken the newest acknowledged messages from a majority, and that the
	// node with the longest log, Heir, is to lead: the group continues with a gap. Both are removed once the group has
	// a leader.
	Resolved bool  `json:"resolved,omitempty"`
	Heir     *heir `json:"heir,omitempty"`
	// Entering means that the node may have lost entries, and that no leader has let in its new incarnation yet.
	Entering bool `json:"entering,omitempty"`
	// Lost names the corruption through which the node has lost entries or votes, until it has a new identity.
	Lost string `json:"lost,omitempty"`

	file    *storage.DocFile
	amnesia bool // it may have lost entries that it acknowledged, and has no new identity yet
}

const identityName = "identity"

// heir is the voter that had the longest log after a loss of power. No shorter log may lead: entries that only the
// heir has were acknowledged.
type heir struct {
	Name  string `json:"name"`
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// longer reports whether log a is newer than log b. Between equal logs the first name in order wins.
func longer(a, b heir) bool {
	if a.Term != b.Term {
		return a.Term > b.Term
	}
	if a.Index != b.Index {
		return a.Index > b.Index
	}
	return a.Name < b.Name
}

// forgot notes that the node may have lost entries that it acknowledged.
func (id *record) forgot() {
	id.amnesia = true
	id.Resolved = false
	id.Heir = nil
}

// saveLoss records that corruption has taken entries or votes.
func (id *record) saveLoss(why string) error {
	id.forgot()
	id.Lost = why
	// The file describes a power cut under asynchronous flush, which older releases understand too.
	id.BootID = ""
	id.Flush = engine.AsyncFlush.String()
	return id.save(false)
}

// save makes the identity durable. clean marks an orderly stop.
func (id *record) save(clean bool) error {
	id.Clean = clean
	return id.file.Save(id)
}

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
