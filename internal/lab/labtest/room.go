package labtest

import "rmq/internal/vfs"

// A developer's disk may be above the 90 % at which a store rejects messages. So a package whose tests have a store on the
// real disk imports this one. Later tiers see the true figures, as their programs do.
func init() {
	if firstTier() {
		vfs.OS = halfEmpty{vfs.OS}
	}
}

// halfEmpty has the free space of the disk, and at most as much in use.
type halfEmpty struct{ vfs.FS }

func (fsys halfEmpty) Usage(name string) (vfs.Usage, error) {
	u, err := fsys.FS.Usage(name)
	u.Total = min(u.Total, u.Free+u.Avail)
	return u, err
}
