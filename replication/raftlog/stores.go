package raftlog

import (
	"context"
	"log/slog"

	"rmq/engine"
	"rmq/internal/vfs"
	"rmq/replication/raftlog/internal/identity"
	"rmq/replication/raftlog/internal/storage"
)

// The stores of a [Node], for programs that read or write its files themselves. They have no exported fields;
// `go doc rmq/replication/raftlog/internal/storage` lists their methods.
type (
	// LogStore is the raft log over the segments of an [engine.Store]. It implements raft.LogStore.
	LogStore = storage.LogStore
	// Batch gathers appends that become one entry of a [LogStore].
	Batch = storage.Batch
	// StableStore keeps the term and the vote. It implements raft.StableStore.
	StableStore = storage.StableStore
	// SnapshotStore keeps the snapshots. It implements raft.SnapshotStore.
	SnapshotStore = storage.SnapshotStore
)

// FormatRaft is the format of a store whose log is framed as this package does.
const FormatRaft = storage.FormatRaft

// HeaderBytes is the length of a frame's header.
const HeaderBytes = storage.HeaderBytes

// The types of frames.
const (
	FrameData    = storage.FrameData    // message records, one after the other
	FrameNoop    = storage.FrameNoop    // nothing: a new leader's first entry
	FrameConfig  = storage.FrameConfig  // membership, as the library encodes it
	FrameBarrier = storage.FrameBarrier // nothing
	FrameMeta    = storage.FrameMeta    // a document of the broker
)

// Errors for bytes that are not a valid frame.
var (
	ErrNoFrame     = storage.ErrNoFrame
	ErrFrameDamage = storage.ErrFrameDamage
)

// LogStoreOptions configure a log store.
type LogStoreOptions struct {
	// Engine are the options of the store that contains the log. Dir is the node's own directory. Format,
	// Framing, Hidden and AckMarks are set here.
	Engine engine.Options
	Logger *slog.Logger // nil: silent
}

// OpenLogStore opens the log in o.Engine.Dir, creating it if there is none.
//
// If the process was killed while it wrote a frame, [engine.Open] removes what there is of it and keeps a copy in
// rmq/broken. Errors come from [engine.Open]. Corruption is repaired from o.Engine.Replicas, and is an
// [engine.CorruptionError] without them. OpenLogStore refuses a store that is not a raft log, and a directory below a
// plain store or below one of Apache's DLedger.
func OpenLogStore(ctx context.Context, o LogStoreOptions) (*LogStore, error) {
	return storage.OpenLogStore(ctx, storage.Options{Engine: o.Engine, Logger: o.Logger})
}

// OpenStable opens or creates the vote file in dir, which must exist. A corrupt file is an [engine.CorruptionError]: a
// node that has forgotten its votes must not vote again.
func OpenStable(fsys vfs.FS, dir string) (*StableStore, error) {
	return storage.OpenStable(fsys, dir)
}

// OpenSnapshots opens the snapshots in dir, the node's rmq/raft. It removes those that are corrupt: the
// log has what they had.
func OpenSnapshots(fsys vfs.FS, dir string, log *LogStore) (*SnapshotStore, error) {
	return storage.OpenSnapshots(fsys, dir, log)
}

// ParseHeader reads the header at the start of b and verifies its checksum, but not that of the body.
// It returns [message.ErrShort] for fewer than [HeaderBytes] bytes, [ErrNoFrame] for other bytes, and
// an [ErrFrameDamage] with the field that is wrong.
func ParseHeader(b []byte) (Header, error) {
	return storage.ParseHeader(b)
}

// ParseFrame reads b as exactly one frame, and verifies both checksums.
func ParseFrame(b []byte) (Header, error) {
	return storage.ParseFrame(b)
}

// Payload returns the body of a frame, which is the data that the library needs.
func Payload(frame []byte) []byte {
	return storage.Payload(frame)
}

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
