package delay

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"rmq/engine"
	"rmq/internal/disk/evidence"
	"rmq/message"
)

// A message that cannot be read must not hold up the later ones of its level, which belong to other topics too. Delivery
// then resumes after it, and the level has more than one place at which messages wait:
//
//	 delivered   unreadable   delivered   unreadable   delivered   waiting
//	───────────┬────────────[───────────)────────────[───────────)─────────
//	         offset             span                     span

// span is a range [From, To) of a queue that was delivered ahead of its level's offset. An empty one marks where
// delivery resumes.
type span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// orderPatience is the time for which a level keeps its order although a message cannot be read.
const orderPatience = 2 * time.Second

// errUnreadable marks an error as that of a read, not of an append.
var errUnreadable = errors.New("cannot read the message")

// stall is the state of a level with unreadable messages.
type stall struct {
	since time.Time // from when on the first message after all spans has failed; zero: it has not
	retry time.Time // of the messages before the last span
}

// deliverLevel delivers the due messages of one level, and returns the time until it has more to do.
func (s *ScheduleService) deliverLevel(ctx context.Context, level int) (wait time.Duration, err error) {
	_, high, _ := s.store.QueueRange(message.TopicSchedule, int32(level))
	s.mu.Lock()
	from := s.offsets[level]
	spans := slices.Clone(s.ahead[level+1])
	s.mu.Unlock()

	st := &s.stalls[level]
	wait = nothingDue
	if len(spans) > 0 {
		if began := time.Now(); !began.Before(st.retry) {
			err = s.deliverBetween(ctx, level, from, spans)
			st.retry = time.Now().Add(evidence.Backoff(time.Since(began)))
		}
		wait = time.Until(st.retry)
		from = spans[len(spans)-1].To
	}
	if from >= high {
		return wait, err
	}

	s.note(level, from, high)
	at, next, failure := s.deliverRange(ctx, level, from, high)
	switch {
	case !errors.Is(failure, errUnreadable):
		st.since = time.Time{}
	case st.since.IsZero() || at > from:
		st.since = time.Now()
	case time.Since(st.since) >= orderPatience:
		s.unmark(level, at)
		s.resumeAfter(level, at, high)
	}
	return min(wait, next), cmp.Or(failure, err)
}

// deliverBetween delivers the messages from an offset on that precede the last of spans and are in none.
func (s *ScheduleService) deliverBetween(ctx context.Context, level int, from int64, spans []span) (failure error) {
	for _, done := range spans {
		at, _, err := s.deliverRange(ctx, level, from, done.From)
		if errors.Is(err, errUnreadable) {
			s.resumeAfter(level, at, done.From)
		}
		failure = cmp.Or(failure, err)
		from = done.To
	}
	return failure
}

// resumeAfter lets delivery resume after the unreadable messages from an offset on, at end or earlier.
func (s *ScheduleService) resumeAfter(level int, from, end int64) {
	next := evidence.NextKnown(from, end, func(offset int64) bool {
		var r engine.ReadResult
		defer r.Release()
		return s.read(&r, level, offset, 1) == nil
	})
	s.finish(level, next, next)
}

// unmark removes the empty span at an offset that cannot be read either, or a long fault would leave one for each batch.
func (s *ScheduleService) unmark(level int, offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setAhead(level, slices.DeleteFunc(s.ahead[level+1], func(x span) bool { return x == span{offset, offset} }))
}

// finish records that the messages in [from, to) of a level wait no more.
func (s *ScheduleService) finish(level int, from, to int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setAhead(level, append(s.ahead[level+1], span{from, to}))
	s.dirty = true
	s.steps++
	if s.steps%max(s.conf().DelayOffsetStep, 1) == 0 {
		s.Data = s.Data.Next(s.version(), s.clock().UnixMilli())
	}
}

// setAhead merges spans with each other and with the offset of their level. Called with mu held.
func (s *ScheduleService) setAhead(level int, spans []span) {
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.From, b.From) })
	merged := []span{{0, s.offsets[level]}}
	for _, next := range spans {
		if last := &merged[len(merged)-1]; next.From <= last.To {
			last.To = max(last.To, next.To)
		} else {
			merged = append(merged, next)
		}
	}
	s.offsets[level] = merged[0].To
	delete(s.ahead, level+1)
	if len(merged) > 1 {
		s.ahead[level+1] = merged[1:]
	}
}

// Pending returns the ranges [from, to) of undelivered messages, by the queue of their level. The last of each has no end.
func (s *ScheduleService) Pending() [][][2]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	levels := make([][][2]int64, len(s.offsets))
	for level, from := range s.offsets {
		for _, done := range s.ahead[level+1] {
			levels[level] = append(levels[level], [2]int64{from, done.From})
			from = done.To
		}
		levels[level] = append(levels[level], [2]int64{from, math.MaxInt64})
	}
	return levels
}
