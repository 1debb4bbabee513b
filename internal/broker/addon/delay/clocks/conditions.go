package clocks

import (
	"time"

	"rmq/internal/base/steady"
	"rmq/internal/server/health"
)

// skew is the result of a comparison with the clock of a leader.
type skew struct {
	leader string
	ahead  time.Duration
}

// Conditions implements [feature.Feature].
func (svc *Service) Conditions() (all []health.Condition) {
	if step := svc.StoreClock.Ignored(); step != 0 {
		all = append(all, health.ClockStepped.New("the wall clock has stepped by %v, which store times ignore for %v",
			step, steady.Patience))
	}
	ahead := time.UnixMilli(svc.store.Stats().LastStoreTime).Sub(svc.Clock())
	if ahead > time.Minute && !svc.Conf().ResetStoreTime {
		all = append(all, health.ClockBehindStore.New("store times are %v ahead of the clock", ahead.Round(time.Second)))
	}
	st := svc.lead.Role()
	if s := svc.skew.Load(); s != nil && st.IsFollower() && st.LeaderAddr == s.leader {
		all = append(all, health.Skew(s.ahead, compareTimeout, "its leader at "+s.leader)...)
	}
	return all
}
