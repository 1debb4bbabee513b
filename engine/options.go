package engine

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"path"
	"path/filepath"
	"strings"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/layout"
	"rmq/internal/base/host"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/sendtime"
	"rmq/message"
)

// The write modes.
const (
	WritePwrite     = commitlog.WritePwrite     // positioned writes of whole append buffers
	WriteMmap       = commitlog.WriteMmap       // stores into a shared mapping, the classic way
	WriteMmapWarmed = commitlog.WriteMmapWarmed // the same into a file whose zeros are in the page cache already
	WriteDirect     = commitlog.WriteDirect     // writes past the page cache (O_DIRECT); Linux only
)

// WriteModeNames returns the name of each write mode.
func WriteModeNames() []string { return commitlog.WriteModeNames() }

// ParseWriteMode accepts the [WriteModeNames].
func ParseWriteMode(s string) (WriteMode, error) { return commitlog.ParseWriteMode(s) }

// The flush modes, by the names of the Java property flushDiskType.
const (
	SyncFlush  = commitlog.SyncFlush  // on the disk; the default
	AsyncFlush = commitlog.AsyncFlush // in the page cache
)

// ParseFlushMode accepts async, sync and the Java names.
func ParseFlushMode(s string) (FlushMode, error) {
	switch strings.ToLower(s) {
	case "async", "async_flush":
		return AsyncFlush, nil
	case "sync", "sync_flush":
		return SyncFlush, nil
	}
	return 0, fmt.Errorf("unknown flush mode %q: use async or sync", s)
}

// ReadMode is the way in which records beyond the tail cache are read.
type ReadMode int

// The read modes.
const (
	ReadMmap  ReadMode = iota // through read-only mappings; Windows uses pread instead
	ReadPread                 // positioned reads into buffers
)

func (m ReadMode) String() string {
	if m == ReadPread {
		return "pread"
	}
	return "mmap"
}

// ParseReadMode accepts mmap and pread.
func ParseReadMode(s string) (ReadMode, error) {
	for _, m := range []ReadMode{ReadMmap, ReadPread} {
		if s == m.String() {
			return m, nil
		}
	}
	return 0, fmt.Errorf("unknown read mode %q: use mmap or pread", s)
}

