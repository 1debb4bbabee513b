package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/unused"
	"rmq/message"
	"rmq/remoting/protocol"
)

func groupCommands() []command {
	return []command{
		{"updateSubGroup", "Create a consumer group, or change the settings that are given", updateSubGroup},
		{"updateSubGroupList", "Create or change the consumer groups in a file", updateSubGroupList},
		{"deleteSubGroup", "Delete a consumer group", deleteSubGroup},
		{"getConsumerConfig", "Show the settings of a consumer group", getConsumerConfig},
		{"setConsumeMode", "Set whether a consumer group pulls or pops a topic", setConsumeMode},
	}
}

// groupFields returns the settings of a group as pairs of name and value, with Java's names and in Java's order.
func groupFields(c *protocol.SubscriptionGroupConfig) [][2]string {
	s := func(v any) string {
		return fmt.Sprint(v)
	}
	return [][2]string{
		{"groupName", c.GroupName},
		{"consumeEnable", s(c.ConsumeEnable)},
		{"consumeFromMinEnable", s(c.ConsumeFromMinEnable)},
		{"consumeBroadcastEnable", s(c.ConsumeBroadcastEnable)},
		{"consumeMessageOrderly", s(c.ConsumeMessageOrderly)},
		{"retryQueueNums", s(c.RetryQueueNums)},
		{"retryMaxTimes", s(c.RetryMaxTimes)},
		{"groupRetryPolicy", retryPolicyText(&c.GroupRetryPolicy)},
		{"brokerId", s(c.BrokerID)},
		{"whichBrokerWhenConsumeSlowly", s(c.WhichBrokerWhenConsumeSlowly)},
		{"notifyConsumerIdsChangedEnable", s(c.NotifyConsumerIDsChangedEnable)},
		{"groupSysFlag", s(c.GroupSysFlag)},
		{"consumeTimeoutMinute", s(c.ConsumeTimeoutMinute)},
		{"subscriptionDataSet", subscriptionsText(c.SubscriptionDataSet)},
		{"attributes", javaMap(c.Attributes)},
	}
}

// retryPolicyText formats p in the style of Java's toString, with "null" for a policy that is not set.
func retryPolicyText(p *protocol.GroupRetryPolicy) string {
	exponential := "null"
	customized := "null"
	if e := p.ExponentialRetryPolicy; e != nil {
		exponential = fmt.Sprintf("ExponentialRetryPolicy{initial=%d, max=%d, multiplier=%d}",
			e.Initial, e.Max, e.Multiplier)
	}
	if c := p.CustomizedRetryPolicy; c != nil {
		customized = fmt.Sprintf("CustomizedRetryPolicy{next=%v}", c.Next)
	}
	return fmt.Sprintf("GroupRetryPolicy{type=%s, exponentialRetryPolicy=%s, customizedRetryPolicy=%s}",
		p.Type, exponential, customized)
}

func subscriptionsText(subs []protocol.SimpleSubscriptionData) string {
	var parts []string
	for _, s := range subs {
		parts = append(parts, s.Topic+" "+s.ExpressionType+" "+s.Expression)
	}
	return strings.Join(parts, ", ")
}

// groupText formats the settings of a group on one line, in the style of Java's toString.
func groupText(c *protocol.SubscriptionGroupConfig) string {
	var parts []string
	for _, f := range groupFields(c) {
		parts = append(parts, f[0]+"="+f[1])
	}
	return "SubscriptionGroupConfig{" + strings.Join(parts, ", ") + "}"
}

// groupChange reports a change of a group and the brokers that made it.
type groupChange struct {
	Brokers []string                          `json:"brokers"`
	Group   *protocol.SubscriptionGroupConfig `json:"group"`
}

