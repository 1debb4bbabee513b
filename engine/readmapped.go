package engine

import (
	"context"

	"rmq/engine/internal/logmap"
	"rmq/engine/internal/mappedfile"
	"rmq/engine/internal/queue"
	"rmq/internal/disk/format"
)

// Use calls f, which may touch the records of a read with ReadQuery.Borrow. Repairs and truncations wait for f, so it
// must not block, call the store, or release r.
//
// Use returns [ErrRevoked] without calling f if the log has changed near the records, if their segment was deleted, or
// if they were not used for seconds. It also does if f touches a page that has become unreadable; f then ends there as
// in a panic. Read the records again.
func (r *ReadResult) Use(f func()) error {
	return r.loan.Use(f)
}

// Borrowed reports whether any record may be in a mapping. If not, all are valid until Release, also outside Use.
func (r *ReadResult) Borrowed() bool {
	return !r.loan.Empty()
}

// acquireSegment is [logmap.Cache.Acquire].
func (s *Store) acquireSegment(pos int64) logmap.Segment {
	if m := s.files.Acquire(pos); m != nil {
		return m
	}
	return nil
}

// readBorrowed is Read with query.Borrow.
func (s *Store) readBorrowed(r *ReadResult, query *ReadQuery) error {
	err := s.readQueue(r, query)
	if r.revoked || r.Use(func() {}) != nil {
		// The repair of one record revokes those before it.
		copied := *query
		copied.Borrow = false
		r.Release()
		err = s.readCopies(r, &copied)
	}
	r.releaseFiles()
	return err
}

// maps reports whether the query reads files through mappings. For the copy of a single record pread needs fewer calls.
// Loading ahead calls Match more than once for an entry, which only Borrow allows.
func (s *Store) maps(query *ReadQuery) bool {
	return s.o.Read == ReadMmap && !query.InMemory && (query.Borrow || query.MaxCount > 1 && query.Match == nil)
}

// loadRecords loads the records that r is about to take from these entries, the first of which is at r.NextOffset. It
// requests those of the next read ahead of it. It returns the number of entries that it has dealt with.
func (s *Store) loadRecords(r *ReadResult, q *queue.ConsumeQueue, query *ReadQuery, entries []format.CQEntry) int {
	var nowRoom, nextRoom [entriesAtOnce]logmap.Span
	count := query.MaxCount - r.Count()
	if query.Accept != nil {
		count = max(count, min(int(r.NextOffset-query.Offset), entriesAtOnce)) // more, the more it has rejected
	}
	now, n := s.spansInFiles(nowRoom[:0], query, entries, count, query.MaxBytes-r.Bytes)
	if len(now) == 0 {
		return n
	}

	if end, dense := denseUntil(q, r.NextOffset, now, n); dense {
		last := now[len(now)-1]
		s.loadSpans(&r.loan, now, logmap.Ahead(nextRoom[:0], last.End, min(end, s.log.SegmentEnd(last.Pos))), end)
		return n
	}
	var following [entriesAtOnce]format.CQEntry
	k := max(n, min(query.MaxCount, entriesAtOnce))
	k, _, _ = q.ReadStored(r.NextOffset+int64(n), following[:k]) // the next read gets the error
	next, _ := s.spansInFiles(nextRoom[:0], query, following[:k], query.MaxCount, query.MaxBytes)
	s.loadSpans(&r.loan, now, next, 0)
	return n
}

// denseUntil returns the end of q in the log, and reports whether both the spans and the rest of q are dense. The spans
// alone may be one batch of a sparse queue. They are the wanted ones of so many entries from offset on.
func denseUntil(q *queue.ConsumeQueue, offset int64, spans []logmap.Span, entries int) (end int64, dense bool) {
	records := int64(len(spans))
	var size int64
	for _, s := range spans {
		size += s.End - s.Pos
	}
	if !logmap.Dense(records, size, spans[records-1].End-spans[0].Pos) {
		return 0, false
	}
	end = q.EndPos()
	reads := (q.Max() - offset) / int64(entries)
	return end, logmap.Dense(reads*records, reads*size, end-spans[0].Pos)
}

// spansInFiles appends the places of the first matching records, up to count and bytes, except for those in the tail
// cache. It also returns the number of entries that it has looked at. The entries may be corrupt.
func (s *Store) spansInFiles(
	spans []logmap.Span,
	query *ReadQuery,
	entries []format.CQEntry,
	count, bytes int,
) ([]logmap.Span, int) {
	written := s.log.Written.Load()
	cached := s.log.Chunks.Start()
	last := int64(-1)
	for i, e := range entries {
		if !e.Valid() || e.IsFiller() || query.Match != nil && !query.Match(e.TagsHash) {
			continue
		}
		if count--; e.Offset == last {
			continue // a further member of an inner batch
		}
		last = e.Offset
		bytes -= int(e.Size)
		if i > 0 && (count < 0 || bytes < 0) {
			return spans, i
		}
		if e.Offset < cached && e.Offset <= written-int64(e.Size) && int64(e.Size) <= s.o.maxRecordBytes() {
			spans = append(spans, spanOf(e))
		}
	}
	return spans, len(entries)
}

