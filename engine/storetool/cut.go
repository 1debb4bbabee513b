package storetool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"rmq/engine"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/internal/disk/format"
	"rmq/message"
)

// OpenCuts opens the copies in rmq/broken of ranges that were cut out of the log, or overwritten by a repair. It
// returns a Store for each. Only [Store.Dump] and [Store.Records] work on them.
//
// o.Dir is the root of the store, its rmq/broken, or one file in there. The store may be in use.
// Errors: [ErrNoStore] if there is no such copy, or an error of the file system.
func OpenCuts(o Options) ([]*Store, error) {
	fsys := newBadDisk(o.FS)
	o.FS = fsys
	st, err := o.FS.Stat(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, ErrNoStore)
	}

	dir := o.Dir
	only := ""
	switch {
	case !st.IsDir():
		dir, only = path.Split(filepath.ToSlash(o.Dir))
		dir = path.Clean(dir)
	case path.Base(dir) != "broken":
		dir = path.Join(dir, "rmq", "broken")
	}

	// The copies have no manifest of their own: the store above them has the framing of the log.
	whole := &Store{o: o, disk: fsys}
	whole.o.Dir = path.Join(dir, "..", "..")
	if err := whole.loadStamps(); err != nil {
		return nil, err
	}
	if err := whole.chooseFraming(); err != nil {
		return nil, err
	}

	entries, err := disk.ReadDirOrNone(fsys, dir)
	if err != nil {
		return nil, err
	}
	var cuts []*Store
	for _, e := range entries {
		rest, isCut := strings.CutPrefix(e.Name(), layout.BrokenCut)
		rest, corrupt := strings.CutPrefix(rest, layout.BrokenCorrupt)
		digits, _, _ := strings.Cut(rest, "-")
		start, err := format.ParseFileName(digits)
		info, statErr := e.Info()
		if statErr != nil && !errors.Is(statErr, fs.ErrNotExist) {
			return nil, statErr
		}
		if err != nil || statErr != nil || !info.Mode().IsRegular() {
			continue
		}
		wanted := only == "" || only == e.Name()
		if isCut == corrupt || !wanted {
			continue
		}

		// Each copy is read as a log of one segment, which is as large as the file.
		f := file{
			path:  path.Join(dir, e.Name()),
			start: start,
			size:  info.Size(),
		}
		cut := &Store{
			o:        whole.o,
			disk:     fsys,
			cut:      true,
			corrupt:  corrupt,
			segments: []segment{{f, info.Size()}},
		}
		cut.o.SegmentBytes = max(info.Size(), 1)
		cuts = append(cuts, cut)
	}
	if len(cuts) == 0 {
		return nil, fmt.Errorf("%s holds no copy of a log: %w", o.Dir, ErrNoStore)
	}
	return cuts, nil
}

// Records calls f with each sound record, in log order. The record is valid until f returns. An error from f ends the
// walk. Fillers do not count, and neither does anything in the original of a corrupt range: its sound records are still
// in the log.
func (s *Store) Records(ctx context.Context, f func(r *message.Record) error) error {
	if s.corrupt {
		return nil
	}
	s.skipped = 0
	var batch message.InnerBatch
	t, err := s.walk(ctx, s.begin(), visitor{
		damaged: func(d damage) error {
			s.skipped += d.to - d.from
			return nil
		},
		record: func(_ int64, _ []byte, r *message.Record) error {
			if r.IsFiller() {
				return nil
			}
			return batch.Each(r, f)
		},
	})
	if err == nil && s.holder == 0 { // a running broker writes over zeros
		s.skipped += max(t.used, s.promised()) - t.end
		err = s.disk.confirm()
	}
	return cmp.Or(err, s.disk.err())
}

// SkippedBytes returns the length of the corrupt or missing ranges that the last call of [Store.Records] has passed over.
func (s *Store) SkippedBytes() int64 {
	return s.skipped
}

// chooseFraming takes the framing of the log from the manifest.
func (s *Store) chooseFraming() error {
	if s.o.Framing == nil {
		s.o.Framing = engine.Plain{}
		if name := s.format(); name != "" {
			s.o.Framing = s.o.Formats[name]
		}
	}
	if s.o.Framing == nil {
		return fmt.Errorf("%s holds a log of format %q, which is not known here: use a newer program", s.o.Dir, s.format())
	}
	s.units, _ = s.o.Framing.(engine.Units)
	return nil
}

// hasInnerBatches reports whether the log has had one.
func (s *Store) hasInnerBatches() bool {
	return s.manifest != nil && s.manifest.FormatVersion >= layout.VersionBatches || s.state != nil && s.state.Batches
}
