package powercut

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"rmq/internal/base/vfs/vfstest"
)

// Report counts the changes that a cut has undone.
type Report struct {
	Sectors int // sectors that were not durable
	Lost    int // those of them that got their old bytes back
	Torn    int // pages in which only some of the changed sectors were put back
	Sizes   int // files that have their old size, or one between
	Names   int // changes of names that were taken back
}

// Cut puts the files back into a state that a power cut may leave, drawn by key under the rules of [vfstest.Cut].
// The process must have ended. The side directory is empty afterwards.
func Cut(side string, key uint64) (Report, error) {
	rs, err := readJournal(side)
	if err != nil {
		return Report{}, err
	}
	c := &cut{side: side, pending: pending(rs)}
	var last uint64
	for _, r := range c.pending {
		last = max(last, r.n)
	}
	c.model = vfstest.NewCut(key, last)

	steps := []func() error{c.contents, c.names, c.directories}
	for _, step := range steps {
		if err := step(); err != nil {
			return c.report, fmt.Errorf("power cut: %w", err)
		}
	}
	return c.report, clear(side, nil)
}

// pending returns the records that no sync has made durable, oldest first.
func pending(rs []record) []record {
	// Find the newest record that a sync covers: for the whole file system, for each file and for each directory.
	var all uint64
	files := map[uint64]uint64{}
	dirs := map[string]uint64{}
	for _, r := range rs {
		switch r.kind {
		case kindFSSync:
			all = max(all, r.a)
		case kindSynced:
			files[r.ino] = max(files[r.ino], r.a)
		case kindDirSync:
			dirs[r.from] = max(dirs[r.from], r.a)
		}
	}

	// Go from the newest record back: a durable change of a name makes its earlier changes durable too.
	var out []record
	kept := map[string]bool{} // names with a later change that is durable
	for _, r := range slices.Backward(rs) {
		durable := r.n <= all
		switch r.kind {
		case kindImage, kindSize:
			durable = durable || r.n <= files[r.ino]
		case kindEntry, kindDirMoved:
			synced := func(name string) bool {
				if name == "" {
					return false
				}
				return r.n <= dirs[filepath.Dir(name)] || kept[name]
			}
			durable = durable || synced(r.from) || synced(r.to)
			if durable {
				kept[r.from] = r.from != ""
				kept[r.to] = r.to != ""
			}
		default:
			continue
		}
		if !durable {
			out = append(out, r)
		}
	}
	slices.Reverse(out)
	return out
}

// unwritten returns the sectors that rs changes, by inode and offset, with their bytes before the first change.
// Empty bytes mean zeros.
func unwritten(rs []record) map[uint64]map[int64][]byte {
	sectors := map[uint64]map[int64][]byte{}
	for _, r := range rs {
		if r.kind != kindImage {
			continue
		}
		if sectors[r.ino] == nil {
			sectors[r.ino] = map[int64][]byte{}
		}
		for off := int64(r.off); off < int64(r.off+r.a); off += sectorBytes {
			if _, ok := sectors[r.ino][off]; !ok {
				sectors[r.ino][off] = r.data
			}
		}
	}
	return sectors
}

// lost returns a record for each sector in rs that a failed sync left unwritten and no later sync will write.
func lost(rs []record) []record {
	type sector struct{ ino, off uint64 }
	newest := map[sector]uint64{}
	each := func(r record, f func(sector)) {
		for off := r.off; off < r.off+r.a; off += sectorBytes {
			f(sector{r.ino, off})
		}
	}

	// Only the newest record of a sector counts: a later write to its page makes the next sync write it.
	var out []record
	for _, r := range rs {
		if r.kind == kindImage {
			each(r, func(s sector) {
				newest[s] = r.n
			})
		}
	}
	for _, r := range rs {
		if r.kind == kindImage && r.b == 1 {
			each(r, func(s sector) {
				if newest[s] == r.n {
					out = append(out, record{
						kind: kindImage,
						ino:  s.ino,
						off:  s.off,
						a:    sectorBytes,
						data: r.data,
					})
				}
			})
		}
	}
	return out
}

// cut is the state of one run of [Cut].
type cut struct {
	side    string
	pending []record
	model   *vfstest.Cut
	report  Report
}

