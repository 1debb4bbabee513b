package engine

// The parts of the engine declare these types. `go doc` does not follow an alias, so each comment repeats the declaration.
// Do not edit the comments: `go test ./test/api -run Aliases -update` copies them from the parts.

import (
	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/mappedfile"
	"rmq/engine/internal/queue"
	"rmq/engine/internal/repair"
	"rmq/internal/base/vfs"
	"rmq/internal/base/watermark"
)

// Append is one record, or one message batch, on its way into the log.
//
// Fill in Record and Done and hand it to [Store.Submit]. From then until Done runs, the Append
// and its bytes belong to the engine. One Append can be used again and again.
//
//	type Append struct {
//		// Record is the output of message.AppendRecord: one record, or several of one queue back to back,
//		// which then get consecutive queue offsets and stay in one segment. It is copied before
//		// it is stamped, so appends may share it.
//		Record []byte
//		// Batch takes the place of Record if it is set. Its records are written straight into the log, without Options.Stamp, and
//		// its items are no longer needed when the call that submits it returns. A [Frame] takes none.
//		Batch *message.CheckedBatch
//		// Done runs when the record may be acked or has failed. Calls come one at a time, in log
//		// order, and without the append lock. They can hold up the goroutine that writes or syncs the
//		// log, so Done must not block nor call a blocking method of the store.
//		Done func(*Append)
//		// NoWait makes Submit fail with ErrBusy instead of waiting when too much is pending.
//		NoWait bool
//		// Own marks a record of the broker itself, which is stored even while space runs short.
//		Own bool
//		// Tag is for the caller's own use.
//		Tag int64
//
//		Result Result
//		Err    error
//		// contains filtered or unexported fields
//	}
//
//	// Bytes returns the size of its records.
//	func (a *Append) Bytes() int
type Append = commitlog.Append

// Archive is a copy of the older part of the log outside the store, such as in a bucket. Shared returns the position up
// to which it is complete; it is called with locks held, and must not block. A store with an archive:
//
//   - removes no segment beyond that position, even if the disk is full;
//   - repairs corruption from it, after the other replicas;
//   - ends a read with [ReadOffsetTooSmall] where retention has overtaken it, instead of skipping records.
//
// If it may have more than retention can rely on yet, its method Uploaded() int64 returns that end, for repairs.
//
//	type Archive interface {
//		Replica
//		History
//	}
type Archive = repair.Archive

// Corruption is a place in the log that waits for its repair.
//
//	type Corruption struct {
//		Pos   int64
//		Since time.Time
//		Err   error // why the last attempt failed
//	}
type Corruption = repair.Corruption

// CorruptionError is damage that recovery must not cut away by itself.
//
//	type CorruptionError struct {
//		Path   string
//		Offset int64 // absolute
//		What   string
//		Err    error
//	}
type CorruptionError = disk.CorruptionError

// Dropped describes the end of a log that Open truncates although it may have been acknowledged.
//
//	type Dropped struct {
//		From   int64 // the new end of the log
//		To     int64 // the log reached at least to here
//		Reason error
//		// PowerCut means that a power cut during a sync explains it. Then nothing was acknowledged, unless the disk is
//		// faulty too.
//		PowerCut bool
//	}
type Dropped = repair.Dropped

// FileError records which operation failed on which file. It wraps the cause.
//
//	type FileError struct {
//		Op, Path string
//		Err      error
//	}
type FileError = mappedfile.FileError

// Filler is a framing that can close a [Hole], so that the log is readable again and keeps its positions.
//
//	type Filler interface {
//		Framing
//		// Fill writes valid frames over the hole, with fillers ([message.PutFillers]) in place of the lost records. A
//		// blank needs only its first 8 bytes. All replicas must get the same bytes for the same hole.
//		Fill(h Hole) error
//	}
type Filler = frame.Filler