func spanOf(e format.CQEntry) logmap.Span {
	return logmap.Span{Pos: e.Offset, End: e.Offset + int64(e.Size)}
}

// loadSpans waits until the spans of now are in memory, and requests those of next. A dense reader passes the position up to which it
// will read. It streams while that is far, which also keeps large folios away from the end of the log, where each sync would write one.
func (s *Store) loadSpans(loan *logmap.Loan, now, next []logmap.Span, until int64) {
	s.log.Pages.Reading(now[0].Pos)
	readSlots <- struct{}{}
	defer func() { <-readSlots }()
	s.mapped.Load(loan, now, next, until-now[len(now)-1].End > logmap.StreamBytes)
}

// addMapped adds the record of an entry if it is loaded and sound, and returns the verdict of the query. It leaves
// every other record to pread, so that corruption is reported and repaired in one place.
func (s *Store) addMapped(r *ReadResult, at queue.Slot, e format.CQEntry, query *ReadQuery) (added bool, v verdict) {
	var rec []byte
	var file *mappedfile.MappedFile
	var sound bool
	verify := func() {
		if sound = s.checkRead(r, at, e.Offset, rec) == nil; sound {
			v = query.judge(rec)
		}
	}
	read := r.loan.Read(spanOf(e), func(b []byte) {
		if query.Borrow {
			rec = b
			verify()
			return
		}
		rec = r.room(len(b))
		copy(rec, b)
	})
	if read && !query.Borrow {
		if file = s.files.Find(e.Offset); file != nil && r.holdFile(file) {
			verify()
		}
	}
	if !read || !sound {
		return false, rejected
	}
	r.add(rec)
	return true, v
}

// Use is [ReadResult.Use] for the result of [Store.BorrowRaw] and [Store.BorrowVerified].
func (r *RawResult) Use(f func()) error {
	return r.read.Use(f)
}

// Borrowed reports whether Bytes are in a mapping. If not, they are valid until Release, also outside Use.
func (r *RawResult) Borrowed() bool {
	return r.read.Borrowed()
}

// BorrowRaw is [Store.ReadRaw] without a copy. Touch the bytes only inside [RawResult.Use].
func (s *Store) BorrowRaw(pos int64, limit int, upto Upto) (*RawResult, error) {
	if r := s.mapRaw(pos, limit, upto, false); r != nil {
		return r, nil
	}
	return s.ReadRaw(pos, limit, upto)
}

// BorrowVerified is [Store.ReadVerified] without a copy, like [Store.BorrowRaw].
func (s *Store) BorrowVerified(ctx context.Context, pos int64, limit int, upto Upto) (*RawResult, error) {
	if r := s.mapRaw(pos, limit, upto, true); r != nil {
		return r, nil
	}
	return s.ReadVerified(ctx, pos, limit, upto)
}

// verifyMargin is loaded on both sides of raw bytes, for the frames in which they begin and end. Longer ones are read
// with pread.
const verifyMargin = 64 << 10

// mapRaw borrows bytes of the log. It returns nil if they are in the tail cache, or if anything is wrong.
func (s *Store) mapRaw(pos int64, limit int, upto Upto, verify bool) *RawResult {
	if s.o.Read != ReadMmap || s.closed.Load() || pos >= s.log.Chunks.Start() {
		return nil
	}
	m := s.files.Acquire(pos)
	if m == nil {
		return nil
	}
	defer m.Release()
	n := min(int64(limit), s.mark(upto).Load()-pos, m.End()-pos)
	written := s.log.Written.Load()
	if n <= 0 || pos+n > written {
		return nil
	}

	last := min(written, m.End())
	span := logmap.Span{Pos: pos, End: pos + n}
	if verify {
		span = logmap.Span{Pos: max(pos-verifyMargin, m.Start()), End: min(pos+n+verifyMargin, last)}
	}
	r := &RawResult{Cold: true}
	s.loadSpans(&r.read.loan, []logmap.Span{span}, logmap.Ahead(nil, span.End, last), written)

	var err error
	read := r.read.loan.Read(span, func(b []byte) {
		r.Bytes = b[pos-span.Pos:][:n]
		if verify {
			c := s.log.FileCopy()
			c.Borrow(span.Pos, b)
			err = s.heal.Verify(c, pos, pos+n, written)
		}
	})
	if !read || err != nil {
		return nil
	}
	return r
}
