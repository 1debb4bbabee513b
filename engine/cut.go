package engine

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"

	"rmq/engine/format"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/engine/mappedfile"
	"rmq/internal/evidence"
	"rmq/internal/vfs"
)

// cut removes the bytes after end from the log. It saves them in broken/, then zeroes and syncs their
// range before anything is appended. Segments of zeros after end stay as the next ones.
func (s *Store) cut(end, tail int64, reason error) error {
	tails, err := s.tailsAfter(end, tail)
	// Nothing shows whether another broker has acknowledged its torn end. An owner that wants errors decides.
	if err == nil && len(tails) > 0 && !s.o.heals() && s.report.Dropped == nil && s.report.Adopted && s.o.Dropping != nil {
		err = s.o.Dropping(Dropped{From: end, To: tails[len(tails)-1].to, Reason: reason})
	}
	if err == nil {
		err = s.keepAside(tails)
	}
	if err == nil {
		err = s.zeroTails(end, tails, reason)
	}
	return err
}

// segmentTail is a stretch of one segment that is to be cut.
type segmentTail struct {
	m        *mappedfile.MappedFile
	from, to int64
	kept     string // its copy; "": there is none
}

// tailsAfter finds the bytes after end. It changes nothing.
func (s *Store) tailsAfter(end, tail int64) ([]segmentTail, error) {
	reach := s.tailReach()
	var tails []segmentTail
	for m := s.files.Find(end); m != nil; m = s.files.Find(m.End()) {
		from := max(end, m.Start())
		limit := min(m.End(), max(from+reach, tail))
		to, err := s.lastNonZero(m, from, limit)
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

// tailReach returns how far after the end of the log a segment may have bytes. A process writes the log front to back,
// so they are no longer than one write. After a crash of the machine, or writes of another program, or where the log
// ends at corruption, they may be anywhere.
func (s *Store) tailReach() int64 {
	if s.report.Adopted || s.report.Rebooted || s.report.Dropped != nil {
		return s.o.SegmentBytes
	}
	return min(s.o.SegmentBytes, s.o.MaxPending+frame.MaxRead)
}

// keepAside copies the tails into broken/. If it fails it leaves no copy.
func (s *Store) keepAside(tails []segmentTail) error {
	if len(tails) > 0 {
		s.pruneBroken()
	}
	for i := range tails {
		t := &tails[i]
		var err error
		if t.kept, err = s.copyAside(layout.BrokenCut, t.m, t.from, t.to); err != nil {
			for k := range tails[:i] {
				err = errors.Join(err, s.o.FS.Remove(tails[k].kept))
				tails[k].kept = ""
			}
			return err
		}
	}
	return nil
}

// keepIfRoom is keepAside for messages that were never acknowledged. On a full disk it keeps no copy: a replica can go
// on only after the cut, and the cut itself may free the space.
func (s *Store) keepIfRoom(tails []segmentTail) error {
	err := s.keepAside(tails)
	if IsFull(err) {
		s.o.Logger.Warn("no copy is kept of what is removed from the end of the log, since the disk is full; "+
			"none of it was acknowledged", "err", err)
		return nil
	}
	return err
}

// zeroTails overwrites the tails with zeros and reports what was cut.
func (s *Store) zeroTails(end int64, tails []segmentTail, reason error) error {
	if err := s.sums.forget(end, math.MaxInt64); err != nil {
		return err
	}
	before := s.report.CutBytes
	for _, t := range tails {
		if t.kept != "" {
			s.report.Broken = append(s.report.Broken, t.kept)
		}
		s.report.CutBytes += t.to - t.from
		s.report.CutRecords += s.countRecords(t.m, t.from, t.to)
		if err := t.m.Zero(t.from, t.to); err != nil {
			return err
		}
	}
	if s.report.CutBytes > 0 {
		if reason != nil {
			s.report.CutReason = reason.Error()
		}
		evidence.Truncate.Record(s.o.Logger, s.report.CutBytes-before).Warn("removed the end of the log",
			"from", end, "bytes", s.report.CutBytes, "messages", s.report.CutRecords,
			"why", s.report.CutReason, "copies", s.report.Broken)
	}
	return nil
}

// lastNonZero returns the position after the last non-zero byte in [from, to), or from if there is none.
func (s *Store) lastNonZero(m *mappedfile.MappedFile, from, to int64) (int64, error) {
	size := min(1<<20, max(to-from, 0))
	buf := make([]byte, size)
	zeros := make([]byte, size)
	last := from
	for pos := from; pos < to; {
		b := buf[:min(int64(len(buf)), to-pos)]
		badPage, err := s.readLeniently(m, b, pos)
		switch {
		case err != nil:
			return 0, err
		case badPage != nil: // it may have anything, and a write replaces it
			last = pos + int64(len(b))
		case !bytes.Equal(b, zeros[:len(b)]):
			last = pos + int64(len(bytes.TrimRight(b, "\x00")))
		}
		pos += int64(len(b))
	}
	return last, nil
}

// readLeniently reads bytes that are about to be overwritten. It does not fail at a bad page there, see
// readAround.
func (s *Store) readLeniently(m *mappedfile.MappedFile, b []byte, pos int64) (badPage, err error) {
	if _, err = m.ReadAt(b, pos); errors.Is(err, vfs.ErrIO) {
		return disk.ReadAround(m.File(), b, pos-m.Start())
	}
	return nil, err
}

// brokenBytes limits the size of broken/ without the newest cut.
const brokenBytes = 1 << 30

// brokenDir returns the directory that keeps copies of the bytes cut from the log.
func (s *Store) brokenDir() string {
	return path.Join(layout.OwnDir(s.o.Dir), "broken")
}

// pruneBroken removes the oldest files of broken/ while they take more than brokenBytes.
func (s *Store) pruneBroken() {
	entries, err := disk.ReadDirOrNone(s.o.FS, s.brokenDir())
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
		name := path.Join(s.brokenDir(), f.Name())
		if err = s.o.FS.Remove(name); err == nil {
			total -= f.Size()
			s.o.Logger.Warn("removed an old copy of messages cut out of the log by a truncation",
				"path", name, "bytes", f.Size(), "limit", brokenBytes)
		}
	}
	if err != nil {
		s.o.Logger.Warn("old copies of messages cut out of the log by a truncation stay", "dir", s.brokenDir(), "err", err)
	}
}

// copyAside copies [from, to) into broken/. If it fails it leaves no copy.
func (s *Store) copyAside(prefix string, m *mappedfile.MappedFile, from, to int64) (string, error) {
	dir := s.brokenDir()
	base := fmt.Sprintf("%s%s-%d", prefix, format.FileName(from), s.o.Clock().UnixMilli())
	name := path.Join(dir, base)
	if err := s.o.FS.MkdirAll(dir, 0o755); err != nil {
		return "", disk.SpaceErr(s.o.FS, s.o.Dir, to-from, err)
	}
	f, err := s.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return "", disk.SpaceErr(s.o.FS, dir, to-from, err)
	}

	buf := make([]byte, min(1<<20, to-from))
	for pos := from; pos < to && err == nil; {
		b := buf[:min(int64(len(buf)), to-pos)]
		if _, err = s.readLeniently(m, b, pos); err == nil {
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
		err = errors.Join(s.o.FS.SyncDir(dir), s.o.FS.SyncDir(layout.OwnDir(s.o.Dir)))
	}
	if err != nil {
		err = disk.SpaceErr(s.o.FS, dir, to-from, err) // name the directory, because the file is removed
		return "", errors.Join(err, s.o.FS.Remove(name))
	}
	return name, nil
}

// countRecords counts the records in [from, to) that are valid at their own offset.
func (s *Store) countRecords(m *mappedfile.MappedFile, from, to int64) int64 {
	b := make([]byte, min(to, m.End())-from)
	if _, err := m.ReadAt(b, from); err != nil {
		return 0
	}
	return s.log.CountSound(b, from)
}
