package tier

import (
	"context"
	"errors"
	"slices"
	"sort"
	"sync"

	"rmq/engine"
	"rmq/internal/disk/format"
	"rmq/message"
)

// runGrowth is the memory of a run in the cache for each of its bytes, without the few bytes for each record.
const runGrowth = 1

// records is a run in the cache.
type records struct {
	b      []byte
	starts []int32 // of each record, and the end of the last
	firsts []int32 // the messages before each record, and in all of them
}

func splitRecords(b []byte) (*records, error) {
	r := &records{b: b, starts: []int32{0}, firsts: []int32{0}}
	for at := 0; at < len(b); {
		size := message.RecordSize(b[at:])
		if size < message.MinRecordBytes || size > len(b)-at {
			return nil, errMalformed
		}
		r.firsts = append(r.firsts, int32(r.len()+message.Count(b[at:at+size])))
		at += size
		r.starts = append(r.starts, int32(at))
	}
	return r, nil
}

// len returns the number of messages.
func (r *records) len() int { return int(r.firsts[len(r.firsts)-1]) }

// at returns the stored record that has message i, and the index of that within the record.
func (r *records) at(i int) (rec []byte, member int) {
	k, exact := slices.BinarySearch(r.firsts, int32(i))
	if !exact {
		k--
	}
	return r.b[r.starts[k]:r.starts[k+1]], i - int(r.firsts[k])
}

func (r *records) storeTime(i int) int64 {
	rec, _ := r.at(i)
	return message.StoreTime(rec)
}

// splitter makes a record of each member of an inner batch.
type splitter struct {
	batch message.InnerBatch
	buf   []byte
}

var splitters = sync.Pool{New: func() any { return new(splitter) }}

// each calls f with the messages from the one with index i on, until it returns false. It reports whether f has taken all.
func (r *records) each(i int, f func(rec []byte) bool) (all bool, err error) {
	s := splitters.Get().(*splitter)
	defer splitters.Put(s)
	defer s.batch.Close()
	for i < r.len() {
		stored, member := r.at(i)
		if !message.IsInnerBatch(stored) {
			if i++; !f(stored) {
				return false, nil
			}
			continue
		}
		var rec message.Record
		if err := message.ParseRecord(stored, &rec); err != nil {
			return false, err
		}
		if err := s.batch.Open(&rec); err != nil {
			return false, err
		}
		for ; member < s.batch.Len(); member, i = member+1, i+1 {
			if s.buf = s.batch.AppendRecord(s.buf[:0], member); !f(s.buf) {
				return false, nil
			}
		}
	}
	return true, nil
}

// records returns the records of a run. With ahead it keeps read-ahead going for that reader.
func (t *Tier) records(ctx context.Context, m *Manifest, r *Run, ahead *want) (*records, *item, error) {
	it, isNew, err := requestPart(t, m, itemKey{r.key, r.span}, runGrowth, splitRecords)
	if err != nil {
		return nil, nil, err
	}
	if next := t.cache.taken(it); next != nil {
		t.readAhead(m, *next)
	} else if isNew && ahead != nil {
		b := batch{want: *ahead, bytes: leastBatch}
		b.offset = r.Next
		t.readAhead(m, b)
	}
	recs, err := await[*records](ctx, t.cache, it)
	if err == nil && int64(recs.len()) != r.Next-r.First {
		err = errMalformed
	}
	return recs, it, err
}

// coldRead is one read of a queue from the bucket.
type coldRead struct {
	want
	m        *Manifest
	localLow int64
	many     bool // the reader is likely to go on
}

var errNoManifest = errors.New("this node has not read the manifest yet")

// beginCold prepares a read at offset. It returns [engine.ErrOffsetTooSmall] if the queue begins later, at c.offset.
func (t *Tier) beginCold(ctx context.Context, topic string, queue int32, offset int64) (c coldRead, err error) {
	// The manifest is loaded last: retention has removed nothing that it lacks.
	c.localLow, _, _ = t.local.QueueRange(topic, queue)
	f, _ := t.findFloor(ctx, topic, queue, c.localLow) // after an error it is too low, and the read has a search of its own
	c.want, _ = t.kept(topic, queue)
	c.offset = max(offset, f.low)
	c.m = t.manifest.Load()
	switch {
	case offset < f.low:
		return c, engine.ErrOffsetTooSmall
	case c.m == nil:
		return c, &Error{errNoManifest}
	}
	return c, nil
}