// FlushEvent is one sync of log bytes.
//
//	type FlushEvent struct {
//		From, To int64
//		Took     time.Duration
//	}
type FlushEvent = commitlog.FlushEvent

// FlushMode sets when a record may be acknowledged.
//
//	type FlushMode int
//
//	func (m FlushMode) String() string
type FlushMode = commitlog.FlushMode

// Frame is a unit on its way into a framed log: a header, followed by records or other bytes. Like a record, it never
// spans two segments, so its position depends only on the end of the log, its length and the segment size. A Frame can
// be reused.
//
//	type Frame struct {
//		Header int       // bytes that Seal fills
//		Body   []byte    // copied after the header
//		As     []*Append // stamped after Body, in this order; each has been through [Store.Check]
//		// Seal fills the header once the rest of the frame is complete. frame has the bytes of the log at pos.
//		// It runs inside the append lock and must not block.
//		Seal func(frame []byte, pos int64)
//
//		Pos, End int64 // its place in the log; End is 0 as long as it has none
//	}
type Frame = commitlog.Frame

// FrameKind is the kind of frame at a position of the log.
//
//	type FrameKind int
type FrameKind = frame.FrameKind

// Framing finds records in log bytes. Recovery, dispatch, dump and verify all walk through it, so
// that a log with its own frames needs no second walker. Implementations keep no state.
//
//	type Framing interface {
//		// Next reads the frame at the start of b. b begins at pos in the log and ends at the end of its segment at the
//		// latest. Next fills r for a record and returns the length of the frame. With message.ErrShort it needs more bytes:
//		// at least n, if n is above len(b).
//		Next(b []byte, pos int64, r *message.Record) (n int, kind FrameKind, err error)
//		// Check verifies the checksums and the stored position, which Next does not.
//		Check(b []byte, pos int64, r *message.Record) error
//	}
type Framing = frame.Framing

// History is a [Replica] that reports how far its log is ours. Without it a replica counts only where it also has frames
// that follow the corruption.
//
//	type History interface {
//		// Shared returns the position up to which both logs have one history, as of the last ReadAt.
//		Shared() int64
//	}
type History = repair.History

// Hole is a range of whole frames (units, if the framing has them) of which no replica has a sound copy.
//
//	type Hole struct {
//		From, To     int64 // may span segments; To may be the start of a segment whose predecessor ends with a blank
//		SegmentBytes int64
//		// Before and After are the sound frames next to the hole, blanks apart. They are nil if the log has none.
//		Before, After []byte
//		// Copies reads the unverified bytes of a range within one segment: those of this node first, then those of each
//		// replica with the same history.
//		Copies func(pos int64, n int) ([][]byte, error)
//		// Write replaces bytes of the log within one segment.
//		Write func(pos int64, b []byte) error
//	}
type Hole = frame.Hole

// Lineage is a framing whose frames show their history. With it a replica counts although its log ends inside the
// corruption.
//
//	type Lineage interface {
//		// Precedes reports whether every log that has the frame later also has frame, and so all before that. It needs
//		// only their headers.
//		Precedes(frame, later []byte) bool
//	}
type Lineage = repair.Lineage

// LockedError means that another owner holds a lock file.
//
//	type LockedError struct {
//		Path string
//		PID  int // of the holder, 0 where unknown
//	}
type LockedError = vfs.LockedError

// LogPoint is a point between two records. It means the same on all copies of a log.
//
// The position decides which records precede it. The time is a safeguard for a log that a tool has rewritten with other
// positions: no record that was stored later precedes the point.
//
//	type LogPoint struct {
//		Pos  int64 `json:"pos"`
//		Time int64 `json:"time"` // Unix milliseconds; no record before Pos has a later store time
//		// ByAge is set if the time decides, so that a record whose time cannot be read does not precede the point.
//		ByAge bool `json:"-"`
//	}
//
//	// Follows reports whether the record at pos, with this store time, precedes p.
//	func (p LogPoint) Follows(pos, storeTime int64) bool
type LogPoint = queue.LogPoint

