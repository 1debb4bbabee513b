package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/server/quota"
	"rmq/internal/wire/unused"
	"rmq/remoting/protocol"
)

func topicCommands() []command {
	return []command{
		{"updateTopic", "Create a topic, or change the settings that are given", updateTopic},
		{"updateTopicList", "Create or change the topics in a file", updateTopicList},
		{"updateTopicPerm", "Change the read and write permission of a topic", updateTopicPerm},
		{"updateOrderConf", "Show, set or delete the queues of an ordered topic", updateOrderConf},
		{"pendingMessages", "Count pending messages before you retire a broker or a topic", pendingMessages},
		{"deleteTopic", "Delete a topic from brokers and name servers", deleteTopic},
		{"deleteTopicList", "Delete the topics listed in a file from a cluster", deleteTopicList},
	}
}

// topicText formats a topic as Java's TopicConfig.toString does.
func topicText(c *protocol.TopicConfig) string {
	return fmt.Sprintf(
		"TopicConfig [topicName=%s, readQueueNums=%d, writeQueueNums=%d, perm=%s, "+
			"topicFilterType=%s, topicSysFlag=%d, order=%v, attributes=%s]",
		c.TopicName, c.ReadQueueNums, c.WriteQueueNums, permText(c.Perm),
		c.TopicFilterType, c.TopicSysFlag, c.Order, javaMap(c.Attributes))
}

// permText formats a permission as Java does: R for read, W for write and X for inherit, such as "RW-".
func permText(perm int32) string {
	out := []byte("---")
	for i, bit := range []int32{protocol.PermRead, protocol.PermWrite, protocol.PermInherit} {
		if perm&bit != 0 {
			out[i] = "RWX"[i]
		}
	}
	return string(out)
}

// topicChange reports a change of a topic and the brokers that made it.
type topicChange struct {
	Brokers []string              `json:"brokers"`
	Order   string                `json:"orderConf,omitempty"`
	Topic   *protocol.TopicConfig `json:"topic"`
}

func updateTopic(f *flags) action {
	to := f.needTarget("apply to")
	topic := f.need("topic", "t", "`name` of the topic")
	reads := f.number("read-queue-nums", "r", 8, "`number` of read queues")
	writes := f.number("write-queue-nums", "w", 8, "`number` of write queues")
	perm := f.number("perm", "p", 6, "`permission`: 2 is write, 4 is read, 6 is both")
	order := f.truth("order", "o", false, "keep messages in order while brokers are down")
	unit := f.truth("unit", "u", false, "the topic belongs to a unit")
	unitSub := f.truth("has-unit-sub", "s", false, "the topic has subscriptions of units")
	attributes := f.attributes("a", "`attributes` to set and remove, such as +key=value,-key")

	return func(ctx context.Context, t *tool) (any, error) {
		readQueues, err := queueCount("read-queue-nums", *reads)
		if err != nil {
			return nil, err
		}
		writeQueues, err := queueCount("write-queue-nums", *writes)
		if err != nil {
			return nil, err
		}
		permission, err := permOf(*perm)
		if err != nil {
			return nil, err
		}
		if err := checkQuotaChanges(*attributes, quota.TopicSend); err != nil {
			return nil, err
		}

		sent := map[string]*protocol.TopicConfig{} // by broker
		res, err := perBroker(ctx, t, to.masters, "create topic to %s success.", func(addr string) error {
			current, err := topicSettings.at(ctx, t, addr, *topic)
			if err != nil {
				return err
			}
			u := update{f, current[*topic] == nil}
			cfg := cmp.Or(current[*topic], protocol.NewTopicConfig(*topic, 0))
			set(u, "read-queue-nums", &cfg.ReadQueueNums, readQueues)
			set(u, "write-queue-nums", &cfg.WriteQueueNums, writeQueues)
			set(u, "perm", &cfg.Perm, permission)
			set(u, "order", &cfg.Order, *order)
			setBit(u, "unit", &cfg.TopicSysFlag, 1, *unit)
			setBit(u, "has-unit-sub", &cfg.TopicSysFlag, 2, *unitSub)
			if cfg.WriteQueueNums > cfg.ReadQueueNums {
				t.note("at %s the topic gets %d queues to write and %d to read: "+
					"messages in the others wait until -r is raised", addr, cfg.WriteQueueNums, cfg.ReadQueueNums)
			}
			sent[addr] = cfg
			return t.admin.CreateTopic(ctx, addr, cfg, *attributes)
		})
		if err != nil {
			return res, err
		}

		// The text shows the changes of attributes with their signs, as Apache prints them. The JSON shows only those
		// that were set, without a sign.
		signed, unsigned := attributeChanges(*attributes)
		r := res.(*report)
		brokers := r.data.(*done).Brokers
		first := *sent[brokers[0]]
		first.Attributes = unsigned
		change := &topicChange{
			Brokers: brokers,
			Topic:   &first,
		}
		r.data = change

		// The name servers have the number of queues of an ordered topic too.
		ordered := maps.Clone(sent)
		maps.DeleteFunc(ordered, func(_ string, c *protocol.TopicConfig) bool {
			return !c.Order
		})
		if len(ordered) > 0 && (*order || f.Changed("write-queue-nums")) {
			if change.Order, err = fixOrder(ctx, t, to, *topic, ordered); err != nil {
				return r, err
			}
			scope := "cluster"
			if to.addr != "" {
				scope = "broker"
			}
			r.and("set %s orderConf. isOrder=true, orderConf=[%s]", scope, change.Order)
		}

		var warnings []string
		for _, addr := range brokers {
			cfg := sent[addr]
			cfg.Attributes = changedAttributes(cfg.Attributes, signed)
			warnings = append(warnings, unused.OfTopic(cfg)...)
			cfg.Attributes = signed
			r.andOnce(topicText(cfg))
		}
		t.noteEach(warnings)
		return r, nil
	}
}

