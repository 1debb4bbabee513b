package mappedfile

import "time"

const (
	paceFloor = 4 << 20     // bytes a second that are filled during appends, however slow those are
	paceCalm  = time.Second // after so long without an append the disk is free, and filling runs at full speed
	paceGroup = 64 << 10    // above so many bytes in a sync of the log, zeros cost more than they save
	paceLook  = time.Second // the longest interval over which the bytes in a sync are averaged
)

// pace keeps the filling of a new file just ahead of the log that will need it. Filling faster would hurt: the same
// disk syncs the appends, and each sync waits for the zeros queued before it.
//
// Zeros save each sync a commit of the file system's journal. When many messages share a sync, their zeros cost more
// than that commit, and nothing is filled.
type pace struct {
	start, size int64        // of the new file
	syncs       func() int64 // of the log so far; nil: the file has to be filled in any case

	seen   int64     // end of the log at the last call of wait
	append time.Time // when wait last saw the log grow; zero before that

	// The state when appends began. From then on, the rest of the file is filled while the log uses three quarters of
	// its room.
	began  time.Time
	filled int64 // bytes of the file
	from   int64 // end of the log

	// The state at the last call of look.
	looked   time.Time
	at       int64 // end of the log
	syncedAt int64 // number of syncs
	grouped  bool  // many messages share a sync
}

// due reports whether the log is about to need the file. A half-filled file is better than an append that waits.
func (p *pace) due(appended int64, now time.Time) bool {
	left := p.start - appended
	busy := now.Sub(p.append) <= paceCalm
	return p.syncs != nil && busy && left > 0 && left < p.room()/8
}

// room returns how many bytes the log could still take, when appends began, before it needs the file.
func (p *pace) room() int64 {
	return min(max(p.start-p.from, 1), p.size)
}

// wait returns how long filling should pause, given the bytes filled and the end of the log.
func (p *pace) wait(filled, appended int64, now time.Time) time.Duration {
	// A fast log passes through a small file before paceLook is over.
	if p.syncs != nil && (now.Sub(p.looked) >= paceLook || appended-p.at >= p.size/8) {
		p.look(filled, appended, now)
	}

	// A young store would write a second file of zeros that it may never need, or need for syncs too large to gain from them.
	if p.syncs != nil && p.start-appended > p.size-p.size/8 {
		p.seen = appended
		return paceLook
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
	if p.grouped {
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

// look decides whether filling pays off, from the bytes in a sync since its last call.
func (p *pace) look(filled, appended int64, now time.Time) {
	syncs := p.syncs()
	was := p.grouped
	n := syncs - p.syncedAt
	if n > 0 && !p.looked.IsZero() {
		p.grouped = appended-p.at > n*paceGroup
	}
	p.looked = now
	p.at = appended
	p.syncedAt = syncs

	// When filling resumes, start the budget anew instead of catching up on the pause.
	if was && !p.grouped {
		p.began = now
		p.filled = filled
		p.from = appended
	}
}
