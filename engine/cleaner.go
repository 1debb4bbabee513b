package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
)

// RetentionOptions set when old segments are deleted. Names in the tags are the Java property names. Percentages are clamped
// to the same ranges as in Apache.
//
// The zero value has Apache's figures, but deletes no message that a [Consumer] has not committed. ReservedHours,
// ReservedBytes and ForcePercent apply to such messages too, each if it is set.
type RetentionOptions struct {
	Disabled       bool          // nothing is removed, and no disk level refuses appends
	ReservedHours  int           `prop:"fileReservedTime"`            // 0: 72; age at which a segment is expired
	ReservedBytes  int64         `prop:"fileReservedSize"`            // 0: no limit; older segments go whatever their age
	DeleteWhen     string        `prop:"deleteWhen"`                  // "": 04; local hours, separated by ;
	MaxUsedPercent int           `prop:"diskMaxUsedSpaceRatio"`       // 0: 75; above: expired segments go at once
	ForcePercent   int           `prop:"diskSpaceCleanForciblyRatio"` // 0: 85; above: segments go whatever their age
	WarnPercent    int           `prop:"diskSpaceWarningLevelRatio"`  // 0: 90; above: appends are refused as well
	ForceDisabled  bool          // cleanFileForciblyEnable=false: no segment goes before its age
	BatchMax       int           `prop:"deleteFileBatchMax"`           // 0: 10; segments a round
	Interval       time.Duration `prop:"cleanResourceInterval"`        // 0: 10 s
	Pause          time.Duration `prop:"deleteCommitLogFilesInterval"` // 0: 100 ms between two segments
}

const (
	firstClean   = 60 * time.Second // for this long after the start, only a disk level or a request removes segments
	manualRounds = 20               // rounds that one call of DeleteExpired is good for
	neverExpires = 200 * 365 * 24   // hours

	maxWarnPercent = 90
	// recheckShare bounds the cost of finding the oldest backlog of a held log, to one part in so many of the time.
	recheckShare = 20
)

func (o *RetentionOptions) ensureDefaults() {
	o.DeleteWhen = cmp.Or(o.DeleteWhen, "04")
	o.MaxUsedPercent = cmp.Or(o.MaxUsedPercent, 75)
	o.WarnPercent = cmp.Or(o.WarnPercent, 90)
	o.BatchMax = cmp.Or(o.BatchMax, 10)
	o.Interval = cmp.Or(o.Interval, 10*time.Second)
	o.Pause = cmp.Or(o.Pause, 100*time.Millisecond)

	clamp := func(p *int, low, high int) {
		*p = min(max(*p, low), high)
	}
	clamp(&o.MaxUsedPercent, 10, 95)
	if o.ForcePercent != 0 {
		clamp(&o.ForcePercent, 30, 85)
	}
	clamp(&o.WarnPercent, 35, maxWarnPercent)
}

// These two options stay zero if they are not set, because that protects the messages of consumers.

func (o *RetentionOptions) reservedHours() int { return cmp.Or(o.ReservedHours, 72) }
func (o *RetentionOptions) forcePercent() int  { return cmp.Or(o.ForcePercent, 85) }

