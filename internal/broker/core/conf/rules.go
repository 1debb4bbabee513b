package conf

import "rmq/internal/base/config"

// rules documents the checks of single keys that [Config.review] makes beyond their tags.
func rules() map[string]config.Rule {
	all := map[string]config.Rule{
		"mappedFileSizeCommitLog":     {MultipleOf: 4096}, // checked by engine.Options.Validate
		"memoryLimit":                 {MinNonZero: minMemory},
		"objectStoreEncryption":       {Only: encryptions},
		"readOnlyCommitLogStorePaths": {Only: []string{""}},
		"storeType":                   {Only: []string{onlyStoreType}},
	}
	for _, f := range new(Config).absentFeatures() {
		all[f.key] = config.Rule{Rejected: "true", Why: f.want}
	}
	for _, p := range rocksParts {
		all[p.key] = config.Rule{Rejected: p.on, Why: p.rejection()}
	}
	return all
}
