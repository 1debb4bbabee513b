package repair

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"sync"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/message"
)

// logSums are checksums beside the log, for records that have none of their own: those of Apache and of earlier
// releases. The scrubber writes them on its first pass and compares them on the later ones.
//
// <root>/rmq/sums/SEGMENT has an entry for each cell of 16 KiB in which such a record begins:
//
//	0              8                         16       20
//	+--------------+-------------------------+--------+
//	| sum of CRCs  | sum of CRC × offset     | CRC    |
//	+--------------+-------------------------+--------+
//
// If one record has changed, the quotient of the two differences is its offset in the cell. An entry that fails its own
// checksum is written anew, so the files need no sync.
type logSums struct {
	h  *Healer
	mu sync.Mutex // held over I/O
}

const (
	cellBytes      = 16 << 10
	cellEntryBytes = 20
)

// cellSum is the entry of one cell.
type cellSum struct{ plain, weighted int64 }

// entry encodes the sum for the cell at start.
func (c cellSum) entry(start int64) []byte {
	be := binary.BigEndian
	b := be.AppendUint64(nil, uint64(start))
	b = be.AppendUint64(b, uint64(c.plain))
	b = be.AppendUint64(b, uint64(c.weighted))
	return be.AppendUint32(b, disk.Sum(b))[8:]
}

func (m *logSums) Dir() string {
	return path.Join(layout.OwnDir(m.h.o.Dir), layout.Sums)
}

// cell returns the start of the cell of pos. Cells are counted from the start of their segment.
func (m *logSums) cell(pos int64) int64 {
	return pos - pos%m.h.o.SegmentBytes%cellBytes
}

// place returns the file and the offset of the entry for pos.
func (m *logSums) place(pos int64) (name string, off int64) {
	within := pos % m.h.o.SegmentBytes
	return path.Join(m.Dir(), format.FileName(pos-within)), within / cellBytes * cellEntryBytes
}

// compare returns the recorded sum of the cell at start. If there is none, it records and returns have, unless
// stale reports that the log has changed since have was read.
func (m *logSums) compare(start int64, have cellSum, stale func() bool) (cellSum, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if stale() {
		return have, nil
	}
	name, off := m.place(start)
	f, err := m.h.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE, vfs.FileMode)
	if errors.Is(err, fs.ErrNotExist) {
		if err = m.h.o.FS.MkdirAll(m.Dir(), vfs.DirMode); err == nil {
			f, err = m.h.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE, vfs.FileMode)
		}
	}
	if err != nil {
		return have, err
	}

	var b [cellEntryBytes]byte
	_, _ = f.ReadAt(b[:], off) // what is missing fails the comparison
	be := binary.BigEndian
	want := cellSum{int64(be.Uint64(b[:])), int64(be.Uint64(b[8:]))}
	if string(want.entry(start)) != string(b[:]) {
		want = have
		_, err = f.WriteAt(have.entry(start), off)
	}
	return want, errors.Join(err, f.Close())
}

// Forget removes the entries for [from, to), durably, because the log is about to change there.
func (m *logSums) Forget(from, to int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	fsys := m.h.o.FS
	entries, err := disk.ReadDirOrNone(fsys, m.Dir())
	for _, e := range entries {
		start, bad := format.ParseFileName(e.Name())
		end := start + m.h.o.SegmentBytes
		if bad != nil || end <= from || start >= to {
			continue
		}
		name, first := m.place(max(from, start))
		_, last := m.place(min(to, end) - 1)
		f, openErr := fsys.OpenFile(name, os.O_RDWR, 0)
		if openErr != nil {
			return openErr
		}
		_, writeErr := f.WriteAt(make([]byte, last+cellEntryBytes-first), first)
		err = errors.Join(err, writeErr, f.SyncData(), f.Close())
	}
	return err
}

// expire removes the files of segments that the log no longer has.
func (m *logSums) expire() {
	m.mu.Lock()
	defer m.mu.Unlock()
	entries, _ := disk.ReadDirOrNone(m.h.o.FS, m.Dir()) // the next cycle tries again
	for _, e := range entries {
		if start, err := format.ParseFileName(e.Name()); err != nil || start < m.h.log.Min() {
			_ = m.h.o.FS.Remove(path.Join(m.Dir(), e.Name()))
		}
	}
}

// cellWalk adds up the cells of a walk over the log.
type cellWalk struct {
	sums         *logSums
	begun        bool
	whole        bool // the walk has seen the present cell from its beginning
	start        int64
	cuts, writes int64
	sum          cellSum
	records      map[int64]uint32 // by position
	rec          message.Record
}

// newCellWalk must be called before the walk reads anything. After a change of the log the walk compares nothing.
func newCellWalk(h *Healer) *cellWalk {
	return &cellWalk{sums: &h.Sums, cuts: h.log.Cuts.Load(), writes: h.log.Overwrites.Load()}
}

// stale reports whether the log has changed since the walk began.
func (w *cellWalk) stale() bool {
	h := w.sums.h
	return h.log.Cuts.Load() != w.cuts || h.log.Overwrites.Load() != w.writes
}

// add takes the sound frame at pos. With frame.ErrChanged it returns the position of a record that differs from its recorded
// checksum, which counts as corrupt from now on.
func (w *cellWalk) add(f frame.Sound, pos int64) (int64, error) {
	h := w.sums.h
	if !w.begun {
		w.begun = true
		w.records = map[int64]uint32{}
		w.next(pos)
		w.whole = pos == w.start || pos == h.log.First()
	}
	if pos < h.log.Coverage.Bare.Load() && message.ParseRecord(f.B, &w.rec) == nil {
		if !w.rec.HasChecksum() && !w.rec.IsFiller() {
			sum := disk.Sum(f.B)
			w.records[pos] = sum
			w.sum.plain += int64(sum)
			w.sum.weighted += int64(sum) * (pos - w.start)
		}
	}
	if w.sums.cell(f.End) == w.start {
		return 0, nil
	}

	defer w.next(f.End)
	if !w.whole || len(w.records) == 0 || f.End > h.log.Visible.Load() {
		return 0, nil
	}
	want, err := w.sums.compare(w.start, w.sum, w.stale)
	if mappedfile.IsFull(err) {
		return 0, nil // a later cycle records it
	}
	if err != nil || want == w.sum {
		return 0, err
	}
	diff := w.sum.plain - want.plain
	if moved := w.sum.weighted - want.weighted; diff != 0 && moved%diff == 0 {
		at := w.start + moved/diff
		if sum, ok := w.records[at]; ok {
			h.log.Coverage.Want(at, frame.Verdict{Sum: uint32(int64(sum) - diff), Is: true})
			return at, frame.ErrChanged
		}
	}
	return 0, fmt.Errorf("%s: several records that begin in the %d bytes from %d on have changed since they were scrubbed: "+
		"compare them with a replica or a backup, then remove %s", h.log.SegmentPath(w.start), cellBytes, w.start, w.sums.Dir())
}

// next begins the cell of pos.
func (w *cellWalk) next(pos int64) {
	w.start = w.sums.cell(pos)
	w.whole = true
	w.sum = cellSum{}
	clear(w.records)
}
