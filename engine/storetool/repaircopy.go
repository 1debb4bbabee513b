package storetool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/format"
)

// rebuilt are the names in the root, and stale those in rmq, that describe the old queues and index of a plain log. The
// next start relies on the new files alone.
var (
	rebuilt = []string{"checkpoint", "abort"}
	stale   = []string{layout.State, layout.Journal, layout.Acked, layout.Scrub, layout.Sums, layout.IndexSums}
)

// copy writes the result to <destination>.partial, and renames it when it is complete.
func (r *repairer) copy(ctx context.Context) (err error) {
	to := cmp.Or(r.o.To, strings.TrimRight(r.s.o.Dir, "/")+"-repaired")
	to = path.Clean(filepath.ToSlash(to))
	if _, err := r.fs.Stat(to); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s %w: name another directory with --to", to, ErrExists)
	}
	store := path.Clean(r.s.o.Dir) + "/"
	if strings.HasPrefix(to+"/", store) {
		return inputError(to + " lies inside the store: name a directory beside it with --to")
	}
	if err := r.room(path.Dir(to)); err != nil {
		return err
	}

	// An interrupted copy may have left the directory.
	r.place(to + ".partial")
	if err := r.fs.RemoveAll(r.out.Dir); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.fs.RemoveAll(r.out.Dir))
		}
	}()
	// Like a store that engine.Open creates, the copy is private to this user.
	err = errors.Join(
		r.fs.MkdirAll(r.out.Dir, 0o700),
		r.fs.MkdirAll(r.out.CommitLogDir, 0o700),
	)
	if err != nil {
		return err
	}

	finish := r.derive
	if r.s.units != nil {
		finish = r.truncateFramed
	}
	steps := []func(context.Context) error{
		r.copyLog,
		r.copyRest,
		r.copyOwn,
		r.fill,
		finish,
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}

	if err := r.confirm(ctx); err != nil {
		return err
	}
	r.rep.Unreadable = r.s.disk.files()

	// Sync before the rename, so that a crash cannot leave an incomplete copy under the final name.
	if err := r.fs.SyncFS(r.out.Dir); err != nil {
		return err
	}
	for i, name := range r.rep.Kept {
		r.rep.Kept[i] = to + strings.TrimPrefix(name, r.out.Dir)
	}
	if err := r.fs.Rename(r.out.Dir, to); err != nil {
		return err
	}
	r.place(to)
	r.rep.Dir = to
	return r.fs.SyncDir(path.Dir(to))
}

// confirm returns an error unless the reads so far justify a loss.
func (r *repairer) confirm(ctx context.Context) error {
	err := r.diskWorks()
	if errors.Is(err, errOnlyZeros) {
		if !r.outwaited && r.o.Waiting != nil {
			r.o.Waiting(err, evidence.Patience)
		}
		if !r.outwaited && !run.Sleep(ctx, evidence.Patience, nil) {
			return context.Cause(ctx)
		}
		r.outwaited = true
		err = nil
	}
	err = cmp.Or(err, r.s.disk.confirm())
	// The next read may succeed, and a write to a bad page may not.
	if bad := r.s.disk.files(); len(bad) > 0 && r.o.InPlace {
		return fmt.Errorf("%s: %w: repair into a copy, on another disk with --to", bad[0], vfs.ErrIO)
	}
	return err
}

// diskWorks is [badDisk.showsData] for the directories whose files cannot be rebuilt.
func (r *repairer) diskWorks() (err error) {
	// Only a log that has never had a record is all zeros. After a failed repair in place nothing else shows its length.
	_, statErr := r.fs.Stat(path.Join(r.s.o.Dir, "rmq", "derive"))
	hasFailed := statErr == nil
	const emptySegments = 2
	if len(r.holes) > 0 || r.rep.Cut >= 0 || r.end > r.begin || len(r.s.segments) > emptySegments || hasFailed {
		err = r.s.disk.showsData(r.s.o.CommitLogDir)
	}
	for _, dir := range []string{"rmq", "rmq/raft", "config"} {
		err = cmp.Or(err, r.s.disk.showsData(path.Join(r.s.o.Dir, dir)))
	}
	return err
}

// place sets the directories of the result.
func (r *repairer) place(root string) {
	r.out.Dir = root
	r.out.CommitLogDir = path.Join(root, "commitlog")
	r.out.QueueDir = path.Join(root, "consumequeue")
	r.out.IndexDir = path.Join(root, "index")
}

// room refuses a copy that does not fit.
func (r *repairer) room(dir string) error {
	u, err := r.fs.Usage(dir)
	if err != nil {
		return err
	}
	if need := r.used - r.s.low(); u.Avail < need {
		return &SpaceError{dir, need, u.Avail}
	}
	return nil
}

// keptEnd returns the end of the bytes that stay in the log. A framed log keeps its tail for truncateFramed.
func (r *repairer) keptEnd() int64 {
	if r.s.units != nil {
		return r.used
	}
	return r.end
}