func (o *RetentionOptions) validate() error {
	var errs []error
	if o.ReservedHours < 0 || o.BatchMax < 0 {
		errs = append(errs, fmt.Errorf("fileReservedTime is %d and deleteFileBatchMax %d: neither can be negative",
			o.ReservedHours, o.BatchMax))
	}
	if o.ReservedBytes < 0 {
		errs = append(errs, fmt.Errorf("fileReservedSize is %d: use a size, or 0 for no limit", o.ReservedBytes))
	}
	if o.Interval < 0 || o.Pause < 0 {
		errs = append(errs, errors.New("cleanResourceInterval and deleteCommitLogFilesInterval must not be negative"))
	}
	if _, err := parseDeleteWhen(o.DeleteWhen); err != nil {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// parseDeleteWhen reads "04;16" into a set of hours.
func parseDeleteWhen(s string) (hours [24]bool, err error) {
	found := false
	for _, f := range strings.Split(s, ";") {
		f = strings.TrimSpace(f)
		if f == "" {
			continue
		}
		h, err := strconv.Atoi(f)
		if err != nil || h < 0 || h > 23 {
			return hours, fmt.Errorf("deleteWhen has %q: use hours from 00 to 23, separated by ;", f)
		}
		hours[h] = true
		found = true
	}
	if !found {
		return hours, fmt.Errorf("deleteWhen is %q: name at least one hour", s)
	}
	return hours, nil
}

// segmentAge holds the facts about a segment on which retention decides.
type segmentAge struct {
	Start, End int64
	Mtime      time.Time // of the last write
	Ahead      bool      // it is only prepared: the log has not reached it
	Awaited    bool      // a reader needs it, so it is not deleted early
	Ageless    bool      // a Consumer needs it, so it does not expire
}

// cleanPlan is the plan of one round of retention.
type cleanPlan struct {
	Delete int    // oldest segments to remove
	Reason string // why, when Delete is not 0 or the disk is too full
	// Refuse stops appends while the disk is above the warning level.
	Refuse  bool
	Forced  bool // the disk is so full that segments go whatever their age
	Percent int  // how full the fuller disk is
}

// planClean decides one round. It is a pure function of its arguments.
//
// files has all segments, oldest first. Segments below limit may be deleted. Above it are the last
// segment, the one being written, those that a Hold pins or the archive lacks, and those that the consume queues on disk do not
// cover. usage has each disk concerned, that of the log last. now is in the time zone of deleteWhen.
//
// A round begins when the hour is one of deleteWhen, when a disk is above MaxUsedPercent, or
// by hand. It takes expired segments from the oldest on, and stops at the first that is not
// expired. While the disk of the log is above ForcePercent or WarnPercent it takes them at any age, unless ForceDisabled,
// up to the first that a reader needs.
// It takes BatchMax segments at most (org.apache.rocketmq.store.DefaultMessageStore.CleanCommitLogService).
// At any hour it takes those beyond ReservedBytes.
func planClean(now time.Time, files []segmentAge, usage []vfs.Usage, limit int64, manual bool, o RetentionOptions) cleanPlan {
	p := planByAge(now, files, usage, limit, manual, o)
	if n := beyondSize(files, limit, o); n > p.Delete {
		p.Delete = n
		p.Forced = false
		p.Reason = fmt.Sprintf("beyond fileReservedSize=%d", o.ReservedBytes)
	}
	return p
}

// beyondSize counts the oldest segments without which the full ones still hold ReservedBytes.
func beyondSize(files []segmentAge, limit int64, o RetentionOptions) (n int) {
	if i := slices.IndexFunc(files, func(f segmentAge) bool { return f.Ahead }); i >= 0 {
		files = files[:i]
	}
	for o.ReservedBytes > 0 && n < min(o.BatchMax, len(files)) {
		if end := files[n].End; end > limit || files[len(files)-1].Start-end < o.ReservedBytes {
			break
		}
		n++
	}
	return n
}

// planByAge is planClean without ReservedBytes.
func planByAge(
	now time.Time,
	files []segmentAge,
	usage []vfs.Usage,
	limit int64,
	manual bool,
	o RetentionOptions,
) cleanPlan {
	p := cleanPlan{Percent: fullest(usage)}
	p.Refuse = p.Percent > o.WarnPercent
	if p.Refuse {
		p.Reason = fmt.Sprintf("disk %d %% full, above diskSpaceWarningLevelRatio=%d", p.Percent, o.WarnPercent)
	}

	hours, err := parseDeleteWhen(o.DeleteWhen)
	inTime := err == nil && hours[now.Hour()]
	crowded := p.Percent > o.MaxUsedPercent
	// Deleting a segment makes room on its own disk only.
	own := usedPercent(usage[len(usage)-1])
	force := !o.ForceDisabled && own > min(o.WarnPercent, o.forcePercent())
	reason := ""
	switch {
	case force && own > o.WarnPercent:
		reason = fmt.Sprintf("disk %d %% full, above diskSpaceWarningLevelRatio=%d", own, o.WarnPercent)
	case force:
		reason = fmt.Sprintf("disk %d %% full, above diskSpaceCleanForciblyRatio=%d", own, o.forcePercent())
	case crowded:
		reason = fmt.Sprintf("older than %d h, disk %d %% full", o.reservedHours(), p.Percent)
	case inTime:
		reason = fmt.Sprintf("older than %d h", o.reservedHours())
	case manual:
		reason = fmt.Sprintf("older than %d h, asked for", o.reservedHours())
	default:
		return p
	}

	// The log stays in one piece, so the first segment that has to stay ends the round.
	reserved := time.Duration(o.reservedHours()) * time.Hour
	for i, f := range files {
		mustStay := i == len(files)-1 || f.End > limit
		if mustStay || p.Delete == o.BatchMax {
			break
		}
		expired := !f.Ageless && !now.Before(f.Mtime.Add(reserved))
		if !expired && (!force || f.Awaited) {
			break
		}
		p.Delete++
	}
	if p.Delete > 0 {
		p.Reason = reason
		p.Forced = force
	}
	return p
}

// usedPercent returns the used share of a disk for an ordinary user, rounded up, as Apache and df do. It returns 0 for
// impossible figures.
func usedPercent(u vfs.Usage) int {
	used := u.Total - u.Free
	all := used + u.Avail
	if all > 0 && used > 0 && u.Free >= 0 {
		return int((used*100 + all - 1) / all)
	}
	return 0
}

// cleanTarget is the part of a store that retention uses.
type cleanTarget interface {
	// segments lists all segments, oldest first.
	segments() ([]segmentAge, error)
	// dirs names the disks of usage.
	dirs() []string
	usage() ([]vfs.Usage, error)
	// limit returns the position below which segments may be removed.
	limit() int64
	// uncommitted returns the oldest message that a Consumer waits for, and unconsumed that of Options.Backlogs.
	uncommitted() awaited
	unconsumed() awaited
	// fitSpares deletes the spare segments that exceed the room on the disk, which may be negative. It reports whether there
	// were any.
	fitSpares(room int64) bool
	// catchUp raises the limit as far as a checkpoint can.
	catchUp(ctx context.Context) error
	// flush returns when all that is appended is on disk.
	flush(ctx context.Context) error
	// retire takes the oldest segment out of the log. Its file is deleted when its last reader has released it. retire
	// returns ErrOther if f is no longer the oldest, or may no longer be removed.
	retire(f segmentAge) error
	// settle has the file system release the blocks of deleted files, for which btrfs would take 30 s.
	settle()
	// forget removes the entries of queues and index for the log below min.
	forget(min int64) error
	// refuse makes appends fail with err, or lets them go on with nil.
	refuse(err error)
}

// cleaner removes old segments and refuses appends on a disk that is too full. It works on the
// goroutine "cleaner".
type cleaner struct {
	o        atomic.Pointer[RetentionOptions]
	t        cleanTarget
	clock    func() time.Time
	event    func(CleanEvent)
	log      *slog.Logger
	manual   atomic.Int32  // rounds that are left of a request by hand
	warned   string        // the directory whose disk the last warning named; "": none is above MaxUsedPercent
	kick     chan struct{} // capacity 1: starts a round at once
	archived bool          // removed segments are in an archive, so none is lost early
	level    int           // used percentage of the disk at the last call of judge
	passed   passed        // keeps a jump of the wall clock from expiring segments
	early    earlyDeletion
	holder   atomic.Pointer[string] // see noteHolder
	held     run.Seldom             // limits the warnings about it
	recheck  time.Time              // when a held log is looked at again
}

func newCleaner(
	t cleanTarget,
	o RetentionOptions,
	clock func() time.Time,
	event func(CleanEvent),
) *cleaner {
	c := &cleaner{
		t:     t,
		clock: clock,
		event: event,
		log:   slog.New(slog.DiscardHandler),
		kick:  make(chan struct{}, 1),
	}
	c.o.Store(&o)
	return c
}

// tune replaces the options and starts a round.
func (c *cleaner) tune(o RetentionOptions) {
	c.o.Store(&o)
	run.Wake(c.kick)
}

// ask requests rounds of cleaning whatever the hour.
func (c *cleaner) ask() {
	c.manual.Store(manualRounds)
	run.Wake(c.kick)
}

// levelPeriod is the time between two checks of the disk levels. A disk may fill, or have room again, long before the
// next round.
const levelPeriod = 500 * time.Millisecond

// run works until ctx ends. It checks the disk levels from the start, and removes expired segments from a minute
// after it.
func (c *cleaner) run(ctx context.Context, trouble func(error)) error {
	if c.o.Load().Disabled {
		return nil
	}
	began := time.Now()
	interval := c.o.Load().Interval
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if now := c.o.Load().Interval; now != interval {
			interval = now
			tick.Reset(interval)
		}
		early := time.Since(began) < firstClean && c.manual.Load() == 0
		if err := c.round(ctx, early); err != nil && ctx.Err() == nil {
			trouble(err)
		}
		if !c.wait(ctx, tick.C) {
			return nil
		}
	}
}

// wait returns true when the next round is due: after its interval, on request, or when the disk has become too full.
// Until then it keeps checking the disk levels. It returns false when ctx ends.
func (c *cleaner) wait(ctx context.Context, due <-chan time.Time) bool {
	level := time.NewTicker(levelPeriod)
	defer level.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-due:
			return true
		case <-c.kick:
			return true
		case <-level.C:
			usage, err := c.usage()
			if err != nil {
				return true // the round meets the error again and reports it
			}
			o := c.o.Load()
			now := fullest(usage)
			if now > o.WarnPercent && now > c.level {
				return true // a round may make room before appends are refused
			}
			if c.early.stopped.Load() && c.early.worthDeleting(time.Now()) {
				return true
			}
			if c.heldBy() != "" && time.Now().After(c.recheck) {
				return true // the reader may have caught up
			}
			c.judge(now, o)
		}
	}
}