// attributeChanges returns the changes in +key=value,-key with their signs, and the attributes that they set. Both are
// nil for "". It does not check the text.
func attributeChanges(text string) (signed, unsigned map[string]string) {
	if text == "" {
		return nil, nil
	}
	signed = map[string]string{}
	unsigned = map[string]string{}
	for _, part := range commaList(text) {
		name, value, _ := strings.Cut(part, "=")
		if name != "" {
			signed[name] = value
		}
		if added, ok := strings.CutPrefix(name, "+"); ok {
			unsigned[added] = value
		}
	}
	return signed, unsigned
}

// queueCount checks the number of queues that was given with a flag.
func queueCount(flag string, n int64) (int32, error) {
	if n < 1 || n > 1<<16 {
		return 0, usage("--%s=%d: use 1 to %d", flag, n, 1<<16)
	}
	return int32(n), nil
}

// permOf checks the value of --perm.
func permOf(n int64) (int32, error) {
	const both = protocol.PermRead | protocol.PermWrite
	if n != protocol.PermRead && n != protocol.PermWrite && n != both {
		return 0, usage("--perm=%d: use 2 (write), 4 (read) or 6 (both)", n)
	}
	return int32(n), nil
}

// fixOrder stores in the name servers how many queues the topic has at the brokers in configs, which is by address.
// It keeps the entries of other brokers, and returns the new order configuration.
func fixOrder(
	ctx context.Context,
	t *tool,
	to *target,
	topic string,
	configs map[string]*protocol.TopicConfig,
) (string, error) {
	brokers, err := overview.Nodes(ctx, t.admin, to.cluster)
	if err != nil {
		return "", err
	}
	old, err := t.admin.KV(ctx, client.OrderNamespace, topic)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return "", err
	}
	queues, err := parseOrder(old)
	if err != nil {
		return "", err
	}

	for _, b := range brokers {
		if cfg := configs[b.Addr]; cfg != nil {
			queues[b.Name] = int(cfg.WriteQueueNums)
		}
	}
	if len(queues) == 0 {
		return "", fmt.Errorf("order of topic %s: no broker at %s is known to the name servers, is it registered?",
			topic, to.addr)
	}
	return orderText(queues), t.admin.SetOrder(ctx, topic, queues)
}

