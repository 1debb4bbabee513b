// Package unused finds the attributes that a broker stores and that have no effect, for its log and for mqadmin.
package unused

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

var groupKeys = append(quota.Keys(quota.GroupReceive),
	codec.AttrPriorityFactor,
	codec.AttrLiteTopic,
	codec.AttrLiteModel,
	codec.AttrLiteQuota,
	codec.AttrLiteEvents,
	codec.AttrLiteWildcard,
	codec.AttrLiteResetExclusive,
	codec.AttrLiteResetUnsubscribe,
)

// OfGroup returns a warning for each attribute of a consumer group that is stored and has no effect.
func OfGroup(attributes map[string]string) []string {
	return explain(attributes, func(key string) string {
		switch nearest := config.Nearest(key, groupKeys); {
		case nearest == "":
			return "use one of " + strings.Join(groupKeys, ", ")
		case nearest != key:
			return "did you mean " + nearest + "?"
		case key == codec.AttrLiteEvents:
			return "only Apache's broker uses it"
		case strings.HasPrefix(key, "lite.sub.") && attributes[codec.AttrLiteTopic] == "":
			return "it needs " + codec.AttrLiteTopic
		}
		return ""
	})
}

// OfTopic is OfGroup for a topic.
func OfTopic(c *protocol.TopicConfig) []string {
	return explain(c.Attributes, func(key string) string {
		switch {
		case key == protocol.AttrLiteExpiration && codec.LiteExpiration(c) > 0 && c.MessageType() != protocol.TypeLite:
			return "it needs message.type=LITE"
		case quota.IsKey(key) && strings.HasPrefix(c.TopicName, message.RetryPrefix):
			return "retries count towards no send quota, so give the consumer group a quota"
		}
		return ""
	})
}

func explain(attributes map[string]string, reason func(key string) string) (warnings []string) {
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		if why := reason(key); why != "" {
			warnings = append(warnings, fmt.Sprintf("attribute %.80q has no effect in rmq: %s", key, why))
		}
	}
	return warnings
}