// round makes a plan and carries it out. With levelsOnly it deletes only segments that a disk level or the size forces out.
func (c *cleaner) round(ctx context.Context, levelsOnly bool) (err error) {
	stopped := false
	defer func() { c.early.stopped.Store(stopped) }()
	o := *c.o.Load()
	files, err := c.t.segments()
	if err != nil {
		return err
	}
	files = c.passed.rejuvenate(dated(files, c.clock()), c.clock(), c.log)
	usage, err := c.usage()
	if err != nil {
		return err
	}

	manual := c.manual.Load() > 0
	if manual {
		c.manual.Add(-1)
	}

	if levelsOnly && fullest(usage) <= o.forcePercent() {
		o.ReservedHours = neverExpires
		o.ForceDisabled = true
	}
	planUpTo := func(limit int64) cleanPlan {
		return planClean(c.clock(), files, usage, limit, manual, o)
	}
	holder := ""
	if wanted := planUpTo(math.MaxInt64); wanted.Delete > 0 {
		began := time.Now()
		stop := c.markAwaited(files, wanted.Forced, &o)
		c.recheck = time.Now().Add(recheckShare * time.Since(began))
		if planUpTo(math.MaxInt64).Delete < wanted.Delete {
			holder = stop.by
		}
	}
	plan := planUpTo(c.t.limit())
	if want := planUpTo(math.MaxInt64); want.Delete > plan.Delete {
		// Only the limit keeps more segments from going, and a checkpoint may raise it. If the checkpoint fails, go on
		// with the first plan: on a full disk its segments make the room that the checkpoint needs.
		err := c.t.catchUp(ctx)
		if err == nil {
			plan = planUpTo(c.t.limit())
		} else if plan.Delete == 0 {
			return err
		}
	}

	// If this round makes room, judge the disk only afterwards, so that appends are not refused in between.
	if plan.Delete == 0 {
		c.noteHolder(holder)
		c.judge(plan.Percent, &o)
	} else {
		defer func() {
			if !plan.Forced {
				holder = "" // the deletions have made enough room
			}
			c.noteHolder(holder)
			err = errors.Join(err, c.look())
		}()
	}
	c.warn(usage, &o)

	// A hold may have moved because its owner has appended a newer copy. A power cut must not take both.
	// After a failed flush the round goes on: retention must work on a failing disk, too.
	if plan.Delete > 0 && c.t.flush(ctx) != nil && ctx.Err() != nil {
		return ctx.Err()
	}

	end := plan.Delete
	for i := 0; i < end; i++ {
		if i > 0 && !run.Sleep(ctx, o.Pause, nil) {
			return nil
		}
		// Messages that have not expired go only if a second reading shows that the disk still needs it.
		if plan.Forced {
			if usage, err = c.usage(); err != nil {
				return err
			}
			plan = planClean(c.clock(), files[i:], usage, c.t.limit(), manual, o)
			if plan.Delete == 0 {
				break
			}
			end = min(end, i+plan.Delete)
		}

		age := c.clock().Sub(files[i].Mtime)
		early := plan.Forced && !c.archived && age < time.Duration(o.reservedHours())*time.Hour
		onlyForRoom := early && beyondSize(files[i:], c.t.limit(), o) == 0
		if stopped = onlyForRoom && !c.mayDeleteEarly(); stopped {
			break
		}

		err := c.t.retire(files[i])
		if errors.Is(err, mappedfile.ErrOther) {
			return nil // the plan is out of date; the next round makes a new one
		}
		if err != nil {
			return err
		}
		if onlyForRoom {
			c.deletedEarly(files[i].End - files[i].Start)
		}
		if c.event != nil {
			c.event(CleanEvent{
				Segment: files[i].Start,
				End:     files[i].End,
				Age:     age,
				Reason:  plan.Reason,
				Percent: plan.Percent,
				Forced:  early,
			})
		}
		if err := c.t.forget(files[i].End); err != nil {
			return err
		}
	}
	return nil
}

