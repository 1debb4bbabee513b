//go:build explore

package explore

import (
	"bytes"
	"os"
	"path"
	"strings"

	"rmq/internal/lab/fault"
	"rmq/internal/vfs"
	"rmq/internal/vfs/vfstest"
)

// corrupt damages a file on the one bad drive of the world, whether its node runs or not. It spares the bytes of the log
// that another node lacks, so the books excuse nothing for it.
func (w *world) corrupt() error {
	if w.bad == nil {
		w.bad = w.nodes[w.rng.IntN(len(w.nodes))]
	}
	m := w.bad
	earlier := m.earlier
	m.earlier = m.disk.KillImage()
	names := filesBelow(m.earlier, "/store")

	for range 20 {
		name := names[w.rng.IntN(len(names))]
		damage := fault.Damages[w.rng.IntN(len(fault.Damages))]
		if w.rng.IntN(3) == 0 {
			segments := filesBelow(m.earlier, m.logDir())
			if len(segments) == 0 {
				continue
			}
			name = segments[w.rng.IntN(len(segments))]
		}
		was, err := vfs.ReadFile(m.earlier, name)
		if err != nil {
			return err
		}
		other, err := vfs.ReadFile(earlier, name)
		if err != nil && damage == fault.Older {
			continue
		}
		if path.Dir(name) == m.logDir() && !w.othersHave(m, name, was, damage) {
			continue
		}

		m.logHit = m.logHit || path.Dir(name) == m.logDir()
		at := fault.Place(was, w.rng)
		w.log.note("%s of %s: %s at %d", name, m.name, damage, at)
		if damage == fault.Unreadable {
			m.sectors = append(m.sectors, vfstest.Rule{Op: vfs.OpRead, Match: name, Err: vfs.ErrIO, Sector: true, Offset: int64(at)})
			m.faulty.Add(m.sectors[len(m.sectors)-1])
			return nil
		}
		err = fault.Overwrite(m.disk, name, was, damage.Apply(was, at, other, w.rng))
		if os.IsNotExist(err) {
			continue // the node has just removed it
		}
		return err
	}
	return nil
}

// othersHave reports whether every other node has what a segment of m has, and makes their copies durable.
func (w *world) othersHave(m *machine, name string, b []byte, damage fault.Damage) bool {
	// What the node appends to a deleted segment may have no other copy.
	if len(w.nodes) == 1 || damage == fault.Deleted && m.runs() {
		return false
	}
	for _, o := range w.nodes {
		if o == m {
			continue
		}
		theirs, err := vfs.ReadFile(o.disk, path.Join(o.logDir(), path.Base(name)))
		if err != nil || !bytes.HasPrefix(theirs, bytes.TrimRight(b, "\x00")) || o.disk.SyncFS("/store") != nil {
			return false
		}
	}
	return true
}

func (m *machine) logDir() string {
	if m.w.set.topology == raft {
		return "/store/raft-" + m.name + "/commitlog"
	}
	return "/store/commitlog"
}

// filesBelow lists the files of a tree, without the segments that are being prepared.
func filesBelow(disk vfs.FS, dir string) (names []string) {
	entries, _ := disk.ReadDir(dir) // a missing directory has none
	for _, e := range entries {
		switch name := path.Join(dir, e.Name()); {
		case !e.IsDir():
			names = append(names, name)
		case !strings.HasSuffix(name, "/prepared"):
			names = append(names, filesBelow(disk, name)...)
		}
	}
	return names
}
