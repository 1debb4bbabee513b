package engine

import (
	"bytes"
	"errors"
	"path"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// checkFiles verifies manifest, abort mark, checkpoint and state, and writes again those that are corrupt, missing or
// old. It returns their number.
func (k *keeper) checkFiles() (repaired int, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	o := &k.s.o
	restore := func(name string, sound bool, write func() error) {
		if sound || err != nil {
			return
		}
		o.Logger.Warn("a file of the store is damaged, missing or old: it is written again", "path", name)
		if err = write(); err == nil {
			repaired++
		}
	}

	k.s.batches.raising.Lock()
	m, _ := layout.LoadManifest(o.FS, o.Dir)
	restore(path.Join(layout.OwnDir(o.Dir), layout.Manifest), m != nil, func() error {
		return layout.CreateManifest(k.s.shape())
	})
	k.s.batches.raising.Unlock()

	abortPath := path.Join(o.Dir, abortName)
	abort, _ := vfs.ReadFile(o.FS, abortPath)
	restore(abortPath, bytes.Equal(abort, abortText()), func() error {
		return vfs.ReplaceFile(o.FS, abortPath, abortText())
	})

	state, _ := layout.LoadState(o.FS, layout.OwnDir(o.Dir))
	restore(path.Join(layout.OwnDir(o.Dir), layout.State), state != nil && state.Seq == k.state.Seq, func() error {
		f, err := layout.OpenState(o.FS, layout.OwnDir(o.Dir), &layout.StoreState{Seq: k.state.Seq})
		if err != nil {
			return err
		}
		old := k.state
		k.state = f
		return errors.Join(old.Close(), k.saveState(false), o.FS.SyncDir(layout.OwnDir(o.Dir)))
	})

	_, sum, _ := k.checkpoint.Load()
	restore(k.checkpoint.Path, sum == k.sum, func() error {
		return errors.Join(o.FS.RemoveAll(k.checkpoint.Path), k.savePage(k.page))
	})
	return repaired, err
}

// restoreManifest writes the manifest again if it is corrupt or missing, and the state file or the log shows that the
// directory is ours. failed is the error of reading the manifest, and the result if that is not so.
func (s *Store) restoreManifest(failed error) (*layout.StoreManifest, error) {
	o := &s.o
	name := path.Join(layout.OwnDir(o.Dir), layout.Manifest)
	m, err := layout.LoadManifest(o.FS, o.Dir)
	corrupt := errors.As(err, new(*CorruptionError)) || errors.Is(err, vfs.ErrIO)
	missing := m == nil && err == nil
	if !corrupt && !missing || errors.As(failed, new(*layout.RefusedError)) {
		return nil, failed
	}
	// The state or the log has to vouch for the options in its place.
	state, _ := layout.LoadState(o.FS, layout.OwnDir(o.Dir))
	vouches := state != nil && state.Format == o.Format &&
		state.SegmentBytes == o.SegmentBytes && state.QueueFileBytes == o.QueueFileBytes
	if !vouches && !hasUnits(o) {
		return nil, failed
	}
	o.Logger.Warn("the manifest is damaged or missing: it is written again", "path", name, "err", err)
	s.batches.allowed.Store(state != nil && state.Batches)
	if err := layout.CreateManifest(s.shape()); err != nil {
		return nil, err
	}
	return layout.OpenManifest(o.shape())
}

// hasUnits reports whether a segment has the length of o, and begins with a unit of its framing.
func hasUnits(o *Options) bool {
	units, ok := o.Framing.(Units)
	if !ok {
		return false
	}
	entries, _ := disk.ReadDirOrNone(o.FS, o.CommitLogDir) // without segments there is no proof
	for _, e := range entries {
		start, err := format.ParseFileName(e.Name())
		info, statErr := e.Info()
		if err != nil || statErr != nil || info.Size() != o.SegmentBytes {
			continue
		}
		head, _ := ReadSegments(*o, start, frame.HeadBytes)
		if n, err := units.Unit(head, start); n > 0 && err == nil {
			return true
		}
	}
	return false
}