// dated replaces each time of zero in files by that of the next segment, or by now. A file system that has lost the time
// of a file is no evidence of its age.
func dated(files []segmentAge, now time.Time) []segmentAge {
	later := now
	for i := len(files) - 1; i >= 0; i-- {
		if files[i].Mtime.Unix() <= 0 {
			files[i].Mtime = later
		}
		later = files[i].Mtime
	}
	return files
}

// warn logs once that a disk is above MaxUsedPercent. That of the log comes first, because only it costs messages.
func (c *cleaner) warn(usage []vfs.Usage, o *RetentionOptions) {
	for i, u := range slices.Backward(usage) {
		if usedPercent(u) <= o.MaxUsedPercent {
			continue
		}
		if dir := c.t.dirs()[i]; dir != c.warned {
			c.warned = dir
			c.log.Warn("the disk fills up", "dir", dir, "used%", usedPercent(u), "diskMaxUsedSpaceRatio", o.MaxUsedPercent,
				"diskSpaceCleanForciblyRatio", o.forcePercent(), "forced", !o.ForceDisabled && i == len(usage)-1,
				"diskSpaceWarningLevelRatio", o.WarnPercent)
		}
		return
	}
	c.warned = ""
}

// judge refuses appends above the warning level, and lets them go on below it.
func (c *cleaner) judge(percent int, o *RetentionOptions) {
	c.level = percent
	if percent > o.WarnPercent {
		c.t.refuse(&DiskLevelError{Percent: percent, Limit: o.WarnPercent})
	} else {
		c.t.refuse(nil)
	}
}

