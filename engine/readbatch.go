package engine

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"

	"rmq/engine/internal/queue"
	"rmq/message"
)

// This file splits inner batches, so that no reader of a store has to handle them.

// batchReader keeps the items of the compressed batch that it has read last.
type batchReader struct {
	mu sync.Mutex
	message.InnerBatch
}

// spareReaders serve while the reader for a position is in use.
var spareReaders = sync.Pool{New: func() any { return new(message.InnerBatch) }}

// withBatch opens rec, a verified inner batch, and calls f with it.
func (s *Store) withBatch(rec *message.Record, f func(b *message.InnerBatch)) error {
	const golden = 0x9E3779B97F4A7C15 // spreads positions that are a fixed distance apart
	reader := &s.batches.readers[uint64(rec.PhysicalOffset)*golden>>32%uint64(len(s.batches.readers))]
	b := &reader.InnerBatch
	if reader.mu.TryLock() {
		defer reader.mu.Unlock()
	} else {
		b = spareReaders.Get().(*message.InnerBatch)
		defer spareReaders.Put(b)
	}
	defer b.Close()
	if err := b.Open(rec); err != nil {
		return s.malformed(rec.PhysicalOffset, err)
	}
	f(b)
	return nil
}

func (s *Store) malformed(pos int64, err error) error {
	return &CorruptionError{Path: s.log.SegmentPath(pos), Offset: pos, What: "record unreadable", Err: err}
}

// addMember adds the record of member i, and returns it.
func (r *ReadResult) addMember(b *message.InnerBatch, i int) []byte {
	rec := b.AppendRecord(r.room(b.RecordBytes(i))[:0], i)
	r.add(rec)
	return rec
}

// takeMembers replaces the last record of r, the inner batch at pos, with its members from at on. full is true when r takes no more.
func (s *Store) takeMembers(r *ReadResult, at queue.Slot, pos int64, query *ReadQuery, scan *queueScan) (full bool, err error) {
	stored := r.pieces[len(r.pieces)-1]
	r.drop()
	left := scan.left - int(r.NextOffset-scan.from)
	split := func() {
		if err = cmp.Or(message.ParseRecord(stored, &r.rec), at.Check(&r.rec)); err != nil {
			err = s.malformed(pos, err)
			return
		}
		r.LastPos = pos
		if query.WholeBatches && query.Accept == nil {
			r.add(stored)
			r.members += int(r.rec.Next()-r.NextOffset) - 1
			r.NextOffset = r.rec.Next()
			return
		}
		err = s.withBatch(&r.rec, func(b *message.InnerBatch) {
			for i := int(r.NextOffset - r.rec.QueueOffset); i < b.Len() && left > 0 && !full; i++ {
				full = !r.offerMember(b, i, query, scan)
				left--
			}
		})
	}
	if !query.Borrow {
		split()
	} else if r.revoked = r.Use(split) != nil; r.revoked {
		return true, nil // the whole read is repeated with copies
	}
	switch {
	case len(r.pieces) > 0:
		r.Status = ReadFound
	case err == nil:
		r.Status = ReadNoMatch
	}
	return full, err
}

// offerMember adds member i, which is at r.NextOffset, if the query wants it. It reports whether r takes further ones.
func (r *ReadResult) offerMember(b *message.InnerBatch, i int, query *ReadQuery, scan *queueScan) bool {
	if query.Match != nil {
		if _, _, own := b.Item(i); !query.Match(message.TagHash(own.Get(message.PropTags))) {
			r.NextOffset++
			return true
		}
	}
	if !r.takes(query, b.RecordBytes(i)) {
		return false
	}
	r.NextOffset++
	if rec := r.addMember(b, i); query.Accept != nil && !query.Accept(rec) {
		r.drop()
		scan.passed += len(rec)
	}
	return r.Count() < query.MaxCount && scan.passed <= maxPassed
}