func updateSubGroup(f *flags) action {
	to := f.needTarget("apply to")
	group := f.need("group-name", "g", "`name` of the consumer group")
	enable := f.truth("consume-enable", "s", true, "allow consumption")
	fromMin := f.truth("consume-from-min-enable", "m", false, "allow a start at the oldest message")
	broadcast := f.truth("consume-broadcast-enable", "d", false, "allow broadcast consumption")
	orderly := f.truth("consume-message-orderly", "o", false, "consume in order")
	queues := f.number("retry-queue-nums", "q", 1, "`number` of queues of the retry topic")
	times := f.number("retry-max-times", "r", 16,
		"maximum `number` of retries; -1 is unlimited, but none on Apache's brokers")
	policy := f.text("group-retry-policy", "p", "", "retry backoff as `JSON`, such as "+
		`{"type": "EXPONENTIAL", "exponentialRetryPolicy": {"initial": 5000, "max": 7200000, "multiplier": 2}}`)
	brokerID := f.number("broker-id", "i", 0, "`id` of the broker to consume from")
	slowly := f.number("which-broker-when-consume-slowly", "w", 1, "`id` of the broker to consume from when far behind")
	notify := f.truth("notify-consumer-ids-changed", "a", true, "notify members when others join or leave")
	attributes := f.attributes("", "`attributes` to set and remove, such as +key=value,-key")

	return func(ctx context.Context, t *tool) (any, error) {
		const most = 1 << 16
		badQueues := *queues < 0 || *queues > most
		badTimes := *times < -1 || *times > most
		if badQueues || badTimes {
			return nil, usage("--retry-queue-nums=%d and --retry-max-times=%d: use 0 to %d, and -1 to %d",
				*queues, *times, most, most)
		}
		retryPolicy := protocol.NewSubscriptionGroupConfig(*group).GroupRetryPolicy
		if *policy != "" {
			if err := codec.DecodeBody([]byte(*policy), &retryPolicy); err != nil {
				return nil, usage("--group-retry-policy: %v", err)
			}
		}
		changes, err := parseAttributes(*attributes)
		if err != nil {
			return nil, err
		}
		if err := checkQuotaChanges(*attributes, quota.GroupReceive); err != nil {
			return nil, err
		}

		var sent []*protocol.SubscriptionGroupConfig
		var warnings []string
		res, err := perBroker(ctx, t, to.masters, "create subscription group to %s success.", func(addr string) error {
			current, err := groupSettings.at(ctx, t, addr, *group)
			if err != nil {
				return err
			}
			u := update{f, current[*group] == nil}
			cfg := cmp.Or(current[*group], protocol.NewSubscriptionGroupConfig(*group))
			set(u, "consume-enable", &cfg.ConsumeEnable, *enable)
			set(u, "consume-from-min-enable", &cfg.ConsumeFromMinEnable, *fromMin)
			set(u, "consume-broadcast-enable", &cfg.ConsumeBroadcastEnable, *broadcast)
			set(u, "consume-message-orderly", &cfg.ConsumeMessageOrderly, *orderly)
			set(u, "retry-queue-nums", &cfg.RetryQueueNums, int32(*queues))
			set(u, "retry-max-times", &cfg.RetryMaxTimes, int32(*times))
			set(u, "group-retry-policy", &cfg.GroupRetryPolicy, retryPolicy)
			set(u, "broker-id", &cfg.BrokerID, *brokerID)
			set(u, "which-broker-when-consume-slowly", &cfg.WhichBrokerWhenConsumeSlowly, *slowly)
			set(u, "notify-consumer-ids-changed", &cfg.NotifyConsumerIDsChangedEnable, *notify)
			warnings = append(warnings, unused.OfGroup(changedAttributes(cfg.Attributes, changes))...)
			cfg.Attributes = changes
			sent = append(sent, cfg)
			return t.admin.CreateGroup(ctx, addr, cfg)
		})
		// Print the settings only if every broker has accepted them.
		if r, ok := res.(*report); ok && err == nil {
			brokers := r.data.(*done).Brokers
			r.data = &groupChange{brokers, sent[0]}
			t.noteEach(warnings)
			for _, cfg := range sent {
				r.andOnce(groupText(cfg))
			}
		}
		return res, err
	}
}

// parseAttributes parses +key=value,-key into the form that the wire uses: a map whose keys keep their signs.
func parseAttributes(text string) (map[string]string, error) {
	if text == "" {
		return nil, nil
	}
	out := map[string]string{}
	for _, part := range strings.Split(text, ",") {
		name, value, hasValue := strings.Cut(part, "=")
		sets := strings.HasPrefix(name, "+") && hasValue
		removes := strings.HasPrefix(name, "-") && !hasValue
		isChange := sets || removes
		if len(name) < 2 || !isChange {
			return nil, usage("--attributes=%s: %q is not a change of an attribute: write +key=value or -key",
				text, part)
		}
		if earlier, ok := out[name]; ok && earlier != value {
			return nil, usage("--attributes=%s: %s has two values: give one", text, name[1:])
		}
		out[name] = value
	}
	return out, nil
}

func updateSubGroupList(f *flags) action {
	to := f.needTarget("apply to")
	file := f.need("filename", "f", "`file` of exportMetadata, or a JSON list of such consumer groups")
	return func(ctx context.Context, t *tool) (any, error) {
		names, entries, err := groupSettings.read(t, *file, "subscriptionGroupTable")
		if err != nil {
			return nil, err
		}

		const line = "submit batch of subscription group config to %s success, please check the result later."
		return perBroker(ctx, t, to.masters, line, func(addr string) error {
			groups, err := groupSettings.merged(ctx, t, addr, names, entries)
			if err != nil {
				return err
			}
			for _, c := range groups {
				c.Attributes = setAttributes(c.Attributes)
			}
			return t.admin.CreateGroups(ctx, addr, groups)
		})
	}
}