// look judges the disk as it is now.
func (c *cleaner) look() error {
	usage, err := c.usage()
	if err != nil {
		return err
	}
	c.judge(fullest(usage), c.o.Load())
	return nil
}

// fullest returns the used percentage of the fullest disk.
func fullest(usage []vfs.Usage) (percent int) {
	for _, u := range usage {
		percent = max(percent, usedPercent(u))
	}
	return percent
}

// DiskLevelError is an append refused because the disk is too full; appends resume by themselves.
type DiskLevelError struct {
	Percent, Limit int
	Path           string // a directory on the disk
	Need, Have     int64  // free bytes that appends need, and free bytes on the disk
}

func (e *DiskLevelError) Error() string {
	fix := "free space"
	if e.Percent <= maxWarnPercent {
		fix += fmt.Sprintf(" or raise diskSpaceWarningLevelRatio, to %d at most", maxWarnPercent)
	}
	return fmt.Sprintf("the disk of %s is %d %% full, appends are rejected above %d %%: need %d free bytes, have %d: "+
		"%s; writes resume by themselves",
		e.Path, e.Percent, e.Limit, e.Need, e.Have, fix)
}

// locate fills in the disk of e, given the usage of the directories of the store.
func (e *DiskLevelError) locate(dirs []string, usage []vfs.Usage) {
	fullest := 0
	for i, u := range usage {
		if p := usedPercent(u); p >= fullest {
			fullest = p
			all := u.Total - u.Free + u.Avail // as an ordinary user sees the disk
			e.Path = dirs[i]
			e.Need = all - all*int64(e.Limit)/100
			e.Have = u.Avail
		}
	}
}

