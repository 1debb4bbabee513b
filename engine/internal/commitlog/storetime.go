package commitlog

import (
	"time"

	"rmq/engine/internal/layout"
	"rmq/engine/internal/queue"
	"rmq/message"
)

// Store times never decrease, so one record from a clock that was ahead dates all later ones. A step forwards while
// the store is open is ignored, see package steady. Across a start or a change of leader either clock may be the wrong
// one, and times that are too early would make messages expire. So only Options.ResetStoreTime sets store times back.

// ahead returns by how much a store time is ahead of the clock, or 0 if clocks may well differ by that.
func (l *CommitLog) ahead(storeTime int64) time.Duration {
	if d := time.UnixMilli(storeTime).Sub(l.now()); d > time.Minute {
		return d.Round(time.Second)
	}
	return 0
}

// ResumeTime continues the store times after records that this process has not stamped. Called with mu held, or before
// the first append.
func (l *CommitLog) ResumeTime(newest int64) {
	l.lastTime = max(l.lastTime, newest)
	switch ahead := l.ahead(l.lastTime); {
	case ahead == 0:
	case l.o.ResetStoreTime:
		l.lastTime = l.now().UnixMilli()
		l.o.Logger.Warn("store times are set back to the clock", "by", ahead, "why", "resetStoreTime=true")
	default:
		l.o.Logger.Warn("store times are ahead of the clock: new messages are dated in the future", "ahead", ahead,
			"fix", "correct the clock; if it is right, restart each node with resetStoreTime=true")
	}
}

// WarnOfLongStop warns at a start by whose clock the whole log has expired. A step ahead looks like a long stop.
func (l *CommitLog) WarnOfLongStop(reservedHours float64) {
	age := l.now().Sub(time.UnixMilli(l.lastTime))
	if l.lastTime > 0 && age.Hours() > reservedHours {
		l.o.Logger.Warn("by the clock all messages are older than fileReservedTime", "newest", time.UnixMilli(l.lastTime),
			"fix", "if the clock is wrong, stop the broker and correct it")
	}
}

// NoteSetback is called by the dispatcher with a record whose store time is lower than one before it.
func (l *CommitLog) NoteSetback(r *message.Record, before int64) {
	if l.ahead(before) > 0 && !r.IsFiller() {
		l.Setback.Store(&layout.Setback{Pos: r.PhysicalOffset, Time: r.StoreTimestamp, From: max(before, l.Setback.Load().Latest())})
	}
}

// End returns the point after all records that have a position.
func (l *CommitLog) End() queue.LogPoint {
	l.mu.Lock()
	defer l.mu.Unlock()
	return queue.LogPoint{
		Pos:  l.Tail.Load(),
		Time: max(l.lastTime, l.DispatchedTime.Load(), l.Setback.Load().Latest(), l.now().UnixMilli()),
	}
}