// Options configure a store. The zero value is usable but for Dir. Names in the tags are the Java
// property names. Sizes are bytes.
type Options struct {
	FS vfs.FS // nil: the real one

	Dir          string `prop:"storePathRootDir"`
	CommitLogDir string `prop:"storePathCommitLog"` // "": Dir/commitlog
	QueueDir     string // "": Dir/consumequeue
	IndexDir     string // "": Dir/index
	Cluster      string // "": any; otherwise a store of another cluster is refused

	SegmentBytes    int64 `prop:"mappedFileSizeCommitLog"`    // 0: 1 GiB
	QueueFileBytes  int64 `prop:"mappedFileSizeConsumeQueue"` // 0: 6,000,000; rounded up to a multiple of 20
	MaxHashSlots    int32 `prop:"maxHashSlotNum"`             // 0: 5,000,000
	MaxIndexEntries int32 `prop:"maxIndexNum"`                // 0: 20,000,000
	IndexDisabled   bool  // messageIndexEnable=false
	MaxMessageBytes int   `prop:"maxMessageSize"` // 0: 4 MiB, of body; a record may be 64 KiB larger

	Flush           FlushMode     `prop:"flushDiskType"`                  // 0: SyncFlush
	FlushInterval   time.Duration `prop:"flushIntervalCommitLog"`         // 0: 500 ms; async flush only
	FlushLeastPages int           `prop:"flushCommitLogLeastPages"`       // 0: 4; pages of 4 KiB that make an interval flush worth it
	FlushThorough   time.Duration `prop:"flushCommitLogThoroughInterval"` // 0: 10 s; flush whatever there is
	MessageDelay    string        `prop:"messageDelayLevel"`              // "": 1s 5s 10s 30s 1m 2m … 2h
	Write           WriteMode
	Read            ReadMode
	MaxUnflushed    int64 // appends wait at this many bytes not yet on disk, which is W under async flush; 0: 1 GiB
	MaxPending      int64 // bytes with an offset but not yet written; 0: 64 MiB
	TailCache       int64 // the newest log bytes kept in memory for readers; 0: 16 MiB
	QueueCache      int64 // queue entries that wait in memory for their files; a third of it is the target; 0: 384 MiB

	// DispatchDisabled leaves queues and index as Open found or made them. New records cannot be read by queue or key
	// until the next Open, which dispatches them first, as always. Use it to measure the log alone.
	DispatchDisabled bool
	PrepareDisabled  bool          // sync flush: use files whose blocks are only reserved
	CheckpointBytes  int64         // log to replay at most; 0: 1 GiB
	CheckpointPeriod time.Duration `prop:"flushConsumeQueueThoroughInterval"` // 0: 60 s

	Retention RetentionOptions
	Scrub     ScrubOptions
	// Backlogs yields the messages that readers other than a [Consumer] wait for. No segment with one is deleted to make room on
	// the disk. It is called only while that disk is too full, and may read the store. nil: there are none.
	Backlogs iter.Seq[Backlog]

	// Stamp writes queue offset, position and store time into an encoded record, inside the
	// append lock. nil: [message.StampRecord].
	Stamp func(rec []byte, queueOffset, pos, storeMillis int64)
	// Framing finds the records in the log. nil: [Plain].
	Framing Framing
	// Format names the framing in the manifest: a store of another format is refused. "": plain.
	Format string
	// SyncAside keeps syncs off the goroutine that calls Append, so that its context ends the wait for a stalled disk, and
	// makes WriteDirect write and sync by separate calls. Replication does not need it: writes go on during a sync anyway.
	SyncAside bool
	// Hidden opens the store with the records after its last confirmed position hidden and not
	// dispatched, until SetConfirm shows them. It is for a node that must first compare its log with others.
	// Without it all records are visible.
	Hidden bool
	// Recovering is called by [Open] with the state in which the store was left, before any file is changed. An owner
	// that must act on a power cut records it here, since the next start cannot detect it any more. An error ends Open.
	// nil: nothing is called.
	Recovering func(RecoveryReport) error
	// Replicas returns the other copies of the log, and makes the store heal: Open and every read repair corruption from
	// a replica, and replace it by fillers if all replicas have answered and none has a sound copy. A single node has
	// [NoReplicas]. nil: corruption is reported and stays as it is.
	Replicas func() []Replica
	// Archive has the older part of the log; nil: nothing has.
	Archive Archive
	// Reserve is called before a read takes a record of more than 64 KiB, once for each result, and may wait for the memory.
	// The result calls release when it is released. A read with ReadQuery.Borrow does without. nil: nothing is called.
	Reserve func(bytes int) (release func())
	// Unreachable returns an error if a copy that this node cannot read may have pos, such as an archive that is switched
	// off. Corrupt records there are not given up. nil: there is no such copy.
	Unreachable func(pos int64) error
	// Dropping is called by [Open] before it truncates an end of the log that may have been acknowledged. An owner with
	// replicas records here that this node must catch up before it counts again. An error ends Open. nil: nothing is
	// called.
	Dropping func(Dropped) error
	// BootID replaces the machine's boot id, and Rebooted makes this start count as the first after a reboot. For tests.
	BootID   string
	Rebooted bool
	// AckMarks are further positions that must pass a record before it is acknowledged, beside
	// written or flushed. Their owners advance them. One at math.MaxInt64 holds nothing back.
	AckMarks []*Mark
	// Times gets the times of each batch of appends; nil: none are taken. A broker sets it, and a mode passes it on.
	Times sendtime.BatchTimer
	// Verdict is called when the records up to end have passed all marks, and they complete with its error. It runs
	// once for each group of records, on the goroutine that runs Done, and must not block. nil: no error.
	Verdict func(end int64) error

	Logger *slog.Logger     // nil: silent
	Events EventListener    // called for flushes, rolls, stalls
	Clock  func() time.Time // nil: time.Now
	// StoreClock gives the store times. nil: Clock, whose steps forwards are ignored until they have lasted for 15 minutes.
	StoreClock func() time.Time
	// ResetStoreTime dates new records by the clock even if the log ends with one that is over a minute ahead of it.
	ResetStoreTime bool

	directEntries int // of queue.Options; 0: its default
}