// refusals keeps apart the reasons for which appends are refused, so that the end of one does not
// end another.
type refusals struct {
	mu     sync.Mutex
	causes [5]error // indexed by the constants below; nil: the cause does not apply
}

// The causes of refusals. Their order matters: see refuseAppends.
const (
	refusedStandstill = iota // the disk hangs
	refusedLevel             // it is above the warning level
	refusedAllocator         // no room for the next segment
	refusedDerived           // queues, index or state cannot be written at a checkpoint
	refusedDispatch          // queues or index cannot be written by the dispatcher
)

// refuseAppends sets or clears one cause of refusals, and gives the log the first cause that is left. The first three
// refuse producers only. The log still has room for the appends of replication, and a group whose leader cannot append
// entries of its own loses that leader.
func (s *Store) refuseAppends(cause int, err error) {
	s.refused.mu.Lock()
	defer s.refused.mu.Unlock()
	was := s.refused.causes[cause]
	s.refused.causes[cause] = err

	show := func(to *atomic.Pointer[error], causes []error) {
		for i := range causes {
			if now := causes[i]; now != nil {
				if errors.As(now, new(*DiskLevelError)) || IsFull(now) {
					now = s.cleaner.withHolder(now)
				}
				to.Store(&now)
				return
			}
		}
		to.Store(nil)
	}
	show(&s.log.Short, s.refused.causes[:refusedDerived])
	show(&s.log.Full, s.refused.causes[refusedDerived:])

	switch {
	case err != nil && was == nil:
		s.o.Logger.Error("appends rejected", "err", err)
	case err == nil && was != nil:
		s.o.Logger.Info("appends resume", "was", was)
	}
}

// storeTarget is the store as retention sees it.
type storeTarget struct{ s *Store }

func (t storeTarget) segments() ([]segmentAge, error) {
	var list []segmentAge
	for _, m := range t.s.files.Files() {
		if !m.Acquire() {
			break // a truncation or restart has removed it meanwhile
		}
		st, err := m.File().Stat() // not by name, which another program may have removed
		m.Release()
		if err != nil {
			return nil, err
		}
		list = append(list, segmentAge{
			Start: m.Start(),
			End:   m.End(),
			Mtime: st.ModTime(),
			Ahead: m.Start() > t.s.Max(),
		})
	}
	return list, nil
}

