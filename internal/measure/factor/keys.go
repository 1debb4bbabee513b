package factor

import (
	"slices"
	"strings"

	"rmq/internal/base/config"
)

const keyPrefix = "set."

// SegmentKey is the size of a segment, which a plan needs for its disk space.
const SegmentKey = "mappedFileSizeCommitLog"

// OfKey returns the factor of a broker key, as --set makes it.
func OfKey(key string) *Factor {
	return &Factor{
		Name: keyPrefix + key, flag: "set", Group: Storage, Key: key, Needs: ownRMQ, BesideLoad: true, Free: true,
		label: func(level string) string { return key + "=" + level },
	}
}

// IsKey reports whether f is a result of [OfKey].
func (f *Factor) IsKey() bool { return strings.HasPrefix(f.Name, keyPrefix) }

// Keys returns the broker keys that the extra factors of a cell set, with their values.
func Keys(extra Levels) map[string]string {
	keys := map[string]string{}
	for name, level := range extra {
		switch f := Named(name); {
		case f.value != nil:
			keys[f.Key] = f.value(level)
		case f.Key != "":
			keys[f.Key] = level
		}
	}
	return keys
}

// Conf returns [Keys] as lines of a broker's configuration.
func Conf(extra Levels) (lines []string) {
	for key, value := range Keys(extra) {
		lines = append(lines, strings.TrimSpace(string(config.AppendProperty(nil, key, value))))
	}
	slices.Sort(lines)
	return lines
}