// Mark is a position that moves forwards and that others wait for. The zero value is at 0 and
// is ready for use. It must not be copied. All methods are safe for concurrent use.
//
// Advancing costs one atomic write when there are no waiters, and wakes exactly the waiters whose position
// has been reached, lowest first.
//
//	type Mark struct {
//		// contains filtered or unexported fields
//	}
//
//	// Advance moves the mark to x. A position at or below the present one changes nothing.
//	func (m *Mark) Advance(x int64)
//
//	// Err returns the error given to [Mark.Fail], or nil.
//	func (m *Mark) Err() error
//
//	// Fail ends every Wait for a position that has not been reached, now and from now on, with err.
//	// Only the first error is kept. Positions reached before, and by later advances, stay reached.
//	func (m *Mark) Fail(err error)
//
//	// Load returns the position.
//	func (m *Mark) Load() int64
//
//	// Rewind sets the mark back to x, for an owner that cuts off everything after it. A higher x is
//	// ignored. The owner makes sure that no call advances it at the same time.
//	func (m *Mark) Rewind(x int64)
//
//	// Wait returns nil once the mark has reached x, the error of [Mark.Fail] if it will not,
//	// or ctx's error.
//	func (m *Mark) Wait(ctx context.Context, x int64) error
//
//	// Waiters returns how many callers sleep in Wait.
//	func (m *Mark) Waiters() int
type Mark = watermark.Mark

// Plain is the framing of an ordinary commit log: records back to back
// (store-format of org.apache.rocketmq.store.CommitLog).
//
//	type Plain struct{}
//
//	// Check implements [Framing].
//	func (Plain) Check(_ []byte, pos int64, r *message.Record) error
//
//	// Fill implements [Filler]. The part of a hole that reaches the end of a segment becomes a blank.
//	func (Plain) Fill(h Hole) error
//
//	// Next implements [Framing].
//	func (Plain) Next(b []byte, _ int64, r *message.Record) (int, FrameKind, error)
type Plain = frame.Plain

// QueueOffset is the offset that the next message of a queue gets.
//
//	type QueueOffset struct {
//		Topic string `json:"topic"`
//		Queue int32  `json:"queue"`
//		Next  int64  `json:"next"`
//	}
//
//	// Possible reports whether a queue can have such an offset.
//	func (o QueueOffset) Possible() bool
type QueueOffset = queue.QueueOffset

// Replica is another copy of the log, with the same bytes at the same positions as far as both have one history. The
// store verifies what it gets, and finds out by itself whether the histories are the same.
//
//	type Replica interface {
//		// Name identifies the replica in log lines.
//		Name() string
//		// ReadAt returns the result of [ReadSegments] on that replica. An error means that the replica may have the bytes.
//		// The store then requests none (n is 0), to tell a bad page from an unreachable replica. ReadAt must work while Open
//		// runs, on both sides. Calls do not overlap.
//		//
//		// A replica whose log does not have the range should return no bytes: zeros alone look like a failing disk.
//		ReadAt(ctx context.Context, pos int64, n int) ([]byte, error)
//	}
type Replica = repair.Replica

// Result is the place of a stored record.
//
//	type Result struct {
//		Pos         int64 // of its first byte in the log
//		QueueOffset int64 // of the (first) record in its consume queue
//		StoreTime   int64 // milliseconds
//		Size        int32 // bytes in the log
//		Count       int32 // messages; above one for a message batch
//	}
type Result = commitlog.Result

// RollEvent is the step from one segment to the next.
//
//	type RollEvent struct {
//		Segment  int64 // where the new segment begins
//		Prepared bool  // whether it had been written with zeros
//	}
type RollEvent = commitlog.RollEvent