// dirs returns the directories of the disks in usage, the one of the log last.
func (t storeTarget) dirs() []string {
	return []string{t.s.o.QueueDir, t.s.o.CommitLogDir}
}

func (t storeTarget) usage() ([]vfs.Usage, error) {
	var list []vfs.Usage
	for _, dir := range t.dirs() {
		u, err := t.s.o.FS.Usage(dir)
		if err != nil {
			return nil, err
		}
		list = append(list, u)
	}
	return list, nil
}

func (t storeTarget) limit() int64 {
	t.s.keeper.mu.Lock()
	defer t.s.keeper.mu.Unlock()
	return t.limitLocked()
}

// limitLocked is limit with keeper.mu held.
func (t storeTarget) limitLocked() int64 {
	s := t.s
	tail := s.log.Tail.Load()
	tailSegment := tail - tail%s.o.SegmentBytes
	limit := min(s.keeper.last, s.log.Flushed.Load(), tailSegment)
	if s.o.Archive != nil {
		limit = min(limit, s.o.Archive.Shared())
	}
	return s.holds.lowest(limit)
}

func (t storeTarget) fitSpares(room int64) bool {
	return t.s.log.Alloc.FitSpares(room)
}

func (t storeTarget) catchUp(ctx context.Context) error {
	return t.s.Checkpoint(ctx)
}

func (t storeTarget) flush(ctx context.Context) error {
	return t.s.Flush(ctx)
}

func (t storeTarget) retire(f segmentAge) error {
	// The last reference deletes the file. Keep one, so that this happens after the lock is released.
	if m := t.s.files.Acquire(f.Start); m != nil {
		defer m.Release()
	}

	// The lock keeps truncations out. Since the plan was made, a Hold may have pinned f or the log may have been cut.
	t.s.keeper.mu.Lock()
	defer t.s.keeper.mu.Unlock()
	if f.End > t.limitLocked() {
		return mappedfile.ErrOther
	}
	deleted := func(err error) {
		if err != nil {
			t.s.o.Logger.Error("old segment not removed", "err", err)
		}
	}
	// The state comes first, or a start after a crash would take the segment for lost.
	k := t.s.keeper
	k.retiring = f.End
	_ = k.saveState(false) // retention must work on a failing disk, too
	k.retiring = 0
	_, err := t.s.files.RetireFirstAt(f.Start, deleted)
	return err
}

func (t storeTarget) settle() {
	_ = t.s.o.FS.SyncFS(t.s.o.CommitLogDir) // the space only comes later
}

func (t storeTarget) forget(pos int64) error {
	err := t.s.queues.DeleteBefore(pos)
	if t.s.index != nil {
		err = errors.Join(err, t.s.index.DeleteBefore(pos))
	}

	// The state file counts the files of the index. With the old count the next start would rebuild the index.
	t.s.keeper.mu.Lock()
	defer t.s.keeper.mu.Unlock()
	return errors.Join(err, t.s.keeper.saveState(false))
}

func (t storeTarget) refuse(err error) {
	if level, ok := errors.AsType[*DiskLevelError](err); ok {
		if usage, err := t.usage(); err == nil {
			level.locate(t.dirs(), usage)
		}
	}
	t.s.refuseAppends(refusedLevel, err)
}

// runCleaner is the goroutine of retention.
func (s *Store) runCleaner(ctx context.Context) error {
	return s.cleaner.run(ctx, func(err error) {
		s.o.Logger.Error("retention", "err", err)
	})
}

// DeleteExpired starts the removal of expired segments now, whatever the hour. It does not wait.
func (s *Store) DeleteExpired() {
	s.cleaner.ask()
}
