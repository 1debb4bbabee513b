package raftlog

import (
	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/storage"
)

// What tools need for the directory of a member that no node has open.

// FormatRaft is the format of a store whose log is framed as this package does.
const FormatRaft = storage.FormatRaft

// Framing returns the framing that finds the records in such a log.
func Framing() engine.Framing {
	return storage.Framing{}
}

// NoteLoss records that the log is about to lose entries. The member then neither votes nor leads until it has caught up.
func NoteLoss(fsys vfs.FS, root, why string) error {
	return identity.NoteLoss(fsys, root, why)
}

// VerifyFiles checks the files below rmq/raft. It changes nothing, and returns the reason for each file that is corrupt or
// missing, by path.
func VerifyFiles(fsys vfs.FS, root string) map[string]error {
	return identity.VerifyFiles(fsys, root)
}
