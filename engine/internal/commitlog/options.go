package commitlog

import (
	"fmt"
	"log/slog"
	"path"
	"time"

	"rmq/engine/internal/frame"
	"rmq/internal/base/vfs"
	"rmq/internal/base/watermark"
	"rmq/internal/disk/format"
	"rmq/internal/disk/sendtime"
)

// FlushMode sets when a record may be acknowledged.
type FlushMode int

// The flush modes, by the names of the Java property flushDiskType.
const (
	SyncFlush  FlushMode = iota // on the disk
	AsyncFlush                  // in the page cache
)

func (m FlushMode) String() string {
	if m == SyncFlush {
		return "sync"
	}
	return "async"
}

// FlushEvent is one sync of log bytes.
type FlushEvent struct {
	From, To int64
	Took     time.Duration
}

// RollEvent is the step from one segment to the next.
type RollEvent struct {
	Segment  int64 // where the new segment begins
	Prepared bool  // whether it had been written with zeros
}

// StallEvent is an append that had to wait.
type StallEvent struct {
	Cause string // what it waited for: "roll", "write", "flush", "dispatch" or "queue offsets"
	Took  time.Duration
}

// TooLargeError is a record above the limit.
type TooLargeError struct{ Size, Limit int64 }

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("record of %d bytes is above the limit of %d: "+
		"raise maxMessageSize or the segment size, or send less", e.Size, e.Limit)
}

// Options are those of the engine that concern the log, with their defaults filled in. The engine documents them.
type Options struct {
	FS               vfs.FS
	Dir              string
	CommitLogDir     string
	SegmentBytes     int64
	Framing          frame.Framing
	Write            WriteMode
	PrepareDisabled  bool
	Flush            FlushMode
	FlushInterval    time.Duration
	FlushLeastPages  int
	FlushThorough    time.Duration
	SyncAside        bool
	MaxUnflushed     int64
	MaxPending       int64
	TailCache        int64
	DispatchDisabled bool
	AckMarks         []*watermark.Mark
	Verdict          func(end int64) error
	Stamp            func(rec []byte, queueOffset, pos, storeMillis int64)
	Clock            func() time.Time
	StoreClock       func() time.Time
	ResetStoreTime   bool
	Times            sendtime.BatchTimer
	Logger           *slog.Logger

	MaxRecordBytes int64
	// Changing is called before written bytes are overwritten or truncated. An error prevents that.
	Changing func(from, to int64) error
	// AllowBatches is called before each inner batch is appended. An error prevents that.
	AllowBatches func() error

	// Each may be nil.
	OnFlush  func(FlushEvent)
	OnRoll   func(RollEvent)
	OnStall  func(StallEvent)
	OnPoison func(error)
}

// SegmentPath returns the path of a segment, before the log is open.
func (o *Options) SegmentPath(pos int64) string {
	start := pos - pos%o.SegmentBytes
	return path.Join(o.CommitLogDir, format.FileName(start))
}
