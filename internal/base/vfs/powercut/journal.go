package powercut

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"rmq/internal/base/vfs/vfstest"
)

const (
	sectorBytes = vfstest.SectorBytes
	pageBytes   = 4096 // the unit that the kernel writes back
)

// kind is the type of a journal record. It determines the meaning of the record's fields.
type kind uint8

const (
	_ kind = iota
	// kindImage has the a bytes at off of file ino before a change; empty data means zeros.
	// b is 1 if a failed sync has left the change unwritten.
	kindImage
	// kindSize has the size a of file ino before a change.
	kindSize
	// kindSynced makes the records of file ino durable, up to record number a.
	kindSynced
	// kindEntry adds the name to for inode ino, removes the name from, or does both in a rename.
	// a is the inode that had the name to before. b is 1 for a new directory.
	kindEntry
	// kindDirMoved moves a directory: from is its old path, to its new one.
	kindDirMoved
	// kindDirSync makes the entries of directory from durable, up to record number a.
	kindDirSync
	// kindFSSync makes everything durable, up to record number a.
	kindFSSync
)

// record is one line of the journal.
type record struct {
	kind     kind
	ino, off uint64
	a, b     uint64
	from, to string
	data     []byte
	n        uint64 // its number, from 1; not written
}

const journalName = "journal"

// journal appends records. Safe for concurrent use.
type journal struct {
	mu  sync.Mutex
	f   *os.File
	n   uint64 // records written
	buf []byte
}

// add appends records, all or none.
func (j *journal) add(rs ...record) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.buf = j.buf[:0]
	for i := range rs {
		j.buf = appendRecord(j.buf, &rs[i])
	}
	if _, err := j.f.Write(j.buf); err != nil {
		return fmt.Errorf("power cut journal: %w", err)
	}
	j.n += uint64(len(rs))
	return nil
}

// last is the number of the newest record.
func (j *journal) last() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.n
}

// appendRecord encodes r in the layout that the package comment shows.
func appendRecord(dst []byte, r *record) []byte {
	begin := len(dst)
	dst = append(dst, 0, 0, 0, 0, byte(r.kind))
	for _, v := range []uint64{r.ino, r.off, r.a, r.b} {
		dst = binary.AppendUvarint(dst, v)
	}
	for _, s := range []string{r.from, r.to, string(r.data)} {
		dst = binary.AppendUvarint(dst, uint64(len(s)))
		dst = append(dst, s...)
	}

	length := len(dst) - begin - 4
	binary.BigEndian.PutUint32(dst[begin:], uint32(length))
	sum := crc32.ChecksumIEEE(dst[begin:])
	return binary.BigEndian.AppendUint32(dst, sum)
}

// readJournal reads what a process has left. A torn record at the end belongs to a change that was not
// begun.
func readJournal(side string) ([]record, error) {
	b, err := os.ReadFile(filepath.Join(side, journalName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var rs []record
	for len(b) >= 8 {
		n := int(binary.BigEndian.Uint32(b)) + 4
		if n+4 > len(b) {
			break
		}
		sum := binary.BigEndian.Uint32(b[n:])
		if sum != crc32.ChecksumIEEE(b[:n]) {
			break
		}
		r, err := parseRecord(b[4:n])
		if err != nil {
			return nil, fmt.Errorf("record %d of the power cut journal in %s: %w", len(rs)+1, side, err)
		}
		r.n = uint64(len(rs) + 1)
		rs = append(rs, r)
		b = b[n+4:]
	}
	return rs, nil
}

// parseRecord decodes a record without its length and checksum. r.data points into b.
func parseRecord(b []byte) (r record, err error) {
	r.kind = kind(b[0])
	b = b[1:]

	// Both readers consume b, and set err if it ends too early.
	number := func() (v uint64) {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			err = errors.New("a number is cut short")
			return 0
		}
		b = b[n:]
		return v
	}
	text := func() (s []byte) {
		n := number()
		if uint64(len(b)) < n {
			err = errors.New("a text is cut short")
			return nil
		}
		s = b[:n]
		b = b[n:]
		return s
	}

	r.ino = number()
	r.off = number()
	r.a = number()
	r.b = number()
	r.from = string(text())
	r.to = string(text())
	r.data = text()
	return r, err
}
