package transaction

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"

	"rmq/engine"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/format"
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

	// f may read the log too, so the result must give its memory back first.
	var records [][]byte
	res.Each(func(b []byte) { records = append(records, slices.Clone(b)) })
	next = res.NextOffset
	res.Release()
	for _, b := range records {
		var rec message.Record
		if message.ParseRecord(b, &rec) == nil {
			f(&rec)
		}
	}
	return next, nil
}

// begin loads the transactions that earlier masters left open. No transaction ends before that. Records that
// cannot be read hold up only their own transactions, see load.
func (s *Service) begin(ctx context.Context, r *leadership) error {
	// The queues must have all records of earlier masters.
	if err := s.o.Store.WaitDispatchedPos(ctx, r.since); err != nil {
		return err
	}

	// Start at the saved progress of both queues, as far as they still have it.
	low, high, _ := s.o.Store.QueueRange(format.HalfTopic, 0)
	from, ok := s.o.Broker.Progress(format.HalfTopic)
	if !ok {
		from = low
	}
	saved := from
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
	r.began = s.o.Clock()
	r.unreadOps = []span{{ops, opEnd}}
	r.unreadHalves = []span{{from, high}}
	r.doubt = r.since
	r.from = from
	r.early = map[int64]bool{}
	s.mu.Unlock()

	s.load(ctx, r)
	lost := from - saved
	for half := range r.early {
		if half >= saved {
			lost--
		}
	}
	s.dropped(saved, lost)
	return ctx.Err()
}

// span is the range [from, to) of a queue.
type span struct{ from, to int64 }

