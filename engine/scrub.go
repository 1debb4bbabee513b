package engine

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/internal/run"
	"rmq/internal/vfs"
	"rmq/message"
)

// ScrubOptions configure the scrubber, which reads all stored data in the background and repairs what is corrupt. Without
// Options.Replicas it only reports corrupt records.
type ScrubOptions struct {
	// Enabled runs a cycle after each start and then regularly. Without it only [Store.Scrub] starts one.
	Enabled bool
	// BytesPerSecond limits its reads. 0: 8 MiB, but 1 MiB for a regular cycle while messages arrive; more if a cycle
	// would take over a third of the retention time.
	BytesPerSecond int64
	// Others verifies the files of the store's owner, once in each cycle, and returns how many it has repaired.
	Others func(ctx context.Context) (int, error)
}

// ScrubCycle is one pass over all stored data.
type ScrubCycle struct {
	Began      time.Time `json:"began,omitzero"`
	Ended      time.Time `json:"ended,omitzero"`
	Pos        int64     `json:"pos"` // the log is verified up to here
	End        int64     `json:"end"` // of the log, when the cycle began
	Bytes      int64     `json:"bytes"`
	Repaired   int64     `json:"repaired"`        // ranges of the log, and other files
	Lost       int64     `json:"lost"`            // ranges of the log of which no replica had a sound copy
	Unrepaired int64     `json:"unrepaired"`      // corruption that remains
	Error      string    `json:"error,omitempty"` // why the first of those remains
}

// ScrubStatus describes the scrubber. It is also the content of <root>/rmq/scrub.
type ScrubStatus struct {
	Current ScrubCycle `json:"current,omitzero"` // Began is zero between two cycles
	Last    ScrubCycle `json:"last,omitzero"`    // the newest complete one
	Cycles  int64      `json:"cycles"`           // complete ones

	Bytes          int64 `json:"-"` // read since the store was opened
	BytesPerSecond int64 `json:"-"` // the limit in effect
}

const (
	scrubRate      = 8 << 20
	scrubBusyRate  = 1 << 20         // of a regular cycle beside appends, whose syncs share the disk with it
	scrubFastLog   = 8 << 20         // bytes a second from which a regular cycle leaves the newest segment alone
	scrubCalm      = time.Second     // without an append, after which the log counts as idle
	scrubStep      = 256 << 10       // bytes of one read; a sync may have to wait for it
	scrubDelay     = 3 * time.Second // after a start, which has other things to read
	scrubSaveEvery = 30 * time.Second
	scrubMinPause  = time.Minute
	scrubDuty      = 10 // the pause after a cycle is so many times its duration
)

// scrubber runs the cycles, on one goroutine.
type scrubber struct {
	s     *Store
	asked chan struct{}
	debt  time.Duration // of reads that were too small to pause for
	saved time.Time

	urgent bool        // an operator has asked for this cycle
	seen   int64       // the end of the log at the last read
	grew   time.Time   // when that has changed last
	lap    int64       // the end of the log when its speed was judged
	lapAt  time.Time   // when that was
	fast   bool        // it grew by more than scrubFastLog then
	yields atomic.Bool // it reads at scrubBusyRate

	refetched int64          // the end of the last run of fillers that this cycle has requested
	settled   map[int64]bool // blanks for which all other copies have responded without records

	giveUpNext atomic.Bool // the next cycle accepts losses
	giveUp     bool        // this one does

	mu     sync.Mutex // guards status
	status ScrubStatus
}

// newScrubber returns a scrubber that resumes the cycle of the last process.
func newScrubber(s *Store) *scrubber {
	sc := &scrubber{s: s, asked: make(chan struct{}, 1), settled: map[int64]bool{}}
	b, _ := vfs.ReadFile(s.o.FS, sc.path()) // without the file a new cycle begins
	if body, ok := vfs.Unseal(b); !ok || json.Unmarshal(body, &sc.status) != nil {
		sc.status = ScrubStatus{}
	}
	return sc
}

