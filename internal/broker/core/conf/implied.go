package conf

import (
	"slices"

	"rmq/internal/base/config"
)

// reviewImplied completes the keys that allow a loss which Apache's defaults allow. A user who has written Apache's own key for
// it gets what that key means there.
func (c *Config) reviewImplied(r *config.Review) {
	imply := func(key string, on *bool, effect string, by ...string) {
		if r.Set(key) {
			return
		}
		written := slices.IndexFunc(by, r.Set)
		if *on = written >= 0; *on {
			r.Note(by[written], effect+": "+key+"=false prevents that")
		}
	}
	var forcing []string
	if c.CleanFileForcibly {
		forcing = []string{"cleanFileForciblyEnable", "diskSpaceCleanForciblyRatio"}
	}
	imply("cleanUnconsumedEnable", &c.CleanUnconsumed, "a full disk deletes unconsumed messages", forcing...)
	imply("transactionCountUnaskedEnable", &c.CountUnaskedChecks, "checks count while no producer is online", "transactionCheckMax")
}
