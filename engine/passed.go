package engine

import (
	"log/slog"
	"slices"
	"sync"
	"time"
)

// clockTrust is the time for which the wall clock must stay ahead of the elapsed time before it is trusted.
const clockTrust = time.Hour

// clockSlack is the largest correction by a time server that is trusted at once.
const clockSlack = time.Minute

// passed measures the time that has really passed. A wrong time server, or a host that wakes up with another date, can
// set the wall clock days ahead for a moment, and by that clock every segment would expire. The running time of this
// process is certain. Safe for concurrent use.
type passed struct {
	mu      sync.Mutex
	began   time.Time     // with the reading of the monotonic clock
	base    time.Time     // the wall clock at began, as far as it is trusted
	doubted time.Duration // how long the process had run when the clock was first seen ahead; 0: it is not ahead
}

// now returns the time by which segments age. It is never later than wall.
func (p *passed) now(wall time.Time, log *slog.Logger) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	wall = wall.Round(0) // without the monotonic clock, by which nothing would be ahead
	if p.began.IsZero() {
		p.began = time.Now()
		p.base = wall
	}

	elapsed := time.Since(p.began)
	ahead := wall.Sub(p.base.Add(elapsed))
	switch {
	case ahead <= clockSlack:
		p.trust(wall, elapsed)
	case p.doubted == 0:
		p.doubted = max(elapsed, 1)
		log.Warn("the clock of this machine is ahead of the time that has passed: "+
			"no message expires by it until it has stayed so for an hour", "ahead", ahead.Round(time.Second))
	case elapsed-p.doubted >= clockTrust:
		p.trust(wall, elapsed)
	}

	if now := p.base.Add(elapsed); now.Before(wall) {
		return now
	}
	return wall
}

// trust accepts wall as the true time after the process has run for elapsed.
func (p *passed) trust(wall time.Time, elapsed time.Duration) {
	p.base = wall.Add(-elapsed)
	p.doubted = 0
}

// rejuvenate returns a copy of files with shifted times, so that their age by the wall clock is their real age.
func (p *passed) rejuvenate(files []segmentAge, wall time.Time, log *slog.Logger) []segmentAge {
	ahead := wall.Round(0).Sub(p.now(wall, log))
	files = slices.Clone(files)
	for i := range files {
		files[i].Mtime = files[i].Mtime.Add(ahead)
	}
	return files
}