// copyLog copies the log up to where it is cut, and the rest aside.
func (r *repairer) copyLog(ctx context.Context) error {
	size := r.s.o.SegmentBytes
	cut := r.keptEnd()
	for i, seg := range r.s.segments {
		if seg.start >= cut && i > 0 {
			break
		}
		end := min(cut, seg.start+seg.have)
		n := max(end-seg.start, 0)
		to := path.Join(r.out.CommitLogDir, format.FileName(seg.start))
		if err := r.copyRange(ctx, seg.path, 0, to, n, size); err != nil {
			return err
		}
	}
	if err := r.putBlanks(); err != nil {
		return err
	}
	return r.keep(ctx, layout.BrokenCut, cut, r.used)
}

// putBlanks corrects the blanks that have a wrong length.
func (r *repairer) putBlanks() (err error) {
	size := r.s.o.SegmentBytes
	for _, pos := range r.blanks {
		rest := frame.Hole{From: pos, To: pos - pos%size + size, SegmentBytes: size, Write: r.writeLog}
		if err = (frame.Plain{}).Fill(rest); err != nil {
			break
		}
	}
	return err
}

// copyRest copies the files that do not belong to the engine: config, timer files and the like.
func (r *repairer) copyRest(ctx context.Context) error {
	err := disk.EachEntry(r.s.disk, r.s.o.Dir, func(e fs.DirEntry, name string) error {
		isLog := name == path.Clean(r.s.o.CommitLogDir)
		derived := name == path.Clean(r.s.o.QueueDir) ||
			name == path.Clean(r.s.o.IndexDir) ||
			slices.Contains(rebuilt, e.Name())
		if isLog || e.Name() == "lock" || e.Name() == "rmq" || derived && r.s.units == nil {
			return nil
		}
		return r.copyTree(ctx, name, path.Join(r.out.Dir, e.Name()))
	})
	if err != nil {
		return err
	}
	return r.strangers(func(name, to string) error {
		return r.copyTree(ctx, name, to)
	})
}

// strangers calls take for each entry of the log's directory that is not a segment, with a new name in rmq/broken.
func (r *repairer) strangers(take func(name, to string) error) error {
	return disk.EachEntry(r.s.disk, r.s.o.CommitLogDir, func(e fs.DirEntry, name string) error {
		_, err := format.ParseFileName(e.Name())
		if err == nil && !e.IsDir() {
			return nil
		}
		// A broker prepares segments in this directory, and empties it when it starts.
		if e.IsDir() && e.Name() == "prepared" {
			return nil
		}
		to, err := r.aside("stranger-" + e.Name())
		if err != nil {
			return err
		}
		return take(name, to)
	})
}

// copyTree copies a file or a directory with its content. It skips special files.
func (r *repairer) copyTree(ctx context.Context, from, to string) error {
	st, err := r.fs.Stat(from)
	if err != nil {
		return err
	}
	if !st.IsDir() {
		if !st.Mode().IsRegular() {
			return nil
		}
		return r.copyRange(ctx, from, 0, to, st.Size(), st.Size())
	}
	if err := r.fs.MkdirAll(to, st.Mode().Perm()&^0o007|0o700); err != nil {
		return err
	}
	return disk.EachEntry(r.s.disk, from, func(e fs.DirEntry, name string) error {
		return r.copyTree(ctx, name, path.Join(to, e.Name()))
	})
}

// copyOwn copies the files in rmq: among them the epochs and raft's files, by which the other nodes know this one.
func (r *repairer) copyOwn(ctx context.Context) error {
	to := path.Join(r.out.Dir, "rmq")
	return disk.EachEntry(r.s.disk, path.Join(r.s.o.Dir, "rmq"), func(e fs.DirEntry, from string) error {
		name := e.Name()
		unusable := slices.Contains(stale, name) || name == layout.Manifest && r.s.manifest == nil
		if name == "prepared" || name == "derive" || unusable && r.s.units == nil {
			return nil
		}
		if err := r.fs.MkdirAll(to, vfs.DirMode); err != nil {
			return err
		}
		return r.copyTree(ctx, from, path.Join(to, name))
	})
}

