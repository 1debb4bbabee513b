package engine

import (
	"cmp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// crowdedDisk is a disk of which another program takes a chosen share. Deletions show, and never make enough room.
type crowdedDisk struct {
	*vfstest.Heap
	percent atomic.Int64
}

func (d *crowdedDisk) Usage(dir string) (vfs.Usage, error) {
	const hundredth = 1 << 30
	own, err := d.Heap.Usage(dir)
	free := (100-d.percent.Load())*hundredth - (own.Total - own.Free)
	return vfs.Usage{Total: 100 * hundredth, Free: free, Avail: free}, err
}

// crowdedStore returns a store with 100 messages in several segments.
func crowdedStore(t *testing.T, r RetentionOptions) (*Store, *crowdedDisk) {
	disk := &crowdedDisk{Heap: vfstest.NewHeap()}
	disk.SetCapacity(1 << 30)
	o := small(disk, "/s")
	o.Retention = r
	o.Retention.Interval = cmp.Or(r.Interval, time.Millisecond)
	o.Retention.Pause = time.Nanosecond
	s := open(t, o)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	for range 100 {
		mustAppend(t, s, record("T", 0, make([]byte, 1000), ""))
	}
	require.NoError(t, s.Checkpoint(t.Context()))
	return s, disk
}

// clean returns after several rounds of retention.
func clean(t *testing.T, s *Store) {
	s.DeleteExpired()
	require.Eventually(t, func() bool { return s.cleaner.manual.Load() == 0 }, time.Minute, time.Millisecond)
}

// Proves that retention takes uncommitted messages only by a rule that the program has set, and others as ever.
func TestRetentionKeepsUncommitted(t *testing.T) {
	const committed = 40
	for name, c := range map[string]struct {
		retention  RetentionOptions
		percent    int64
		hours      time.Duration
		noConsumer bool
		keeps      bool
	}{
		"full disk":                {percent: 87, keeps: true},
		"age":                      {hours: 80, keeps: true},
		"full disk, hours are set": {retention: RetentionOptions{ReservedHours: 72}, percent: 87, keeps: true},
		"age, hours are set":       {retention: RetentionOptions{ReservedHours: 1}, hours: 3},
		"percent is set":           {retention: RetentionOptions{ForcePercent: 85}, percent: 87},
		"full disk, no consumer":   {percent: 87, noConsumer: true},
		"age, no consumer":         {hours: 80, noConsumer: true},
	} {
		t.Run(name, func(t *testing.T) {
			s, disk := crowdedStore(t, c.retention)
			if !c.noConsumer {
				commitUpTo(t, s, committed)
			}
			for _, f := range s.files.Files() {
				require.NoError(t, disk.Chtimes(s.log.SegmentPath(f.Start()), time.Now().Add(-c.hours*time.Hour)))
			}
			disk.percent.Store(c.percent)
			clean(t, s)
			low, _, _ := s.QueueRange("T", 0)
			require.Positive(t, low)
			require.Equal(t, c.keeps, low <= committed, "the queue begins at %d", low)
		})
	}
}

func commitUpTo(t *testing.T, s *Store, offset int64) {
	c := mustConsumer(t, s, "billing", "T")
	for c.Offset() < offset {
		_, err := c.Next(t.Context())
		require.NoError(t, err)
	}
	require.NoError(t, c.Commit(t.Context()))
}

// Proves that a limit on the size applies to uncommitted messages.
func TestReservedBytesPassesConsumer(t *testing.T) {
	s, _ := crowdedStore(t, RetentionOptions{})
	commitUpTo(t, s, 0)
	o := s.Options()
	o.Retention.ReservedBytes = 1
	require.NoError(t, s.Tune(o))
	clean(t, s)
	require.Positive(t, s.Min())
}

// Proves that a rejected append names the consumer that holds the log, and that its commit frees the log before the next round.
func TestRejectionNamesConsumer(t *testing.T) {
	t.Parallel()
	s, disk := crowdedStore(t, RetentionOptions{Interval: time.Hour})
	commitUpTo(t, s, 0)
	disk.percent.Store(95)
	require.Eventually(t, func() bool { return s.Refusal() != nil }, time.Minute, time.Millisecond)
	_, err := s.Append(t.Context(), record("T", 0, []byte("x"), ""))
	require.ErrorAs(t, err, new(*DiskLevelError))
	require.ErrorContains(t, err, `consumer "billing" (queue 0 of T)`)
	require.Zero(t, s.Min())

	commitUpTo(t, s, 100)
	require.Eventually(t, func() bool { return s.Min() > 0 && s.Stats().HeldBy == "" }, time.Minute, time.Millisecond)
}

// Proves that consumers whose file is corrupt hold the whole log.
func TestUnreadableConsumersHoldLog(t *testing.T) {
	s, disk := crowdedStore(t, RetentionOptions{})
	require.NoError(t, vfs.ReplaceFile(disk, "/s/"+consumersName, []byte("garbage")))
	s = reopen(t, s, s.Options())
	disk.percent.Store(87)
	clean(t, s)
	require.Zero(t, s.Min())
	require.Contains(t, s.Stats().HeldBy, "cannot be read")
	require.NoError(t, s.Close())
}
