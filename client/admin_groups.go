package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// CreateGroup makes a consumer group at a broker, or changes it.
func (a *Admin) CreateGroup(ctx context.Context, addr string, cfg *protocol.SubscriptionGroupConfig) error {
	body := codec.EncodeBody(cfg)
	return a.do(ctx, addr, codec.RequestUpdateAndCreateSubscriptionGroup, nil, body)
}

// CreateGroups makes or changes several groups at a broker with one request (5.x).
func (a *Admin) CreateGroups(ctx context.Context, addr string, cfgs []*protocol.SubscriptionGroupConfig) error {
	ctx, cancel := boundedBy(ctx, listTimeout(len(cfgs)))
	defer cancel()
	body := codec.EncodeBody(codec.SubscriptionGroupList{GroupConfigList: cfgs})
	return a.do(ctx, addr, codec.RequestUpdateAndCreateSubscriptionGroupList, nil, body)
}

// Group returns a broker's configuration of a consumer group, or [ErrNotFound]. Brokers before 5.0 cannot return a
// single group, so Group reads all of theirs.
func (a *Admin) Group(ctx context.Context, addr, group string) (*protocol.SubscriptionGroupConfig, error) {
	h := &codec.GroupHeader{Group: group}
	resp, err := a.call(ctx, addr, codec.RequestGetSubscriptionGroupConfig, h, nil)
	g, err := decode[protocol.SubscriptionGroupConfig](resp, err)
	switch {
	case hasCode(err, protocol.ResponseRequestCodeNotSupported):
		all, err := a.Groups(ctx, addr)
		if err != nil {
			return nil, err
		}
		return oneOf(all.SubscriptionGroupTable, group)
	case err != nil:
		return nil, notFound(err)
	}
	return g, nil
}