// ScrubCycle is one pass over all stored data.
//
//	type ScrubCycle struct {
//		Began      time.Time `json:"began,omitzero"`
//		Ended      time.Time `json:"ended,omitzero"`
//		Pos        int64     `json:"pos"` // the log is verified up to here
//		End        int64     `json:"end"` // of the log, when the cycle began
//		Bytes      int64     `json:"bytes"`
//		Repaired   int64     `json:"repaired"`        // ranges of the log, and other files
//		Lost       int64     `json:"lost"`            // ranges of the log of which no replica had a sound copy
//		Unrepaired int64     `json:"unrepaired"`      // corruption that remains
//		Error      string    `json:"error,omitempty"` // why the first of those remains
//	}
type ScrubCycle = repair.ScrubCycle

// ScrubOptions configure the scrubber, which reads all stored data in the background and repairs what is corrupt. Without
// Options.Replicas it only reports corrupt records.
//
//	type ScrubOptions struct {
//		// Enabled runs a cycle after each start and then regularly. Without it only [Store.Scrub] starts one.
//		Enabled bool
//		// BytesPerSecond limits its reads. 0: 8 MiB, but 1 MiB for a regular cycle while messages arrive; more if a cycle
//		// would take over a third of the retention time.
//		BytesPerSecond int64
//		// Others verifies the files of the store's owner, once in each cycle, and returns how many it has repaired.
//		Others func(ctx context.Context) (int, error)
//	}
type ScrubOptions = repair.ScrubOptions

// ScrubStatus describes the scrubber. It is also the content of <root>/rmq/scrub.
//
//	type ScrubStatus struct {
//		Current ScrubCycle `json:"current,omitzero"` // Began is zero between two cycles
//		Last    ScrubCycle `json:"last,omitzero"`    // the newest complete one
//		Cycles  int64      `json:"cycles"`           // complete ones
//
//		Bytes          int64 `json:"-"` // read since the store was opened
//		BytesPerSecond int64 `json:"-"` // the limit in effect
//	}
type ScrubStatus = repair.ScrubStatus

// SpaceError reports a file that could not be created because the disk is full.
//
//	type SpaceError struct {
//		Path       string
//		Need, Have int64
//		Err        error
//		NoInodes   bool // the disk has no free inode
//	}
type SpaceError = mappedfile.SpaceError

// StallEvent is an append that had to wait.
//
//	type StallEvent struct {
//		Cause string // what it waited for: "roll", "write", "flush", "dispatch" or "queue offsets"
//		Took  time.Duration
//	}
type StallEvent = commitlog.StallEvent

// TooLargeError is a record above the limit.
//
//	type TooLargeError struct{ Size, Limit int64 }
type TooLargeError = commitlog.TooLargeError

// Units is a framing in which records are parts of larger units, each of which counts whole or not at
// all. A recovery verifies units, cuts the log before one that is not whole, and refuses records
// outside of a unit. The dispatcher never stops in the middle of one.
//
//	type Units interface {
//		Framing
//		// Unit returns the length of the unit at the start of b, its header included; 0 if none begins
//		// there. With message.ErrShort it needs n bytes.
//		Unit(b []byte, pos int64) (n int, err error)
//		// CheckUnit verifies b, which is one whole unit.
//		CheckUnit(b []byte, pos int64) error
//	}
type Units = frame.Units

// Verifier verifies the byte stream of another log before it is written. Not for concurrent use.
//
//	type Verifier struct {
//		// contains filtered or unexported fields
//	}
//
//	// Feed verifies the frames that end in b, the next bytes of the stream. After an error the verifier is useless.
//	//
//	// Errors: a [CorruptionError] with the position of the first corrupt frame.
//	func (v *Verifier) Feed(b []byte) error
type Verifier = frame.Verifier

// VersionError is returned for a directory of a newer program.
//
//	type VersionError struct {
//		Path       string
//		Have, Know int
//	}
type VersionError = layout.VersionError

// WriteMode is the way in which bytes get into a segment.
//
//	type WriteMode int
//
//	func (m WriteMode) String() string
type WriteMode = commitlog.WriteMode
