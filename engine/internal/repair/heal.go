package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/mappedfile"
	"rmq/engine/internal/queue"
	"rmq/internal/base/run"
	"rmq/internal/disk/evidence"
)

// The waits and limits of repairs.
const (
	readerPatience = time.Second            // a reader's wait for a repair
	Pause          = 250 * time.Millisecond // between two attempts, at first
	MaxPause       = 2 * time.Second
	maxRepairJobs  = 256
)

// Options are those of the log, those of the engine that concern repairs, and the calls into the engine.
type Options struct {
	*commitlog.Options
	Replicas    func() []Replica // nil: corrupt records are reported, and stay
	Archive     Archive
	Unreachable func(pos int64) error
	Dropping    func(Dropped) error

	Command     string      // that repairs the store offline
	Checkpoints sync.Locker // keeps retention out
	Healed      func()      // called after a repair that may have left a segment without records
	Scrub       func() (o ScrubOptions, longestCycle time.Duration)
	// The parts of a scrub after the log. They return the number of their repairs.
	CheckFiles   func() (int, error)
	ScrubDerived func(ctx context.Context, pace func(bytes int) error) (int, error)
}

// replicas returns the other copies of the log.
func (o *Options) replicas() []Replica {
	if o.Replicas == nil {
		return nil
	}
	return o.Replicas()
}

// Healer repairs the log of a running store, on one goroutine. Readers verify by themselves, and come here only with
// corruption.
type Healer struct {
	o        Options
	log      *commitlog.CommitLog
	queues   *queue.Table
	Scrubber *scrubber
	Sums     logSums
	closed   <-chan struct{}

	wake    chan struct{}
	newLoss chan struct{} // wakes runRefetch
	turn    chan struct{} // held by a repair, since calls to a replica must not overlap
	last    anchor        // the newest frame when the store opened; nothing else vouches for the end of an idle log

	// walked is where the last walk from the start of a segment has stopped, and cuts belongs to it.
	walked, cuts int64

	lostRanges lostRanges

	mu         sync.Mutex // guards the next fields, and those of the jobs
	jobs       []*repairJob
	unexported map[int64]time.Time // when an export has first met the bad sector at a position
	filled     []int64             // the first frames of recent losses

	Repairs, RepairedBytes atomic.Int64
	Losses, LostBytes      atomic.Int64
	logged                 run.Seldom
}

// New returns a healer without a log, which can restore the files of one.
func New(o Options) *Healer {
	h := &Healer{
		o:          o,
		wake:       make(chan struct{}, 1),
		turn:       make(chan struct{}, 1),
		newLoss:    make(chan struct{}, 1),
		unexported: map[int64]time.Time{},
	}
	h.Sums.h = h
	h.Scrubber = newScrubber(h)
	return h
}

// Attach gives h the log, before its recovery.
func (h *Healer) Attach(log *commitlog.CommitLog, queues *queue.Table) {
	h.log = log
	h.queues = queues
}

// Start starts the goroutines, after the recovery.
func (h *Healer) Start(g *run.Group) {
	h.closed = g.Context().Done()
	g.Go("healer", h.run)
	g.Go("segments", h.watchSegments)
	g.Go("refetch", h.runRefetch)
	g.Go("dropped end", h.withdrawDropped)
	g.Go("scrubber", h.Scrubber.run)
}

