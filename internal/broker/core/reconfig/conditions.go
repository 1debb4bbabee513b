package reconfig

import (
	"rmq/internal/broker/core/names"
	"rmq/internal/server/health"
)

// Conditions implements [feature.Feature]. A difference alone makes no node unready: a rolling change makes the files of
// members differ for a while, and would stall at the first one.
func (svc *Service) Conditions() (all []health.Condition) {
	fault := svc.fault()
	if fault != nil {
		all = append(all, *fault)
	}
	for _, d := range svc.Differences() {
		if fault == nil || fault.Subject != d.key {
			all = append(all, health.SettingsDiffer.Explained(svc.Explain(&d)).About(d.key).Do(svc.fixOf(&d)))
		}
	}

	if svc.tables.NeedsFormerSecret(names.UsersName) {
		all = append(all, health.FormerSecretNeeded.New("the users in the log are not yet sealed with the present node secret"))
	} else if svc.bucketPrecedesLead() {
		all = append(all, health.FormerSecretNeeded.New("the users in the bucket may not be sealed with the present node secret yet"))
	}
	return all
}

// bucketPrecedesLead reports whether a rotation is under way, and this leader has not made the bucket restorable yet.
func (svc *Service) bucketPrecedesLead() bool {
	return svc.Conf().FormerNode != "" && svc.store.Tier != nil && svc.lead.Writes() && svc.meta.Users.Table().Len() > 0 &&
		svc.store.Tier.Restorable() < svc.ledSince.Load()
}
