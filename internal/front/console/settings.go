package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/base/config"
	"rmq/internal/front/overview"
	"rmq/remoting/protocol"
)

// setting is a field in the form that changes a topic or a consumer group.
type setting struct {
	Key     string
	Label   string      // a key of [texts]
	Choices [][2]string // values with their keys of [texts]; nil: a number
	Value   string
}

// The keys of the settings that are not attributes.
const (
	keyPerm    = "perm"
	keyConsume = "consumeEnable"
	keyRetries = "retryMaxTimes"
)

const keyRetention = "reserve.time"

// check returns the complaint about a value, or nil.
func (s setting) check(value string) error {
	n, err := strconv.ParseInt(value, 10, 64)
	field := say(s.Label)
	switch {
	case s.Choices != nil:
		if !slices.ContainsFunc(s.Choices, func(c [2]string) bool { return c[0] == value }) {
			return say("%s cannot be %q: give one of its choices", field, value)
		}
	case s.Key == keyRetries:
		if err != nil || n < 0 || n > math.MaxInt32 {
			return say("%s cannot be %q: give a whole number from 0", field, value)
		}
	case value == "", s.Key == keyRetention && n == -1:
	case strings.HasSuffix(s.Key, ".bytes"):
		if size, err := config.ParseSize(value); err != nil || size < 1 {
			return say("%s cannot be %q: give a whole number from 1 or a size such as 10MiB, or leave it empty", field, value)
		}
	case err != nil || n < 1:
		return say("%s cannot be %q: give a whole number from 1, or leave it empty", field, value)
	}
	return nil
}

const permReadWrite = protocol.PermRead | protocol.PermWrite

var topicSettings = []setting{
	{Key: keyPerm, Label: "Permission", Choices: [][2]string{{"6", "send and consume"}, {"4", "only consume"}, {"2", "only send"}, {"0", "neither"}}},
	{Key: keyRetention, Label: "Retention in hours"},
	{Key: "quota.send.messages", Label: "Quota in messages/s"},
	{Key: "quota.send.bytes", Label: "Quota in bytes/s"},
}

var groupSettings = []setting{
	{Key: keyConsume, Label: "Consuming", Choices: [][2]string{{"true", "enabled"}, {"false", "disabled"}}},
	{Key: keyRetries, Label: "Retries"},
	{Key: "quota.receive.messages", Label: "Quota in messages/s"},
	{Key: "quota.receive.bytes", Label: "Quota in bytes/s"},
}

// filled returns the settings with their values: those in fields, and otherwise the attributes.
func filled(all []setting, attributes, fields map[string]string) []setting {
	all = slices.Clone(all)
	for i, s := range all {
		value, ok := fields[s.Key]
		if !ok {
			value = attributes[s.Key]
		}
		all[i].Value = value
	}
	return all
}

func settingsOfTopic(c *protocol.TopicConfig) []setting {
	all := filled(topicSettings, c.Attributes, map[string]string{keyPerm: strconv.Itoa(int(c.Perm & permReadWrite))})
	return slices.DeleteFunc(all, func(s setting) bool { return s.Key == keyRetention && c.MessageType() == protocol.TypeLite })
}

// settingsOfGroup returns the settings at the first node that has the group, or nil.
func settingsOfGroup(ctx context.Context, v *visit, nodes []overview.Node, group string) []setting {
	ctx, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	found := make([][]setting, len(nodes))
	_ = overview.Each(ctx, len(nodes), func(ctx context.Context, i int) error { // the rest of the page reports a broker that fails
		c, err := v.Group(ctx, nodes[i].Addr, group)
		if err == nil {
			found[i] = filled(groupSettings, c.Attributes, map[string]string{
				keyConsume: strconv.FormatBool(c.ConsumeEnable),
				keyRetries: strconv.Itoa(int(c.RetryMaxTimes)),
			})
		}
		return err
	})
	for _, all := range found {
		if all != nil {
			return all
		}
	}
	return nil
}

// edited returns the settings that the user has changed in the form. The others stay as each broker has them now,
// which an old page does not show.
func (v *visit) edited(all []setting) (map[string]string, error) {
	changes := map[string]string{}
	var errs []error
	for _, s := range all {
		value := strings.TrimSpace(v.form.Get(s.Key))
		if !v.form.Has(s.Key) || slices.Contains(v.form["was."+s.Key], value) {
			continue
		}
		errs = append(errs, s.check(value))
		changes[s.Key] = value
	}
	if len(changes) == 0 {
		return nil, say("nothing is changed: edit a field first")
	}
	return changes, errors.Join(errs...)
}

// changesText describes changes with the words of the form, one on a line.
func changesText(all []setting, changes map[string]string) error {
	var lines []error
	for _, s := range all {
		value, ok := changes[s.Key]
		if !ok {
			continue
		}
		var now any = value
		if at := slices.IndexFunc(s.Choices, func(c [2]string) bool { return c[0] == value }); at >= 0 {
			now = say(s.Choices[at][1])
		} else if value == "" {
			now = say("empty")
		}
		lines = append(lines, say("%s: %s", say(s.Label), now))
	}
	return errors.Join(lines...)
}

