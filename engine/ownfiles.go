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

	m, _ := loadManifest(o.FS, o.Dir)
	restore(path.Join(rmqDir(o.Dir), layout.Manifest), m != nil, func() error {
		return createManifest(o)
	})

	abortPath := path.Join(o.Dir, abortName)
	abort, _ := vfs.ReadFile(o.FS, abortPath)
	restore(abortPath, bytes.Equal(abort, abortText()), func() error {
		return vfs.ReplaceFile(o.FS, abortPath, abortText())
	})

	state, _ := loadState(o.FS, rmqDir(o.Dir))
	restore(path.Join(rmqDir(o.Dir), layout.State), state != nil && state.Seq == k.state.seq, func() error {
		f, err := openState(o.FS, rmqDir(o.Dir), &storeState{Seq: k.state.seq})
		if err != nil {
			return err
		}
		old := k.state
		k.state = f
		return errors.Join(old.close(), k.saveState(false), o.FS.SyncDir(rmqDir(o.Dir)))
	})

	_, sum, _ := k.checkpoint.load()
	restore(k.checkpoint.path, sum == k.sum, func() error {
		return errors.Join(o.FS.RemoveAll(k.checkpoint.path), k.savePage(k.page))
	})
	return repaired, err
}
