package engine

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// usedBy is the usage of a disk of which percent are taken.
func usedBy(percent int64) vfs.Usage {
	return vfs.Usage{Total: 1000, Free: 1000 - 10*percent, Avail: 1000 - 10*percent}
}

// aged are segments of 100 bytes, last written so many hours before now, oldest first.
func aged(now time.Time, hours ...int) []segmentAge {
	var list []segmentAge
	for i, h := range hours {
		list = append(list, segmentAge{
			Start: int64(i) * 100, End: int64(i+1) * 100, Mtime: now.Add(-time.Duration(h) * time.Hour),
		})
	}
	return list
}

// TestPlanClean proves each rule of retention by the segments that a round takes.
func TestPlanClean(t *testing.T) {
	day := time.Date(2026, 3, 14, 12, 0, 0, 0, time.Local)
	night := time.Date(2026, 3, 14, 4, 30, 0, 0, time.Local)
	const noLimit = 1 << 40
	keepBytes := func(n int64) func(*RetentionOptions) {
		return func(o *RetentionOptions) { o.ReservedBytes = n }
	}
	for _, c := range []struct {
		name   string
		now    time.Time
		hours  []int
		usage  []vfs.Usage
		limit  int64
		manual bool
		change func(*RetentionOptions)
		want   cleanPlan
	}{
		{name: "wrong hour, expired or not", now: day, hours: []int{100, 100, 0}, limit: noLimit, want: cleanPlan{Percent: 10}},
		{name: "right hour", now: night, hours: []int{100, 72, 71, 0}, limit: noLimit, want: cleanPlan{Delete: 2, Percent: 10, Reason: "older than 72 h"}},
		{name: "stops at the first that is young", now: night, hours: []int{100, 1, 100, 0}, limit: noLimit, want: cleanPlan{Delete: 1, Percent: 10, Reason: "older than 72 h"}},
		{name: "nothing expired", now: night, hours: []int{71, 1}, limit: noLimit, want: cleanPlan{Percent: 10}},
		{name: "exactly at its age", now: night, hours: []int{72, 0}, limit: noLimit, want: cleanPlan{Delete: 1, Percent: 10, Reason: "older than 72 h"}},
		{name: "never the last", now: night, hours: []int{100, 100}, limit: noLimit, want: cleanPlan{Delete: 1, Percent: 10, Reason: "older than 72 h"}},
		{name: "one file", now: night, hours: []int{100}, limit: noLimit, want: cleanPlan{Percent: 10}},
		{name: "no files", now: night, limit: noLimit, want: cleanPlan{Percent: 10}},
		{name: "up to a hold", now: night, hours: []int{100, 100, 100, 0}, limit: 199, want: cleanPlan{Delete: 1, Percent: 10, Reason: "older than 72 h"}},
		{name: "hold at a border", now: night, hours: []int{100, 100, 100, 0}, limit: 200, want: cleanPlan{Delete: 2, Percent: 10, Reason: "older than 72 h"}},
		{name: "held whole", now: night, hours: []int{100, 100}, limit: 0, want: cleanPlan{Percent: 10}},
		{name: "size", now: day, hours: make([]int, 5), limit: noLimit, change: keepBytes(200), want: cleanPlan{Delete: 2, Percent: 10, Reason: "beyond fileReservedSize=200"}},
		{name: "never below the size", now: day, hours: make([]int, 5), limit: noLimit, change: keepBytes(301), want: cleanPlan{Percent: 10}},
		{name: "size, up to a hold", now: day, hours: make([]int, 5), limit: 100, change: keepBytes(1), want: cleanPlan{Delete: 1, Percent: 10, Reason: "beyond fileReservedSize=1"}},
		{name: "age takes more than size", now: night, hours: []int{100, 100, 0}, limit: noLimit, change: keepBytes(100), want: cleanPlan{Delete: 2, Percent: 10, Reason: "older than 72 h"}},
		{name: "batch", now: night, hours: make([]int, 30), usage: []vfs.Usage{usedBy(86)}, limit: noLimit, want: cleanPlan{Forced: true, Delete: 10, Percent: 86, Reason: "disk 86 % full, above diskSpaceCleanForciblyRatio=85"}},
		{name: "several hours", now: day, hours: []int{100, 0}, limit: noLimit, change: func(o *RetentionOptions) { o.DeleteWhen = "04; 12;" }, want: cleanPlan{Delete: 1, Percent: 10, Reason: "older than 72 h"}},
		{name: "by hand", now: day, hours: []int{100, 1, 0}, limit: noLimit, manual: true, want: cleanPlan{Delete: 1, Percent: 10, Reason: "older than 72 h, asked for"}},
		{name: "at the first level nothing yet", now: day, hours: []int{100, 0}, usage: []vfs.Usage{usedBy(75)}, limit: noLimit, want: cleanPlan{Percent: 75}},
		{name: "above the first level, expired ones", now: day, hours: []int{100, 1, 0}, usage: []vfs.Usage{usedBy(76)}, limit: noLimit, want: cleanPlan{Delete: 1, Percent: 76, Reason: "older than 72 h, disk 76 % full"}},
		{name: "the fuller disk counts", now: day, hours: []int{100, 1, 0}, usage: []vfs.Usage{usedBy(5), usedBy(76)}, limit: noLimit, want: cleanPlan{Delete: 1, Percent: 76, Reason: "older than 72 h, disk 76 % full"}},
		{name: "another disk forces nothing", now: day, hours: []int{1, 1, 0}, usage: []vfs.Usage{usedBy(87), usedBy(20)}, limit: noLimit,
			want: cleanPlan{Percent: 87}},
		{name: "at the second level still by age", now: day, hours: []int{1, 1, 0}, usage: []vfs.Usage{usedBy(85)}, limit: noLimit, want: cleanPlan{Percent: 85}},
		{name: "above the second level, any", now: day, hours: []int{1, 1, 0}, usage: []vfs.Usage{usedBy(86)}, limit: noLimit, want: cleanPlan{Forced: true, Delete: 2, Percent: 86, Reason: "disk 86 % full, above diskSpaceCleanForciblyRatio=85"}},
		{name: "above it, not without leave", now: day, hours: []int{100, 1, 0}, usage: []vfs.Usage{usedBy(86)}, limit: noLimit, change: func(o *RetentionOptions) { o.ForceDisabled = true }, want: cleanPlan{Delete: 1, Percent: 86, Reason: "older than 72 h, disk 86 % full"}},
		{name: "at the third level appends go on", now: day, hours: []int{1, 0}, usage: []vfs.Usage{usedBy(90)}, limit: noLimit, want: cleanPlan{Forced: true, Delete: 1, Percent: 90, Reason: "disk 90 % full, above diskSpaceCleanForciblyRatio=85"}},
		{name: "above the third level they stop", now: day, hours: []int{1, 0}, usage: []vfs.Usage{usedBy(91)}, limit: noLimit, want: cleanPlan{Forced: true, Delete: 1, Percent: 91, Refuse: true, Reason: "disk 91 % full, above diskSpaceWarningLevelRatio=90"}},
		{name: "they stop with nothing to delete", now: day, hours: []int{0}, usage: []vfs.Usage{usedBy(99)}, limit: noLimit, want: cleanPlan{Percent: 99, Refuse: true, Reason: "disk 99 % full, above diskSpaceWarningLevelRatio=90"}},
		{name: "forced, but not past a hold", now: day, hours: []int{1, 1, 0}, usage: []vfs.Usage{usedBy(95)}, limit: 150, want: cleanPlan{Forced: true, Delete: 1, Percent: 95, Refuse: true, Reason: "disk 95 % full, above diskSpaceWarningLevelRatio=90"}},
		{name: "other figures", now: day, hours: []int{3, 1, 0}, usage: []vfs.Usage{usedBy(41)}, limit: noLimit, change: func(o *RetentionOptions) { o.ReservedHours, o.MaxUsedPercent = 2, 40 }, want: cleanPlan{Delete: 1, Percent: 41, Reason: "older than 2 h, disk 41 % full"}},
		{name: "clock set back keeps", now: night, hours: []int{-5, 0}, limit: noLimit, want: cleanPlan{Percent: 10}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var o RetentionOptions
			if c.change != nil {
				c.change(&o)
			}
			o.ensureDefaults()
			require.NoError(t, o.validate())
			if c.usage == nil {
				c.usage = []vfs.Usage{usedBy(10)}
			}
			require.Equal(t, c.want, planClean(c.now, aged(c.now, c.hours...), c.usage, c.limit, c.manual, o))
		})
	}
}

