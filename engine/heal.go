package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/frame"
	"rmq/internal/evidence"
	"rmq/internal/run"
	"rmq/internal/vfs"
	"rmq/message"
)

const (
	readerPatience = time.Second            // a reader's wait for a repair
	repairPause    = 250 * time.Millisecond // between two attempts of a repair, at first
	maxRepairPause = 2 * time.Second
	maxRepairJobs  = 256
)

// healer repairs the log of a running store, on one goroutine. Readers verify by themselves, and come here only with
// corruption.
type healer struct {
	s       *Store
	wake    chan struct{}
	newLoss chan struct{} // wakes runRefetch
	turn    chan struct{} // held by a repair, since calls to a replica must not overlap
	last    anchor        // the newest frame when the store opened; nothing else vouches for the end of an idle log

	// walked is where the last walk from the start of a segment has stopped, and cuts belongs to it.
	walked, cuts int64

	mu         sync.Mutex // guards the next fields, and those of the jobs
	jobs       []*repairJob
	unexported map[int64]time.Time // when an export has first met the bad sector at a position
	filled     []int64             // the first frames of recent losses

	repairs, repairedBytes atomic.Int64
	losses, lostBytes      atomic.Int64
	logged                 run.Seldom
}

func newHealer(s *Store) *healer {
	return &healer{
		s:          s,
		wake:       make(chan struct{}, 1),
		turn:       make(chan struct{}, 1),
		newLoss:    make(chan struct{}, 1),
		unexported: map[int64]time.Time{},
	}
}