// withBatchAt calls f with the inner batch that has a member at pos, if there is one, and the index of that member.
// A corrupt record counts only if no sound one is found.
func (s *Store) withBatchAt(pos int64, f func(b *message.InnerBatch, i int)) (found bool, err error) {
	segment := pos - pos%s.o.SegmentBytes
	from := max(pos-message.MaxInnerMessages+1, segment, s.Min())
	to := min(pos+message.InnerHeadBytes, segment+s.o.SegmentBytes, s.log.Visible.Load())
	var room [message.MaxInnerMessages + message.InnerHeadBytes]byte
	log := room[:max(to-from, 0)]
	if err := s.readInto(from, log); err != nil {
		return false, err
	}

	var r ReadResult
	defer r.Release()
	for start := range message.FindInnerBatches(log, from, pos) {
		r.Release()
		_, failure := s.addAt(&r, start)
		if failure == nil && r.rec.HasChecksum() {
			// The record is real, so any later head is a part of its body.
			if i := int(pos - start); i < r.rec.Count() {
				return true, s.withBatch(&r.rec, func(b *message.InnerBatch) { f(b, i) })
			}
			return false, nil
		}
		if !errors.Is(failure, ErrNotFound) {
			err = cmp.Or(err, failure)
		}
	}
	return false, err
}

// addMessageAt is addAt for the position of a record or of a member.
func (s *Store) addMessageAt(r *ReadResult, pos int64) (int, error) {
	var failure error
	if s.HasInnerBatches() {
		// Members come first, because the body of one can imitate a record at the position of another.
		var found bool
		if found, failure = s.withBatchAt(pos, func(b *message.InnerBatch, i int) { r.addMember(b, i) }); found {
			return r.Bytes, failure
		}
	}
	n, err := s.addAt(r, pos)
	if err == nil && r.rec.SysFlag.InnerBatch() {
		r.drop()
		err = s.withBatch(&r.rec, func(b *message.InnerBatch) { r.addMember(b, 0) })
	}
	if errors.Is(err, ErrNotFound) {
		err = cmp.Or(failure, err)
	}
	return n, err
}

// maxStemRecords bounds the records under one stem that a query reads. They share its 256 keys, and a retry repeats them.
const maxStemRecords = 1024

// findMembers turns the records that the index has for a key into messages, and adds the members that derive this key.
func (s *Store) findMembers(named []int64, topic, key string, begin, end int64) ([]int64, error) {
	var found []int64
	for rest := named; len(rest) > 0; {
		pos := rest[0]
		entries, _ := slices.BinarySearch(rest, pos+1)
		found = s.appendMembers(found, pos, key, entries)
		rest = rest[entries:]
	}
	stem := message.KeyStem([]byte(key))
	if stem == nil {
		return found, nil
	}
	stems, err := s.queryIndex(topic, string(stem), maxStemRecords, begin, end)
	for _, pos := range slices.Compact(stems) {
		if _, listed := slices.BinarySearch(named, pos); !listed {
			found = s.appendMembers(found, pos, key, 0)
		}
	}
	slices.Sort(found)
	return found, err
}

// appendMembers appends the position of each member of the record at pos, as often as it has the key. If there is none, it
// appends pos for each of its entries under that key: the caller compares, and reports what is unreadable.
func (s *Store) appendMembers(dst []int64, pos int64, key string, entries int) []int64 {
	before := len(dst)
	var head [message.InnerHeadBytes]byte
	var r ReadResult
	defer r.Release()
	err := s.readInto(pos, head[:])
	if err == nil && message.IsInnerBatch(head[:]) {
		if err = s.readRepairing(&r, pos, s.addAt); err == nil {
			err = s.withBatch(&r.rec, func(b *message.InnerBatch) {
				var props message.Properties
				for i := range b.Len() {
					props = b.AppendProperties(props[:0], i)
					uniq, keys, _ := props.Scan()
					if string(uniq) == key {
						dst = append(dst, pos+int64(i))
					}
					for one := range bytes.SplitSeq(keys, []byte{' '}) {
						if string(one) == key {
							dst = append(dst, pos+int64(i))
						}
					}
				}
			})
		}
	}
	if err != nil {
		entries = max(entries, 1)
	}
	if len(dst) == before {
		dst = append(dst, slices.Repeat([]int64{pos}, entries)...)
	}
	return dst
}