// atMasters calls change for the master of each broker. After a failure the error also names those that have changed.
func atMasters(ctx context.Context, brokers []protocol.BrokerData, change func(ctx context.Context, addr string) error) error {
	changed := make([]string, len(brokers))
	err := overview.Each(ctx, len(brokers), func(ctx context.Context, i int) error {
		name := brokers[i].BrokerName
		addr := brokers[i].BrokerAddrs[protocol.MasterID]
		if addr == "" {
			return say("broker %s has no master", name)
		}
		switch err := change(ctx, addr); {
		case err == nil:
			changed[i] = name
		case !errors.Is(err, client.ErrNotFound):
			return say("broker %s: %s", name, err)
		}
		return nil
	})
	changed = slices.DeleteFunc(changed, func(name string) bool { return name == "" })
	switch {
	case err == nil && len(changed) == 0:
		return client.ErrNotFound
	case err != nil && len(changed) > 0:
		return say("changed only at %s: %s", strings.Join(changed, ", "), err)
	}
	return err
}

func changeTopic(ctx context.Context, v *visit) (*text, error) {
	topic := v.form.Get("topic")
	changes, err := v.edited(topicSettings)
	if err != nil {
		return nil, err
	}
	route, err := v.Route(ctx, topic)
	if hours, ok := changes[keyRetention]; ok && err == nil {
		err = confirmRetention(ctx, v, topic, hours)
	}
	if err != nil {
		return nil, err
	}
	err = atMasters(ctx, route.BrokerDatas, func(ctx context.Context, addr string) error {
		c, err := v.Topic(ctx, addr, topic)
		if err != nil {
			return err
		}
		var attributes []string
		for key, value := range changes {
			switch {
			case key == keyPerm:
				perm, _ := strconv.ParseInt(value, 10, 32) // one of the choices
				c.Perm = c.Perm&^permReadWrite | int32(perm)
			case value != "":
				attributes = append(attributes, "+"+key+"="+value)
			case c.Attributes[key] != "":
				attributes = append(attributes, "-"+key)
			}
		}
		err = v.CreateTopic(ctx, addr, c, strings.Join(attributes, ","))
		if limit := longestRetention.FindStringSubmatch(fmt.Sprint(err)); limit != nil {
			return say("%s cannot be %q: give at most %s, or raise fileReservedTime in the configuration of the broker",
				say("Retention in hours"), changes[keyRetention], limit[1])
		}
		return err
	})
	return say("topic %s is changed: %s", topic, changesText(topicSettings, changes)), err
}

// longestRetention finds the limit in a broker's rejection. Few users may read it from the configuration.
var longestRetention = regexp.MustCompile(`above fileReservedTime=(\d+)`)

// confirmRetention asks before a change of the retention that may delete messages.
func confirmRetention(ctx context.Context, v *visit, topic, hours string) error {
	stats, err := v.TopicStorage(ctx, topic)
	if err != nil {
		return err
	}
	var now topicRow
	now.fill(stats)
	n, _ := strconv.ParseInt(hours, 10, 64) // checked, or empty
	switch {
	case n < 1:
		return v.confirm(say("Topic %s has %s messages. Delete those that are older than the retention of the broker?", topic, now.Messages))
	case now.Retention > 0 && n >= int64(now.Retention.Hours()):
		return nil
	}

	var older int64
	_, err = v.Queues(ctx, topic) // loads the route
	for q, o := range stats.OffsetTable {
		if err == nil {
			var kept int64
			kept, err = v.Client().OffsetAt(ctx, q, time.Now().Add(-time.Duration(min(n, math.MaxInt64/int64(time.Hour)))*time.Hour))
			older += max(kept-o.MinOffset, 0)
		}
	}
	if err != nil {
		return v.confirm(say("Topic %s has %s messages. Delete those that are older than %s h?", topic, now.Messages, n))
	}
	return v.confirm(say("Topic %s has %s messages, and %s of them are older than %s h. Delete those?", topic, now.Messages, older, n))
}

func changeGroup(ctx context.Context, v *visit) (*text, error) {
	group := v.form.Get("group")
	changes, err := v.edited(groupSettings)
	if err != nil {
		return nil, err
	}
	retries, _ := strconv.ParseInt(changes[keyRetries], 10, 32) // checked
	info, err := v.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	keepKeys(info.BrokerAddrTable, v.access.mayEnter)

	err = atMasters(ctx, slices.Collect(maps.Values(info.BrokerAddrTable)), func(ctx context.Context, addr string) error {
		c, err := v.Group(ctx, addr, group)
		if err != nil {
			return err
		}
		had := c.Attributes
		c.Attributes = map[string]string{} // in a request they are changes
		for key, value := range changes {
			switch {
			case key == keyConsume:
				c.ConsumeEnable = value == "true"
			case key == keyRetries:
				c.RetryMaxTimes = int32(retries)
			case value != "":
				c.Attributes["+"+key] = value
			case had[key] != "":
				c.Attributes["-"+key] = ""
			}
		}
		return v.CreateGroup(ctx, addr, c)
	})
	return say("consumer group %s is changed: %s", group, changesText(groupSettings, changes)), err
}