// each calls f with the records of a queue until it returns false. It waits only for the first run. It returns the offset
// at which the queue continues if the bucket has no record, else 0.
func (t *Tier) each(ctx context.Context, c coldRead, f func(offset int64, rec []byte) bool) (resume int64, err error) {
	var ahead *want
	if c.many {
		ahead = &c.want
	}
	for first := true; ; first, ctx = false, noWait {
		runs, err := t.seek(ctx, c.m, c.want, 1)
		// Only read-ahead requests later runs. With thousands of readers, those beyond its budget would be evicted unread.
		if !first && len(runs) > 0 && !t.cache.has(itemKey{runs[0].key, runs[0].span}) {
			return 0, nil
		}
		var recs *records
		var it *item
		if len(runs) > 0 {
			recs, it, err = t.records(ctx, c.m, &runs[0], ahead)
		}
		switch {
		case !first && (err != nil || len(runs) == 0):
			return 0, nil //nolint:nilerr // the next read finds out
		case err != nil:
			return 0, &Error{err}
		case len(runs) == 0:
			return max(c.offset, c.localLow), nil
		}

		r := &runs[0]
		c.offset = max(c.offset, r.First)
		all, err := recs.each(int(c.offset-r.First), func(rec []byte) bool {
			c.offset++
			return f(c.offset-1, rec)
		})
		if err != nil {
			return 0, &Error{err}
		}
		if !all {
			return 0, nil
		}
		if c.many {
			t.cache.spent(it)
		}
	}
}

// Read implements [Reader].
func (t *Tier) Read(r *engine.ReadResult, q *engine.ReadQuery) error {
	err := t.local.Read(r, q)
	r.MinOffset = t.lowOf(q.Topic, q.QueueID, r.MinOffset)
	switch {
	case err != nil || r.Status != engine.ReadOffsetTooSmall:
		return err
	case q.Offset < r.MinOffset:
		r.NextOffset = r.MinOffset
		return nil
	case q.InMemory:
		return engine.ErrCold
	}

	ctx, cancel := t.patient()
	defer cancel()
	r.NextOffset = q.Offset
	c, err := t.beginCold(ctx, q.Topic, q.QueueID, q.Offset)
	if errors.Is(err, engine.ErrOffsetTooSmall) {
		r.MinOffset = c.offset
		r.NextOffset = c.offset
		return nil
	}
	r.Status = engine.ReadRemoving
	if err != nil {
		return err
	}
	c.many = q.MaxCount > 1
	resume, err := t.each(ctx, c, t.taker(r, q))
	r.NextOffset = max(r.NextOffset, resume)
	return err
}

// taker returns the function that adds records to r as far as q allows.
func (t *Tier) taker(r *engine.ReadResult, q *engine.ReadQuery) func(offset int64, b []byte) bool {
	left := q.MaxCount
	if q.Match != nil || q.Accept != nil {
		left = max(left, q.MaxScan)
	}
	var rec message.Record
	return func(offset int64, b []byte) bool {
		none := r.Count() == 0
		switch {
		case left == 0, r.Count() == q.MaxCount, !none && r.Bytes+len(b) > q.MaxBytes:
			return false
		case q.Consecutive && offset != q.Offset+int64(r.Count()):
			if none {
				r.NextOffset = offset
			}
			return false
		}
		left--
		_ = message.ParseRecord(b, &rec) // it was parsed before its checksum was taken
		r.NextOffset = offset + 1
		r.LastPos = rec.PhysicalOffset
		if (q.Match == nil || q.Match(t.store.EntryOf(&rec).TagsHash)) && (q.Accept == nil || q.Accept(b)) {
			r.AddCopy(b)
			r.Status = engine.ReadFound
		} else if none {
			r.Status = engine.ReadNoMatch
		}
		return true
	}
}

