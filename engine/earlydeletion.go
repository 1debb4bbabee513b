package engine

import (
	"math"
	"sync/atomic"
	"time"

	"rmq/internal/base/vfs"
)

const (
	// A deletion can seem to free nothing because a new file has taken the space. After so many in a row, one more is tried when the
	// disk has been steady for steadyTime.
	doubtfulDeletions = 2
	steadyTime        = time.Second
	// Free space has changed if it differs by one part in noticeableShare of a segment, which may be compressed.
	noticeableShare = 16
)

// freedSpace judges whether deleting segments makes room. It does not while a snapshot, a hard link or a copy shares their blocks,
// and early deletion would then wipe the log. All figures are bytes of the disk of the log.
type freedSpace struct {
	futile  int64 // deletions in a row that have freed nothing so far
	segment int64 // the size of each

	free   int64 // at the last reading
	before int64 // free before the last deletion
	lowest int64 // the least that was free since then

	level   int64 // free at the last noticeable change
	changed time.Time
}

// note takes a reading.
func (f *freedSpace) note(free int64, now time.Time) {
	noticeable := f.segment / noticeableShare
	f.free = free
	f.lowest = min(f.lowest, free)
	if free > f.before+noticeable {
		f.futile = 0 // some file systems take their time
	}
	if max(free-f.level, f.level-free) > noticeable {
		f.level = free
		f.changed = now
	}
}

// deleted records a deletion that has followed the last reading.
func (f *freedSpace) deleted(bytes int64, now time.Time) {
	f.futile++
	f.segment = bytes
	f.before = f.free
	f.lowest = f.free
	f.changed = now
}

// worthDeleting reports whether another deletion may make room.
func (f *freedSpace) worthDeleting(now time.Time) bool {
	if f.futile < doubtfulDeletions || f.futile == doubtfulDeletions && now.Sub(f.changed) >= steadyTime {
		return true
	}
	// The removal of a backup releases the deleted segments. The bar rises with each attempt, so that the temporary files of another
	// program cannot pass it for ever.
	return f.free-f.lowest > f.futile*f.segment/2
}

// earlyDeletion is the part of a cleaner that stops it when unexpired messages would go for nothing.
type earlyDeletion struct {
	freedSpace
	stopped atomic.Bool // the disk level asks for a deletion, and none is made
	logged  time.Time
}

// usage reads the levels of the disks. Spare segments go first if they would take the disk of the log past a threshold.
func (c *cleaner) usage() ([]vfs.Usage, error) {
	usage, err := c.t.usage()
	if err == nil && c.t.fitSpares(c.o.Load().room(usage[len(usage)-1])) {
		usage, err = c.t.usage()
	}
	if err == nil {
		c.early.note(usage[len(usage)-1].Free, time.Now())
	}
	return usage, err
}

// room returns the bytes that a disk can take before its first threshold. They are negative beyond it.
func (o *RetentionOptions) room(u vfs.Usage) int64 {
	if u.Total <= 0 {
		return math.MaxInt64 // the file system reports no size
	}
	used := u.Total - u.Free
	percent := min(o.MaxUsedPercent, o.forcePercent(), o.WarnPercent)
	return (used+u.Avail)/100*int64(percent) - used
}

// deletedEarly looks for the effect of a deletion at once, before other writers blur it.
func (c *cleaner) deletedEarly(bytes int64) {
	c.early.deleted(bytes, time.Now())
	if _, err := c.usage(); err == nil && c.early.futile >= doubtfulDeletions {
		c.t.settle()
	}
}

// mayDeleteEarly reports whether a segment may go before it has expired, and logs if not.
func (c *cleaner) mayDeleteEarly() bool {
	e := &c.early
	if e.worthDeleting(time.Now()) {
		return true
	}
	if time.Since(e.logged) >= time.Minute {
		e.logged = time.Now()
		dirs := c.t.dirs()
		c.log.Error("early deletion is stopped because it frees no space: sends are rejected when the disk is full",
			"dir", dirs[len(dirs)-1], "deletedBytes", e.futile*e.segment,
			"fix", "remove the snapshots, hard links and copies of the log on this disk, or make other room")
	}
	return false
}
