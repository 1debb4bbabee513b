package delay

import (
	"time"

	"rmq/engine"
	"rmq/internal/base/clockstep"
	"rmq/message"
)

// The queue entries of a level have due times by the clock at which they were written. Once the clock has stepped, the
// wait in a record decides.

// head is the first message of a level that waits.
type head struct {
	known  bool
	offset int64
	wait   clockstep.Wait
}

func waitOf(rec []byte) clockstep.Wait {
	var r message.Record
	if message.ParseRecord(rec, &r) != nil {
		return clockstep.Wait{}
	}
	return clockstep.Parse(r.Properties.Get(clockstep.Property))
}

// headLeft returns the time for which the message at an offset still waits. ok is false if its queue entry decides.
func (s *ScheduleService) headLeft(level int, offset int64) (left time.Duration, ok bool) {
	h := &s.heads[level]
	if !h.known || h.offset != offset {
		// Otherwise no entry is too late, and countDue finds those that are too early.
		if s.clockSteps().LastBack() == 0 {
			return 0, false
		}
		var r engine.ReadResult
		defer r.Release()
		*h = head{known: true, offset: offset}
		if s.read(&r, level, offset, 1) == nil { // after a failure the message is at most one delay late
			r.Each(func(rec []byte) { h.wait = waitOf(rec) })
		}
	}
	now := s.clock()
	due, ok := s.clockSteps().Due(h.wait)
	return time.UnixMilli(due).Sub(now), ok
}

// countDue returns how many of the messages in r, which begins at offset, are due. byEntry is that number by the queue.
func (s *ScheduleService) countDue(r *engine.ReadResult, level int, offset int64, byEntry int) (n int) {
	now := s.clock().UnixMilli()
	steps := s.clockSteps()
	if len(steps) <= 1 {
		return byEntry
	}
	waits := false
	r.Each(func(rec []byte) {
		if waits {
			return
		}
		wait := waitOf(rec)
		due, ok := steps.Due(wait)
		if waits = ok && due > now || !ok && n >= byEntry; waits {
			s.heads[level] = head{known: true, offset: offset + int64(n), wait: wait}
		} else {
			n++
		}
	})
	return n
}