// inPlace changes the store itself. The log comes first, while the old queues and the state still show what is lost.
// After that, up to the last change, a plain store looks like one in which another broker was killed: there is abort, a
// checkpoint of zeros, and no state.
func (r *repairer) inPlace(ctx context.Context) error {
	r.rep.Dir = r.out.Dir
	withIndex := r.withIndex()

	if err := r.confirm(ctx); err != nil {
		return err
	}
	if err := r.strangers(r.fs.Rename); err != nil {
		return err
	}
	if err := r.cutInPlace(ctx); err != nil {
		return err
	}
	if err := r.fill(ctx); err != nil {
		return err
	}
	if r.s.units != nil {
		return errors.Join(r.truncateFramed(ctx), r.fs.SyncFS(r.out.CommitLogDir))
	}
	if err := r.fs.SyncFS(r.out.CommitLogDir); err != nil {
		return err
	}

	abort := path.Join(r.out.Dir, "abort")
	if err := writeInto(r.fs, abort, 0, 0, nil); err != nil {
		return err
	}
	zeros := make([]byte, format.CheckpointBytes)
	checkpoint := path.Join(r.out.Dir, "checkpoint")
	if err := writeInto(r.fs, checkpoint, format.CheckpointBytes, 0, zeros); err != nil {
		return err
	}
	if err := r.fs.SyncFS(r.out.Dir); err != nil {
		return err
	}

	// From here on a crash leaves a store that the next start recovers by the log alone.
	for _, name := range []string{"rmq/state", "rmq/queues.journal"} {
		if err := r.moveAside(path.Join(r.out.Dir, name), path.Base(name)); err != nil {
			return err
		}
	}
	if r.s.manifestErr != nil {
		manifest := path.Join(r.out.Dir, "rmq", layout.Manifest)
		if err := r.moveAside(manifest, "manifest"); err != nil {
			return err
		}
	}
	for _, name := range stale {
		if err := r.fs.RemoveAll(path.Join(r.out.Dir, "rmq", name)); err != nil {
			return err
		}
	}

	if err := r.moveAside(r.out.QueueDir, "consumequeue"); err != nil {
		return err
	}
	if withIndex {
		if err := r.moveAside(r.out.IndexDir, "index"); err != nil {
			return err
		}
		if err := r.fs.MkdirAll(r.out.IndexDir, vfs.DirMode); err != nil {
			return err
		}
	}
	if err := r.derive(ctx); err != nil {
		return err
	}

	// Remove abort only when everything else is on disk.
	if err := r.fs.SyncFS(r.out.Dir); err != nil {
		return err
	}
	if err := r.fs.Remove(abort); err != nil {
		return err
	}
	return r.fs.SyncDir(r.out.Dir)
}

// moveAside moves a file or directory into rmq/broken, if it exists.
func (r *repairer) moveAside(name, as string) error {
	if _, err := r.fs.Stat(name); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	to, err := r.aside(as)
	if err != nil {
		return err
	}
	return r.fs.Rename(name, to)
}

// cutInPlace removes everything after the cut from the log. Whole segments are moved; of the one that is
// cut, the rest is copied aside and overwritten with zeros.
func (r *repairer) cutInPlace(ctx context.Context) error {
	size := r.s.o.SegmentBytes
	cut := r.keptEnd()
	for i, seg := range r.s.segments {
		// Segments after the cut are removed whole. The first segment stays, because its name is the position at
		// which the log begins.
		if seg.start >= cut && i > 0 {
			used, err := r.s.usedIn(seg.start, seg.start+seg.have)
			if err = cmp.Or(err, r.confirm(ctx)); err != nil {
				return err
			}
			if used == seg.start && seg.size <= size {
				err = r.fs.Remove(seg.path) // zeros, made ahead
			} else {
				err = r.moveAside(seg.path, layout.BrokenCut+seg.name())
			}
			if err != nil {
				return err
			}
			continue
		}

		// A file that is too long has bytes beyond its segment: keep them before it is cut to size.
		if seg.size > size {
			to, err := r.aside(layout.BrokenCut + format.FileName(seg.start+size))
			if err == nil {
				err = r.copyRange(ctx, seg.path, size, to, seg.size-size, seg.size-size)
			}
			if err != nil {
				return err
			}
		}

		from := max(cut, seg.start)
		if err := r.keep(ctx, layout.BrokenCut, from, seg.start+size); err != nil {
			return err
		}
		if err := r.confirm(ctx); err != nil {
			return err
		}
		if err := r.zero(seg, from); err != nil {
			return err
		}
	}
	return r.putBlanks()
}

// zero sets a segment to the right size, and overwrites it with zeros from pos on.
func (r *repairer) zero(seg segment, pos int64) error {
	f, err := r.fs.OpenFile(seg.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	size := r.s.o.SegmentBytes
	if seg.size != size {
		err = f.Truncate(size)
	}
	zeros := make([]byte, readAhead)
	for at := nextData(f, pos-seg.start, size); at < size && err == nil; at = nextData(f, at+readAhead, size) {
		_, err = f.WriteAt(zeros[:min(size-at, readAhead)], at)
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// writeInto writes b at off of a file of the given size, which is made if it does not exist.
func writeInto(fsys vfs.FS, name string, size, off int64, b []byte) error {
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE, vfs.FileMode)
	if err != nil {
		return err
	}
	st, err := f.Stat()
	if err == nil && st.Size() != size {
		err = f.Truncate(size)
	}
	if err == nil && len(b) > 0 {
		_, err = f.WriteAt(b, off)
	}
	return errors.Join(err, f.Close())
}
