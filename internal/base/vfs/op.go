package vfs

import "fmt"

// Op is a kind of operation, as [Watched] reports it and as the rules of package vfstest name it.
type Op uint8

// The kinds. OpSync covers Sync, SyncData and Mapping.Sync. OpOpen covers OpenFile, and OpCreate
// those calls of it that would make a new file.
const (
	OpAny Op = iota // in a rule: every kind that changes something
	OpOpen
	OpCreate
	OpRead
	OpWrite
	OpSync
	OpSyncDir
	OpSyncFS
	OpRename
	OpRemove
	OpTruncate
	OpAllocate
	OpMkdir
	OpWriteback
	OpMap
	OpLock
	OpUsage
	OpTouch // Chtimes
	OpKinds // the number of kinds
)

var opNames = [OpKinds]string{
	"any", "open", "create", "read", "write", "sync", "syncdir", "syncfs", "rename", "remove", "truncate",
	"allocate", "mkdir", "writeback", "map", "lock", "usage", "touch",
}

func (o Op) String() string {
	if o < OpKinds {
		return opNames[o]
	}
	return fmt.Sprintf("Op(%d)", uint8(o))
}

// Changes reports whether operations of the kind change what a power cut would leave.
func (o Op) Changes() bool {
	switch o {
	case OpCreate, OpWrite, OpSync, OpSyncDir, OpSyncFS,
		OpRename, OpRemove, OpTruncate, OpAllocate, OpMkdir, OpLock:
		return true
	default:
		return false
	}
}
