package repair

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

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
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

// The pace of the scrubber. Rates are in bytes a second.
const (
	ScrubRate      = 8 << 20
	ScrubBusyRate  = 1 << 20         // of a regular cycle beside appends, whose syncs share the disk with it
	ScrubFastLog   = 8 << 20         // bytes a second from which a regular cycle leaves the newest segment alone
	ScrubCalm      = time.Second     // without an append, after which the log counts as idle
	scrubStep      = 256 << 10       // bytes of one read; a sync may have to wait for it
	ScrubDelay     = 3 * time.Second // after a start, which has other things to read
	scrubSaveEvery = 30 * time.Second
	scrubMinPause  = time.Minute
	scrubDuty      = 10 // the pause after a cycle is so many times its duration
)

// scrubber runs the cycles, on one goroutine.
type scrubber struct {
	h     *Healer
	asked chan struct{}
	debt  time.Duration // of reads that were too small to pause for
	saved time.Time

	urgent bool        // an operator has asked for this cycle
	seen   int64       // the end of the log at the last read
	grew   time.Time   // when that has changed last
	lap    int64       // the end of the log when its speed was judged
	lapAt  time.Time   // when that was
	fast   bool        // it grew by more than ScrubFastLog then
	yields atomic.Bool // it reads at ScrubBusyRate

	refetched int64          // the end of the last run of fillers that this cycle has requested
	settled   map[int64]bool // blanks for which all other copies have responded without records

	giveUpNext atomic.Bool // the next cycle accepts losses
	giveUp     bool        // this one does

	mu     sync.Mutex // guards status
	status ScrubStatus
}

// newScrubber returns a scrubber that resumes the cycle of the last process.
func newScrubber(h *Healer) *scrubber {
	sc := &scrubber{h: h, asked: make(chan struct{}, 1), settled: map[int64]bool{}}
	b, _ := vfs.ReadFile(h.o.FS, sc.path()) // without the file a new cycle begins
	if body, ok := vfs.Unseal(b); !ok || json.Unmarshal(body, &sc.status) != nil {
		sc.status = ScrubStatus{}
	}
	return sc
}

func (sc *scrubber) path() string {
	return path.Join(layout.OwnDir(sc.h.o.Dir), layout.Scrub)
}

// Scrub starts a cycle.
func (h *Healer) Scrub(acceptLoss bool) {
	if acceptLoss {
		h.Scrubber.giveUpNext.Store(true)
		h.giveUpWaiting()
	}
	run.Wake(h.Scrubber.asked)
}

// ScrubStatus returns the state of the scrubber.
func (h *Healer) ScrubStatus() ScrubStatus {
	st := h.Scrubber.Change(func(*ScrubStatus) {})
	st.BytesPerSecond = h.Scrubber.rate()
	return st
}

// Change applies f to the status and returns the result.
func (sc *scrubber) Change(f func(*ScrubStatus)) ScrubStatus {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	f(&sc.status)
	return sc.status
}

// rate returns the limit in bytes a second.
func (sc *scrubber) rate() int64 {
	h := sc.h
	o, longest := h.o.Scrub()
	if n := o.BytesPerSecond; n > 0 {
		return n
	}
	least := int64(ScrubRate)
	if sc.yields.Load() {
		least = ScrubBusyRate
	}
	return max(least, int64(float64(h.log.Flushed.Load()-h.log.Min())/longest.Seconds()))
}

// run runs cycles until ctx ends.
func (sc *scrubber) run(ctx context.Context) error {
	sc.seen = sc.h.log.Written.Load()
	sc.lap, sc.lapAt = sc.seen, time.Now()
	for pause := ScrubDelay; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-sc.asked:
			sc.urgent = true
			// The cycle of the last process has passed part of the data already, so another follows it.
			if !sc.h.ScrubStatus().Current.Began.IsZero() {
				run.Wake(sc.asked)
			}
		case <-time.After(pause):
			sc.urgent = false
			pause = scrubMinPause
			if o, _ := sc.h.o.Scrub(); !o.Enabled {
				continue
			}
		}

		began := time.Now()
		sc.cycle(ctx)
		sc.save()
		took := time.Since(began)
		_, longest := sc.h.o.Scrub()
		pause = max(scrubMinPause, min(scrubDuty*took, longest-took))
	}
}