func setConsumeMode(f *flags) action {
	to := f.needTarget("apply to")
	topic := f.need("topic-name", "t", "`name` of the topic")
	group := f.need("group-name", "g", "`name` of the consumer group")
	mode := f.need("mode", "m", "`mode` of consumers with broker-side rebalancing: PULL or POP")
	shared := f.number("pop-share-queue-num", "q", -1,
		"`number` of other members that share a member's queues; 0 or less shares all")
	return func(ctx context.Context, t *tool) (any, error) {
		if int64(int32(*shared)) != *shared {
			return nil, usage("--pop-share-queue-num=%d: use -1 to %d", *shared, math.MaxInt32)
		}
		return perBroker(ctx, t, to.masters, "set consume mode to %s success.", func(addr string) error {
			want := codec.RequestMode{
				Topic:            *topic,
				ConsumerGroup:    *group,
				Mode:             *mode,
				PopShareQueueNum: int32(*shared),
			}
			if !f.Changed("pop-share-queue-num") {
				var all codec.RequestModes
				err := t.ask(ctx, addr, codec.RequestGetAllMessageRequestMode, nil, nil, &all)
				if isDenied(err) {
					t.note("broker %s does not let this user read the present -q, which becomes %d", addr, *shared)
				} else if err != nil {
					return err
				}
				if old, ok := all.Table[*topic][*group]; ok {
					want.PopShareQueueNum = old.PopShareQueueNum
				}
			}
			return t.ask(ctx, addr, codec.RequestSetMessageRequestMode, nil, want, nil)
		})
	}
}

func deleteSubGroup(f *flags) action {
	to := f.needTarget("apply to")
	group := f.need("group-name", "g", "`name` of the consumer group")
	offsets := f.truth("remove-offset", "r", false, "also delete its offsets")
	return func(ctx context.Context, t *tool) (any, error) {
		// The names become part of a format, and a group may have % in its name.
		literal := strings.NewReplacer("%", "%%").Replace
		line := "delete subscription group [" + literal(*group) + "] from broker [%s]"
		if to.cluster != "" {
			line += " in cluster [" + literal(to.cluster) + "]"
		}
		line += " success."
		derived := []string{message.RetryPrefix + *group, message.DLQPrefix + *group}
		if to.cluster != "" {
			if err := namePending(ctx, t, to, derived, false); err != nil {
				return nil, err
			}
		}
		res, err := perBroker(ctx, t, to.masters, line, func(addr string) error {
			return t.admin.DeleteGroup(ctx, addr, *group, *offsets)
		})
		if err != nil || to.cluster == "" {
			return res, err
		}

		// The group is gone from the whole cluster, so its retry and dead letter topics go too.
		for _, topic := range derived {
			if err := t.admin.DeleteTopic(ctx, to.cluster, topic); err != nil {
				return res, fmt.Errorf("delete topic %s: %w", topic, err)
			}
		}
		return res, nil
	}
}

// groupAt holds the settings of a group at one broker.
type groupAt struct {
	Cluster string                            `json:"cluster"`
	Broker  string                            `json:"broker"`
	Group   *protocol.SubscriptionGroupConfig `json:"group"`
}

type groupList []groupAt

func (l groupList) text(p *page) {
	for _, g := range l {
		p.line("=============================%s:%s=============================", g.Cluster, g.Broker)
		for _, f := range groupFields(g.Group) {
			p.line("%-40s=  %s", f[0], f[1])
		}
	}
}

func getConsumerConfig(f *flags) action {
	group := f.need("group-name", "g", "`name` of the consumer group")
	return func(ctx context.Context, t *tool) (any, error) {
		brokers, err := overview.Nodes(ctx, t.admin, "")
		if err != nil {
			return nil, err
		}

		out := groupList{}
		var errs []error
		for _, b := range brokers {
			if b.ID != protocol.MasterID {
				continue
			}
			all, err := t.admin.Groups(ctx, b.Addr)
			if err != nil {
				errs = append(errs, err)
				continue
			}
			if cfg := all.SubscriptionGroupTable[*group]; cfg != nil {
				out = append(out, groupAt{b.Cluster, b.Name, cfg})
			}
		}
		if len(out) == 0 && len(errs) == 0 {
			return nil, fmt.Errorf("consumer group %s: %w at any broker: make it with mqadmin updateSubGroup",
				*group, client.ErrNotFound)
		}
		return out, errors.Join(errs...)
	}
}