// Groups returns all consumer groups of a broker.
func (a *Admin) Groups(ctx context.Context, addr string) (*protocol.SubscriptionGroupWrapper, error) {
	resp, err := a.call(ctx, addr, codec.RequestGetAllSubscriptionGroupConfig, nil, nil)
	all, err := decode[protocol.SubscriptionGroupWrapper](resp, err)
	if !hasCode(err, protocol.ResponseSystemError) {
		return all, err
	}

	// The table may be too large for one frame.
	all = &protocol.SubscriptionGroupWrapper{
		SubscriptionGroupTable: map[string]*protocol.SubscriptionGroupConfig{},
	}
	err = a.inParts(err, func(from, most *int32) (*int32, error) {
		req := &codec.GetAllSubscriptionGroupHeader{GroupSeq: from, MaxGroupNum: most}
		resp, err := a.call(ctx, addr, codec.RequestGetAllSubscriptionGroupConfig, req, nil)
		part, err := decode[protocol.SubscriptionGroupWrapper](resp, err)
		if err != nil {
			return nil, err
		}
		all.DataVersion = part.DataVersion
		all.ForbiddenTable = part.ForbiddenTable
		maps.Copy(all.SubscriptionGroupTable, part.SubscriptionGroupTable)
		h, err := header[codec.GetAllSubscriptionGroupResponse](resp, nil)
		if err != nil {
			return nil, err
		}
		return h.TotalGroupNum, nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// DeleteGroup removes a consumer group from a broker. With cleanOffsets it removes the group's offsets too.
func (a *Admin) DeleteGroup(ctx context.Context, addr, group string, cleanOffsets bool) error {
	h := &codec.DeleteSubscriptionGroupHeader{
		GroupName:    group,
		CleanOffset:  cleanOffsets,
		RemoveOffset: cleanOffsets,
	}
	return a.do(ctx, addr, codec.RequestDeleteSubscriptionGroup, h, nil)
}

// eachBrokerOf runs f for one address of every broker that has a consumer group. It finds them by the group's retry
// topic.
func (a *Admin) eachBrokerOf(ctx context.Context, group string, f func(addr, brokerName string) error) error {
	err := a.eachBroker(ctx, message.RetryPrefix+group, f)
	if errors.Is(err, ErrNoRoute) {
		return fmt.Errorf("consumer group %s: %w: no broker knows it", group, err)
	}
	return err
}

// ConsumerConnection returns the online members of a group and their subscriptions, or [ErrNotOnline].
func (a *Admin) ConsumerConnection(ctx context.Context, group string) (*protocol.ConsumerConnection, error) {
	var found *protocol.ConsumerConnection
	var last error
	err := a.eachBrokerOf(ctx, group, func(addr, _ string) error {
		if found == nil {
			found, last = a.ConsumerConnectionAt(ctx, addr, group)
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case found == nil && last == nil:
		return nil, fmt.Errorf("consumer group %s: %w", group, ErrNotOnline)
	}
	return found, last
}

// ConsumerConnectionAt is [Admin.ConsumerConnection] as one broker sees it.
func (a *Admin) ConsumerConnectionAt(
	ctx context.Context,
	addr, group string,
) (*protocol.ConsumerConnection, error) {
	h := &codec.ConsumerGroupHeader{ConsumerGroup: group}
	resp, err := a.call(ctx, addr, codec.RequestGetConsumerConnectionList, h, nil)
	cc, err := decode[protocol.ConsumerConnection](resp, err)
	return cc, notOnline(err)
}

// notOnline adds [ErrNotOnline] to a refusal with the code CONSUMER_NOT_ONLINE.
func notOnline(err error) error {
	if hasCode(err, protocol.ResponseConsumerNotOnline) {
		return fmt.Errorf("%w: %w", ErrNotOnline, err)
	}
	return err
}

// ProducerConnection returns the online members of a producer group, as a broker of the topic sees them.
func (a *Admin) ProducerConnection(
	ctx context.Context,
	group, topic string,
) (*protocol.ProducerConnection, error) {
	var all protocol.ProducerConnection
	var last error
	asked := false
	err := a.eachBroker(ctx, topic, func(addr, _ string) error {
		if len(all.ConnectionSet) > 0 {
			return nil
		}
		asked = true
		h := &codec.ProducerGroupHeader{ProducerGroup: group}
		resp, err := a.call(ctx, addr, codec.RequestGetProducerConnectionList, h, nil)
		pc, err := decode[protocol.ProducerConnection](resp, err)
		last = err
		if err == nil {
			all = *pc
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case !asked:
		return nil, fmt.Errorf("topic %s: %w", topic, ErrNoBroker)
	}
	return &all, last
}

// TopicsOf returns the topics that a group consumes or has offsets for, at one broker.
func (a *Admin) TopicsOf(ctx context.Context, addr, group string) ([]string, error) {
	h := &codec.GroupHeader{Group: group}
	return topicNames(a.call(ctx, addr, codec.RequestQueryTopicsByConsumer, h, nil))
}

// Subscription returns a group's subscription to a topic from a broker; [ErrNotFound] if there is none.
func (a *Admin) Subscription(
	ctx context.Context,
	addr, group, topic string,
) (*protocol.SubscriptionData, error) {
	h := &codec.QueryConsumeTimeSpanHeader{Group: group, Topic: topic}
	resp, err := a.call(ctx, addr, codec.RequestQuerySubscriptionByConsumer, h, nil)
	s, err := decode[codec.QuerySubscriptionResponseBody](resp, err)
	if err != nil {
		return nil, err
	}
	if s.SubscriptionData == nil {
		return nil, fmt.Errorf("subscription of consumer group %s to topic %s: %w", group, topic, ErrNotFound)
	}
	return s.SubscriptionData, nil
}

// ConsumeStats returns the offsets of a group in all its queues at all brokers. An empty topic means all topics.
// If some brokers do not answer, it returns the figures of the others with the error.
func (a *Admin) ConsumeStats(ctx context.Context, group, topic string) (*protocol.ConsumeStats, error) {
	all := &protocol.ConsumeStats{
		OffsetTable: map[MessageQueue]protocol.OffsetWrapper{},
	}
	var errs []error
	each := func(addr, _ string) error {
		s, err := a.ConsumeStatsAt(ctx, addr, group, topic)
		if err != nil {
			errs = append(errs, err)
			return nil
		}
		maps.Copy(all.OffsetTable, s.OffsetTable)
		all.ConsumeTPS += s.ConsumeTPS
		return nil
	}

	err := a.eachBrokerOf(ctx, group, each)
	// A group that never had a member has no retry topic, but a tool may have set offsets for it.
	switch {
	case errors.Is(err, ErrNoRoute) && topic != "":
		err = a.eachBroker(ctx, topic, each)
	case errors.Is(err, ErrNoRoute):
		unknown := err
		err = a.eachName(ctx, each)
		if err == nil && len(all.OffsetTable) == 0 {
			err = unknown
		}
	}

	errs = append(errs, err, a.addUnread(ctx, group, all))
	return all, errors.Join(errs...)
}

// addUnread adds to all the queues at brokers that a group has never read from. Such brokers got the group's topics
// while no member was online.
func (a *Admin) addUnread(ctx context.Context, group string, all *protocol.ConsumeStats) error {
	brokers := map[string]map[string]bool{} // topic → brokers that have answered for it
	for q := range all.OffsetTable {
		if strings.HasPrefix(q.Topic, message.RetryPrefix) {
			continue
		}
		if brokers[q.Topic] == nil {
			brokers[q.Topic] = map[string]bool{}
		}
		brokers[q.Topic][q.BrokerName] = true
	}

	var errs []error
	for _, topic := range slices.Sorted(maps.Keys(brokers)) {
		err := a.eachBroker(ctx, topic, func(addr, name string) error {
			if brokers[topic][name] {
				return nil
			}
			// A broker without the group answers only for a list of topics.
			h := &codec.GetConsumeStatsHeader{
				ConsumerGroup: group,
				Topic:         topic,
				TopicList:     topic,
			}
			s, err := a.consumeStats(ctx, addr, h)
			if err != nil {
				errs = append(errs, err)
				return nil
			}
			maps.Copy(all.OffsetTable, s.OffsetTable)
			return nil
		})
		if err != nil && !errors.Is(err, ErrNoRoute) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// ConsumeStatsAt is [Admin.ConsumeStats] at one broker.
func (a *Admin) ConsumeStatsAt(
	ctx context.Context,
	addr, group, topic string,
) (*protocol.ConsumeStats, error) {
	h := &codec.GetConsumeStatsHeader{ConsumerGroup: group, Topic: topic}
	return a.consumeStats(ctx, addr, h)
}

func (a *Admin) consumeStats(
	ctx context.Context,
	addr string,
	h *codec.GetConsumeStatsHeader,
) (*protocol.ConsumeStats, error) {
	ctx, cancel := boundedBy(ctx, adminLongTimeout)
	defer cancel()
	resp, err := a.c.call(ctx, addr, codec.RequestGetConsumeStats, h, nil)
	return decode[protocol.ConsumeStats](resp, err)
}

// ConsumerStatus fetches the offsets in the queues of a topic from the online members of a group, or from one of
// them. It returns them by client id.
func (a *Admin) ConsumerStatus(
	ctx context.Context,
	topic, group, clientID string,
) (map[string]map[MessageQueue]int64, error) {
	ctx, cancel := boundedBy(ctx, adminLongTimeout)
	defer cancel()
	out := map[string]map[MessageQueue]int64{}
	err := a.eachBroker(ctx, topic, func(addr, _ string) error {
		h := &codec.GetConsumerStatusHeader{
			Topic:      topic,
			Group:      group,
			ClientAddr: clientID,
		}
		resp, err := a.c.call(ctx, addr, codec.RequestInvokeBrokerToGetConsumerStatus, h, nil)
		s, err := decode[codec.ConsumerStatusBody](resp, err)
		if err != nil {
			return notOnline(err)
		}
		for id, offsets := range s.ConsumerTable {
			if out[id] == nil {
				out[id] = map[MessageQueue]int64{}
			}
			maps.Copy(out[id], offsets)
		}
		return nil
	})
	return out, err
}

// moveTimeout is the default time limit for moving a group at one broker. The group may have a million lite topics.
const moveTimeout = time.Minute

// ResetOffsets moves a group in all queues of a topic to the first message stored at t or later; the zero
// time means the end. It returns the new offsets. Without force no queue moves forwards to a time, except at Apache's
// brokers from 5.0 on.
//
// Brokers from 5.0 on, and ours, set the offsets themselves. Older ones pass the request to the members; if no member
// is online, the client sets the offsets.
func (a *Admin) ResetOffsets(
	ctx context.Context,
	topic, group string,
	t time.Time,
	force bool,
) (map[MessageQueue]int64, error) {
	h := &codec.ResetOffsetHeader{
		Topic:     topic,
		Group:     group,
		Timestamp: -1,
		IsForce:   force,
		QueueID:   -1,
		Offset:    -1,
	}
	if !t.IsZero() {
		h.Timestamp = t.UnixMilli()
	}

	out := map[MessageQueue]int64{}
	err := a.eachBroker(ctx, topic, func(addr, _ string) error {
		moved, err := a.resetAt(ctx, addr, h)
		if hasCode(err, protocol.ResponseConsumerNotOnline) {
			moved, err = a.resetOffline(ctx, addr, topic, group, t, force)
		}
		maps.Copy(out, moved)
		return err
	})
	return out, err
}

// ResetQueue moves a group to an offset in one queue.
func (a *Admin) ResetQueue(ctx context.Context, group string, q MessageQueue, offset int64) error {
	addr, err := a.masterOfQueue(ctx, q)
	if err != nil {
		return err
	}

	h := &codec.ResetOffsetHeader{
		Topic:   q.Topic,
		Group:   group,
		IsForce: true,
		QueueID: q.QueueID,
		Offset:  offset,
	}
	_, err = a.resetAt(ctx, addr, h)
	if hasCode(err, protocol.ResponseConsumerNotOnline) {
		return a.SetOffset(ctx, group, q, offset)
	}
	return err
}

// masterOfQueue returns the address of the master that has a queue.
func (a *Admin) masterOfQueue(ctx context.Context, q MessageQueue) (string, error) {
	addr, err := a.c.masterOf(ctx, q.BrokerName)
	if errors.Is(err, ErrNoBroker) {
		if _, err = a.c.refreshRoute(ctx, q.Topic); err == nil {
			addr, err = a.c.masterOf(ctx, q.BrokerName)
		}
	}
	return addr, err
}

// SetOffset writes the offset of a group in one queue. Brokers of rmq treat that as a reset: it is durable, and it
// moves members that are online, that pop, or that consume lite topics. Apache's brokers treat it as a commit, which
// an online member overwrites.
func (a *Admin) SetOffset(ctx context.Context, group string, q MessageQueue, offset int64) error {
	addr, err := a.masterOfQueue(ctx, q)
	if err != nil {
		return err
	}
	ctx, cancel := boundedBy(ctx, moveTimeout)
	defer cancel()
	h := &codec.SetOffsetHeader{
		UpdateOffsetHeader: *commitHeader(group, q, offset),
		Reset:              true,
	}
	return a.do(ctx, addr, codec.RequestUpdateConsumerOffset, h, nil)
}

// resetAt sends a reset to one broker, and returns the new offsets of the queues there.
func (a *Admin) resetAt(
	ctx context.Context,
	addr string,
	h *codec.ResetOffsetHeader,
) (map[MessageQueue]int64, error) {
	ctx, cancel := boundedBy(ctx, moveTimeout)
	defer cancel()
	resp, err := a.call(ctx, addr, codec.RequestInvokeBrokerToResetOffset, h, nil)
	b, err := decode[codec.ResetOffsetBody](resp, err)
	if err != nil {
		return nil, notOnline(err)
	}
	return b.OffsetTable, nil
}

// resetOffline sets the offsets of a group that has no member online (resetOffsetByTimestampOld).
func (a *Admin) resetOffline(
	ctx context.Context,
	addr, topic, group string,
	t time.Time,
	force bool,
) (map[MessageQueue]int64, error) {
	stats, err := a.ConsumeStatsAt(ctx, addr, group, topic)
	if err != nil {
		return nil, err
	}
	// The calls below find their brokers in the client's cached routes.
	if _, err := a.c.refreshRoute(ctx, topic); err != nil {
		return nil, err
	}

	out := map[MessageQueue]int64{}
	for q, have := range stats.OffsetTable {
		var to int64
		if t.IsZero() {
			to, err = a.c.MaxOffset(ctx, q)
		} else {
			to, err = a.c.OffsetAt(ctx, q, t)
		}
		if err != nil {
			return out, err
		}
		if !force && to > have.ConsumerOffset {
			continue
		}
		if err := a.SetOffset(ctx, group, q, to); err != nil {
			return out, err
		}
		out[q] = to
	}
	return out, nil
}

// CloneOffsets copies the progress of one group in a topic to another group. Both must exist. At Apache's brokers the
// second must not be consuming.
func (a *Admin) CloneOffsets(ctx context.Context, from, to, topic string) error {
	// Brokers report a beginning for any name, so a misspelt one would move the other group.
	groups, err := a.GroupsOf(ctx, topic)
	if err != nil {
		return err
	}
	stats, err := a.ConsumeStats(ctx, from, topic)
	if err != nil {
		return err
	}
	if !slices.Contains(groups, from) || len(stats.OffsetTable) == 0 {
		return fmt.Errorf("offsets of consumer group %s in topic %s: %w", from, topic, ErrNotFound)
	}

	// One offset cannot describe a group that acknowledges in any order, so its brokers make the copy.
	byBroker := map[string]MessageQueue{}
	var pulled []MessageQueue
	for q, have := range stats.OffsetTable {
		if have.Mode != "" {
			byBroker[q.BrokerName] = q
		} else {
			pulled = append(pulled, q)
		}
	}
	// Requests that come together share a write of the broker's offsets.
	err = everyQueue(ctx, pulled, func(ctx context.Context, q MessageQueue) error {
		return a.SetOffset(ctx, to, q, stats.OffsetTable[q].ConsumerOffset)
	})
	if err != nil {
		return err
	}
	for _, q := range byBroker {
		if err := a.cloneAt(ctx, from, to, q); err != nil {
			return err
		}
	}
	return nil
}

// cloneAt has the broker of q copy the progress of a group in the topic of q.
func (a *Admin) cloneAt(ctx context.Context, from, to string, q MessageQueue) error {
	addr, err := a.masterOfQueue(ctx, q)
	if err != nil {
		return err
	}
	if _, err := a.Group(ctx, addr, to); errors.Is(err, ErrNotFound) {
		return err
	}
	ctx, cancel := boundedBy(ctx, moveTimeout)
	defer cancel()
	h := &codec.CloneGroupOffsetHeader{
		SrcGroup:  from,
		DestGroup: to,
		Topic:     q.Topic,
		Offline:   true,
	}
	return a.do(ctx, addr, codec.RequestCloneGroupOffset, h, nil)
}