// save writes the status to its file.
func (sc *scrubber) save() {
	sc.saved = time.Now()
	body, err := json.Marshal(sc.Change(func(*ScrubStatus) {}))
	if err == nil {
		err = vfs.ReplaceFile(sc.h.o.FS, sc.path(), vfs.Seal(body))
	}
	if err != nil && !mappedfile.IsFull(err) && sc.h.logged.Due(sc.path()) {
		sc.h.o.Logger.Warn("the progress of the scrubber cannot be saved: a restart repeats part of its cycle", "err", err)
	}
}

// Pace counts bytes that were read, and waits for as long as they take at the limit.
func (sc *scrubber) Pace(ctx context.Context, n int) error {
	sc.Change(func(st *ScrubStatus) {
		st.Bytes += int64(n)
		st.Current.Bytes += int64(n)
	})
	if time.Since(sc.saved) >= scrubSaveEvery {
		sc.save()
	}
	sc.look()
	sc.yields.Store(!sc.waitedFor() && time.Since(sc.grew) < ScrubCalm)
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
	end, now := sc.h.log.Written.Load(), time.Now()
	if end != sc.seen {
		sc.seen, sc.grew = end, now
	}
	if took := now.Sub(sc.lapAt); took >= ScrubCalm/8 {
		sc.fast = float64(end-sc.lap) > ScrubFastLog*took.Seconds()
		sc.lap, sc.lapAt = end, now
	}
}

// giveWay waits while the segment at pos is filled quickly, which is soon over. A read past the page cache holds the lock of its
// file while it waits for the busy disk, and appends would wait with it.
func (sc *scrubber) giveWay(ctx context.Context, pos int64) {
	for sc.look(); sc.fast && !sc.waitedFor() && sc.h.log.Written.Load() < sc.h.log.SegmentEnd(pos); sc.look() {
		if !run.Sleep(ctx, ScrubCalm/4, nil) {
			return
		}
	}
}