func (h *Healer) takeTurn(ctx context.Context) error {
	select {
	case h.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (h *Healer) endTurn() { <-h.turn }

// backOff returns the pause before the next attempt of a repair that has failed since then.
func backOff(since time.Time) time.Duration {
	return min(max(time.Since(since)/32, Pause), MaxPause)
}

// repairJob is a range that a reader needs sound.
type repairJob struct {
	from, to int64
	since    time.Time
	doubt    doubt
	giveUp   bool
	err      error         // of the last attempt
	tried    chan struct{} // closed after the next attempt
}

// Repair makes the log sound in [pos, pos+n). After ErrRepairing it goes on in the background.
func (h *Healer) Repair(ctx context.Context, pos int64, n int) error {
	if h.o.Replicas == nil {
		return nil
	}
	to := pos + int64(max(n, 1))
	pos = max(pos, h.log.First())
	limit := h.log.Written.Load()
	if pos >= min(to, limit) {
		return nil
	}
	to = min(to, limit, h.log.SegmentEnd(pos))
	if err := h.failing(pos, to); err != nil {
		return err
	}

	err := h.Verify(h.log.FileCopy(), pos, to, limit)
	if err == nil || errors.Is(err, disk.ErrOffsetTooSmall) {
		return nil
	}
	return h.await(ctx, pos, to, false)
}

// RepairBriefly is Repair for a reader, which waits only briefly.
func (h *Healer) RepairBriefly(pos int64, n int) error {
	ctx, cancel := context.WithTimeout(context.Background(), readerPatience)
	defer cancel()
	return h.Repair(ctx, pos, n)
}

// Unrepaired returns the oldest job that has failed.
func (h *Healer) Unrepaired() (Corruption, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, j := range h.jobs {
		if j.err != nil {
			return Corruption{Pos: j.from, Since: j.since, Err: j.err}, true
		}
	}
	return Corruption{}, false
}

// AcceptLoss gives up the records of all jobs that have failed.
func (h *Healer) AcceptLoss(ctx context.Context) error {
	for {
		c, waits := h.Unrepaired()
		if !waits {
			return nil
		}
		if err := h.await(ctx, c.Pos, c.Pos+1, true); err != nil {
			return err
		}
	}
}

// failing returns the error of a job that overlaps the range and has failed, so that readers do not queue up for it.
func (h *Healer) failing(from, to int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if j := h.overlapping(from, to); j != nil {
		return j.err
	}
	return nil
}

// overlapping is called with mu held.
func (h *Healer) overlapping(from, to int64) *repairJob {
	for _, j := range h.jobs {
		if from < j.to && j.from < to {
			return j
		}
	}
	return nil
}

// giveUpWaiting is [Healer.AcceptLoss] without the wait.
func (h *Healer) giveUpWaiting() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, j := range h.jobs {
		j.giveUp = true
	}
	run.Wake(h.wake)
}

// add returns the job for a range, which it creates if there is room. Called with mu held.
func (h *Healer) add(from, to int64) *repairJob {
	j := h.overlapping(from, to)
	switch {
	case j != nil:
		j.from, j.to = min(j.from, from), max(j.to, to)
	case len(h.jobs) < maxRepairJobs:
		j = &repairJob{from: from, to: to, since: time.Now(), tried: make(chan struct{})}
		h.jobs = append(h.jobs, j)
	}
	run.Wake(h.wake)
	return j
}

// await has the range repaired, and returns the result of the next attempt.
func (h *Healer) await(ctx context.Context, from, to int64, giveUp bool) error {
	if h.o.Replicas == nil {
		return &disk.CorruptionError{Path: h.log.SegmentPath(from), Offset: from, What: "it stays without Options.Replicas"}
	}
	h.mu.Lock()
	j := h.add(from, to)
	if j == nil {
		h.mu.Unlock()
		return fmt.Errorf("%w: %d other places come first", disk.ErrRepairing, maxRepairJobs)
	}
	j.giveUp = j.giveUp || giveUp
	tried := j.tried
	h.mu.Unlock()

	select {
	case <-tried:
	case <-ctx.Done():
		return fmt.Errorf("%s at %d: %w", h.log.SegmentPath(from), from, disk.ErrRepairing)
	case <-h.closed:
		return mappedfile.ErrClosed
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return j.err
}

// run attempts each job until it is done.
func (h *Healer) run(ctx context.Context) error {
	for ctx.Err() == nil {
		h.mu.Lock()
		jobs := slices.Clone(h.jobs)
		h.mu.Unlock()
		for _, j := range jobs {
			h.attempt(ctx, j)
		}
		if len(jobs) > 0 {
			run.Sleep(ctx, backOff(jobs[len(jobs)-1].since), h.wake)
			continue
		}
		select {
		case <-h.wake:
		case <-ctx.Done():
		}
	}
	return nil
}

// attempt works on j once, and wakes those who wait for it.
func (h *Healer) attempt(ctx context.Context, j *repairJob) {
	h.mu.Lock()
	was := *j
	h.mu.Unlock()

	lasted := was.doubt.hasLasted()
	err := h.heal(ctx, &was, lasted)
	was.doubt.note(err)
	path := h.log.SegmentPath(was.from)
	// A node with replicas gives a bad sector up, and until then its readers wait.
	unreadable := isBadSector(err) && (lasted || !h.Replicated())
	switch {
	case err == nil || errors.Is(err, disk.ErrOffsetTooSmall):
		err = nil
	case unreadable:
		err = &disk.CorruptionError{Path: path, Offset: was.from, What: "no other copy has the bytes", Err: err}
	case !errors.Is(err, disk.ErrRepairing):
		err = fmt.Errorf("%w: %w", disk.ErrRepairing, err)
	}
	if err != nil && ctx.Err() == nil && h.logged.Due(path) {
		h.o.Logger.Error("the log is corrupt and cannot be repaired yet: readers wait at this place",
			"path", path, "pos", was.from, "err", err,
			"fix", "start the replica; or give the messages up with 'mqadmin scrub --accept-loss'")
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	j.doubt = was.doubt
	if j.from != was.from || j.to != was.to || j.giveUp != was.giveUp {
		return // add has woken the next round
	}
	j.err = err
	close(j.tried)
	j.tried = make(chan struct{})
	if err == nil || unreadable {
		h.jobs = slices.DeleteFunc(h.jobs, func(o *repairJob) bool { return o == j })
	}
}

// heal repairs every hole that overlaps j, and those before it in its segment. Only a walk from the start of the
// segment finds the true frames: a body may contain anything.
func (h *Healer) heal(ctx context.Context, j *repairJob, lasted bool) error {
	if err := h.takeTurn(ctx); err != nil {
		return err
	}
	defer h.endTurn()
	l := h.log
	from, to, giveUp := j.from, j.to, j.giveUp
	cuts := l.Cuts.Load()
	limit := l.Written.Load()
	pos := max(from-from%h.o.SegmentBytes, h.log.First())
	if h.cuts == cuts && pos < h.walked && h.walked <= from {
		pos = h.walked
	}
	if err := h.RestoreSize(pos); err != nil {
		return err
	}

	file := h.log.FileCopy()
	for repaired := int64(-1); ctx.Err() == nil; {
		var cause error
		pos, cause = file.Verify(pos, to, limit)
		h.walked, h.cuts = pos, cuts
		switch {
		case cause == nil:
			h.walked = 0 // the next corruption may be anywhere
			if !giveUp { // a replica that comes back can refill only a segment that exists
				h.o.Healed()
			}
			return nil
		case file.Err != nil:
			return file.Err
		case pos == repaired:
			return fmt.Errorf("the repaired bytes at %d read back wrong: %w", pos, cause)
		}

		next := file.Resume(pos, limit)
		r := &repair{
			h:       h,
			from:    pos,
			to:      next,
			limit:   limit,
			cause:   cause,
			cuts:    cuts,
			mayFill: next < limit || giveUp || !l.EndsRaw(),
			giveUp:  giveUp,
			file:    file,
			lasted:  lasted,
		}
		if err := r.run(ctx); err != nil {
			return err
		}
		repaired = pos
		file.Forget()
	}
	return context.Cause(ctx)
}

// repaired reports that [from, to) was replaced by the sound bytes of another copy.
func (h *Healer) repaired(from, to int64, source string, cause error) {
	h.Repairs.Add(1)
	h.RepairedBytes.Add(to - from)
	h.o.Logger.Warn("the log was damaged and is repaired, no message is lost: check the disk",
		"path", h.log.SegmentPath(from), "from", from, "to", to, "source", source, "why", cause)
}

// lost reports that [from, to) was replaced by fillers.
func (h *Healer) lost(from, to int64, messages, kept []string, cause error) {
	h.Losses.Add(1)
	h.LostBytes.Add(to - from)
	evidence.Fill.Record(h.o.Logger, to-from).Error("corruption: the log is damaged and no replica has an intact copy: "+
		"the messages in this range are lost",
		"path", h.o.SegmentPath(from), "from", from, "to", to, "messages", messages, "kept", kept, "why", cause)
}

// Replicated reports whether other nodes have the log.
func (h *Healer) Replicated() bool { return len(h.o.replicas()) > 0 }
