package reconfig

import "rmq/internal/health"

// Conditions implements [feature.Feature]. Only missing access control makes a node unready: a rolling change makes the
// files of members differ for a while, and would stall at the first one.
func (svc *Service) Conditions() (all []health.Condition) {
	for _, d := range svc.Differences() {
		c := health.SettingsDiffer.Explained(svc.Describe(&d))
		if svc.LetsIn(&d) {
			c = health.AccessControlOff.Explained("access control is off at this member: " + svc.Describe(&d))
		}
		all = append(all, c.About(d.key).Do(svc.fixOf(&d)))
	}
	return all
}
