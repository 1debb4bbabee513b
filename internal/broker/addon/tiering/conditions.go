package tiering

import (
	"time"

	"rmq/internal/broker/addon/tiering/tier"
	"rmq/internal/server/health"
)

const (
	// failureMemory exceeds the longest pause before a failed request is repeated.
	failureMemory = 25 * time.Second
	// leastFailures hides the single failures that every object store has.
	leastFailures = 3
	// maxLoss is the tolerated age of what a restore would lose, unless heads are configured to be rarer.
	maxLoss = 5 * time.Minute
)

// Conditions implements [feature.Feature].
func (svc *Service) Conditions() (all []health.Condition) {
	if b := svc.store.Absent.Load(); b != nil {
		all = append(all, health.BucketAbsent.Explained(b.Err.Error()))
	}
	if svc.tier == nil {
		return all
	}

	st := svc.tier.Stats()
	if n := svc.failures.Growth(time.Now(), st.Failures, failureMemory); n >= leastFailures {
		all = append(all, health.BucketFailing.New("%d requests to the bucket have failed", n))
	}
	if st.Twin {
		all = append(all, health.BucketSecondWriter.New("a copy or former master of this broker has written to its bucket"))
	}
	if loss := time.Duration(svc.lossMillis.Load()) * time.Millisecond; loss > max(maxLoss, 2*svc.Conf().TierHeadPeriod) {
		all = append(all, health.BucketBehind.New("the bucket lacks the messages of the last %v", loss.Round(time.Second)))
	}
	return all
}

// measureLoss is separate from Conditions because it may read the log.
func (svc *Service) measureLoss() {
	millis := int64(0)
	if svc.lead.Leads() {
		st := svc.tier.Stats()
		millis = svc.lostMillis(&st)
	}
	svc.lossMillis.Store(millis)
}

// lostMillis returns how far back a restore from the bucket of st would lose messages, by the leader's figures.
func (svc *Service) lostMillis(st *tier.Stats) int64 {
	since := st.Restorable
	if since == 0 {
		since = svc.store.Earliest() // before the first head everything would be lost
	}
	if since < 0 {
		return 0
	}
	return max(svc.store.RetentionTime().UnixMilli()-since, 0)
}