// parseOrder reads broker:queues;broker:queues.
func parseOrder(text string) (map[string]int, error) {
	out := map[string]int{}
	for _, part := range strings.Split(text, ";") {
		if part == "" {
			continue
		}
		name, count, ok := strings.Cut(part, ":")
		n, err := strconv.Atoi(count)
		if !ok || err != nil || name == "" || n < 1 {
			return nil, usage("%q is not an order configuration: "+
				"write broker:queues;broker:queues, like broker-a:4;broker-b:4", text)
		}
		out[name] = n
	}
	return out, nil
}

// orderText formats an order configuration as [parseOrder] reads it, sorted.
func orderText(queues map[string]int) string {
	var parts []string
	for name, n := range queues {
		parts = append(parts, fmt.Sprintf("%s:%d", name, n))
	}
	slices.Sort(parts)
	return strings.Join(parts, ";")
}

func updateTopicList(f *flags) action {
	to := f.needTarget("apply to")
	file := f.need("filename", "f", "`file` of exportMetadata, or a JSON list of such topics")
	return func(ctx context.Context, t *tool) (any, error) {
		names, entries, err := topicSettings.read(t, *file, "topicConfigTable")
		if err != nil {
			return nil, err
		}

		const line = "submit batch of topic config to %s success, please check the result later."
		return perBroker(ctx, t, to.masters, line, func(addr string) error {
			topics, err := topicSettings.merged(ctx, t, addr, names, entries)
			if err != nil {
				return err
			}
			for _, c := range topics {
				c.Attributes = setAttributes(c.Attributes)
				if c.WriteQueueNums > c.ReadQueueNums {
					t.note("at %s topic %s gets %d queues to write and %d to read: "+
						"messages in the others wait until readQueueNums is raised", addr, c.TopicName, c.WriteQueueNums, c.ReadQueueNums)
				}
			}
			return t.admin.CreateTopics(ctx, addr, topics)
		})
	}
}

// setAttributes turns attributes into changes that set them: it adds "+" to every name that has no sign.
func setAttributes(has map[string]string) map[string]string {
	set := map[string]string{}
	for name, value := range has {
		if !strings.HasPrefix(name, "+") && !strings.HasPrefix(name, "-") {
			name = "+" + name
		}
		set[name] = value
	}
	return set
}

func updateTopicPerm(f *flags) action {
	to := f.needTarget("apply to")
	topic := f.need("topic", "t", "`name` of the topic")
	perm := f.needNumber("perm", "p", "`permission`: 2 is write, 4 is read, 6 is both")
	return func(ctx context.Context, t *tool) (any, error) {
		want, err := permOf(*perm)
		if err != nil {
			return nil, err
		}
		addrs, err := to.masters(ctx, t)
		if err != nil {
			return nil, err
		}

		change := &topicChange{Brokers: []string{}}
		r := &report{data: change}
		var errs []error
		for _, addr := range addrs {
			// Brokers may have different numbers of queues, so each gets its own configuration back with the new perm.
			cfg, err := t.admin.Topic(ctx, addr, *topic)
			if err != nil {
				errs = append(errs, fmt.Errorf("topic %s at %s: %w", *topic, addr, err))
				continue
			}
			old := cfg.Perm
			cfg.Perm = want
			if err := t.admin.CreateTopic(ctx, addr, cfg, ""); err != nil {
				errs = append(errs, err)
				continue
			}
			change.Brokers = append(change.Brokers, addr)
			change.Topic = cfg
			r.and("update topic perm from %d to %d in %s success.", old, want, addr)
		}

		if change.Topic != nil && to.addr != "" {
			r.and("%s.", topicText(change.Topic))
		}
		return r, errors.Join(errs...)
	}
}

