// Package layout reads and writes manifest, state, checkpoint and locks, and has the names and numbers of all files in <root>/rmq.
//
// The engine and storetool share the readers of these files. storetool replays the queue journal and the checksums itself, so that a check
// does not repeat the engine's mistakes. rmq-files.md and consumequeue.md in docs/reference/format describe the files.
package layout

// The formats of the files. A store has the lowest that it needs, so that earlier releases open it for as long as they can.
const (
	VersionPlain   = 1
	VersionFramed  = 2
	VersionBatches = 3 // the log has had an inner batch

	Version = VersionBatches // the newest
)

// Names of files.
const (
	Manifest  = "manifest"
	State     = "state"
	Acked     = "acked"
	Dropped   = "dropped"
	Scrub     = "scrub"
	Sums      = "sums" // a directory
	Journal   = "queues.journal"
	Offsets   = "queues.offsets"
	IndexSums = "index.sums" // a directory
)

// The beginnings of the names of copies of the log in broken/.
const (
	BrokenCut     = "commitlog-" // of bytes that were truncated
	BrokenCorrupt = "corrupt-"   // of bytes that a repair has overwritten
)

// StateSlotBytes is the size of each of the two slots of the state file.
const StateSlotBytes = 2048

// The head of each block of the queue journal.
const (
	BlockMagic     = 0x514A3031 // "QJ01"
	BlockHeadBytes = 16
)

// Kinds of blocks.
const (
	BlockOfHead   = 0
	BlockOfItems  = 1
	BlockOfCommit = 2
	BlockOfSums   = 3
)

// Kinds of items in a BlockOfItems.
const (
	ItemDefine  = 1
	ItemEntries = 2
	ItemRow     = 3
)

// Sizes of items.
const (
	EntriesHeadBytes = 1 + 4 + 8 + 4 // the entries follow
	RowBytes         = 1 + 4 + 1 + 7*8
)

// Flags.
const (
	RowUnsure    = 1 // the files of the queue may have stale bytes after its end
	CommitClosed = 1 // the classic queue files have all entries
)
