package engine

import (
	"errors"
	"io/fs"
	"path"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs"
)

// Reboot makes the state of a store look as if an earlier start of the machine had written it: what
// a power cut comes with. A store without a state is left alone.
func Reboot(fsys vfs.FS, root string) error {
	if err := fsys.Remove(path.Join(layout.OwnDir(root), layout.Acked)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	b, err := disk.ReadFileOrNone(fsys, path.Join(layout.OwnDir(root), layout.State))
	if err != nil || b == nil {
		return err
	}
	f, err := layout.OpenState(fsys, layout.OwnDir(root), nil)
	if err != nil {
		return err
	}
	for slot := range slices.Chunk(b, layout.StateSlotBytes) {
		if st, _ := layout.ParseState(slot); st != nil {
			st.BootID = "another"
			f.Seq = st.Seq - 1 // the same slot again
			err = errors.Join(err, f.Save(*st))
		}
	}
	return errors.Join(err, f.Close())
}
