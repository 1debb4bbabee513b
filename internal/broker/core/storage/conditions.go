package storage

import (
	"time"

	"rmq/internal/broker/core/msgstore"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
)

const (
	lossMemory  = 10 * time.Minute // for which lost messages stay a condition
	maxScrubAge = 72 * time.Hour
)

// Conditions implements [feature.Feature].
func (svc *Service) Conditions() (all []health.Condition) {
	st, _ := svc.scrubStatus()
	if st.Waiting != "" {
		all = append(all, health.CorruptionBlocks.Explained(st.Waiting))
	} else if n := st.Last.Unrepaired; n > 0 {
		all = append(all, health.Corruption.New("the last scrub has left corruption unrepaired (places: %d): %s", n, st.Last.Error))
	}
	if svc.store.Damage.WaitsForDisk() {
		all = append(all, health.DiskFailing.Explained(msgstore.DiskFails))
	}
	if svc.losses.Growth(time.Now(), st.Lost+svc.store.Damage.Passed.Load(), lossMemory) > 0 {
		all = append(all, health.MessagesSkipped.New("corrupt or undeliverable messages were given up in the last %v", lossMemory))
	}
	if age := svc.scrubAge(&st); age > maxScrubAge && svc.Conf().ScrubEnable {
		all = append(all, health.ScrubOverdue.New("some stored data has not been verified for %.0f hours", age.Hours()))
	}
	return all
}

// scrubAge returns the time since the last complete cycle began, or without one since the broker started.
func (svc *Service) scrubAge(st *codec.ScrubStatus) time.Duration {
	since := svc.Stats.Boot
	if st.Last.Began > 0 {
		since = time.UnixMilli(st.Last.Began)
	}
	return svc.Clock().Sub(since)
}
