package timer

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"rmq/engine"
	"rmq/internal/base/clockstep"
	"rmq/internal/disk/evidence"
	"rmq/message"
)

// keepPeriod is the time between two searches for records that retention will remove soon.
const keepPeriod = time.Minute

// RewriteBefore has the messages that wait before an offset written to the log again soon, so that their segments can be deleted.
// It has no effect while another node leads.
func (s *Service) RewriteBefore(offset int64) {
	s.wanted.Store(offset)
	s.Arrive()
}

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
	if soon {
		return false, nil
	}
	if s.known == 0 {
		s.forget(now)
	}

	oldest := max(min(s.index.oldest(s.elsewhere), s.read), s.low)
	first, _, _ := s.o.Store.QueueRange(message.TopicTimer, 0)
	first = min(first, s.read)
	s.removed(oldest, first)
	s.moveLow(max(oldest, first))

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
	case low >= s.handed && !s.told && !s.waitsInGap():
		s.told = true
		s.o.Logger.Info("all pending timed messages are at the end of the timer topic: " +
			"stop this broker now, and Apache's broker can resume from there")
	}
	end = max(end, s.handed, s.redone, s.urged)
	end = min(end, s.read)
	young := low >= end
	if young && s.dense != low+1 {
		end = min(s.localLow(), s.read)
	}
	if low >= end {
		s.checked = now
		s.urged = 0
		return false, nil
	}

	chunk := low / chunkEntries
	upto := min((chunk+1)*chunkEntries, end)
	notDue := entry{key: (now.UnixMilli() + 1) << 1}
	var wait []entry
	s.waitingOf(chunk, notDue, func(e entry) {
		if e.offset < upto && !e.before(notDue) {
			wait = append(wait, e)
		}
	})
	// The next leader downloads all records from low on, so a few that wait among many delivered ones leave the bucket
	// early. Copies of more would push others off the disk, and be uploaded without end.
	if young && int64(len(wait))*sparse > upto-low {
		s.dense = low + 1
		return true, nil
	}

	err = s.rewriteUpTo(ctx, wait, notDue, upto)
	return err == nil, err
}

// rewriteUpTo writes the waiting entries before an offset again, and moves low there. See scanChunk for first.
func (s *Service) rewriteUpTo(ctx context.Context, wait []entry, first entry, upto int64) error {
	written := map[int64]struct{}{}
	for batch := range slices.Chunk(wait, readBatch) {
		if err := s.rewrite(ctx, batch, first, written); err != nil {
			return err
		}
	}

	// Once low has passed the originals, done need not list them.
	for pos := range written {
		delete(s.done, pos)
	}
	s.moveLow(upto)
	return nil
}

// sparse is the number of records for each waiting one from which on a part of the queue counts as mostly delivered.
const sparse = 4

// localLow returns the offset before which the records are in a bucket.
func (s *Service) localLow() int64 {
	if tiered, ok := s.o.Store.(interface {
		LocalLow(topic string, queueID int32) int64
	}); ok {
		return tiered.LocalLow(message.TopicTimer, 0)
	}
	return 0
}

// moveLow records that no message before an offset waits, except in open gaps.
func (s *Service) moveLow(low int64) {
	s.low = low
	s.index.forget(low)
	n := len(s.gaps) + len(s.unmatched)
	s.gaps = slices.DeleteFunc(s.gaps, func(g gap) bool { return !g.open() && g.To <= low })
	// The copies from the last gap need their recalls until they have been read.
	_, high, _ := s.o.Store.QueueRange(message.TopicTimer, 0)
	if !s.waitsInGap() && s.read >= high && s.now.Sub(s.retryAt) >= keepPeriod {
		clear(s.unmatched)
	}
	s.regapped = s.regapped || len(s.gaps)+len(s.unmatched) < n
	s.progress()
}

// removed reports that retention has taken the records in [from, to), among which messages waited.
func (s *Service) removed(from, to int64) {
	if from < to {
		s.o.Skipped(from, goneError{to - from, "timed messages that waited were removed with the oldest files of a full disk, " +
			"or beyond fileReservedSize"})
	}
}

// rewrite appends the records of entries to the timer topic once more, and notes their positions in written. See
// scanChunk for first.
func (s *Service) rewrite(ctx context.Context, wait []entry, first entry, written map[int64]struct{}) error {
	var moves []*move
	for _, e := range wait {
		if s.elsewhere(e) {
			continue
		}
		_, err := s.readEach(e.offset, 1, func(offset int64, rec []byte) {
			var m message.Record
			if err := message.ParseRecord(rec, &m); err != nil {
				s.o.Skipped(offset, err)
				return
			}
			moves = s.appendCopy(moves, &m, e)
		})
		switch evidence.Of(err) {
		case evidence.Unknown:
			s.postpone(e.offset, s.gapEnd(e.offset), first, err)
		case evidence.Gone:
			s.o.Skipped(e.offset, err)
		case evidence.Here:
		}
	}
	return s.putCopies(ctx, moves, written)
}

// appendCopy appends the move of a waiting record to the end of the timer topic.
func (s *Service) appendCopy(moves []*move, m *message.Record, e entry) []*move {
	if c := s.copyOf(m, e); c != nil {
		return append(moves, c)
	}
	return moves
}

// copyOf returns that move, or nil if the record waits no more.
func (s *Service) copyOf(m *message.Record, e entry) *move {
	if s.o.Deleted(m) {
		// A copy would come after the deletion, and so count as a message of a new topic of that name.
		s.left(topicOf(m))
		return nil
	}

	due := s.dueOf(m, e)
	set := []string{message.PropTimerOut, strconv.FormatInt(message.TimerOut(due), 10)}
	if due != e.due() || m.Properties.Get(clockstep.Property) != nil {
		set = append(set, clockstep.Property, waitOf(m, e, s.steps()).String())
	}

	// The copy has the position of its original, so that Service.delivered can match the two after a restart.
	m.PreparedTransactionOffset = m.PhysicalOffset
	times, _ := strconv.Atoi(string(m.Properties.Get(propRolled)))
	copied, err := again(m, message.TopicTimer, 0, s.o.StoreHost, append(set, propRolled, strconv.Itoa(times+1)))
	if err != nil { // the properties may have no room for the count
		copied, err = again(m, message.TopicTimer, 0, s.o.StoreHost, set)
	}
	if err != nil {
		s.o.Skipped(e.offset, err)
		return nil
	}
	return &move{
		Append: engine.Append{Record: copied},
		entry:  e,
		topic:  topicOf(m),
		from:   m.PhysicalOffset,
		waits:  true,
	}
}

// putCopies stores the moves of appendCopy, and notes the positions of their originals in written.
func (s *Service) putCopies(ctx context.Context, moves []*move, written map[int64]struct{}) error {
	return s.put(ctx, moves, func(m *move, done bool) {
		if done {
			s.left(m.topic)
			s.done[m.from] = copied{topic: m.topic, waits: true}
			written[m.from] = struct{}{}
		}
	})
}
