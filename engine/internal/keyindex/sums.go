package keyindex

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/internal/base/binenc"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

const (
	indexBlockBytes = blockEntries * format.IndexEntryBytes
	slotPageBytes   = slotPage * format.IndexSlotBytes
)

// indexSums has the CRC-32C checksums of an index file. They are saved without a sync: the scrubber computes those that
// are missing, and wrong ones cost a rebuild.
type indexSums struct {
	covered int32    // entries, from number 1 on
	entries []uint32 // one for every blockEntries of those
	slots   []uint32 // one for every slotPage of the table on disk; nil if unknown
}

// extend covers the entries in b too.
func (s *indexSums) extend(b []byte) {
	for len(b) > 0 {
		have := int(s.covered%blockEntries) * format.IndexEntryBytes
		if have == 0 {
			s.entries = append(s.entries, 0)
		}
		n := min(len(b), indexBlockBytes-have)
		last := &s.entries[len(s.entries)-1]
		*last = crc32.Update(*last, binenc.Castagnoli, b[:n])
		s.covered += int32(n / format.IndexEntryBytes)
		b = b[n:]
	}
}

// matches reports whether the entries in b are right as far as they are covered. The first is number n and begins a
// block.
func (s *indexSums) matches(n int32, b []byte) bool {
	for i := n - 1; i < s.covered && len(b) > 0; i += blockEntries {
		size := int(min(blockEntries, s.covered-i)) * format.IndexEntryBytes
		if size > len(b) || disk.Sum(b[:size]) != s.entries[i/blockEntries] {
			return false
		}
		b = b[size:]
	}
	return true
}

// pageSums appends the checksums of the pages of slots in b.
func pageSums(sums []uint32, b []byte) []uint32 {
	for page := range slices.Chunk(b, slotPageBytes) {
		sums = append(sums, disk.Sum(page))
	}
	return sums
}

// emptySlotSums returns the checksums of a table of n empty slots.
func emptySlotSums(n int32) []uint32 {
	zeros := make([]byte, slotPageBytes)
	sums := slices.Repeat([]uint32{disk.Sum(zeros)}, int(n/slotPage))
	return pageSums(sums, zeros[:n%slotPage*format.IndexSlotBytes])
}

// encodeSums returns the content of the file of checksums, for the moment at which the disk has x.head.
//
//	| seal | head (40) | covered (4) | pages (4) | checksums of entries | checksums of slots |
func (x *indexFile) encodeSums() []byte {
	s := &x.sums
	slots := s.slots
	if slices.ContainsFunc(x.changed, func(bits uint64) bool { return bits != 0 }) {
		slots = nil // the table on disk is out of date
	}
	b := format.AppendIndexHeader(nil, x.head)
	b = binary.BigEndian.AppendUint32(b, uint32(s.covered))
	b = binary.BigEndian.AppendUint32(b, uint32(len(slots)))
	for _, sum := range slices.Concat(s.entries, slots) {
		b = binary.BigEndian.AppendUint32(b, sum)
	}
	return vfs.Seal(b)
}

func (x *Index) sumsPath(name string) string {
	return path.Join(x.o.SumsDir, path.Base(name))
}

// readSums returns the saved checksums of f with the head that they belong to, and false if there are none.
func (x *Index) readSums(f *indexFile) (s indexSums, head format.IndexHeader, ok bool) {
	sealed, err := vfs.ReadFile(x.o.FS, x.sumsPath(f.path))
	b, ok := vfs.Unseal(sealed)
	if err != nil || !ok {
		return s, head, false
	}
	r := binenc.NewReader(b)
	head, err = format.ParseIndexHeader(r.Bytes(format.IndexHeaderBytes))
	s.covered = r.I32()
	pages := int(r.I32())
	blocks := (int(s.covered) + blockEntries - 1) / blockEntries
	fits := s.covered >= 0 && s.covered < head.Count && len(r.Rest()) == 4*(blocks+pages) &&
		(pages == 0 || pages == (int(f.nSlots)+slotPage-1)/slotPage)
	if err != nil || r.Err() != nil || !fits {
		return indexSums{}, head, false
	}
	for range blocks {
		s.entries = append(s.entries, r.U32())
	}
	for range pages {
		s.slots = append(s.slots, r.U32())
	}
	return s, head, true
}

// loadSums gives f its saved checksums, and verifies its head.
func (x *Index) loadSums(f *indexFile) error {
	sums, was, ok := x.readSums(f)
	grown := was.Count < f.head.Count && was.BeginTime == f.head.BeginTime && was.BeginOffset == f.head.BeginOffset
	switch {
	case !ok:
		// A power cut may have torn the file. If it stayed until the scrubber comes, a check of the store would find it.
		x.removeSums(f.path)
	case was == f.head:
		f.sums = sums
	case x.o.Foreign:
		x.removeSums(f.path)
	case grown:
		// A crash has come between head and checksums, or an earlier release has written the file since.
		sums.slots = nil
		f.sums = sums
		last, err := f.entry(f.head.Count - 1)
		if err == nil && last.Offset != f.head.EndOffset {
			err = f.corrupt(0, "the head counts entries that the file does not have")
		}
		return err
	default:
		return f.corrupt(0, "the head is not the one that was written")
	}
	return nil
}

// sumsToSave returns the result of encodeSums, or nil if it is saved already. Called with io and mu held.
func (x *Index) sumsToSave(f *indexFile) []byte {
	if f.head.Count <= 1 || !f.sumsChanged {
		return nil
	}
	f.sumsChanged = false
	return f.encodeSums()
}

// saveSums writes the result of sumsToSave. Called with io held.
func (x *Index) saveSums(f *indexFile, b []byte) {
	if b == nil {
		return
	}
	err := x.o.FS.MkdirAll(x.o.SumsDir, vfs.DirMode)
	var file vfs.File
	if err == nil {
		file, err = x.o.FS.OpenFile(x.sumsPath(f.path), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, vfs.FileMode)
	}
	if err == nil {
		_, err = file.WriteAt(b, 0)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		x.o.Logger.Debug("checksums of an index file not saved", "err", err)
	}
}

// removeSums removes the checksums of the index file with this name, before that is truncated or removed.
func (x *Index) removeSums(name string) {
	err := x.o.FS.Remove(x.sumsPath(name))
	if err == nil {
		err = x.o.FS.SyncDir(x.o.SumsDir) // after a power cut the old ones would make new entries look corrupt
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		x.o.Logger.Debug("checksums of an index file not removed", "err", err)
	}
}

// removeStraySums removes the checksums of files that the index does not have.
func (x *Index) removeStraySums() {
	entries, _ := x.o.FS.ReadDir(x.o.SumsDir) // there may be none
	for _, e := range entries {
		if !slices.ContainsFunc(x.files, func(f *indexFile) bool { return path.Base(f.path) == e.Name() }) {
			x.removeSums(e.Name())
		}
	}
}

// blockEntries is the number of entries under one checksum.
const blockEntries = 256
