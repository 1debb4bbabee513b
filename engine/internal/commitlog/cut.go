package commitlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/format"
)

// Cut describes the bytes that a truncation has removed.
type Cut struct {
	Bytes   int64 // that were not zeros
	Records int64 // whole ones among them
	Reason  string
	Kept    []string // files with copies
}

// CutAfter removes the bytes after end from the files, which may reach to tail, and moves no position. It saves them in broken/,
// then zeroes and syncs their range. Segments of zeros after end stay as the next ones. If there are such bytes, allow first gets
// their end; it may be nil.
func (l *CommitLog) CutAfter(end, tail int64, mustKeep bool, reason error, allow func(to int64) error) (Cut, error) {
	tails, err := l.tailsAfter(end, tail)
	if err == nil && len(tails) > 0 && allow != nil {
		err = allow(tails[len(tails)-1].to)
	}
	if err == nil {
		err = l.keep(tails, mustKeep)
	}
	if err != nil {
		return Cut{}, err
	}
	return l.zeroTails(end, tails, reason)
}

// segmentTail is a stretch of one segment that is to be cut.
type segmentTail struct {
	m        *mappedfile.MappedFile
	from, to int64
	kept     string // its copy; "": there is none
}

// tailsAfter finds the bytes after end. It changes nothing.
func (l *CommitLog) tailsAfter(end, tail int64) ([]segmentTail, error) {
	reach := l.TailReach()
	var tails []segmentTail
	for m := l.Files.Find(end); m != nil; m = l.Files.Find(m.End()) {
		from := max(end, m.Start())
		limit := min(m.End(), max(from+reach, tail))
		to, err := l.lastNonZero(m, from, limit)
		if err != nil {
			return nil, err
		}
		if to > from {
			tails = append(tails, segmentTail{
				m:    m,
				from: from,
				to:   to,
			})
		}
	}
	return tails, nil
}

// TailReach returns how far after the end of the log a segment may have bytes. A process writes the log front to back,
// so they are no longer than one write. After a crash of the machine, or writes of another program, or where the log
// ends at corruption, they may be anywhere.
func (l *CommitLog) TailReach() int64 {
	if l.Scattered {
		return l.o.SegmentBytes
	}
	return min(l.o.SegmentBytes, l.o.MaxPending+frame.MaxRead)
}

// DataEnd returns the position in [from, to] after which m was never written, as far as its file system can tell.
func DataEnd(m *mappedfile.MappedFile, from, to int64) int64 {
	return m.Start() + vfs.DataEnd(m.File(), from-m.Start(), to-m.Start())
}

// glanceBytes is the part of each segment that ZerosFollow reads.
const glanceBytes = 1 << 20

// ZerosFollow reports whether the first bytes after end, and those of each later segment, are zeros.
func (l *CommitLog) ZerosFollow(end int64) bool {
	for m := l.Files.Find(end); m != nil; m = l.Files.Find(m.End()) {
		from := max(end, m.Start())
		if last, err := l.lastNonZero(m, from, min(m.End(), from+glanceBytes)); err != nil || last > from {
			return false
		}
	}
	return true
}

// keepAside copies the tails into broken/. If it fails it leaves no copy.
func (l *CommitLog) keepAside(tails []segmentTail) error {
	if len(tails) > 0 {
		l.PruneBroken()
	}
	for i := range tails {
		t := &tails[i]
		var err error
		if t.kept, err = l.CopyAside(layout.BrokenCut, t.m, t.from, t.to); err != nil {
			for k := range tails[:i] {
				err = errors.Join(err, l.o.FS.Remove(tails[k].kept))
				tails[k].kept = ""
			}
			return err
		}
	}
	return nil
}

// keep is keepAside. Unless it must, for messages that may be acknowledged, it keeps no copy on a full disk: a replica can go
// on only after the cut, and the cut itself may free the space.
func (l *CommitLog) keep(tails []segmentTail, must bool) error {
	err := l.keepAside(tails)
	if mappedfile.IsFull(err) && !must {
		l.o.Logger.Warn("no copy is kept of what is removed from the end of the log, since the disk is full; "+
			"none of it was acknowledged", "err", err)
		return nil
	}
	return err
}

// zeroTails overwrites the tails with zeros and reports what was cut.
func (l *CommitLog) zeroTails(end int64, tails []segmentTail, reason error) (c Cut, err error) {
	if err := l.o.Changing(end, math.MaxInt64); err != nil {
		return c, err
	}
	for _, t := range tails {
		if t.kept != "" {
			c.Kept = append(c.Kept, t.kept)
		}
		c.Bytes += t.to - t.from
		c.Records += l.countRecords(t.m, t.from, t.to)
		if err := t.m.Zero(t.from, t.to); err != nil {
			return c, err
		}
	}
	if c.Bytes > 0 {
		if reason != nil {
			c.Reason = reason.Error()
		}
		evidence.Truncate.Record(l.o.Logger, c.Bytes).Warn("removed the end of the log",
			"from", end, "bytes", c.Bytes, "messages", c.Records,
			"why", c.Reason, "copies", c.Kept)
	}
	return c, nil
}