// TestRetentionOptions proves the defaults, the ranges and the complaints.
func TestRetentionOptions(t *testing.T) {
	var o RetentionOptions
	o.ensureDefaults()
	require.Equal(t, RetentionOptions{
		DeleteWhen: "04", MaxUsedPercent: 75, WarnPercent: 90, BatchMax: 10, Interval: 10 * time.Second, Pause: 100 * time.Millisecond,
	}, o)
	require.Equal(t, [2]int{72, 85}, [2]int{o.reservedHours(), o.forcePercent()})
	o = RetentionOptions{MaxUsedPercent: 99, ForcePercent: 99, WarnPercent: 99}
	o.ensureDefaults()
	require.Equal(t, [3]int{95, 85, 90}, [3]int{o.MaxUsedPercent, o.ForcePercent, o.WarnPercent})
	o = RetentionOptions{MaxUsedPercent: 1, ForcePercent: 1, WarnPercent: 1}
	o.ensureDefaults()
	require.Equal(t, [3]int{10, 30, 35}, [3]int{o.MaxUsedPercent, o.ForcePercent, o.WarnPercent})
	for _, bad := range []string{"24", "-1", "noon", ";", "04,16"} {
		o = RetentionOptions{DeleteWhen: bad}
		o.ensureDefaults()
		require.ErrorContains(t, o.validate(), "deleteWhen", bad)
	}
}

