package engine

import "rmq/internal/disk/format"

// minRunBytes is the length from which records that follow each other are worth a read of their own.
const minRunBytes = 16 << 10

// readRun reads the records of the first entries into r.ahead with one call, if they follow each other in a file, as those
// of a message batch do. It reads at most limit bytes. After an error each record is read alone, which finds the cause.
func (s *Store) readRun(r *ReadResult, entries []format.CQEntry, limit int) {
	pos, n := entries[0].Offset, 0
	if pos >= s.log.Chunks.Start() {
		return
	}
	for _, e := range entries {
		if e.Offset != pos+int64(n) || e.Size <= 0 || n+int(e.Size) > min(limit, readBufferBytes) {
			break
		}
		n += int(e.Size)
	}
	if n < minRunBytes || pos+int64(n) > s.log.Written.Load() {
		return
	}
	m := s.files.Acquire(pos)
	if m == nil {
		return
	}
	defer m.Release()
	s.log.Pages.Reading(pos)
	b := r.room(n)
	r.ahead, r.aheadPos = b, pos
	if readSegment(m, b, pos) != nil {
		clear(b) // no record passes its check, and the run is not tried again for each
	}
}

// takeAhead returns the next n bytes of r.ahead if they are those at pos. Otherwise it gives the rest up.
func (r *ReadResult) takeAhead(pos int64, n int) []byte {
	if pos != r.aheadPos || n > len(r.ahead) {
		r.ahead = nil
		return nil
	}
	b := r.ahead[:n]
	r.ahead, r.aheadPos = r.ahead[n:], pos+int64(n)
	return b
}