const (
	defaultSegmentBytes   = 1 << 30
	defaultQueueFileBytes = 6_000_000
	minSegmentBytes       = 4096
	maxSegmentBytes       = 1 << 31  // positions inside a file are 32 bit in Java
	recordSlack           = 64 << 10 // bytes by which a record may exceed MaxMessageBytes
)

// EnsureDefaults sets the options that were left zero to their defaults.
func (o *Options) EnsureDefaults() {
	o.FS = vfs.Watch(cmp.Or(o.FS, vfs.OS))
	vfs.ToSlash(&o.Dir, &o.CommitLogDir, &o.QueueDir, &o.IndexDir)
	o.CommitLogDir = cmp.Or(o.CommitLogDir, path.Join(o.Dir, "commitlog"))
	o.QueueDir = cmp.Or(o.QueueDir, path.Join(o.Dir, "consumequeue"))
	o.IndexDir = cmp.Or(o.IndexDir, path.Join(o.Dir, "index"))

	o.SegmentBytes = cmp.Or(o.SegmentBytes, defaultSegmentBytes)
	o.QueueFileBytes = cmp.Or(o.QueueFileBytes, defaultQueueFileBytes)
	// An entry of 20 bytes never spans two files.
	if r := o.QueueFileBytes % 20; r > 0 {
		o.QueueFileBytes += 20 - r
	}
	o.MaxHashSlots = cmp.Or(o.MaxHashSlots, 5_000_000)
	o.MaxIndexEntries = cmp.Or(o.MaxIndexEntries, 20_000_000)
	o.MaxMessageBytes = cmp.Or(o.MaxMessageBytes, 4<<20)

	o.FlushInterval = cmp.Or(o.FlushInterval, 500*time.Millisecond)
	o.FlushLeastPages = cmp.Or(o.FlushLeastPages, 4)
	o.FlushThorough = cmp.Or(o.FlushThorough, 10*time.Second)
	o.MessageDelay = cmp.Or(o.MessageDelay, message.DefaultDelayLevels)
	if !vfs.CanMap {
		o.Read = ReadPread
	}
	o.MaxUnflushed = cmp.Or(o.MaxUnflushed, 1<<30)
	o.MaxPending = cmp.Or(o.MaxPending, 64<<20)
	o.TailCache = cmp.Or(o.TailCache, 16<<20)
	o.QueueCache = cmp.Or(o.QueueCache, 384<<20)
	o.CheckpointBytes = cmp.Or(o.CheckpointBytes, 1<<30)
	o.CheckpointPeriod = cmp.Or(o.CheckpointPeriod, 60*time.Second)
	o.Retention.ensureDefaults()

	if o.Stamp == nil {
		o.Stamp = func(rec []byte, queueOffset, pos, storeMillis int64) {
			message.StampRecord(rec, queueOffset, pos, storeMillis)
		}
	}
	o.Framing = cmp.Or[Framing](o.Framing, Plain{})
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Clock == nil {
		o.Clock = time.Now
	}
}