// TestUsedPercent proves that the share is of what an ordinary user may take, rounded up.
func TestUsedPercent(t *testing.T) {
	require.Equal(t, 0, usedPercent(vfs.Usage{}))
	require.Equal(t, 50, usedPercent(vfs.Usage{Total: 100, Free: 50, Avail: 50}))
	require.Equal(t, 56, usedPercent(vfs.Usage{Total: 100, Free: 50, Avail: 40}))
	require.Equal(t, 100, usedPercent(vfs.Usage{Total: 100, Free: 5, Avail: 0}))
}

// fakeTarget is a store of which only the ages and the disk are real.
type fakeTarget struct {
	mu      sync.Mutex
	files   []segmentAge
	percent int64
	frees   int64 // of the disk, with each segment; 0: a tenth
	at      int64 // limit
	behind  int64 // what a checkpoint would make the limit
	retired []int64
	forgot  []int64
	refused error
	broken  error
}

func (f *fakeTarget) segments() ([]segmentAge, error) { return f.files, f.broken }

func (f *fakeTarget) usage() ([]vfs.Usage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return []vfs.Usage{usedBy(f.percent)}, nil
}

func (f *fakeTarget) dirs() []string                { return []string{"log"} }
func (f *fakeTarget) uncommitted() awaited          { return nothingAwaited }
func (f *fakeTarget) unconsumed() awaited           { return nothingAwaited }
func (f *fakeTarget) fitSpares(int64) bool          { return false }
func (f *fakeTarget) settle()                       {}
func (f *fakeTarget) limit() int64                  { return f.at }
func (f *fakeTarget) catchUp(context.Context) error { f.at = max(f.at, f.behind); return nil }
func (f *fakeTarget) flush(context.Context) error   { return nil }
func (f *fakeTarget) forget(pos int64) error        { f.forgot = append(f.forgot, pos); return nil }

func (f *fakeTarget) refuse(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refused = err
}

// outcome is how many segments went and whether appends are refused.
func (f *fakeTarget) outcome() (retired int, refused bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.retired), f.refused != nil
}

func (f *fakeTarget) retire(a segmentAge) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.End > f.at {
		return mappedfile.ErrOther
	}
	f.retired = append(f.retired, f.files[0].Start)
	f.files = f.files[1:]
	f.percent -= cmp.Or(f.frees, 10)
	return nil
}

