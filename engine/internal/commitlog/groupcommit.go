package commitlog

import (
	"runtime"
	"time"
)

const (
	// gatherLimit bounds the time in gather. A flush takes four times as long on a fast disk.
	gatherLimit = 30 * time.Microsecond
	// gatherQuiet is the time without a new record after which gather gives up.
	gatherQuiet = 5 * time.Microsecond
)

// gather yields to the producers that the last group has woken, until as many records wait as
// were in it or no more come. Without it every group would have only half of the producers: those that
// one flush wakes would just miss the next.
func (l *CommitLog) gather() {
	if l.group < 2 || l.Tail.Load() == l.Written.Load() {
		return
	}
	began := time.Now()
	lastArrival := began
	have := l.Records.Load()
	for have-l.grouped < l.group {
		runtime.Gosched()
		now := time.Now()
		if n := l.Records.Load(); n != have {
			lastArrival = now
			have = n
		} else if now.Sub(lastArrival) > gatherQuiet {
			return
		}
		if now.Sub(began) > gatherLimit {
			return
		}
	}
}