// lastNonZero returns the position after the last non-zero byte in [from, to), or from if there is none.
func (l *CommitLog) lastNonZero(m *mappedfile.MappedFile, from, to int64) (int64, error) {
	to = DataEnd(m, from, to)
	buf := make([]byte, min(1<<20, max(to-from, 0)))
	last := from
	for pos := from; pos < to; {
		b := buf[:min(int64(len(buf)), to-pos)]
		badPage, err := l.readLeniently(m, b, pos)
		switch used := len(disk.TrimZeros(b)); {
		case err != nil:
			return 0, err
		case badPage != nil: // it may have anything, and a write replaces it
			last = pos + int64(len(b))
		case used > 0:
			last = pos + int64(used)
		}
		pos += int64(len(b))
	}
	return last, nil
}

// readLeniently reads bytes that are about to be overwritten. It does not fail at a bad page there, or in a file that
// has lost its end.
func (l *CommitLog) readLeniently(m *mappedfile.MappedFile, b []byte, pos int64) (badPage, err error) {
	if _, err = m.ReadAt(b, pos); errors.Is(err, vfs.ErrIO) || errors.Is(err, io.EOF) {
		return disk.ReadAround(m.File(), b, pos-m.Start())
	}
	return nil, err
}

// brokenBytes limits the size of broken/ without the newest cut.
const brokenBytes = 1 << 30

// brokenDir returns the directory that keeps copies of the bytes cut from the log.
func (l *CommitLog) brokenDir() string {
	return path.Join(layout.OwnDir(l.o.Dir), "broken")
}

// PruneBroken removes the oldest files of broken/ while they take more than brokenBytes.
func (l *CommitLog) PruneBroken() {
	entries, err := disk.ReadDirOrNone(l.o.FS, l.brokenDir())
	var files []fs.FileInfo
	total := int64(0)
	for _, e := range entries {
		info, ierr := e.Info()
		if ierr == nil && info.Mode().IsRegular() {
			files = append(files, info)
			total += info.Size()
		}
	}

	slices.SortFunc(files, func(a, b fs.FileInfo) int {
		return a.ModTime().Compare(b.ModTime())
	})
	for _, f := range files {
		if total <= brokenBytes || err != nil {
			break
		}
		name := path.Join(l.brokenDir(), f.Name())
		if err = l.o.FS.Remove(name); err == nil {
			total -= f.Size()
			l.o.Logger.Warn("removed an old copy of messages cut out of the log by a truncation",
				"path", name, "bytes", f.Size(), "limit", brokenBytes)
		}
	}
	if err != nil {
		l.o.Logger.Warn("old copies of messages cut out of the log by a truncation stay", "dir", l.brokenDir(), "err", err)
	}
}

// CopyAside copies [from, to) into broken/. If it fails it leaves no copy.
func (l *CommitLog) CopyAside(prefix string, m *mappedfile.MappedFile, from, to int64) (string, error) {
	dir := l.brokenDir()
	base := fmt.Sprintf("%s%s-%d", prefix, format.FileName(from), l.o.Clock().UnixMilli())
	name := path.Join(dir, base)
	if err := l.o.FS.MkdirAll(dir, vfs.DirMode); err != nil {
		return "", disk.SpaceErr(l.o.FS, l.o.Dir, to-from, err)
	}
	f, err := l.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, vfs.FileMode)
	if err != nil {
		return "", disk.SpaceErr(l.o.FS, dir, to-from, err)
	}

	buf := make([]byte, min(1<<20, to-from))
	for pos := from; pos < to && err == nil; {
		b := buf[:min(int64(len(buf)), to-pos)]
		if _, err = l.readLeniently(m, b, pos); err == nil {
			_, err = f.WriteAt(b, pos-from)
		}
		pos += int64(len(b))
	}

	// The caller overwrites the original next, so the copy and its directory entry must be durable first.
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = errors.Join(l.o.FS.SyncDir(dir), l.o.FS.SyncDir(layout.OwnDir(l.o.Dir)))
	}
	if err != nil {
		err = disk.SpaceErr(l.o.FS, dir, to-from, err) // name the directory, because the file is removed
		return "", errors.Join(err, l.o.FS.Remove(name))
	}
	return name, nil
}

// countRecords counts the records in [from, to) that are valid at their own offset.
func (l *CommitLog) countRecords(m *mappedfile.MappedFile, from, to int64) int64 {
	b := make([]byte, min(to, m.End())-from)
	if _, err := m.ReadAt(b, from); err != nil {
		return 0
	}
	return l.CountSound(b, from)
}

// KeepCorrupt copies the bytes of [from, to) that are not zeros into broken/, and returns the names of the copies.
func (l *CommitLog) KeepCorrupt(from, to int64) (kept []string, err error) {
	for from < to {
		m := l.Files.Acquire(from)
		if m == nil {
			break
		}
		last, err := l.lastNonZero(m, from, min(to, m.End()))
		if err == nil && last > from {
			var name string
			l.PruneBroken()
			if name, err = l.CopyAside(layout.BrokenCorrupt, m, from, last); err == nil {
				kept = append(kept, name)
			}
		}
		m.Release()
		if err != nil {
			return kept, err
		}
		from = m.End()
	}
	return kept, nil
}
