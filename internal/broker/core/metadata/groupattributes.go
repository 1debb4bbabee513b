package metadata

import (
	"maps"
	"math"
	"strings"

	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
)

// groupAttributes has a check for each attribute that affects delivery to a group (SubscriptionGroupAttributes).
var groupAttributes = map[string]func(value string) error{
	codec.AttrPriorityFactor:       numberIn(0, 100),
	codec.AttrLiteTopic:            names.ValidateTopic,
	codec.AttrLiteModel:            oneOf(nil, "Shared", "Exclusive"),
	codec.AttrLiteQuota:            numberIn(-1, math.MaxInt64),
	codec.AttrLiteEvents:           numberIn(10, math.MaxInt64),
	codec.AttrLiteResetExclusive:   oneOf(nil, "true", "false"),
	codec.AttrLiteResetUnsubscribe: oneOf(nil, "true", "false"),
}

// AlterGroupAttributes applies changes to a group's attributes now: -key removes one, +key sets it. A key without a
// sign is set too, because consoles send back what they have read. Keys that are not in groupAttributes are stored
// unchecked, for whatever uses them. So is a value that stays, which must not block other changes.
func AlterGroupAttributes(now, changes map[string]string) (map[string]string, error) {
	if len(changes) == 0 && len(now) == 0 {
		return changes, nil
	}

	next := map[string]string{}
	maps.Copy(next, now)
	for signed, value := range changes {
		key := strings.TrimLeft(signed, "+-")
		old, has := now[key]
		if !has {
			old, has = now["+"+key] // earlier releases stored the sign
		}
		delete(next, "+"+key)
		if strings.HasPrefix(signed, "-") {
			if _, set := changes["+"+key]; set {
				return nil, reject.Invalidf("attribute %s is both set and removed: give one change", key)
			}
			// The quota that was meant would stay.
			if err := quota.Check(key, "1", quota.GroupReceive); err != nil && quota.IsKey(key) && !has {
				return nil, reject.Invalidf("attribute %s: %v", key, err)
			}
			delete(next, key)
			continue
		}
		check := groupAttributes[key]
		if quota.IsKey(key) {
			check = checkQuota(key, quota.GroupReceive)
		}
		if stays := has && old == value; check != nil && !stays {
			if err := check(value); err != nil {
				return nil, reject.Invalidf("attribute %s: %v", key, err)
			}
		}
		next[key] = value
	}
	return next, nil
}