func (sc *scrubber) path() string {
	return path.Join(layout.OwnDir(sc.s.o.Dir), layout.Scrub)
}

// Scrub starts a cycle now. If one is under way, another follows it. It does not wait; see [Store.ScrubStatus]. With
// acceptLoss that cycle gives up records that wait for an unreachable replica, or that the disk cannot read.
func (s *Store) Scrub(acceptLoss bool) error {
	if acceptLoss {
		s.scrub.giveUpNext.Store(true)
		s.heal.giveUpWaiting()
	}
	run.Wake(s.scrub.asked)
	return nil
}

// ScrubStatus returns the progress and the last result of the scrubber.
func (s *Store) ScrubStatus() ScrubStatus {
	st := s.scrub.change(func(*ScrubStatus) {})
	st.BytesPerSecond = s.scrub.rate()
	return st
}

// change applies f to the status and returns the result.
func (sc *scrubber) change(f func(*ScrubStatus)) ScrubStatus {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	f(&sc.status)
	return sc.status
}

// longest returns the time within which each byte is to be read: a third of its life, and a day at most.
func (sc *scrubber) longest() time.Duration {
	r := sc.s.Options().Retention
	if r.Disabled {
		return 24 * time.Hour
	}
	return min(24*time.Hour, max(time.Duration(r.ReservedHours)*time.Hour/3, scrubMinPause))
}

// rate returns the limit in bytes a second.
func (sc *scrubber) rate() int64 {
	s := sc.s
	if n := s.Options().Scrub.BytesPerSecond; n > 0 {
		return n
	}
	least := int64(scrubRate)
	if sc.yields.Load() {
		least = scrubBusyRate
	}
	return max(least, int64(float64(s.Flushed()-s.Min())/sc.longest().Seconds()))
}

// run runs cycles until ctx ends.
func (sc *scrubber) run(ctx context.Context) error {
	sc.seen = sc.s.Written()
	sc.lap, sc.lapAt = sc.seen, time.Now()
	for pause := scrubDelay; ; {
		t := time.NewTimer(pause)
		select {
		case <-ctx.Done():
			t.Stop()
			return nil
		case <-sc.asked:
			t.Stop()
			sc.urgent = true
			// The cycle of the last process has passed part of the data already, so another follows it.
			if !sc.s.ScrubStatus().Current.Began.IsZero() {
				run.Wake(sc.asked)
			}
		case <-t.C:
			sc.urgent = false
			if pause = scrubMinPause; !sc.s.Options().Scrub.Enabled {
				continue
			}
		}

		began := time.Now()
		sc.cycle(ctx)
		sc.save()
		took := time.Since(began)
		pause = max(scrubMinPause, min(scrubDuty*took, sc.longest()-took))
	}
}

// save writes the status to its file.
func (sc *scrubber) save() {
	sc.saved = time.Now()
	body, err := json.Marshal(sc.change(func(*ScrubStatus) {}))
	if err == nil {
		err = vfs.ReplaceFile(sc.s.o.FS, sc.path(), vfs.Seal(body))
	}
	if err != nil && !IsFull(err) && sc.s.heal.logged.Due(sc.path()) {
		sc.s.o.Logger.Warn("the progress of the scrubber cannot be saved: a restart repeats part of its cycle", "err", err)
	}
}

// pace counts bytes that were read, and waits for as long as they take at the limit.
func (sc *scrubber) pace(ctx context.Context, n int) error {
	sc.change(func(st *ScrubStatus) {
		st.Bytes += int64(n)
		st.Current.Bytes += int64(n)
	})
	if time.Since(sc.saved) >= scrubSaveEvery {
		sc.save()
	}
	sc.look()
	sc.yields.Store(!sc.waitedFor() && time.Since(sc.grew) < scrubCalm)
	sc.debt += time.Duration(float64(n) / float64(sc.rate()) * float64(time.Second))
	if sc.debt >= 10*time.Millisecond {
		run.Sleep(ctx, sc.debt, nil)
		sc.debt = 0
	}
	return context.Cause(ctx)
}

