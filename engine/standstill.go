package engine

import (
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// A disk can hang: on a network volume that has lost its server, or a frozen file system, calls neither return nor
// fail. Meanwhile the store refuses producers, so that they try another broker and the operator sees the reason.

const (
	standstillPeriod = 125 * time.Millisecond
	// standstillLimit is for calls that every append depends on. On a working disk they end in the page cache, or are
	// small syncs.
	standstillLimit = time.Second
	// slowLimit is for all others: the sync of a gigabyte takes its time.
	slowLimit   = 30 * time.Second
	touchPeriod = 500 * time.Millisecond
	// Writes count as progress for writeGrace while appends wait for a sync. Together with standstillLimit it equals
	// the timeout of a client.
	writeGrace = 2 * time.Second
)

// StandstillError is an append refused because the disk hangs; appends resume by themselves.
type StandstillError struct {
	Op, Path string
	Since    time.Time
}

func (e *StandstillError) Error() string {
	return fmt.Sprintf("the disk is stalled: %s of %s has not returned since %s: "+
		"check the disk or volume; writes resume by themselves", e.Op, e.Path, e.Since.Format(time.DateTime))
}

// watchDisk refuses producers while the disk hangs.
func (s *Store) watchDisk(ctx context.Context) error {
	disk := vfs.Watch(s.o.FS)
	direct := vfs.Standstill{
		Of:     disk,
		Match:  s.blocksAppends,
		Period: standstillPeriod,
	}
	all := vfs.Standstill{
		Of:     disk,
		Match:  s.owns,
		Period: standstillPeriod,
	}
	var log stuckLog
	refusing := false
	for range run.Ticks(ctx, standstillPeriod) {
		call, age := direct.Look()
		other, otherAge := all.Look()
		stuckFor := log.look(s.log, s.o.Flush)

		// Any other call counts if it is very slow, or if the log is stuck meanwhile. A stuck log alone is not enough:
		// appends may also wait for room.
		otherCounts := otherAge > slowLimit || stuckFor > standstillLimit
		if age <= standstillLimit && otherCounts {
			call, age = other, otherAge
		}

		hangs := age > standstillLimit && !s.log.Poisoned()
		switch {
		case hangs && !refusing:
			s.refuseAppends(refusedStandstill, &StandstillError{
				Op:    call.Op.String(),
				Path:  s.nameOf(call.Path),
				Since: call.Since,
			})
			refusing = true
		case !hangs && refusing:
			s.refuseAppends(refusedStandstill, nil)
			refusing = false
		}
	}
	return nil
}

// stuckLog measures how long appends have waited without any progress of the written or flushed position. They wait
// for the flushed position only under sync flush.
type stuckLog struct {
	written, flushed int64         // the positions at the last look
	ticks            time.Duration // how long they have been stuck
	unsynced         time.Duration // how long appends have waited at this flushed position
}

// look is called once every standstillPeriod. It returns how long the log has been stuck.
func (k *stuckLog) look(l *commitlog.CommitLog, flush FlushMode) time.Duration {
	flushed := l.Flushed.Load()
	written := l.Written.Load()
	awaitsSync := flush == SyncFlush && flushed < written
	waits := written < l.Tail.Load() || awaitsSync
	k.unsynced += standstillPeriod
	if !awaitsSync || flushed != k.flushed {
		k.unsynced = 0
	}
	moved := flushed != k.flushed || written != k.written && k.unsynced <= writeGrace
	if !waits || moved {
		k.ticks = 0
	} else {
		k.ticks += standstillPeriod
	}
	k.written = written
	k.flushed = flushed
	return k.ticks
}

// nameOf returns the path under which an operator finds a file. The calls on a segment in use still carry the name
// under which it was prepared.
func (s *Store) nameOf(name string) string {
	if path.Base(path.Dir(name)) != making {
		return name
	}
	start, err := format.ParseFileName(path.Base(name))
	if err != nil || start > s.log.Tail.Load() {
		return name
	}
	return s.log.SegmentPath(start)
}

// owns reports whether a call is about a file of this store.
func (s *Store) owns(c *vfs.Pending) bool {
	for _, dir := range []string{s.o.Dir, s.o.CommitLogDir, s.o.QueueDir, s.o.IndexDir} {
		if c.Path == dir || strings.HasPrefix(c.Path, dir+"/") {
			return true
		}
	}
	return false
}

// blocksAppends reports whether a call ends in the page cache, and appends wait for it or soon will. Preparing and
// removing segments may take long, so those calls do not count.
func (s *Store) blocksAppends(c *vfs.Pending) bool {
	if !s.owns(c) || path.Base(path.Dir(c.Path)) == making {
		return false
	}
	switch c.Op {
	case vfs.OpWrite, vfs.OpOpen, vfs.OpRename, vfs.OpMkdir, vfs.OpTouch:
		return true
	}
	return false
}

// touchDisk changes the time of a directory after a call of [Store.Refusal], so that an idle store notices a hanging
// disk too. Without such calls it leaves the disk alone.
func (s *Store) touchDisk(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.asked:
		}
		_ = s.o.FS.Chtimes(s.o.CommitLogDir, time.Now()) // watchDisk only needs to see whether the call returns
		run.Sleep(ctx, touchPeriod, nil)
	}
}
