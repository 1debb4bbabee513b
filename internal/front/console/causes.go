package console

import (
	"context"
	"slices"
	"strings"

	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/holdup"
)

// lagCauses returns the reasons why a group lags: those for which a broker holds it back, or else what its figures show.
// Replicas are asked too, since they serve pulls under quotas of their own.
func lagCauses(ctx context.Context, v *visit, nodes []overview.Node, group string, members int, lag overview.Lag) []error {
	ctx, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	found := make([][]holdup.Cause, len(nodes))
	unknown := overview.Each(ctx, len(nodes), func(ctx context.Context, i int) error {
		return overview.Ask(ctx, v.Admin, nodes[i].Addr, codec.RequestGetLagCauses, &codec.GroupHeader{Group: group}, nil, &found[i])
	})
	var all []error
	for i, causes := range found {
		for _, c := range causes {
			all = append(all, causeText(c, nodes[i]))
		}
	}
	slices.SortFunc(all, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	all = slices.CompactFunc(all, func(a, b error) bool { return a.Error() == b.Error() })

	switch {
	case len(all) > 0 || !isLate(lag.Oldest):
		return all
	case members == 0:
		return []error{say("falls behind: no member is online")}
	case lag.Retrying > 0:
		return []error{say("falls behind: its members fail messages, which wait for a retry")}
	case unknown != nil:
		return []error{say("falls behind")}
	case lag.InFlight > 0:
		return []error{say("falls behind: its members have received messages and not finished them")}
	}
	return []error{say("falls behind: its members do not fetch the messages, or too slowly")}
}

func causeText(c holdup.Cause, at overview.Node) *text {
	switch c.Kind {
	case holdup.BrokerUnreadable:
		return say("broker %s is not readable (brokerPermission)", at.Addr)
	case holdup.GroupDisabled:
		return say("consuming is switched off (consumeEnable)")
	case holdup.GroupQuota:
		return say("limited by its quota")
	case holdup.TopicUnreadable:
		return say("topic %s is not readable: its permission forbids consuming", c.Topic)
	case holdup.TopicForbidden:
		return say("the consumer group is forbidden to read topic %s", c.Topic)
	case holdup.UserQuota:
		return say("limited by the quota of user %s", c.User)
	case holdup.UserLacksGroup:
		return say("user %s may not consume: it is disabled, deleted, or has no right to this consumer group", c.User)
	case holdup.UserLacksTopic:
		return say("user %s may not consume: it has no right to topic %s", c.User, c.Topic)
	}
	return say("broker %s: %s", at.Addr, c.Kind)
}