func (sc *scrubber) waitedFor() bool { return sc.urgent || len(sc.asked) > 0 }

// look notes the end of the log.
func (sc *scrubber) look() {
	end, now := sc.s.Written(), time.Now()
	if end != sc.seen {
		sc.seen, sc.grew = end, now
	}
	if took := now.Sub(sc.lapAt); took >= scrubCalm/8 {
		sc.fast = float64(end-sc.lap) > scrubFastLog*took.Seconds()
		sc.lap, sc.lapAt = end, now
	}
}

// giveWay waits while the segment at pos is filled quickly, which is soon over. A read past the page cache holds the lock of its
// file while it waits for the busy disk, and appends would wait with it.
func (sc *scrubber) giveWay(ctx context.Context, pos int64) {
	for sc.look(); sc.fast && !sc.waitedFor() && sc.s.Written() < sc.s.log.SegmentEnd(pos); sc.look() {
		if !run.Sleep(ctx, scrubCalm/4, nil) {
			return
		}
	}
}

// count adds a result to the cycle.
func (sc *scrubber) count(repaired int, err error) {
	sc.change(func(st *ScrubStatus) {
		c := &st.Current
		c.Repaired += int64(repaired)
		if err != nil && !errors.Is(err, context.Canceled) {
			c.Unrepaired++
			c.Error = cmp.Or(c.Error, err.Error())
		}
	})
}

// cycle verifies the log, and then what is derived from it.
func (sc *scrubber) cycle(ctx context.Context) {
	s := sc.s
	sc.saved = time.Now()
	c := sc.change(func(st *ScrubStatus) {
		// A cycle of the last process has passed part of the data, so it leaves the request to the next one too.
		sc.giveUp = sc.giveUpNext.Load()
		if st.Current.Began.IsZero() {
			sc.giveUp = sc.giveUpNext.Swap(false)
			st.Current = ScrubCycle{Began: s.o.Clock(), Pos: s.log.First(), End: s.Written()}
		}
	}).Current

	// Reads past the page cache see only what has been flushed.
	if err := s.log.EnsureFlushed(min(c.End, s.Written())); err != nil {
		return // the store is poisoned and has logged it
	}
	sc.scrubLog(ctx, c.Pos, c.End)
	if ctx.Err() == nil {
		sc.count(s.keeper.checkFiles())
		sc.count(s.scrubDerived(ctx, func(n int) error { return sc.pace(ctx, n) }))
	}
	if others := s.o.Scrub.Others; others != nil && ctx.Err() == nil {
		sc.count(others(ctx))
	}
	if ctx.Err() != nil {
		return
	}

	c = sc.change(func(st *ScrubStatus) {
		st.Current.Ended = s.o.Clock()
		st.Last, st.Current = st.Current, ScrubCycle{}
		st.Cycles++
	}).Last
	if c.Repaired+c.Lost+c.Unrepaired > 0 {
		s.o.Logger.Warn("the scrubber has found corruption: check the disk",
			"repaired", c.Repaired, "lost", c.Lost, "unrepaired", c.Unrepaired, "bytes", c.Bytes, "err", c.Error)
	}
}

