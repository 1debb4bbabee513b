package timer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"rmq/engine"
	"rmq/message"
)

// keepPeriod is the time between two searches for records that retention will remove soon.
const keepPeriod = time.Minute

// keep moves low up to the first record that waits, so that the next master does not read the earlier ones. Then it
// writes messages that have waited for long to the log again, before their files expire. It handles one chunk of the
// queue in a call, and reports whether it did. It is called when nothing is due.
func (s *Service) keep(ctx context.Context, now time.Time) (more bool, err error) {
	over := s.o.HandOver != nil && s.o.HandOver()
	if !over {
		s.handed = 0
		s.told = false
	}

	// Search once in keepPeriod, and sooner if the clock was set back or a hand-over is under way.
	recent := now.Sub(s.checked) < keepPeriod && !now.Before(s.checked)
	soon := recent && over == s.told
	if soon || len(s.late) > 0 {
		return false, nil
	}
	if s.known == 0 {
		s.forget(now)
	}

	// On a full disk, or beyond fileReservedSize, retention removes files whatever their age. Their messages are lost, the others go on.
	first, _, ok := s.o.Store.QueueRange(message.TopicTimer, 0)
	if ok && first > s.low {
		s.o.Logger.Warn("timed messages that waited were removed with the oldest files of a full disk, or beyond fileReservedSize",
			"entries", first-s.low)
		s.low = first
		s.index.forget(first)
	}
	oldest := min(s.index.oldest(), s.read)
	if oldest > s.low {
		s.low = oldest
		s.index.forget(oldest)
		s.progress()
	}

	// Records before end are written again: the old ones, and for a hand-over all that had been read when it began.
	cutoff := now.Add(-s.o.Rewrite()).UnixMilli()
	end, err := s.o.Store.OffsetByTime(message.TopicTimer, 0, cutoff, engine.LowerBound)
	if err != nil && !errors.Is(err, engine.ErrNotFound) {
		return false, err
	}
	low := s.low
	switch {
	case !over:
	case s.handed == 0:
		s.handed = max(s.read, 1)
	case low >= s.handed && !s.told:
		s.told = true
		s.o.Logger.Info("all pending timed messages are at the end of the timer topic: " +
			"stop this broker now, and Apache's broker can resume from there")
	}
	end = max(end, s.handed, s.redone)
	end = min(end, s.read)
	if low >= end {
		s.checked = now
		return false, nil
	}

	chunk := low / chunkEntries
	upto := min((chunk+1)*chunkEntries, end)
	var wait []entry
	err = s.waitingOf(chunk, func(e entry) {
		if e.offset < upto && e.due() > now.UnixMilli() {
			wait = append(wait, e)
		}
	})
	if n := len(s.late); err == nil && n > 0 {
		// The scan added these, and the index has them already.
		s.late = nil
		err = fmt.Errorf("%d timed messages cannot be read to write them again", n)
	}
	if err != nil {
		return false, err
	}

	written := map[int64]struct{}{}
	for at := 0; at < len(wait); at += readBatch {
		batch := wait[at:min(at+readBatch, len(wait))]
		if err := s.rewrite(ctx, batch, written); err != nil {
			return false, err
		}
	}

	// Once low has passed the originals, done need not list them.
	for pos := range written {
		delete(s.done, pos)
	}
	s.low = upto
	s.index.forget(upto)
	s.progress()
	return true, nil
}

// rewrite appends the records of entries to the timer topic once more, and notes their positions in written.
func (s *Service) rewrite(ctx context.Context, wait []entry, written map[int64]struct{}) error {
	var moves []*move
	for _, e := range wait {
		var r engine.ReadResult
		err := s.o.Read(&r, &engine.ReadQuery{
			Topic:    message.TopicTimer,
			Offset:   e.offset,
			MaxCount: 1,
			MaxBytes: readBytes,
		})
		if err == nil && r.Count() == 0 {
			s.o.Skipped(e.offset, engine.ErrNotFound)
		}

		r.Each(func(rec []byte) {
			var m message.Record
			if err = message.ParseRecord(rec, &m); err != nil {
				return
			}
			if s.o.Deleted(&m) {
				// A copy would come after the deletion, and so count as a message of a new topic of that name.
				s.left(topicOf(&m))
				return
			}

			// The copy has the position of its original, so that Service.delivered can match the two after a restart.
			m.PreparedTransactionOffset = m.PhysicalOffset
			times, _ := strconv.Atoi(string(m.Properties.Get(propRolled)))
			set := []string{propRolled, strconv.Itoa(times + 1)}
			var copied []byte
			copied, err = again(&m, message.TopicTimer, 0, s.o.StoreHost, set)
			moves = append(moves, &move{
				Append: engine.Append{Record: copied},
				entry:  e,
				topic:  topicOf(&m),
				from:   m.PhysicalOffset,
			})
		})
		r.Release()
		if err != nil {
			return err
		}
	}

	return s.put(ctx, moves, func(m *move, done bool) {
		if done {
			s.left(m.topic)
			s.done[m.from] = copied{topic: m.topic, waits: true}
			written[m.from] = struct{}{}
		}
	})
}