// Entries implements [Reader]. From the bucket it may return fewer entries than the queue has, but at least one.
func (t *Tier) Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error) {
	entries, err := t.local.Entries(topic, queueID, from, limit)
	if !errors.Is(err, engine.ErrOffsetTooSmall) {
		return entries, err
	}
	ctx, cancel := t.patient()
	defer cancel()
	c, err := t.beginCold(ctx, topic, queueID, from)
	if err != nil {
		return nil, err
	}

	fillUpTo := func(offset int64) {
		for len(entries) < limit && from+int64(len(entries)) < offset {
			entries = append(entries, format.CQFiller)
		}
	}
	var rec message.Record
	c.many = limit > 1
	resume, err := t.each(ctx, c, func(offset int64, b []byte) bool {
		if fillUpTo(offset); len(entries) == limit {
			return false
		}
		_ = message.ParseRecord(b, &rec) // it was parsed before its checksum was taken
		entries = append(entries, t.store.EntryOf(&rec))
		return true
	})
	fillUpTo(resume)
	return entries, err
}

// StoreTime implements [Reader].
func (t *Tier) StoreTime(topic string, queueID int32, offset int64) (int64, error) {
	millis, err := t.local.StoreTime(topic, queueID, offset)
	if !errors.Is(err, engine.ErrOffsetTooSmall) {
		return millis, err
	}
	ctx, cancel := t.patient()
	defer cancel()
	c, err := t.beginCold(ctx, topic, queueID, offset)
	if err != nil {
		return 0, err
	}
	runs, err := t.seek(ctx, c.m, c.want, 1)
	switch {
	case err != nil:
		return 0, &Error{err}
	case len(runs) == 0 || runs[0].First > offset:
		return 0, engine.ErrOffsetTooSmall
	case offset == runs[0].First:
		return runs[0].Oldest, nil
	case offset == runs[0].Next-1:
		return runs[0].Newest, nil
	}
	recs, _, err := t.records(ctx, c.m, &runs[0], nil)
	if err != nil {
		return 0, &Error{err}
	}
	return recs.storeTime(int(offset - runs[0].First)), nil
}

// OffsetByTime implements [Reader].
func (t *Tier) OffsetByTime(topic string, queueID int32, millis int64, bound engine.TimeBound) (int64, error) {
	if bound == engine.LowerBound {
		return t.firstSince(topic, queueID, millis)
	}
	after, err := t.firstSince(topic, queueID, min(millis, anyNumber)+1)
	low, _, _ := t.QueueRange(topic, queueID)
	return max(after-1, low), err
}

// firstSince returns the offset of the first message that was stored at millis or later.
func (t *Tier) firstSince(topic string, queue int32, millis int64) (int64, error) {
	local, err := t.local.OffsetByTime(topic, queue, millis, engine.LowerBound)
	if err != nil || local == 0 {
		return local, err
	}
	// The local result stands if the message before it is local too, and so was compared.
	if _, err := t.local.StoreTime(topic, queue, local-1); !errors.Is(err, engine.ErrOffsetTooSmall) {
		return local, nil
	}

	ctx, cancel := t.patient()
	defer cancel()
	c, err := t.beginCold(ctx, topic, queue, local-1)
	if errors.Is(err, engine.ErrOffsetTooSmall) {
		return local, nil
	}
	if err != nil {
		return 0, err
	}
	w, _ := t.kept(topic, queue)
	w.since = max(w.since, millis)
	runs, err := t.seek(ctx, c.m, w, 1)
	if err != nil {
		return 0, &Error{err}
	}
	if len(runs) == 0 {
		return local, nil
	}

	r := &runs[0]
	earlier := 0
	if r.Oldest < millis {
		recs, _, err := t.records(ctx, c.m, r, nil)
		if err != nil {
			return 0, &Error{err}
		}
		earlier = sort.Search(recs.len(), func(i int) bool { return recs.storeTime(i) >= millis })
	}
	return min(max(r.First+int64(earlier), w.offset), local), nil
}
