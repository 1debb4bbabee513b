package transaction

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"

	"rmq/engine"
	"rmq/internal/run"
	"rmq/message"
)

// Bounds of one read.
const (
	readCount = 256
	readBytes = 1 << 20
)

// read calls f with the records of the first queue of a topic from an offset on, and returns the offset at which to
// continue. A record before that offset is lost if f was not called with it.
func (s *Service) read(
	topic string,
	from int64,
	count int64,
	f func(rec *message.Record),
) (next int64, err error) {
	var res engine.ReadResult
	defer res.Release()
	err = s.o.Store.Read(&res, &engine.ReadQuery{
		Topic:    topic,
		Offset:   from,
		MaxCount: int(min(count, readCount)),
		MaxBytes: readBytes,
	})
	if res.Count() == 0 {
		if err == nil && res.NextOffset <= from {
			err = fmt.Errorf("%s has no readable record at %d: %s", topic, from, res.Status)
		}
		return res.NextOffset, err
	}

	res.Each(func(b []byte) {
		var rec message.Record
		if message.ParseRecord(b, &rec) == nil {
			f(&rec)
		}
	})
	return res.NextOffset, nil
}

// begin loads the transactions that earlier masters left open. No transaction ends before that.
func (s *Service) begin(ctx context.Context, r *leadership) error {
	// The queues must have all records of earlier masters.
	if err := s.o.Store.WaitDispatchedPos(ctx, r.since); err != nil {
		return err
	}

	// Start at the saved progress of both queues, as far as they still have it.
	low, high, _ := s.o.Store.QueueRange(HalfTopic, 0)
	from, ok := s.o.Broker.Progress(HalfTopic)
	if !ok {
		from = low
	}
	from = min(max(from, low), high)
	ops, opEnd, _ := s.o.Store.QueueRange(OpTopic, 0)
	if at, ok := s.o.Broker.Progress(OpTopic); ok {
		ops = min(max(at, ops), opEnd)
	}
	s.mu.Lock()
	r.window = newWindow(from)
	first := mark{
		half: from,
		op:   ops,
		low:  from,
	}
	r.marks = []mark{first}
	s.mu.Unlock()

	// The window counts every half message before from as finished. For Apache's copies it matters which of them have
	// an op record, see beginOpen.
	before := map[int64]bool{}
	for ops < opEnd {
		next, err := s.read(OpTopic, ops, opEnd-ops, func(rec *message.Record) {
			s.mu.Lock()
			defer s.mu.Unlock()
			for half := range opOffsets(rec) {
				if half < from {
					before[half] = true
				} else {
					r.add(half)
				}
			}
		})
		if err != nil {
			return err
		}
		ops = next
	}

	return s.beginOpen(ctx, r, high, func(half int64) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if before[half] {
			return true
		}
		return half >= from && r.has(half)
	})
}

// opOffsets yields the half messages that an op record names: one with 4.9, a list with 5.x.
func opOffsets(rec *message.Record) func(yield func(int64) bool) {
	return func(yield func(int64) bool) {
		if string(rec.Properties.Get(message.PropTags)) != opTag {
			return
		}
		for text := range bytes.SplitSeq(rec.Body, []byte(",")) {
			half, err := strconv.ParseInt(string(text), 10, 64)
			if err == nil && half >= 0 && !yield(half) {
				return
			}
		}
	}
}

// beginOpen goes through the half messages before end that have no op record, and leaves one copy of each transaction
// open. hasOp reports whether a half message has an op record.
func (s *Service) beginOpen(
	ctx context.Context,
	r *leadership,
	end int64,
	hasOp func(half int64) bool,
) error {
	return s.eachOpen(ctx, r, end, true, func(rec *message.Record) {
		p := placeOf(rec)
		isCopy := p.first != p.at
		apacheCopy := isCopy && rec.Properties.Get(propFirst) == nil
		if apacheCopy && hasOp(p.first) {
			// With Apache, the op record of the first half message covers its copies too.
			s.finish(r, p, true, nil)
			return
		}

		s.mu.Lock()
		older, twice := r.moved[p.first]
		if !twice && p.first >= 0 && isCopy && !r.has(p.first) {
			older = p.first
			twice = true
		}
		if isCopy {
			r.moved[p.first] = p.at
		}
		// Prepared counts the half messages of this master as they arrive.
		if !twice && rec.PhysicalOffset < r.since {
			s.of(p.topic).Half++
		}
		s.mu.Unlock()

		if twice {
			// A crash came between this copy and the op record of the older one.
			old := place{
				first: p.first,
				at:    older,
				topic: p.topic,
			}
			s.finish(r, old, true, nil)
		}
	})
}

// eachOpen calls f with the open half messages before end. It finishes those that are lost. It skips those that cannot be
// read now, unless patient is set and they are being repaired.
func (s *Service) eachOpen(
	ctx context.Context,
	r *leadership,
	end int64,
	patient bool,
	f func(rec *message.Record),
) error {
	for at := int64(0); ctx.Err() == nil; {
		s.mu.Lock()
		at = r.open(at)
		n := r.run(at, min(readCount, end-at))
		s.mu.Unlock()
		if at >= end {
			return nil
		}

		got := map[int64]bool{}
		next, err := s.read(HalfTopic, at, n, func(rec *message.Record) {
			got[rec.QueueOffset] = true
			f(rec)
		})
		if patient && errors.Is(err, engine.ErrRepairing) {
			// It may be a second copy of a transaction, and each copy could be committed.
			if s.complain.Due("repair") {
				s.o.Logger.Warn("a half message waits for its repair, no transaction ends until then", "err", err)
			}
			run.Sleep(ctx, tick, nil)
			continue
		}
		if err != nil {
			if s.complain.Due("read") {
				s.o.Logger.Warn("a half message cannot be read, the others are looked at",
					"topic", HalfTopic, "offset", at, "err", err)
			}
			at++
			continue
		}

		// The read has skipped these records, so they are lost.
		for ; at < next; at++ {
			if !got[at] {
				s.finish(r, place{first: at, at: at}, true, nil)
			}
		}
	}
	return ctx.Err()
}
