package engine

import (
	"sync"

	"rmq/engine/format"
	"rmq/engine/mappedfile"
)

const (
	partBytes   = 256 << 10 // size and alignment of a part
	cachedParts = 32
	denseShare  = 16 // a part is worth reading when one byte in denseShare belongs to the queue
)

// readCache keeps the parts of the log that were last read from files. The records of a topic's queues are mixed in the
// log, and consumer groups often read the same backlog. Without the cache each record would cost each of them a system
// call. Records are copied out, so that an answer to a slow client keeps only its own bytes.
type readCache struct {
	parts [cachedParts]cachedPart // by position
}

// cachedPart is a copy of [start, end) of the log, at most partBytes long.
type cachedPart struct {
	reading    sync.Mutex // held over I/O, so that other readers of the same part wait for it
	start, end int64
	cuts       int64 // of the log, before the part was read
	buf        []byte
}

// dense reports whether the records of these entries are close enough to each other for a readCache.
func dense(entries []format.CQEntry) bool {
	if len(entries) < 2 {
		return false
	}
	size := int64(0)
	for _, e := range entries {
		size += int64(e.Size)
	}
	first, last := entries[0], entries[len(entries)-1]
	span := last.Offset + int64(last.Size) - first.Offset
	return span > 0 && span <= size*denseShare
}

// read copies the log from pos on into dst. It returns false if the caller must read the file itself: at the edge of a
// part, and after an error, which may concern other records.
func (c *readCache) read(l *CommitLog, m *mappedfile.MappedFile, pos int64, dst []byte) bool {
	from := pos - pos%partBytes
	p := &c.parts[from/partBytes%cachedParts]
	p.reading.Lock()
	defer p.reading.Unlock()

	end := pos + int64(len(dst))
	cuts := l.cuts.Load()
	if p.cuts != cuts || pos < p.start || end > p.end {
		// A truncation lowers written, then counts the cut, and then changes the files.
		upto := min(from+partBytes, m.End(), l.written.Load())
		if end > upto || !p.fill(m, max(from, m.Start()), upto) {
			return false
		}
		p.cuts = cuts
	}
	copy(dst, p.buf[pos-p.start:])
	return true
}

// fill reads [start, end) of the log into p. If it fails, p is empty.
func (p *cachedPart) fill(m *mappedfile.MappedFile, start, end int64) bool {
	if p.buf == nil {
		p.buf = make([]byte, partBytes)
	}
	p.start, p.end = 0, 0
	readSlots <- struct{}{}
	_, err := m.ReadAt(p.buf[:end-start], start)
	<-readSlots
	if err != nil {
		return false
	}
	p.start, p.end = start, end
	return true
}

// minRunBytes is the length from which records that follow each other are worth a read of their own.
const minRunBytes = 16 << 10

// readRun reads the records of the first entries into r.ahead with one call, if they follow each other in a file, as those
// of a message batch do. It reads at most limit bytes. After an error each record is read alone, which finds the cause.
func (s *Store) readRun(r *ReadResult, entries []format.CQEntry, limit int) {
	pos, n := entries[0].Offset, 0
	for _, e := range entries {
		if e.Offset != pos+int64(n) || e.Size <= 0 || n+int(e.Size) > min(limit, readBufferBytes) {
			break
		}
		n += int(e.Size)
	}
	if n < minRunBytes || pos+int64(n) > s.log.written.Load() || s.inMemory(pos) {
		return
	}
	m := s.files.Acquire(pos)
	if m == nil {
		return
	}
	defer m.Release()
	s.log.pages.reading(pos)
	b := r.room(n)
	readSlots <- struct{}{}
	_, err := m.ReadAt(b, pos)
	<-readSlots
	r.ahead, r.aheadPos = b, pos
	if err != nil {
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