// count adds a result to the cycle.
func (sc *scrubber) count(repaired int, err error) {
	sc.Change(func(st *ScrubStatus) {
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
	h := sc.h
	sc.saved = time.Now()
	c := sc.Change(func(st *ScrubStatus) {
		// A cycle of the last process has passed part of the data, so it leaves the request to the next one too.
		sc.giveUp = sc.giveUpNext.Load()
		if st.Current.Began.IsZero() {
			sc.giveUp = sc.giveUpNext.Swap(false)
			st.Current = ScrubCycle{Began: h.o.Clock(), Pos: h.log.First(), End: h.log.Written.Load()}
		}
	}).Current

	// Reads past the page cache see only what has been flushed.
	if err := h.log.EnsureFlushed(min(c.End, h.log.Written.Load())); err != nil {
		return // the store is poisoned and has logged it
	}
	sc.scrubLog(ctx, c.Pos, c.End)
	if ctx.Err() == nil {
		sc.count(h.o.CheckFiles())
		sc.count(h.o.ScrubDerived(ctx, func(n int) error { return sc.Pace(ctx, n) }))
	}
	if o, _ := h.o.Scrub(); o.Others != nil && ctx.Err() == nil {
		sc.count(o.Others(ctx))
	}
	if ctx.Err() != nil {
		return
	}

	c = sc.Change(func(st *ScrubStatus) {
		st.Current.Ended = h.o.Clock()
		st.Last, st.Current = st.Current, ScrubCycle{}
		st.Cycles++
	}).Last
	if c.Repaired+c.Lost+c.Unrepaired > 0 {
		h.o.Logger.Warn("the scrubber has found corruption: check the disk",
			"repaired", c.Repaired, "lost", c.Lost, "unrepaired", c.Unrepaired, "bytes", c.Bytes, "err", c.Error)
	}
}

// scrubLog verifies the log on disk from pos, which was the start of a frame when it was saved, to end.
func (sc *scrubber) scrubLog(ctx context.Context, pos, end int64) {
	h := sc.h
	h.Sums.expire()
	sc.refetched = 0
	maps.DeleteFunc(sc.settled, func(pos int64, _ bool) bool { return sc.urgent || pos < h.log.Min() })
	device := h.log.DiskCopy()
	device.Most = scrubStep
	cells := newCellWalk(h)
	segment := int64(-1)
	for ctx.Err() == nil {
		sc.giveWay(ctx, pos)
		limit := h.log.Flushed.Load()
		if pos = max(pos, h.log.First()); pos >= min(end, limit) {
			return
		}
		repairs := h.Repairs.Load()
		losses := h.Losses.Load()
		if start := pos - pos%h.o.SegmentBytes; start != segment {
			segment = start
			sc.count(0, h.restoreSegment(pos))
		}

		if cells.stale() {
			cells = newCellWalk(h)
			device.Forget()
		}
		from := pos
		var err error
		if pos, err = sc.step(ctx, device, cells, pos, min(end, pos+scrubStep), limit); err != nil {
			pos = sc.repair(ctx, pos, limit, err)
			device.Err = nil
			device.Forget()
			cells = newCellWalk(h)
		}
		if pos == from && err == nil {
			return // the log ends inside a frame
		}
		sc.Change(func(st *ScrubStatus) {
			st.Current.Pos = pos
			st.Current.Repaired += h.Repairs.Load() - repairs
			st.Current.Lost += h.Losses.Load() - losses
		})
		_ = sc.Pace(ctx, device.BytesRead) // the loop checks ctx
		device.BytesRead = 0
	}
}

// step verifies frames from pos until it has passed to, or the end of the segment. After an error the position is that
// of the corruption.
func (sc *scrubber) step(ctx context.Context, device *frame.Scanner, cells *cellWalk, pos, to, limit int64) (int64, error) {
	l := sc.h.log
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
	sc.refetched, err = sc.h.refetch(ctx, pos)
	if err == nil && blank && pos%sc.h.o.SegmentBytes > 0 && sc.refetched == sc.h.log.SegmentEnd(pos) {
		sc.settled[pos] = true
	}
}

// repair deals with the corruption that the disk has at pos, and returns the position of a frame after it.
func (sc *scrubber) repair(ctx context.Context, pos, limit int64, cause error) int64 {
	h := sc.h
	if errors.Is(cause, disk.ErrOffsetTooSmall) {
		return h.log.SegmentEnd(pos)
	}
	cuts := h.log.Cuts.Load()
	err := h.await(ctx, pos, pos+1, sc.giveUp)
	file := h.log.FileCopy()
	if err == nil {
		// The log is sound for readers. If it is that only in the page cache, the disk gets it from there.
		begin := file.FrameBefore(pos, h.log.First(), limit)
		var next int64
		next, err = file.Verify(begin, pos+1, limit)
		device := h.log.DiskCopy()
		if _, onDisk := device.Verify(begin, next, limit); err == nil && onDisk != nil {
			if device.Err != nil && !disk.IsUnreadable(device.Err) {
				// The call has failed, as without a free descriptor. That is no evidence about the disk.
				sc.count(0, device.Err)
				return h.log.SegmentEnd(pos)
			}
			// The window now has all of it, so the bytes that are verified again are those that are written.
			b := bytes.Clone(file.Bytes(begin, int(min(next-begin, maxMergeBytes)), next))
			if _, err = file.Verify(begin, next, next); err == nil {
				err = h.log.Overwrite(begin, b, cuts)
			}
			if err == nil {
				h.repaired(begin, next, "page cache", cause)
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
