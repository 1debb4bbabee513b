package repair

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// RestoreSegments gives a log with replicas the files that it should have, in their full length, before they are
// opened. It notes the ranges that were missing: they are zeros now, and are repaired like any other corruption.
func (h *Healer) RestoreSegments(ld *Opening) error {
	o := &h.o
	state := cmp.Or(ld.State, ld.Former)
	entries, err := disk.ReadDirOrNone(o.FS, o.CommitLogDir)
	if err != nil {
		return err
	}
	var starts []int64
	for _, e := range entries {
		if start, err := format.ParseFileName(e.Name()); err == nil && !e.IsDir() {
			starts = append(starts, start)
		}
	}
	slices.Sort(starts)

	first, promised := int64(0), state != nil && state.First != nil && ld.promised() > state.Start
	switch {
	case promised && len(starts) == 0:
		first = *state.First
		starts = []int64{first}
	case promised:
		first = min(*state.First, starts[0])
	case len(starts) == 0:
		return nil
	case state == nil && starts[0] > 0 && h.Replicated() && h.isEmpty(starts[0]):
		first = starts[0] - o.SegmentBytes // retention never takes the last segment with records
	case state != nil && ld.promised() <= state.Start && h.Replicated() && starts[0] == o.SegmentBytes*(state.Start/o.SegmentBytes+1):
		first = starts[0] - o.SegmentBytes // no sync is recorded, but the log began there, and the replicas may have it
	default:
		first = starts[0]
	}
	if !h.Replicated() {
		if first < starts[0] {
			h.lost(first, starts[0], nil, nil, errOldestGone)
		}
		return nil
	}

	// A file with a wrong name must not make this create files without end.
	last := starts[len(starts)-1]
	if state != nil && last > max(state.Flushed, state.Start)+o.MaxUnflushed+2*o.SegmentBytes+layout.StateEveryBytes {
		return nil
	}
	if state == nil && (last-first)/o.SegmentBytes > 2*int64(len(starts)) {
		return nil
	}
	// Newest first: each file takes the age of the next one, so that retention is not held up.
	age := o.Clock()
	for start := last; start >= first; start -= o.SegmentBytes {
		name := o.SegmentPath(start)
		size := int64(0)
		switch info, err := o.FS.Stat(name); {
		case err == nil:
			size, age = info.Size(), info.ModTime()
		case !errors.Is(err, fs.ErrNotExist):
			return err
		}
		unused := size == 0 && start == last && ld.promised() <= start
		if size == o.SegmentBytes || unused {
			continue
		}
		o.Logger.Warn("a segment is missing or has the wrong length: it is restored from a replica",
			"path", name, "bytes", size, "want", o.SegmentBytes)
		if err := SetLength(o.FS, name, o.SegmentBytes); err != nil {
			return err
		}
		_ = o.FS.Chtimes(name, age) // the segment is only kept longer
		if size < o.SegmentBytes {
			ld.missing = append(ld.missing, [2]int64{start + size, start + o.SegmentBytes})
		}
	}
	return nil
}

// isEmpty reports whether a segment is proven to have only zeros.
func (h *Healer) isEmpty(start int64) bool {
	for pos := start; pos < start+h.o.SegmentBytes; pos += MaxReplicaRead {
		if b, err := Serve(h.o.Options, pos, MaxReplicaRead); err != nil || len(disk.TrimZeros(b)) > 0 {
			return false
		}
	}
	return true
}

var errOldestGone = errors.New("the oldest segments are missing, and retention has not removed them")

// SetLength creates the file if it is missing, and makes its length n, durably.
func SetLength(fsys vfs.FS, name string, n int64) error {
	if err := fsys.MkdirAll(path.Dir(name), vfs.DirMode); err != nil {
		return err
	}
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE, vfs.FileMode)
	if err != nil {
		return err
	}
	if err = f.Truncate(n); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), fsys.SyncDir(path.Dir(name)))
}
