//go:build explore

package explore

import (
	"bytes"
	"errors"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/fault"
)

// corrupt damages a file on the one bad drive of the world, whether its node runs or not. It spares the bytes of the log
// that another node lacks and the last copy of a node's own file, so the books excuse nothing for it.
func (w *world) corrupt() error {
	if w.bad == nil {
		w.bad = w.nodes[w.rng.IntN(len(w.nodes))]
	}
	m := w.bad
	earlier := m.earlier
	m.earlier = m.Disk.KillImage()
	names := filesBelow(m.earlier, "/store")

	for tries := 0; tries < 20 && len(names) > 0; tries++ {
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
		if path.Dir(name) == m.logDir() && !w.othersHave(m, name, was, damage) || m.isLastCopy(name) {
			continue
		}

		m.corrupted = append(m.corrupted, name)
		m.logHit = m.logHit || path.Dir(name) == m.logDir()
		m.everHit = append(m.everHit, path.Base(name))
		at := fault.Place(was, w.rng)
		w.log.note("%s of %s: %s at %d", name, m.ID, damage, at)
		if damage == fault.Unreadable {
			m.sectors = append(m.sectors, vfstest.Rule{Op: vfs.OpRead, Match: name, Err: vfs.ErrIO, Sector: true, Offset: int64(at)})
			m.faulty.Add(m.sectors[len(m.sectors)-1])
			if path.Dir(name) == m.logDir() {
				if m.pages == nil {
					m.pages = map[sector][]byte{}
				}
				m.pages[sector{name, int64(at)}] = pageAt(was, int64(at))
			}
			return nil
		}
		err = fault.Overwrite(m.Disk, name, was, damage.Apply(was, at, other, w.rng))
		if os.IsNotExist(err) {
			continue // the node has just removed it
		}
		return err
	}
	return nil
}

// sector is the page around an offset of a file.
type sector struct {
	file   string
	offset int64
}

func pageAt(file []byte, offset int64) []byte {
	const size = 4096
	begin := min(int(offset-offset%size), len(file))
	return bytes.TrimRight(file[begin:min(begin+size, len(file))], "\x00")
}

// isRewritten reports whether a bad sector of the log has got new records. They may have no other copy, and a drive remaps it.
func (m *machine) isRewritten(r vfstest.Rule) bool {
	was, ofLog := m.pages[sector{r.Match, r.Offset}]
	now, err := vfs.ReadFile(m.Disk, r.Match)
	return ofLog && err == nil && !bytes.HasPrefix(was, pageAt(now, r.Offset))
}

// Each file of a pair is written again from the other. No replica has them.
var (
	epochFiles    = []string{"epochs", "epochs.copy"}
	manifestFiles = []string{"manifest", "state"}
)

// isLastCopy reports whether the other file of a pair may be corrupt, or a crash came before its first save.
// TestExploreLastCopy has the loss of both.
func (m *machine) isLastCopy(name string) bool {
	for _, pair := range [][]string{epochFiles, manifestFiles} {
		if i := slices.Index(pair, path.Base(name)); i >= 0 {
			other := path.Join(path.Dir(name), pair[1-i])
			_, err := m.Disk.Stat(other)
			unwritten := os.IsNotExist(err) && !slices.Contains(m.everHit, pair[1-i]) // a deleted one must be back after a start
			return unwritten || slices.Contains(m.corrupted, other) ||
				slices.ContainsFunc(m.sectors, func(r vfstest.Rule) bool { return r.Match == other })
		}
	}
	return false
}

// Proves that a master does not start with both files of a pair corrupt, and that its advice loses no message.
func TestExploreLastCopy(t *testing.T) {
	const dir = "/store/rmq/"
	moveAside := func(names ...string) func(*machine) error {
		return func(m *machine) (err error) {
			for _, name := range names {
				err = errors.Join(err, m.Disk.Rename(dir+name, dir+name+".damaged"))
			}
			return err
		}
	}
	refill := func(m *machine) (err error) {
		if !m.w.set.topology.failsOver() {
			err = m.w.promote()
			m.Conf.Set("brokerRole=SLAVE", "brokerId=2", "haMasterAddress="+m.w.nodes[1].Peer) // a free id
		}
		time.Sleep(10 * time.Second)
		return errors.Join(err, m.Disk.RemoveAll("/store"))
	}
	for _, c := range []struct {
		set    string
		files  []string
		advice string
		follow func(*machine) error
	}{
		{"single", manifestFiles, "'mv /store/rmq/manifest ", moveAside(manifestFiles[0])},
		{"dual", manifestFiles, "'mv /store/rmq/manifest ", moveAside(manifestFiles[0])},
		{"failover", manifestFiles, "'mv /store/rmq/manifest ", moveAside(manifestFiles[0])},
		{"single", epochFiles, "'mv /store/rmq/epochs ", moveAside(epochFiles...)},
		{"dual", epochFiles, "mqadmin promote", refill},
		{"failover", epochFiles, "move the whole directory away", refill},
	} {
		t.Run(c.set+","+path.Base(c.files[0]), func(t *testing.T) {
			playSick(t, c.set+"+load", func(w *world) error {
				time.Sleep(3 * time.Second)
				m := w.leader()
				m.kill()
				for _, name := range c.files {
					if err := vfs.ReplaceFile(m.Disk, dir+name, []byte("noise")); err != nil {
						return err
					}
				}
				if err := m.start(); err == nil || !strings.Contains(err.Error(), c.advice) {
					return broken("no advice", "the start does not name %q: %v", c.advice, err)
				}
				return c.follow(m)
			})
		})
	}
}

// othersHave reports whether every other node has what a segment of m has, and makes their copies durable.
func (w *world) othersHave(m *machine, name string, b []byte, damage fault.Damage) bool {
	// What the node appends to a deleted segment may have no other copy.
	if len(w.nodes) == 1 || damage == fault.Deleted && m.Running() {
		return false
	}
	// A node with a new disk may know no replica yet, and then rightly refuses to start with a log that it cannot read.
	if m.wiped {
		return false
	}
	// An asynchronous master does not wait for its slave after a power cut, so the slave's copy of the end is truncated.
	mayLead := m == w.nodes[0] || w.promoted[m]
	if w.set.topology == async && mayLead && !m.Running() && m.Rebooted && m.endsWith(name) {
		return false
	}
	for _, o := range w.nodes {
		if o == m {
			continue
		}
		theirs, err := vfs.ReadFile(o.Disk, path.Join(o.logDir(), path.Base(name)))
		if err != nil || !bytes.HasPrefix(theirs, bytes.TrimRight(b, "\x00")) || o.Disk.SyncFS("/store") != nil {
			return false
		}
	}
	return true
}

// endsWith reports whether no later segment has records.
func (m *machine) endsWith(segment string) bool {
	return !slices.ContainsFunc(filesBelow(m.Disk, m.logDir()), func(name string) bool {
		b, _ := vfs.ReadFile(m.Disk, name) // what cannot be read does not continue the log
		return name > segment && len(bytes.TrimRight(b, "\x00")) > 0
	})
}

func (m *machine) logDir() string {
	return m.w.set.topology.mode().Dir(m.Store, m.ID) + "/commitlog"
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
