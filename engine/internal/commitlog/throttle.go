package commitlog

import (
	"context"
	"time"
)

// A pause of the writer lasts at least minPause, which a timer can keep, and at most maxPause.
const (
	minPause = time.Millisecond
	maxPause = 20 * time.Millisecond
)

// throttle slows the writer from half of MaxUnflushed on. At the limit itself all appends wait for one long sync.
type throttle struct {
	flushed int64     // the position for which since holds
	since   time.Time // when the log passed the half; zero: it has not
	owed    time.Duration
}

// pause returns the time to wait after a write of n bytes that leaves room below the limit. The room is to last for half
// a sync: the last one, or the running one once that has taken longer. So it shrinks, but does not run out.
func (t *throttle) pause(n, room, flushed int64, lastSync time.Duration, now time.Time) time.Duration {
	if t.since.IsZero() || flushed != t.flushed {
		*t = throttle{flushed: flushed, since: now}
	}
	horizon := max(lastSync, now.Sub(t.since)) / 2
	t.owed += time.Duration(float64(horizon) * float64(n) / float64(max(room, n)))
	if t.owed < minPause {
		return 0
	}
	pause := min(t.owed, maxPause)
	t.owed = 0
	return pause
}

// slowDown pauses after the write of [from, to) under async flush. No other write starts meanwhile.
func (l *CommitLog) slowDown(from, to int64) {
	flushed := l.Flushed.Load()
	room := l.o.MaxUnflushed - (to - flushed)
	// The flusher looks once in a writebackGap, so below two of them no sync may be running.
	if room > l.o.MaxUnflushed/2 || l.o.MaxUnflushed < 2*writebackGap {
		return
	}
	if pause := l.throttle.pause(to-from, room, flushed, time.Duration(l.lastSync.Load()), time.Now()); pause > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), pause)
		defer cancel()
		_ = l.Flushed.Wait(ctx, flushed+1) // the next write sees a failure
	}
}
