package mappedfile

import "time"

const (
	paceFloor = 4 << 20     // bytes a second that are filled during appends, however slow those are
	paceCalm  = time.Second // after so long without an append the disk is free, and filling runs at full speed
	paceLook  = time.Second // the pause while nothing is to be filled
)

// pace keeps the filling of a new file just ahead of the log that will need it. Filling faster would hurt: the same
// disk syncs the appends, and each sync waits for the zeros queued before it.
//
// A file that need not be filled gets its zeros only while the disk is free.
type pace struct {
	start, size int64        // of the new file
	syncs       func() int64 // of the log so far; nil: the file has to be filled in any case

	seen   int64     // end of the log at the last call of wait
	synced int64     // its syncs then
	append time.Time // when wait last saw the log grow; zero before that

	// The state when appends began. From then on, the rest of the file is filled while the log uses three quarters of
	// its room.
	began  time.Time
	filled int64 // bytes of the file
	from   int64 // end of the log
}

// due reports whether the log is about to need the file. A half-filled file is better than an append that waits.
func (p *pace) due(appended int64, now time.Time) bool {
	left := p.start - appended
	busy := now.Sub(p.append) <= paceCalm
	return p.syncs != nil && busy && left > 0 && left < p.room()/4
}

// room returns how many bytes the log could still take, when appends began, before it needs the file.
func (p *pace) room() int64 {
	return min(max(p.start-p.from, 1), p.size)
}

// wait returns how long filling should pause, given the bytes filled and the end of the log.
func (p *pace) wait(filled, appended int64, now time.Time) time.Duration {
	// A young store would write a second file of zeros that it may never need, or need for syncs too large to gain from them.
	if p.syncs != nil && p.start-appended > p.size-p.size/8 {
		p.seen = appended
		return paceLook
	}

	if p.syncs != nil && p.syncs() != p.synced {
		p.synced = p.syncs()
		p.append = now
	}
	calm := now.Sub(p.append) > paceCalm
	if appended != p.seen {
		if calm {
			p.began = now
			p.filled = filled
			p.from = p.seen
		}
		p.seen = appended
		p.append = now
		calm = false
	}

	if calm {
		return 0
	}
	if p.syncs != nil {
		return paceLook
	}

	// The budget is the file's share for the log's progress, plus paceFloor for each second. Pause until paceFloor has
	// made up for anything beyond it.
	rest := float64(p.size - p.filled)
	progress := float64(appended - p.from)
	needed := rest * progress / float64(p.room()) * 4 / 3
	elapsed := now.Sub(p.began).Seconds()
	ahead := float64(filled-p.filled) - max(needed, 0) - paceFloor*elapsed
	pause := time.Duration(ahead / paceFloor * float64(time.Second))
	return max(pause, 0)
}