// Validate returns every complaint at once. Call it after EnsureDefaults.
func (o *Options) Validate() error {
	var errs []error
	complain := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf(format, args...))
	}
	if o.Dir == "" {
		complain("storePathRootDir is empty: name a directory")
	}
	for _, dir := range []string{o.Dir, o.CommitLogDir, o.QueueDir, o.IndexDir} {
		if len(filepath.VolumeName(dir)) > len("C:") {
			complain("%s is a network path: use a directory on a local drive", dir)
			break
		}
	}
	if o.Write < 0 || int(o.Write) >= len(WriteModeNames()) {
		complain("write mode %d is unknown: use one of the constants", o.Write)
	} else if o.Write != WritePwrite && !vfs.CanMap {
		complain("writeMode is %s, which Windows does not have: use pwrite", o.Write)
	}
	if o.Flush != SyncFlush && o.Flush != AsyncFlush {
		complain("flush mode %d is unknown: use one of the constants", o.Flush)
	}
	if o.SegmentBytes < minSegmentBytes || o.SegmentBytes > maxSegmentBytes || o.SegmentBytes%4096 != 0 {
		complain("mappedFileSizeCommitLog is %d: use a multiple of 4096 from %d to %d",
			o.SegmentBytes, minSegmentBytes, int64(maxSegmentBytes))
	}
	if o.QueueFileBytes < 20 || o.QueueFileBytes > maxSegmentBytes {
		complain("mappedFileSizeConsumeQueue is %d: use 20 to %d", o.QueueFileBytes, int64(maxSegmentBytes))
	}
	if o.MaxHashSlots < 1 || o.MaxIndexEntries < 2 {
		complain("maxHashSlotNum is %d and maxIndexNum %d: use at least 1 and 2", o.MaxHashSlots, o.MaxIndexEntries)
	}
	if o.MaxMessageBytes < 1 || o.MaxMessageBytes > 1<<30 {
		complain("maxMessageSize is %d: use 1 to %d", o.MaxMessageBytes, 1<<30)
	}
	if o.MaxUnflushed < o.MaxPending {
		complain("the limit of %d unflushed bytes is below the %d bytes that may be pending: raise it",
			o.MaxUnflushed, o.MaxPending)
	}
	if o.FlushInterval < 0 || o.FlushThorough < 0 || o.CheckpointPeriod < 0 {
		complain("intervals must not be negative")
	}
	if _, err := message.ParseDelayLevels(o.MessageDelay); err != nil {
		errs = append(errs, err)
	}
	errs = append(errs, o.Retention.validate())
	return errors.Join(errs...)
}

// maxRecordBytes is the largest record, or batch of records, that can be appended.
func (o *Options) maxRecordBytes() int64 {
	return min(int64(o.MaxMessageBytes)+recordSlack, o.SegmentBytes-8)
}

// bootID identifies the present boot of the machine.
func (o *Options) bootID() string {
	if o.BootID != "" {
		return o.BootID
	}
	return host.BootID()
}

// heals reports the policy for corrupt records: true repairs or fills them, false reports them and leaves them as they are.
func (o *Options) heals() bool { return o.Replicas != nil }

func (o *Options) shape() *layout.Shape {
	return &layout.Shape{
		FS: o.FS, Dir: o.Dir, CommitLogDir: o.CommitLogDir, QueueDir: o.QueueDir, IndexDisabled: o.IndexDisabled,
		StoreManifest: layout.StoreManifest{
			Cluster: o.Cluster, Format: o.Format,
			SegmentBytes: o.SegmentBytes, QueueFileBytes: o.QueueFileBytes,
			MaxHashSlots: o.MaxHashSlots, MaxIndexEntries: o.MaxIndexEntries,
		},
	}
}

func (o *Options) forLog() *commitlog.Options {
	return &commitlog.Options{
		FS:               o.FS,
		Dir:              o.Dir,
		CommitLogDir:     o.CommitLogDir,
		SegmentBytes:     o.SegmentBytes,
		Framing:          o.Framing,
		Write:            o.Write,
		PrepareDisabled:  o.PrepareDisabled,
		Flush:            o.Flush,
		FlushInterval:    o.FlushInterval,
		FlushLeastPages:  o.FlushLeastPages,
		FlushThorough:    o.FlushThorough,
		SyncAside:        o.SyncAside,
		MaxUnflushed:     o.MaxUnflushed,
		MaxPending:       o.MaxPending,
		TailCache:        o.TailCache,
		DispatchDisabled: o.DispatchDisabled,
		AckMarks:         o.AckMarks,
		Verdict:          o.Verdict,
		Stamp:            o.Stamp,
		Clock:            o.Clock,
		StoreClock:       o.StoreClock,
		ResetStoreTime:   o.ResetStoreTime,
		Logger:           o.Logger,
		MaxRecordBytes:   o.maxRecordBytes(),
		Times:            o.Times,
		OnFlush:          o.Events.Flush,
		OnRoll:           o.Events.Roll,
		OnStall:          o.Events.Stall,
		OnPoison:         o.Events.Poison,
	}
}