// load reads the records of earlier masters that could not be read so far.
func (s *Service) load(ctx context.Context, r *leadership) {
	s.mu.Lock()
	unreadOps, unreadHalves := r.unreadOps, r.unreadHalves
	s.mu.Unlock()

	var ops, halves []span
	for _, unread := range unreadOps {
		ops = append(ops, s.loadOps(ctx, r, unread)...)
	}
	for _, unread := range unreadHalves {
		halves = append(halves, s.eachOpen(ctx, r, unread, func(rec *message.Record) { s.loadOpen(r, rec) })...)
	}
	doubt := int64(0)
	if len(ops) > 0 {
		doubt = s.boundOfOps(ops[len(ops)-1].to)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	r.unreadOps = ops
	r.unreadHalves = halves
	r.doubt = min(r.doubt, doubt)
}

// loadOps finishes the half messages that a range of op records names, and returns the parts that it cannot read.
func (s *Service) loadOps(ctx context.Context, r *leadership, ops span) (unread []span) {
	for at := ops.from; at < ops.to; {
		if ctx.Err() != nil {
			return append(unread, span{at, ops.to})
		}
		next, err := s.read(OpTopic, at, ops.to-at, func(rec *message.Record) {
			s.mu.Lock()
			defer s.mu.Unlock()
			for half := range opOffsets(rec) {
				if half < r.from {
					r.early[half] = true
				} else {
					r.add(half)
				}
			}
		})
		if err != nil {
			next = s.passOver(OpTopic, at, ops.to, err)
			unread = append(unread, span{at, next})
		}
		at = next
	}
	return unread
}

// tiered is a [Store] whose older records are in a bucket.
type tiered interface {
	LocalLow(topic string, queueID int32) int64
	Min() int64
}

// boundOfOps returns a position after all op records before an offset.
func (s *Service) boundOfOps(end int64) int64 {
	bound := int64(math.MaxInt64)
	_, _ = s.read(OpTopic, end, 1, func(rec *message.Record) { bound = rec.PhysicalOffset }) // there may be none
	if t, ok := s.o.Store.(tiered); ok && end <= t.LocalLow(OpTopic, 0) {
		bound = min(bound, t.Min())
	}
	return bound
}

// inDoubt reports whether a half message may only seem to be open. A check could then commit it a second time.
func (s *Service) inDoubt(r *leadership, half *message.Record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return half.PhysicalOffset < r.doubt || slices.ContainsFunc(r.unreadHalves, func(u span) bool {
		return half.QueueOffset >= u.from && half.QueueOffset < u.to
	})
}

// outcomeUnread reports whether an op record that cannot be read may have ended the transaction of a half message.
func (s *Service) outcomeUnread(r *leadership, half *message.Record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return half.PhysicalOffset < r.doubt
}

// unreadAfter reports whether a half message after an offset is not loaded yet.
func (s *Service) unreadAfter(r *leadership, offset int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(r.unreadHalves, func(u span) bool { return u.to > offset+1 })
}

// passOver returns the offset after the unreadable records from at on, end at most.
func (s *Service) passOver(topic string, at, end int64, why error) int64 {
	next := evidence.NextKnown(at, end, func(offset int64) bool {
		_, err := s.read(topic, offset, 1, func(*message.Record) {})
		return err == nil
	})
	if s.complain.Due(topic) {
		s.o.Logger.Warn("half messages or their outcomes cannot be read: they wait, and other transactions go on",
			"topic", topic, "offset", at, "records", next-at, "err", why)
	}
	return next
}

// dropped reports half messages from an offset on that are proven gone, and have no known outcome.
func (s *Service) dropped(offset, count int64) {
	if count > 0 {
		evidence.DropWaiting.Record(s.o.Logger, count).Error("half messages without a known outcome are lost",
			"offset", offset, "why", "retention has removed them, or they were given up")
	}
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

// loadOpen takes in a half message of an earlier master that has no op record. It leaves one copy of each transaction open.
func (s *Service) loadOpen(r *leadership, rec *message.Record) {
	p := placeOf(rec)
	isCopy := p.first != p.at
	apacheCopy := isCopy && rec.Properties.Get(propFirst) == nil

	s.mu.Lock()
	// The window counts every half message before r.from as finished, with or without an op record.
	firstHasOp := r.early[p.first] || p.first >= r.from && r.has(p.first)
	older, twice := r.moved[p.first]
	if !twice && p.first >= 0 && isCopy && !r.has(p.first) {
		older = p.first
		twice = true
	}
	switch {
	case apacheCopy && firstHasOp, twice && older > p.at:
		// With Apache, the op record of the first half message covers its copies too. Or a newer copy was readable first.
		older = p.at
		twice = true
	case isCopy:
		r.moved[p.first] = p.at
	}
	// Prepared counts the half messages of this master as they arrive.
	if !twice && rec.PhysicalOffset < r.since {
		s.of(p.topic).Half++
	}
	s.mu.Unlock()

	if twice {
		// A crash came between a copy and the op record of the older one.
		s.finish(r, place{first: p.first, at: older, topic: p.topic}, true, nil)
	}
}

// eachOpen calls f with the open half messages of a range. It finishes those that are proven gone, and returns the parts
// that it cannot read.
func (s *Service) eachOpen(ctx context.Context, r *leadership, halves span, f func(rec *message.Record)) (unread []span) {
	at, end := halves.from, halves.to
	for ctx.Err() == nil {
		s.mu.Lock()
		at = r.open(at)
		n := r.run(at, min(readCount, end-at))
		s.mu.Unlock()
		if at >= end {
			return unread
		}

		got := map[int64]bool{}
		next, err := s.read(format.HalfTopic, at, n, func(rec *message.Record) {
			// In place of lost records a read may return later ones, which need not be open.
			if rec.QueueOffset < at+n {
				got[rec.QueueOffset] = true
				f(rec)
			}
		})
		if err != nil {
			next = s.passOver(format.HalfTopic, at, end, err)
			unread = append(unread, span{at, next})
			at = next
			continue
		}

		// The read has skipped these records, so they are lost.
		next = min(next, at+n)
		s.dropped(at, next-at-int64(len(got)))
		for ; at < next; at++ {
			if !got[at] {
				s.finish(r, place{first: at, at: at}, true, nil)
			}
		}
	}
	return append(unread, span{at, end})
}