// contents puts bytes and sizes back.
func (c *cut) contents() error {
	type file struct {
		size   int64            // before the first change; -1 if unchanged
		n      uint64           // the number of the record of that change
		sector map[int64]record // the oldest image of each sector, by offset
	}
	files := map[uint64]*file{}
	for _, r := range c.pending {
		if r.kind != kindImage && r.kind != kindSize {
			continue
		}
		f := files[r.ino]
		if f == nil {
			f = &file{size: -1, sector: map[int64]record{}}
			files[r.ino] = f
		}
		switch {
		case r.kind == kindSize && f.size < 0:
			f.size = int64(r.a)
			f.n = r.n
		case r.kind == kindImage:
			for off := r.off; off < r.off+r.a; off += sectorBytes {
				first, ok := f.sector[int64(off)]
				if !ok {
					first = r
				}
				first.b = r.b // the newest record decides whether the change may have reached the disk
				f.sector[int64(off)] = first
			}
		}
	}

	// Sorted, so that equal keys draw equal decisions.
	for _, ino := range slices.Sorted(maps.Keys(files)) {
		f := files[ino]
		name := sideName(c.side, ino)
		if err := c.file(name, f.size, f.n, f.sector); err != nil {
			return err
		}
	}
	return nil
}

// file puts back the size and the sectors of one file, as far as the model drops their changes.
// oldSize is -1 if the size has not changed; otherwise sizeRecord is the number of that change.
func (c *cut) file(name string, oldSize int64, sizeRecord uint64, sectors map[int64]record) error {
	out, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() {
		_ = out.Close() // readers see the writes anyway, and nothing has to be durable
	}()

	info, err := out.Stat()
	if err != nil {
		return err
	}
	size := info.Size()
	if oldSize >= 0 {
		size = c.model.Length(sizeRecord, oldSize, size, 1)
	}
	if size != info.Size() {
		c.report.Sizes++
		if err := out.Truncate(size); err != nil {
			return err
		}
	}

	byPage := map[int64][]int64{}
	for _, off := range slices.Sorted(maps.Keys(sectors)) {
		byPage[off/pageBytes] = append(byPage[off/pageBytes], off)
	}
	for _, page := range slices.Sorted(maps.Keys(byPage)) {
		offsets := byPage[page]
		keeps := c.model.Page(sectors[offsets[0]].n)
		back := 0
		for _, off := range offsets {
			r := sectors[off]
			c.report.Sectors++
			// A sector that a failed sync left unwritten (b is 1) gets its old bytes in any case.
			written := keeps(r.n) && r.b == 0
			if written || off >= size {
				continue
			}
			back++
			old := make([]byte, sectorBytes)
			copy(old, r.data)
			old = old[:min(sectorBytes, size-off)]
			if _, err := out.WriteAt(old, off); err != nil {
				return err
			}
		}
		c.report.Lost += back
		if back > 0 && back < len(offsets) {
			c.report.Torn++
		}
	}
	return nil
}

// names takes back changes to the names of files, and the creation of directories.
func (c *cut) names() error {
	state := map[string]uint64{} // path → inode that the name has on disk; 0: none
	isDir := map[string]bool{}
	durable := func(path string, ino uint64) {
		if _, ok := state[path]; !ok && path != "" {
			state[path] = ino
		}
	}

	// The first pending change of a path shows its durable state.
	var changes []record
	for _, r := range c.pending {
		if r.kind == kindEntry {
			changes = append(changes, r)
			durable(r.from, r.ino)
			durable(r.to, r.a)
			isDir[r.to] = isDir[r.to] || r.b == 1
		}
	}

	// Replay the changes that survive on top of that state.
	for _, r := range changes {
		if !c.model.Keeps(r.n) {
			c.report.Names++
			continue
		}
		if r.from != "" && state[r.from] == r.ino {
			state[r.from] = 0
		}
		if r.to != "" {
			state[r.to] = r.ino
		}
	}

	// Directories come last, the deepest first: moving one away takes its content along.
	paths := slices.SortedFunc(maps.Keys(state), func(a, b string) int {
		if isDir[a] != isDir[b] {
			if isDir[a] {
				return 1
			}
			return -1
		}
		return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b))
	})
	for i, path := range paths {
		now, err := inoOf(path)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		want := state[path]
		switch {
		case now == want:
			continue
		case isDir[path]:
			if want == 0 {
				unmade := filepath.Join(c.side, fmt.Sprintf("unmade-%d", i))
				err = os.Rename(path, unmade)
			} else {
				err = nil // it went with one above it
			}
		default:
			err = c.name(path, now, want)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// name links path to the inode want, or removes it if want is 0. now is its present inode, 0 if it has none.
func (c *cut) name(path string, now, want uint64) error {
	if now != 0 {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	if want == 0 {
		return nil
	}
	err := os.Link(sideName(c.side, want), path)
	if errors.Is(err, os.ErrNotExist) {
		return nil // the directory has gone, or was taken back
	}
	return err
}

// directories moves directories back, newest first.
func (c *cut) directories() error {
	for _, r := range slices.Backward(c.pending) {
		if r.kind != kindDirMoved || c.model.Keeps(r.n) {
			continue
		}
		c.report.Names++
		err := os.Rename(r.to, r.from)
		cannotMove := errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrExist)
		if err != nil && !cannotMove {
			return err
		}
	}
	return nil
}
