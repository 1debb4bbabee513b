package msgstore

import (
	"fmt"
	"slices"
	"sort"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/message"
)

// Earliest returns the store time of the oldest message on the disk in milliseconds, -1 without any.
func (s *Store) Earliest() int64 {
	store := s.Local()
	low := store.Min()
	if at := s.storedAt(low); at >= 0 {
		return at
	}
	known := s.oldest.Load()
	if known != nil && known.min == low {
		return known.at
	}

	// The log of a raft group has other entries than messages. The oldest message is the first of some queue.
	first := int64(-1)
	for _, q := range store.Queues() {
		from, _, ok := store.QueueRange(q.Topic, q.ID)
		if !ok {
			continue
		}
		entries, err := store.Entries(q.Topic, q.ID, from, 1)
		if err != nil || len(entries) == 0 {
			continue
		}
		pos := entries[0].Offset
		if pos < low {
			continue
		}
		if first < 0 || pos < first {
			first = pos
		}
	}
	if first < 0 {
		return -1
	}

	at := s.storedAt(first)
	if at >= 0 {
		s.oldest.Store(&oldest{min: low, at: at})
	}
	return at
}

// oldest caches the store time of the oldest message.
type oldest struct {
	min int64 // the start of the log for which at is valid
	at  int64 // in Unix milliseconds
}

// storedAt returns the store time of the message at a position of the log, -1 if there is none.
func (s *Store) storedAt(pos int64) int64 {
	r, err := s.Local().Lookup(pos)
	if r == nil {
		return -1
	}
	defer r.Release()
	at := int64(-1)
	if err == nil {
		r.Each(func(rec []byte) {
			at = message.StoreTime(rec)
		})
	}
	return at
}

// UsedRatio returns the used share of a disk, from 0 to 1. It counts the space for ordinary users, in whole percents
// rounded up, as retention and Apache do.
func UsedRatio(u vfs.Usage) float64 {
	used := u.Total - u.Free
	all := used + u.Avail
	if all <= 0 {
		return 0
	}
	percent := (used*100 + all - 1) / all
	return float64(percent) / 100
}

// StoreTimeOr returns the store time of a message, or otherwise if there is no message.
func (s *Store) StoreTimeOr(topic string, queueID int32, offset, otherwise int64) int64 {
	low, high, ok := s.Backend.QueueRange(topic, queueID)
	if !ok || offset < low || offset >= high {
		return otherwise
	}
	t, err := s.StoreTime(topic, queueID, offset)
	if err != nil {
		return otherwise // the message has just been removed
	}
	return t
}

// OffsetByTime searches a queue by store time. For a queue without messages it returns the queue's end.
func (s *Store) OffsetByTime(topic string, queueID int32, millis int64, bound engine.TimeBound) (int64, error) {
	if err := s.absentSince(topic, queueID, millis); err != nil {
		return 0, err
	}
	low, high, ok := s.Backend.QueueRange(topic, queueID)
	if !ok || low >= high {
		return high, nil
	}
	return s.Backend.OffsetByTime(topic, queueID, millis, bound)
}

// EndsAt returns the offset at which a queue ended when the log ended at pos.
func (s *Store) EndsAt(pos int64, topic string, queue int32) int64 {
	low, high, _ := s.Local().QueueRange(topic, queue)
	atOrAfterPos := func(i int) bool {
		e, err := s.Local().Entries(topic, queue, low+int64(i), 1)
		if err != nil || len(e) == 0 {
			return true
		}
		return e[0].Offset >= pos
	}
	before := sort.Search(int(high-low), atOrAfterPos)
	return low + int64(before)
}

// FarBack reports whether a position is so far from the end of the log that it has probably left the page cache.
func (s *Store) FarBack(pos int64) bool {
	behind := s.Max() - pos
	cached := s.env.HostMemory / 100 * int64(s.env.Conf().InMemoryPercent)
	return behind > cached
}

// RecordAt calls f with one message, unless that is proven gone. The record has memory from a quota, so f must not read the log.
func (s *Store) RecordAt(topic string, id int32, offset int64, f func(m *message.Record) error) (found bool, err error) {
	var r engine.ReadResult
	defer r.Release()
	err = s.Read(&r, &engine.ReadQuery{Topic: topic, QueueID: id, Offset: offset, MaxCount: 1, MaxBytes: 4 << 20})
	if r.Count() == 0 {
		inQueue := offset >= r.MinOffset && offset < r.MaxOffset
		if err == nil && inQueue && r.NextOffset <= offset {
			err = fmt.Errorf("message %d of %s/%d cannot be read: %s", offset, topic, id, r.Status)
		}
		return false, err
	}

	var m message.Record
	if Parse(&r, &m) != nil || m.QueueOffset != offset { // the message is gone, and the read has returned a later one
		return false, nil
	}
	return true, f(&m)
}

// HeadAt returns one message without its body, nil if it is proven gone.
func (s *Store) HeadAt(topic string, id int32, offset int64) (head *message.Record, err error) {
	_, err = s.RecordAt(topic, id, offset, func(m *message.Record) error {
		head = Head(m)
		return nil
	})
	return head, err
}

// Head returns a copy of a record without its body. It stays valid when the read is released.
func Head(m *message.Record) *message.Record {
	return &message.Record{
		Size: m.Size, Magic: m.Magic, QueueID: m.QueueID, Flag: m.Flag, SysFlag: m.SysFlag,
		QueueOffset: m.QueueOffset, PhysicalOffset: m.PhysicalOffset, PreparedTransactionOffset: m.PreparedTransactionOffset,
		BornTimestamp: m.BornTimestamp, StoreTimestamp: m.StoreTimestamp, ReconsumeTimes: m.ReconsumeTimes,
		BornHost: slices.Clone(m.BornHost), StoreHost: slices.Clone(m.StoreHost),
		Topic: slices.Clone(m.Topic), Properties: slices.Clone(m.Properties),
	}
}

// Parse parses the only record of a result.
func Parse(r *engine.ReadResult, m *message.Record) error {
	err := engine.ErrNotFound
	r.Each(func(rec []byte) { err = message.ParseRecord(rec, m) })
	return err
}