// TestCleanerRound proves that a round removes what the plan says, tells queues and index, waits
// for a checkpoint where only that is missing, and lets go of the level when it is over.
func TestCleanerRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o RetentionOptions
		o.ensureDefaults()
		now := time.Now()
		f := &fakeTarget{files: aged(now, 1, 1, 1, 0), percent: 95, frees: 9, at: 100, behind: 200}
		var events []CleanEvent
		c := newCleaner(f, o, time.Now, func(e CleanEvent) { events = append(events, e) })
		require.NoError(t, c.round(t.Context(), true))
		require.Equal(t, []int64{0, 100}, f.retired)
		require.Equal(t, []int64{100, 200}, f.forgot)
		require.Equal(t, o.Pause, time.Since(now))
		require.Len(t, events, 2)
		require.NoError(t, f.refused, "there is room again")

		require.NoError(t, c.round(t.Context(), true))
		require.NoError(t, f.refused)
		require.Len(t, f.retired, 2, "77 %% asks only for what has expired")

		f.percent, f.at = 95, 0
		require.NoError(t, c.round(t.Context(), true))
		var level *DiskLevelError
		require.ErrorAs(t, f.refused, &level)
		require.Equal(t, 95, level.Percent)
		f.broken = errors.New("disk gone")
		require.ErrorIs(t, c.round(t.Context(), true), f.broken)
	})
}

// TestCleanerTakesWhatItNeeds proves that the disk level takes no more young segments than it must, that each is told with its
// age and why it went, that what has expired goes on going, and that a level is announced once before anything young goes.
func TestCleanerTakesWhatItNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o RetentionOptions
		o.ensureDefaults()
		f := &fakeTarget{files: aged(time.Now(), 100, 2, 1, 1, 0), percent: 88, frees: 2, at: 1 << 40}
		var events []CleanEvent
		c := newCleaner(f, o, time.Now, func(e CleanEvent) { events = append(events, e) })
		var log strings.Builder
		c.log = slog.New(slog.NewTextHandler(&log, nil))
		for range 3 {
			require.NoError(t, c.round(t.Context(), true))
		}
		require.Equal(t, []int64{0, 100}, f.retired, "88 %%, 86 %%, 84 %%: enough")
		require.Equal(t, []bool{false, true}, []bool{events[0].Forced, events[1].Forced})
		require.Equal(t, []time.Duration{100 * time.Hour, 2 * time.Hour}, []time.Duration{events[0].Age.Round(time.Hour), events[1].Age.Round(time.Hour)})
		require.Equal(t, []int{88, 86}, []int{events[0].Percent, events[1].Percent})
		require.Equal(t, 1, strings.Count(log.String(), "level=WARN"), log.String())
		f.percent = 60
		require.NoError(t, c.round(t.Context(), true))
		f.percent = 76
		require.NoError(t, c.round(t.Context(), true))
		require.Equal(t, 2, strings.Count(log.String(), "diskMaxUsedSpaceRatio=75"), log.String())
	})
}

// TestCleanerTune proves that other options hold at once, also those that say how often to look.
func TestCleanerTune(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := RetentionOptions{Interval: 24 * time.Hour}
		o.ensureDefaults()
		f := &fakeTarget{files: aged(time.Now(), 3, 2, 1, 0), percent: 80, at: 1 << 40}
		c := newCleaner(f, o, time.Now, nil)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- c.run(ctx, func(err error) { t.Error(err) }) }()
		time.Sleep(2 * time.Minute)
		o.ReservedHours = 3
		c.tune(o)
		synctest.Wait()
		gone, _ := f.outcome()
		require.Equal(t, 1, gone, "at 70 %% the hour of deleteWhen counts again")
		f.mu.Lock()
		f.percent = 80
		f.mu.Unlock()
		o.ReservedHours, o.Interval = 2, time.Minute
		c.tune(o)
		synctest.Wait()
		f.mu.Lock()
		f.percent = 80
		f.mu.Unlock()
		o.ReservedHours = 1
		c.o.Store(&o)
		time.Sleep(time.Minute + time.Second)
		synctest.Wait()
		gone, _ = f.outcome()
		require.Equal(t, 3, gone)
		cancel()
		require.NoError(t, <-done)
	})
}