func (h *healer) takeTurn(ctx context.Context) error {
	select {
	case h.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (h *healer) endTurn() { <-h.turn }

// backOff returns the pause before the next attempt of a repair that has failed since then.
func backOff(since time.Time) time.Duration {
	return min(max(time.Since(since)/32, repairPause), maxRepairPause)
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

// Repair makes the log sound in [pos, pos+n): it fetches corrupt frames from a replica, or replaces them by fillers if
// no replica has them. It costs one read of the range if that is sound. Without Options.Replicas it does nothing.
//
// Errors: [ErrRepairing] if a replica is unreachable or ctx ends first; the repair then goes on in the background. A
// [CorruptionError] if the disk cannot read bytes that no replica has.
func (s *Store) Repair(ctx context.Context, pos int64, n int) error {
	if !s.o.heals() {
		return nil
	}
	to := pos + int64(max(n, 1))
	pos = max(pos, s.log.First())
	limit := s.log.Written.Load()
	if pos >= min(to, limit) {
		return nil
	}
	to = min(to, limit, s.log.SegmentEnd(pos))
	if err := s.heal.failing(pos, to); err != nil {
		return err
	}

	c := s.log.FileCopy()
	_, err := c.Verify(c.FrameBefore(pos, s.log.First(), limit), to, limit)
	if err == nil || errors.Is(err, ErrOffsetTooSmall) {
		return nil
	}
	return s.heal.await(ctx, pos, to, false)
}

// repairRange is Repair for a reader, which waits only briefly.
func (s *Store) repairRange(pos int64, n int) error {
	ctx, cancel := context.WithTimeout(context.Background(), readerPatience)
	defer cancel()
	return s.Repair(ctx, pos, n)
}

// Unrepaired returns the oldest corruption that waits for its repair, if there is any.
func (s *Store) Unrepaired() (Corruption, bool) {

	h := s.heal
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, j := range h.jobs {
		if j.err != nil {
			return Corruption{Pos: j.from, Since: j.since, Err: j.err}, true
		}
	}
	return Corruption{}, false
}

// AcceptLoss ends the wait for unreachable replicas: corruption that waits for one now is replaced by fillers.
func (s *Store) AcceptLoss(ctx context.Context) error {
	for {
		c, waits := s.Unrepaired()
		if !waits {
			return nil
		}
		if err := s.heal.await(ctx, c.Pos, c.Pos+1, true); err != nil {
			return err
		}
	}
}

// check verifies rec, which was parsed from b, the bytes that a file has at pos.
func (s *Store) check(b []byte, pos int64, rec *message.Record) error {
	return s.log.CheckRecord(b, pos, rec)
}

// failing returns the error of a job that overlaps the range and has failed, so that readers do not queue up for it.
func (h *healer) failing(from, to int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if j := h.overlapping(from, to); j != nil {
		return j.err
	}
	return nil
}

// overlapping is called with mu held.
func (h *healer) overlapping(from, to int64) *repairJob {
	for _, j := range h.jobs {
		if from < j.to && j.from < to {
			return j
		}
	}
	return nil
}

// giveUpWaiting is [Store.AcceptLoss] without the wait.
func (h *healer) giveUpWaiting() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, j := range h.jobs {
		j.giveUp = true
	}
	run.Wake(h.wake)
}

// add returns the job for a range, which it creates if there is room. Called with mu held.
func (h *healer) add(from, to int64) *repairJob {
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
func (h *healer) await(ctx context.Context, from, to int64, giveUp bool) error {
	if !h.s.o.heals() {
		return &CorruptionError{Path: h.s.log.SegmentPath(from), Offset: from, What: "it stays without Options.Replicas"}
	}
	h.mu.Lock()
	j := h.add(from, to)
	if j == nil {
		h.mu.Unlock()
		return fmt.Errorf("%w: %d other places come first", ErrRepairing, maxRepairJobs)
	}
	j.giveUp = j.giveUp || giveUp
	tried := j.tried
	h.mu.Unlock()

	select {
	case <-tried:
	case <-ctx.Done():
		return fmt.Errorf("%s at %d: %w", h.s.log.SegmentPath(from), from, ErrRepairing)
	case <-h.s.group.Context().Done():
		return ErrClosed
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return j.err
}

// run attempts each job until it is done.
func (h *healer) run(ctx context.Context) error {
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
func (h *healer) attempt(ctx context.Context, j *repairJob) {
	h.mu.Lock()
	was := *j
	h.mu.Unlock()

	lasted := was.doubt.hasLasted()
	err := h.heal(ctx, &was, lasted)
	was.doubt.note(err)
	path := h.s.log.SegmentPath(was.from)
	// A node with replicas gives a bad sector up, and until then its readers wait.
	unreadable := isBadSector(err) && (lasted || len(h.s.o.replicas()) == 0)
	switch {
	case err == nil || errors.Is(err, ErrOffsetTooSmall):
		err = nil
	case unreadable:
		err = &CorruptionError{Path: path, Offset: was.from, What: "no other copy has the bytes", Err: err}
	case !errors.Is(err, ErrRepairing):
		err = fmt.Errorf("%w: %w", ErrRepairing, err)
	}
	if err != nil && ctx.Err() == nil && h.logged.Due(path) {
		h.s.o.Logger.Error("the log is corrupt and cannot be repaired yet: readers wait at this place",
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
func (h *healer) heal(ctx context.Context, j *repairJob, lasted bool) error {
	if err := h.takeTurn(ctx); err != nil {
		return err
	}
	defer h.endTurn()
	s, l := h.s, h.s.log
	from, to, giveUp := j.from, j.to, j.giveUp
	cuts := l.Cuts.Load()
	limit := l.Written.Load()
	pos := max(from-from%s.o.SegmentBytes, s.log.First())
	if h.cuts == cuts && pos < h.walked && h.walked <= from {
		pos = h.walked
	}
	if err := s.restoreSize(pos); err != nil {
		return err
	}

	file := s.log.FileCopy()
	for repaired := int64(-1); ctx.Err() == nil; {
		var cause error
		pos, cause = file.Verify(pos, to, limit)
		h.walked, h.cuts = pos, cuts
		switch {
		case cause == nil:
			h.walked = 0 // the next corruption may be anywhere
			if !giveUp { // a replica that comes back can refill only a segment that exists
				s.retireLost()
			}
			return nil
		case file.Err != nil:
			return file.Err
		case pos == repaired:
			return fmt.Errorf("the repaired bytes at %d read back wrong: %w", pos, cause)
		}

		next := file.Resume(pos, limit)
		r := &repair{
			s:       s,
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
func (h *healer) repaired(from, to int64, source string, cause error) {
	h.repairs.Add(1)
	h.repairedBytes.Add(to - from)
	h.s.o.Logger.Warn("the log was damaged and is repaired, no message is lost: check the disk",
		"path", h.s.log.SegmentPath(from), "from", from, "to", to, "source", source, "why", cause)
}

// lost reports that [from, to) was replaced by fillers.
func (h *healer) lost(from, to int64, messages, kept []string, cause error) {
	h.losses.Add(1)
	h.lostBytes.Add(to - from)
	evidence.Fill.Record(h.s.o.Logger, to-from).Error("corruption: the log is damaged and no replica has an intact copy: "+
		"the messages in this range are lost",
		"path", h.s.o.forLog().SegmentPath(from), "from", from, "to", to, "messages", messages, "kept", kept, "why", cause)
}

// walkSound is a walk that verifies, repairs what it finds corrupt, and does not visit fillers.
func (s *Store) walkSound(
	ctx context.Context,
	r *commitlog.Reader,
	pos, end int64,
	visit func(pos int64, rec *message.Record) bool,
) (int64, error) {
	visitReal := func(at int64, rec *message.Record) bool {
		return rec.IsFiller() || visit(at, rec)
	}
	for repaired := int64(-1); ; {
		at, err := r.Walk(pos, end, true, visitReal)
		if err != nil && at == repaired {
			if next, ok := s.afterFiller(at, end); ok {
				pos = next
				continue
			}
		}
		if err == nil || at == repaired || errors.Is(err, ErrOffsetTooSmall) {
			return at, err
		}
		// A read of the walk covers more than the frame at which it has stopped.
		n := 1
		if errors.As(err, new(*FileError)) {
			n = int(min(end-at, frame.MaxRead))
		}
		soon, cancel := context.WithTimeout(ctx, readerPatience)
		err = s.Repair(soon, at, n)
		cancel()
		if err != nil {
			return at, err
		}
		r.Forget()
		pos, repaired = at, at
	}
}

// afterFiller returns where a walk goes on that was to begin at pos, inside a sound frame: a record began there before
// fillers replaced it. It returns false if pos is inside a message.
func (s *Store) afterFiller(pos, end int64) (next int64, ok bool) {
	c := s.log.FileCopy()
	for at := c.FrameBefore(pos, s.log.First(), end); at < pos; at = next {
		f, err := c.FrameAt(at, end)
		if err != nil {
			break
		}
		if next = f.End; next <= pos {
			continue
		}

		ok = true
		s.log.EachRecord(f.B, at, func(b []byte, rec *message.Record) {
			if from := rec.PhysicalOffset; from > pos {
				next = min(next, from)
			} else if from+int64(len(b)) > pos && !rec.IsFiller() {
				ok = false
			}
		})
		return next, ok
	}
	return 0, false
}

// walkReadable is walkSound that also passes over bad sectors of which no replica has the records. The healer has named
// them, and one such page must not stop every scan. mayPass, unless it is nil, decides for each of them.
func (s *Store) walkReadable(
	ctx context.Context,
	r *commitlog.Reader,
	pos, end int64,
	mayPass func(from, to int64) bool,
	visit func(pos int64, rec *message.Record) bool,
) (int64, error) {
	for {
		at, err := s.walkSound(ctx, r, pos, end, visit)
		if !IsDamage(err) || !errors.Is(err, vfs.ErrIO) {
			return at, err
		}

		// The walk reads ahead, so it has stopped before the sector. This copy reads around it.
		file := s.log.FileCopy()
		for pos = at; pos < end; {
			frame, bad := file.FrameAt(pos, end)
			if bad != nil {
				break
			}
			goOn := true
			s.log.EachRecord(frame.B, pos, func(_ []byte, rec *message.Record) {
				goOn = goOn && (rec.IsFiller() || visit(rec.PhysicalOffset, rec))
			})
			if !goOn {
				return pos, nil
			}
			pos = frame.End
		}
		if pos >= end {
			return pos, nil
		}
		next := file.Resume(pos, end)
		if file.Err != nil || next-pos > MaxReplicaRead || !s.log.FileCopy().ShowsData(s.log.First(), next) {
			return pos, err // more than a few sectors: the disk may come back
		}
		if mayPass != nil && !mayPass(pos, next) {
			return pos, fmt.Errorf("%w: %w", ErrRepairing, err)
		}
		pos = next
	}
}
