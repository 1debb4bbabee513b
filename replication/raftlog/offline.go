package raftlog

import (
	"rmq/internal/vfs"
	"rmq/replication/raftlog/internal/identity"
)

// NoteLoss records in the directory of a member that no node has open that its log is about to lose entries. The member
// then neither votes nor leads until it has caught up.
func NoteLoss(fsys vfs.FS, root, why string) error {
	return identity.NoteLoss(fsys, root, why)
}

// VerifyFiles checks the files below rmq/raft of a member's directory that no node has open. It changes nothing, and
// returns the reason for each file that is corrupt or missing, by path.
func VerifyFiles(fsys vfs.FS, root string) map[string]error {
	return identity.VerifyFiles(fsys, root)
}
