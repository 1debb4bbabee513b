package commitlog

import (
	"bytes"
	"errors"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/vfs"
)

// WriteAgain rewrites [from, end) with its own bytes. The page cache proves nothing about them: after a sync that
// failed in an earlier process the kernel counts pages as clean that the disk does not have, and the next sync would
// succeed without writing them. It writes through the file, and a mapping of the file sees that.
func (l *CommitLog) WriteAgain(from, end int64) error {
	if m, ok := l.Files.Min(); ok {
		from = max(from, m)
	}
	buf := make([]byte, min(max(end-from, 0), 1<<20))
	for from < end {
		m := l.Files.Find(from)
		if m == nil {
			return nil
		}
		b := buf[:min(int64(len(buf)), end-from, m.End()-from)]
		if n, err := m.ReadAt(b, from); err != nil {
			return l.AsBadSector(from+int64(n), err)
		}
		if err := rewriteData(m, b, from); err != nil {
			return err
		}
		from += int64(len(b))
	}
	return nil
}

// AsBadSector makes an I/O error of the recovery at pos a [disk.CorruptionError], so that the refusal has the cure.
func (l *CommitLog) AsBadSector(pos int64, err error) error {
	if !errors.Is(err, vfs.ErrIO) || disk.IsDamage(err) {
		return err
	}
	return &disk.CorruptionError{Path: l.SegmentPath(pos), Offset: pos, What: "the disk cannot read it", Err: err}
}

// rewriteData writes the pages of b, the bytes at pos, that are not all zeros. The disk has zeros wherever nothing was
// written, and those of a failing read must not replace the log.
func rewriteData(m *mappedfile.MappedFile, b []byte, pos int64) error {
	begin := 0 // of the pages that are yet to be written
	for at := 0; begin < len(b); {
		end := min(len(b), at+disk.PageBytes-int((pos-m.Start()+int64(at))%disk.PageBytes))
		if bytes.Equal(b[at:end], disk.ZeroPage[:end-at]) {
			if data := disk.TrimZeros(b[begin:at]); len(data) > 0 {
				if err := m.Rewrite(data, pos+int64(begin)); err != nil {
					return err
				}
			}
			begin = end
		}
		at = end
	}
	return nil
}
