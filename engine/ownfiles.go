package engine

import (
	"bytes"
	"errors"
	"path"

	"rmq/engine/internal/layout"
	"rmq/internal/vfs"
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

	m, _ := layout.LoadManifest(o.FS, o.Dir)
	restore(path.Join(layout.OwnDir(o.Dir), layout.Manifest), m != nil, func() error {
		return layout.CreateManifest(o.shape())
	})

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