// TestCleanerRun proves the timetable: levels at once, expired segments from a minute on or when
// asked for, and nothing at all when disabled.
func TestCleanerRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o RetentionOptions
		o.ensureDefaults()
		night := func() time.Time { return time.Date(2026, 3, 14, 4, 0, 0, 0, time.Local) }
		expect := func(f *fakeTarget, retired int, refused bool) {
			gone, full := f.outcome()
			require.Equal(t, retired, gone)
			require.Equal(t, refused, full)
		}
		start := func(f *fakeTarget, o RetentionOptions) (*cleaner, func()) {
			ctx, cancel := context.WithCancel(t.Context())
			c := newCleaner(f, o, night, nil)
			done := make(chan error)
			go func() { done <- c.run(ctx, func(err error) { t.Error(err) }) }()
			synctest.Wait()
			return c, func() {
				cancel()
				require.NoError(t, <-done)
			}
		}
		f := &fakeTarget{files: aged(night(), 100, 0), percent: 10, at: 1 << 40}
		_, stop := start(f, o)
		time.Sleep(59 * time.Second)
		synctest.Wait()
		expect(f, 0, false)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		expect(f, 1, false)
		stop()

		f = &fakeTarget{files: aged(night(), 100, 0), percent: 10, at: 1 << 40}
		c, stop := start(f, o)
		c.ask()
		synctest.Wait()
		expect(f, 1, false)
		stop()

		f = &fakeTarget{files: aged(night(), 1, 0), percent: 95, at: 1 << 40}
		_, stop = start(f, o)
		expect(f, 1, false) // 85 % are left
		fill := func(percent int64) {
			f.mu.Lock()
			f.percent = percent
			f.mu.Unlock()
			time.Sleep(2 * levelPeriod)
			synctest.Wait()
		}
		fill(95) // long before the next round
		expect(f, 1, true)
		fill(50)
		expect(f, 1, false)
		stop()

		f = &fakeTarget{files: aged(night(), 2, 1, 0), percent: 80, at: 1 << 40}
		_, stop = start(f, o)
		fill(93)
		expect(f, 1, false) // it has made room instead
		stop()

		f = &fakeTarget{files: aged(night(), 100, 0), percent: 99, at: 1 << 40}
		o.Disabled = true
		_, stop = start(f, o)
		time.Sleep(time.Hour)
		synctest.Wait()
		expect(f, 0, false)
		stop()
	})
}

// TestRetireAfterRetract proves that a segment which was chosen to go stays when the log is cut back into it meanwhile.
func TestRetireAfterRetract(t *testing.T) {
	s := open(t, small(vfstest.NewHeap(), "/s"))
	defer s.Close()
	for s.Appended() < 3*s.o.SegmentBytes {
		mustAppend(t, s, record("T", 0, make([]byte, 2000), "k"))
	}
	require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
	require.NoError(t, s.Checkpoint(t.Context()))
	chosen, err := storeTarget{s}.segments()
	require.NoError(t, err)
	require.Less(t, chosen[0].End, storeTarget{s}.limit())
	require.NoError(t, s.Retract(t.Context(), 0))
	require.ErrorIs(t, storeTarget{s}.retire(chosen[0]), mappedfile.ErrOther)
	require.Zero(t, s.Min())
}

// Proves that a disk above the warning level starts a round early only if it has grown fuller since it was last judged.
func TestCleanerWaitsOnSteadyFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o RetentionOptions
		o.ensureDefaults()
		f := &fakeTarget{percent: 95}
		c := newCleaner(f, o, time.Now, nil)
		require.NoError(t, c.round(t.Context(), true))
		untilRound := func() time.Duration {
			began := time.Now()
			require.True(t, c.wait(t.Context(), time.After(o.Interval)))
			return time.Since(began)
		}

		require.Equal(t, o.Interval, untilRound(), "as full as before")
		f.percent++
		require.Equal(t, levelPeriod, untilRound(), "fuller")
	})
}

// Proves that a segment without a time is not expired, and that a round which began on a full disk takes only expired
// segments once there is room.
func TestCleanerNeedsEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o RetentionOptions
		o.ensureDefaults()
		f := &fakeTarget{files: aged(time.Now(), 100, 100, 1, 1, 0), percent: 86, frees: 2, at: 1 << 40}
		f.files[2].Mtime = time.Unix(0, 0)
		require.NoError(t, newCleaner(f, o, time.Now, nil).round(t.Context(), false))
		require.Equal(t, []int64{0, 100}, f.retired)
	})
}

// Proves that a full disk gets only advice that can work.
func TestFullDiskAdvice(t *testing.T) {
	require.NotContains(t, (&DiskLevelError{Percent: 92, Limit: 90}).Error(), "raise")
	require.ErrorContains(t, &DiskLevelError{Percent: 82, Limit: 80}, "raise diskSpaceWarningLevelRatio")
	require.ErrorContains(t, &SpaceError{Need: 1, Have: 2, NoInodes: true}, "no free inode")
}
