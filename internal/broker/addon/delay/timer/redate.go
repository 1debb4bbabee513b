package timer

import (
	"context"

	"rmq/internal/base/clockstep"
	"rmq/message"
)

// The queue has due times by the clock at which they were written. After a step of the clock a message is written again
// with its new time:
//
//	forwards   when its old time has come, in place of its delivery
//	back       at once, with all others, because the index cannot find it by its new time
//
// A recall has the wait of its message, so both get the same time.

func (s *Service) steps() clockstep.Steps {
	if s.o.Steps == nil {
		return nil
	}
	return s.o.Steps()
}

// notedWait returns the wait in the record of e, unless that is for another time: an earlier release leaves the
// property in a message that is delivered and sent again.
func notedWait(r *message.Record, e entry) clockstep.Wait {
	w := clockstep.Parse(r.Properties.Get(clockstep.Property))
	isCopy := r.PreparedTransactionOffset != 0 || r.Properties.Get(propRolled) != nil
	if w.FirstDue() == e.due() || isCopy || r.Properties.Get(message.PropTimerRecall) != nil {
		return w
	}
	return clockstep.Wait{}
}

// waitOf returns the wait of the record of e. It assumes one only if a copy has room to keep it.
func waitOf(r *message.Record, e entry, steps clockstep.Steps) clockstep.Wait {
	w := notedWait(r, e)
	if w.After == 0 && len(r.Properties)+clockstep.Room <= message.MaxPropertiesBytes {
		return steps.Assume(e.due())
	}
	return w
}

// dueOf returns the time at which the record of e is due by the present clock.
func (s *Service) dueOf(r *message.Record, e entry) int64 {
	if steps := s.steps(); len(steps) > 1 {
		if due, ok := steps.Due(waitOf(r, e, steps)); ok {
			return due
		}
	}
	return e.due()
}

// firstDue returns the time at which the record of e was due before any step. Recalls name their messages by it.
func firstDue(r *message.Record, e entry) int64 {
	if w := notedWait(r, e); w.After != 0 {
		return w.FirstDue()
	}
	return e.due()
}

// redateAll writes all messages again that were read and wait. Nothing must have been delivered since begin.
func (s *Service) redateAll(ctx context.Context) error {
	for s.low < s.read {
		chunk := s.low / chunkEntries
		var wait []entry
		s.waitingOf(chunk, anyDue, func(e entry) { wait = append(wait, e) })
		if err := s.rewriteUpTo(ctx, wait, anyDue, min((chunk+1)*chunkEntries, s.read)); err != nil {
			return err
		}
	}
	s.awaited = s.copiedEnd
	return nil
}