// scrubLog verifies the log on disk from pos, which was the start of a frame when it was saved, to end.
func (sc *scrubber) scrubLog(ctx context.Context, pos, end int64) {
	s := sc.s
	s.sums.expire()
	sc.refetched = 0
	maps.DeleteFunc(sc.settled, func(pos int64, _ bool) bool { return sc.urgent || pos < s.Min() })
	device := s.log.DiskCopy()
	device.Most = scrubStep
	cells := newCellWalk(s)
	segment := int64(-1)
	for ctx.Err() == nil {
		sc.giveWay(ctx, pos)
		limit := s.Flushed()
		if pos = max(pos, s.log.First()); pos >= min(end, limit) {
			return
		}
		before := s.Stats()
		if start := pos - pos%s.o.SegmentBytes; start != segment {
			segment = start
			sc.count(0, s.restoreSegment(pos))
		}

		if cells.stale() {
			cells = newCellWalk(s)
			device.Forget()
		}
		from := pos
		var err error
		if pos, err = sc.step(ctx, device, cells, pos, min(end, pos+scrubStep), limit); err != nil {
			pos = sc.repair(ctx, pos, limit, err)
			device.Err = nil
			device.Forget()
			cells = newCellWalk(s)
		}
		if pos == from && err == nil {
			return // the log ends inside a frame
		}
		after := s.Stats()
		sc.change(func(st *ScrubStatus) {
			st.Current.Pos = pos
			st.Current.Repaired += after.Repairs - before.Repairs
			st.Current.Lost += after.Losses - before.Losses
		})
		_ = sc.pace(ctx, device.BytesRead) // the loop checks ctx
		device.BytesRead = 0
	}
}

// step verifies frames from pos until it has passed to, or the end of the segment. After an error the position is that
// of the corruption.
func (sc *scrubber) step(ctx context.Context, device *frame.Scanner, cells *cellWalk, pos, to, limit int64) (int64, error) {
	l := sc.s.log
	for to = min(to, l.SegmentEnd(pos)); pos < to; {
		f, err := device.FrameAt(pos, limit)
		if errors.Is(err, message.ErrShort) {
			break
		}
		if err != nil {
			return pos, err
		}
		if pos >= sc.refetched && (f.Blank || l.IsFilled(f.B, pos)) {
			sc.refetch(ctx, pos, f.Blank)
			if cells.stale() {
				return max(f.End, sc.refetched), nil
			}
		}
		// Units have checksums of their own.
		if l.Units == nil {
			if at, err := cells.add(f, pos); errors.Is(err, frame.ErrChanged) {
				return at, err
			} else if err != nil {
				sc.count(0, err)
			}
		}
		pos = f.End
	}
	return pos, nil
}

// refetch requests the records that the frame at pos may have replaced. Many sound segments end with a long blank, so
// regular cycles do not repeat the request for one.
func (sc *scrubber) refetch(ctx context.Context, pos int64, blank bool) {
	if sc.settled[pos] {
		return
	}
	var err error
	sc.refetched, err = sc.s.heal.refetch(ctx, pos)
	if err == nil && blank && pos%sc.s.o.SegmentBytes > 0 && sc.refetched == sc.s.log.SegmentEnd(pos) {
		sc.settled[pos] = true
	}
}

// repair deals with the corruption that the disk has at pos, and returns the position of a frame after it.
func (sc *scrubber) repair(ctx context.Context, pos, limit int64, cause error) int64 {
	s := sc.s
	if errors.Is(cause, ErrOffsetTooSmall) {
		return s.log.SegmentEnd(pos)
	}
	cuts := s.log.Cuts.Load()
	err := s.heal.await(ctx, pos, pos+1, sc.giveUp)
	file := s.log.FileCopy()
	if err == nil {
		// The log is sound for readers. If it is that only in the page cache, the disk gets it from there.
		begin := file.FrameBefore(pos, s.log.First(), limit)
		var next int64
		next, err = file.Verify(begin, pos+1, limit)
		if _, onDisk := s.log.DiskCopy().Verify(begin, next, limit); err == nil && onDisk != nil {
			// The window now has all of it, so the bytes that are verified again are those that are written.
			b := bytes.Clone(file.Bytes(begin, int(min(next-begin, maxMergeBytes)), next))
			if _, err = file.Verify(begin, next, next); err == nil {
				err = s.log.Overwrite(begin, b, cuts)
			}
			if err == nil {
				s.heal.repaired(begin, next, "page cache", cause)
			}
		}
		if err == nil && next > pos {
			return next
		}
	}
	if ctx.Err() != nil {
		return pos
	}
	sc.count(0, cmp.Or(err, cause))
	return file.Resume(pos, limit)
}
