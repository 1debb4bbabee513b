package engine

import (
	"time"

	"rmq/message"
)

// EventListener has the functions that a store calls on its events. Each may be nil. They run on the
// engine's goroutines and must not block or call back into the store.
type EventListener struct {
	Flush      func(FlushEvent)
	Roll       func(RollEvent)
	Recover    func(RecoveryReport)
	Checkpoint func(CheckpointEvent)
	Clean      func(CleanEvent)
	Stall      func(StallEvent)
	Poison     func(error)
	// Opened gets the store before Open returns it. A program finds the engine this way below a log that hides it.
	// Retention starts afterwards, and Opened may call [Store.Hold].
	Opened func(*Store)
	// Arrive is called for every record of a watched queue ([Store.Watch]) once it can be read by queue offset. It may
	// be called for other queues, too. The Arrival is valid during the call.
	Arrive func(*Arrival)
}

// Arrival is a record that was just added to its consume queue.
type Arrival struct {
	Topic       []byte
	QueueID     int32
	QueueOffset int64
	TagsHash    int64
	StoreTime   int64 // milliseconds
	Properties  message.Properties
	// Enough is for the listener to set if nothing waits for this queue any more. It may then be spared the calls for
	// records of the queue that are readable already.
	Enough bool
}

// CheckpointEvent is one write-out of derived files.
type CheckpointEvent struct {
	Dispatched int64
	Took       time.Duration
}

// CleanEvent is one segment that retention removed.
type CleanEvent struct {
	Segment int64 // where it began
	Reason  string
	End     int64
	Age     time.Duration // since its last write
	Forced  bool          // removed before it expired, because the disk was too full
	Percent int           // how full the fuller disk was
}

// Stats is a snapshot of counters since the store was opened, and of positions now.
type Stats struct {
	Min, Appended, Written, Flushed, Ackable, Visible, Confirm, Dispatched int64

	Records            int64 // appended by Append and Submit
	RecordBytes        int64 // of those records
	RawBytes           int64 // appended by AppendRaw
	Writes             int64 // calls that wrote log bytes
	WriteBytes         int64 // bytes those calls wrote, padding included
	Flushes            int64 // syncs of log bytes
	FlushNanos         int64 // time spent in them
	Rolls              int64
	UnpreparedSegments int64 // used before they were filled
	PreparedBytes      int64 // zeros written ahead; no log bytes
	Stalls             int64 // appends that waited
	Checkpoints        int64
	OrderViolations    int64  // watermarks out of order; always 0
	MaxUnflushed       int64  // W, the promised loss bound under async flush; 0 under sync
	Queues             int    // consume queues, empty ones included
	TailCacheBytes     int64  // memory of the newest part of the log
	QueueCacheBytes    int64  // memory for queue entries that wait for their files
	ScrubMemoryBytes   int64  // a second slot table, while the key index is checked
	MappedBytes        int64  // of the log, mapped for readers
	RecycledBytes      int64  // of the log, released from the page cache because new pages were slow to come
	PendingBytes       int64  // appended but not written yet
	RemovedBytes       int64  // removed by retention
	ForcedBytes        int64  // the part of RemovedBytes that had not expired yet
	ForcedStopped      bool   // early deletion is due, and stopped because it has freed no space
	HeldBy             string // early deletion is due, and stopped by a reader: its name, and what to do

	Repairs, RepairedBytes int64 // corrupt ranges of the log that were replaced by a sound copy, and their size
	Losses, LostBytes      int64 // those of which there was none
	Fillers                int64 // met by dispatch: records that were lost, also on another node
	QueueRebuilds          int64 // runs of corrupt queue entries that were rebuilt from the log
	IndexRebuilds          int64 // rebuilds of a corrupt key index while the store ran

	LastStoreTime int64 // of the newest dispatched record, ms
}