func updateOrderConf(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	method := f.need("method", "m", "`operation`: get, put or delete")
	value := f.text("order-conf", "v", "", "with put: `queues` per broker, such as broker-a:8;broker-b:8")
	return func(ctx context.Context, t *tool) (any, error) {
		data := map[string]string{"topic": *topic}
		switch *method {
		case "get":
			have, err := t.admin.KV(ctx, client.OrderNamespace, *topic)
			if err != nil {
				return nil, err
			}
			data["orderConf"] = have
			return newReport(data, "get orderConf success. topic=[%s], orderConf=[%s] ", *topic, have), nil
		case "put":
			queues, err := parseOrder(*value)
			if err != nil {
				return nil, err
			}
			if len(queues) == 0 {
				return nil, usage("give -v (--order-conf) with put, like broker-a:4;broker-b:4")
			}
			data["orderConf"] = *value
			if err := t.admin.PutKV(ctx, client.OrderNamespace, *topic, *value); err != nil {
				return nil, err
			}
			return newReport(data, "update orderConf success. topic=[%s], orderConf=[%s]", *topic, *value), nil
		case "delete":
			if err := t.admin.DeleteKV(ctx, client.OrderNamespace, *topic); err != nil {
				return nil, err
			}
			return newReport(data, "delete orderConf success. topic=[%s]", *topic), nil
		}
		return nil, usage("--method=%s: use get, put or delete", *method)
	}
}

func deleteTopicList(f *flags) action {
	cluster := f.need("cluster-name", "c", "`cluster` to delete them from")
	file := f.need("filename", "f", "`file` with the name of one topic on each line; # begins a comment")
	return func(ctx context.Context, t *tool) (any, error) {
		topics, err := readTopicNames(*file)
		if err != nil {
			return nil, err
		}
		missing, err := checkDeletable(ctx, t, *cluster, topics)
		if err != nil {
			return nil, err
		}
		// A missing topic is no error, and may have a route: an interrupted run can be repeated.
		for _, topic := range missing {
			t.note("topic %s does not exist in cluster %s", topic, *cluster)
		}
		if err := namePending(ctx, t, &target{cluster: *cluster}, topics, false); err != nil {
			return nil, err
		}
		if err := t.admin.DeleteTopics(ctx, *cluster, topics); err != nil {
			return nil, err
		}
		n := len(topics) - len(missing)
		data := map[string]any{"topics": n, "cluster": *cluster}
		return newReport(data, "delete %d topics from cluster [%s] success.", n, *cluster), nil
	}
}

// checkDeletable rejects system topics, and returns the topics that no master has. The right to delete is enough: it
// leaves out the checks for which this user may not read.
func checkDeletable(ctx context.Context, t *tool, cluster string, topics []string) (missing []string, err error) {
	masters, err := clusterMasters(ctx, t, cluster, nil)
	if err != nil {
		return nil, err
	}
	var system []string
	for _, m := range masters {
		own, err := systemTopicsAt(ctx, t, m.Addr)
		if err != nil {
			return nil, err
		}
		system = append(system, own...)
	}
	for _, topic := range topics {
		if isSystemTopic(system, topic) {
			return nil, usage("%s is a system topic, so nothing is deleted: take it off the list", topic)
		}
	}

	missing = slices.Clone(topics)
	for _, m := range masters {
		has, err := topicSettings.all(ctx, t.admin, m.Addr)
		if isDenied(err) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		missing = slices.DeleteFunc(missing, func(topic string) bool { return has[topic] != nil })
	}
	return missing, nil
}

func deleteTopic(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	from := f.needTarget("delete it from")
	force := f.flag("force", "", "with -b: delete a read-only topic although messages are pending")
	return func(ctx context.Context, t *tool) (any, error) {
		if err := namePending(ctx, t, from, []string{*topic}, from.addr != "" && !*force); err != nil {
			return nil, err
		}
		if from.addr != "" {
			if err := t.admin.DeleteTopicFrom(ctx, from.addr, *topic); err != nil {
				return nil, err
			}
			data := map[string]string{"topic": *topic, "broker": from.addr}
			return newReport(data, "delete topic [%s] from broker [%s] success.", *topic, from.addr), nil
		}

		if err := t.admin.DeleteTopic(ctx, from.cluster, *topic); err != nil {
			return nil, err
		}
		data := map[string]string{"topic": *topic, "cluster": from.cluster}
		r := newReport(data, "delete topic [%s] from cluster [%s] success.", *topic, from.cluster)
		return r.and("delete topic [%s] from NameServer success.", *topic), nil
	}
}
