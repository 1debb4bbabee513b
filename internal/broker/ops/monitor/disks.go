package monitor

import (
	"errors"
	"slices"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/stats"
	"rmq/internal/server/health"
)

func (svc *Service) storeFailure() []health.Condition {
	if err := svc.store.Poison.Load(); err != nil {
		return []health.Condition{health.StoreFailed.New("the store has failed: %v", *err)}
	}
	return nil
}

// rejection returns the reason for which the store rejects sends.
func (svc *Service) rejection() []health.Condition {
	if failed := svc.storeFailure(); failed != nil {
		return failed
	}
	if err := svc.store.Refusal(); err != nil {
		return []health.Condition{kindOfRejection(err).Explained(lead.NoMessages + err.Error())}
	}
	return nil
}

func kindOfRejection(err error) health.Kind {
	switch {
	case errors.As(err, new(*engine.StandstillError)):
		return health.DiskStalled
	case errors.As(err, new(*engine.DiskLevelError)), engine.IsFull(err):
		return health.DiskFull
	}
	return health.WritesFail
}

// storeDirs returns the directories of the store, each of which may have a disk of its own.
func (svc *Service) storeDirs() []string {
	c := svc.Conf()
	dirs := []string{c.StorePathRootDir, c.StorePathConsumeQueue, c.StorePathCommitLog}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// fillingPercent overrides a lower diskMaxUsedSpaceRatio, which only makes expired messages go at any hour.
const fillingPercent = 75

// disks returns the faults of disks that still take writes.
func (svc *Service) disks() (all []health.Condition) {
	c := svc.Conf()
	s := svc.store.Stats()
	fullest := ""
	percent := 0
	for _, dir := range svc.storeDirs() {
		u, err := svc.FS.Usage(dir)
		if used := int(100 * msgstore.UsedRatio(u)); err == nil && used > percent {
			fullest, percent = dir, used
		}
	}
	if percent >= min(max(c.DiskMaxUsed, fillingPercent), c.DiskCleanForcibly, c.DiskWarning) {
		held := ""
		if s.HeldBy != "" {
			held = "; the oldest messages are kept for " + s.HeldBy
		}
		all = append(all, health.DiskFilling.New("the disk of %s is %d %% full, and sends are rejected above %d %%%s",
			fullest, percent, c.DiskWarning, held))
	}

	now := time.Now()
	if n := svc.forced.Growth(now, s.ForcedBytes, time.Minute); n > 0 {
		all = append(all, health.EarlyDeletion.New("%s of messages were deleted early because the disk is too full", stats.HumanBytes(n)))
	}
	if s.ForcedStopped {
		all = append(all, health.EarlyDeletionStopped.New("early deletion is stopped because it frees no space on the disk"))
	}
	if took := svc.syncs.slow(now, &s); took > 0 && svc.lead.Impairment().Part != "disk" {
		all = append(all, health.DiskSlow.New("the disk of %s is slow: a sync takes %v",
			c.StorePathCommitLog, took.Round(time.Millisecond)))
	}
	return all
}

const (
	// A sync is slow if it takes longer than slowSync, plus slowPerByte for its size: 10 MB/s.
	slowSync    = 200 * time.Millisecond
	slowPerByte = 100 * time.Nanosecond
	// slowSamples in a row make a slow disk.
	slowSamples = 3
	// slowMemory ends the condition on an idle broker, which cannot measure that its disk has recovered.
	slowMemory = 15 * time.Second
)

// syncTimes judges the disk by the syncs of the log. Safe for concurrent use.
type syncTimes struct {
	mu     sync.Mutex
	last   engine.Stats // of the last sample with a sync
	at     time.Time    // of that sample
	mean   time.Duration
	streak int // slow samples in a row
}

// slow takes a sample. It returns the time of a sync if the disk is slow, and otherwise 0.
func (t *syncTimes) slow(now time.Time, s *engine.Stats) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.at) > slowMemory {
		t.streak = 0
	}
	if n := s.Flushes - t.last.Flushes; n > 0 {
		size := max(s.Flushed-t.last.Flushed, 0) / n
		t.mean = time.Duration((s.FlushNanos - t.last.FlushNanos) / n)
		t.streak++
		if t.mean <= slowSync+time.Duration(size)*slowPerByte {
			t.streak = 0
		}
		t.last = *s
		t.at = now
	}
	if t.streak < slowSamples {
		return 0
	}
	return t.mean
}
