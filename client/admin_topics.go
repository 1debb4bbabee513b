package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// CreateTopic makes a topic at a broker, or changes it. attributes are changes in Java's form, "+key=value,-key",
// "" for none; those in cfg are not sent.
func (a *Admin) CreateTopic(
	ctx context.Context,
	addr string,
	cfg *protocol.TopicConfig,
	attributes string,
) error {
	h := &codec.CreateTopicHeader{
		Topic:           cfg.TopicName,
		DefaultTopic:    defaultTopic,
		ReadQueueNums:   cfg.ReadQueueNums,
		WriteQueueNums:  cfg.WriteQueueNums,
		Perm:            cfg.Perm,
		TopicFilterType: cfg.TopicFilterType,
		TopicSysFlag:    cfg.TopicSysFlag,
		Order:           cfg.Order,
		Attributes:      attributes,
	}
	return a.do(ctx, addr, codec.RequestUpdateAndCreateTopic, h, nil)
}

// CreateTopics makes or changes several topics at a broker with one request (5.x).
func (a *Admin) CreateTopics(ctx context.Context, addr string, cfgs []*protocol.TopicConfig) error {
	ctx, cancel := boundedBy(ctx, listTimeout(len(cfgs)))
	defer cancel()
	body := codec.EncodeBody(codec.TopicConfigList{TopicConfigList: cfgs})
	return a.do(ctx, addr, codec.RequestUpdateAndCreateTopicList, nil, body)
}

// listTimeout returns the time limit for a request with a list of n topics or groups.
func listTimeout(n int) time.Duration {
	return adminLongTimeout + time.Duration(n)*20*time.Millisecond
}

// Topic returns a broker's configuration of a topic, or [ErrNotFound]. Brokers before 5.0 cannot return a single
// topic, so Topic reads all of theirs.
func (a *Admin) Topic(ctx context.Context, addr, topic string) (*protocol.TopicConfig, error) {
	h := &codec.GetTopicConfigHeader{Topic: topic}
	resp, err := a.call(ctx, addr, codec.RequestGetTopicConfig, h, nil)
	t, err := decode[codec.TopicConfigAndMapping](resp, err)
	switch {
	case hasCode(err, protocol.ResponseRequestCodeNotSupported):
		all, err := a.TopicConfigs(ctx, addr)
		if err != nil {
			return nil, err
		}
		return oneOf(all.TopicConfigTable, topic)
	case err != nil:
		return nil, notFound(err)
	}
	return &t.TopicConfig, nil
}

// oneOf finds an entry of a table; [ErrNotFound] if it has none.
func oneOf[T any](table map[string]*T, name string) (*T, error) {
	if v := table[name]; v != nil {
		return v, nil
	}
	return nil, fmt.Errorf("%s: %w", name, ErrNotFound)
}

// TopicConfigs returns all topics of a broker.
func (a *Admin) TopicConfigs(ctx context.Context, addr string) (*protocol.TopicConfigWrapper, error) {
	resp, err := a.call(ctx, addr, codec.RequestGetAllTopicConfig, nil, nil)
	all, err := decode[protocol.TopicConfigWrapper](resp, err)
	if !hasCode(err, protocol.ResponseSystemError) {
		return all, err
	}

	// The table may be too large for one frame.
	all = &protocol.TopicConfigWrapper{
		TopicConfigTable: map[string]*protocol.TopicConfig{},
	}
	err = a.inParts(err, func(from, most *int32) (*int32, error) {
		req := &codec.GetAllTopicConfigHeader{TopicSeq: from, MaxTopicNum: most}
		resp, err := a.call(ctx, addr, codec.RequestGetAllTopicConfig, req, nil)
		part, err := decode[protocol.TopicConfigWrapper](resp, err)
		if err != nil {
			return nil, err
		}
		all.DataVersion = part.DataVersion
		maps.Copy(all.TopicConfigTable, part.TopicConfigTable)
		h, err := header[codec.GetAllTopicConfigResponse](resp, nil)
		if err != nil {
			return nil, err
		}
		return h.TotalTopicNum, nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// inParts reads a table in parts after a broker has refused to return it whole, because it is larger than a frame.
// ask reads up to most entries, beginning at from, and returns the size of the table. If the broker reports no size,
// inParts returns refused.
func (a *Admin) inParts(refused error, ask func(from, most *int32) (size *int32, err error)) error {
	const atOnce = 20_000 // this many entries fit into a frame, whatever their names
	for from := int32(0); ; from += atOnce {
		most := int32(atOnce)
		size, err := ask(&from, &most)
		switch {
		case err != nil:
			return err
		case size == nil:
			return refused
		case from+atOnce >= *size:
			return nil
		}
	}
}

// Topics returns the names of all topics that have a route, sorted.
func (a *Admin) Topics(ctx context.Context) ([]string, error) {
	return topicNames(a.askServers(ctx, codec.RequestGetAllTopicListFromNameServer, nil))
}

// TopicsByCluster returns the names of the topics at the brokers of a cluster, sorted.
func (a *Admin) TopicsByCluster(ctx context.Context, cluster string) ([]string, error) {
	h := &codec.GetTopicsByClusterHeader{Cluster: cluster}
	return topicNames(a.askServers(ctx, codec.RequestGetTopicsByCluster, h))
}

// topicNames decodes a list of topics and sorts it. It takes both results of a call, and passes an error on.
func topicNames(resp *codec.Command, err error) ([]string, error) {
	l, err := decode[codec.TopicList](resp, err)
	if err != nil {
		return nil, err
	}
	slices.Sort(l.TopicList)
	return l.TopicList, nil
}

// SystemTopics returns the topics that the cluster made for itself, sorted.
func (a *Admin) SystemTopics(ctx context.Context) ([]string, error) {
	resp, err := a.askServers(ctx, codec.RequestGetSystemTopicListFromNS, nil)
	l, err := decode[codec.TopicList](resp, err)
	if err != nil {
		return nil, err
	}

	// The name server lists only the names of clusters and brokers. It names a broker that can list the others.
	if l.BrokerAddr != "" {
		resp, err := a.call(ctx, l.BrokerAddr, codec.RequestGetSystemTopicListFromBroker, nil, nil)
		more, err := topicNames(resp, err)
		if err != nil {
			return nil, err
		}
		l.TopicList = append(l.TopicList, more...)
	}

	set := map[string]bool{}
	for _, t := range l.TopicList {
		set[t] = true
	}
	return slices.Sorted(maps.Keys(set)), nil
}

// DeleteTopicAt removes a topic from one broker. Its route stays at the name servers.
func (a *Admin) DeleteTopicAt(ctx context.Context, addr, topic string) error {
	h := &codec.TopicHeader{Topic: topic}
	return a.do(ctx, addr, codec.RequestDeleteTopicInBroker, h, nil)
}

// DeleteTopicRoute removes a topic from every name server; with a cluster only for that cluster's brokers.
func (a *Admin) DeleteTopicRoute(ctx context.Context, topic, cluster string) error {
	h := &codec.DeleteTopicInNameServerHeader{Topic: topic, ClusterName: cluster}
	_, err := a.tellServers(ctx, codec.RequestDeleteTopicInNameServer, h, nil)
	return err
}

// DeleteTopic removes a topic from all brokers of a cluster, with its route and its order configuration. The other
// nodes of a broker name follow its master. If a broker refuses, or a name has no master now, the route stays because
// the topic is still there.
func (a *Admin) DeleteTopic(ctx context.Context, cluster, topic string) error {
	info, names, err := a.namesOf(ctx, cluster)
	if err != nil {
		return err
	}

	var errs []error
	for _, name := range names {
		if addr := info.BrokerAddrTable[name].BrokerAddrs[protocol.MasterID]; addr != "" {
			errs = append(errs, a.DeleteTopicAt(ctx, addr, topic))
		} else {
			errs = append(errs, fmt.Errorf(
				"broker %s: %w: it has no master now, and keeps topic %s; delete it again once it has",
				name, ErrNoBroker, topic))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}

	routeErr := a.DeleteTopicRoute(ctx, topic, cluster)
	orderErr := a.DeleteKV(ctx, OrderNamespace, topic)
	return errors.Join(routeErr, orderErr)
}

// DeleteTopicFrom removes a topic from the broker whose master is at addr, and that broker from the route and the order
// configuration of the topic. The other brokers keep it.
func (a *Admin) DeleteTopicFrom(ctx context.Context, addr, topic string) error {
	route, err := a.Route(ctx, topic)
	if err != nil {
		return err
	}
	var from protocol.BrokerData
	for _, b := range route.BrokerDatas {
		if b.BrokerAddrs[protocol.MasterID] == addr {
			from = b
		}
	}
	if from.BrokerName == "" {
		return fmt.Errorf("topic %s: %w at a master with the address %s", topic, ErrNotFound, addr)
	}

	if err := a.DeleteTopicAt(ctx, addr, topic); err != nil {
		return err
	}

	// Apache's name servers ignore the broker's name and remove the topic from the whole cluster, so register the other
	// brokers again at once.
	leaving := func(q protocol.QueueData) bool {
		return q.BrokerName == from.BrokerName
	}
	rest := protocol.TopicRouteData{
		QueueDatas: slices.DeleteFunc(route.QueueDatas, leaving),
	}
	one := struct {
		Topic   string `ext:"topic"`
		Cluster string `ext:"clusterName"`
		Broker  string `ext:"brokerName"`
	}{topic, from.Cluster, from.BrokerName}
	_, err = a.tellServers(ctx, codec.RequestDeleteTopicInNameServer, &one, nil)
	if len(rest.QueueDatas) > 0 {
		h := &codec.TopicHeader{Topic: topic}
		body := codec.EncodeBody(&rest)
		_, registerErr := a.tellServers(ctx, codec.RequestRegisterTopicInNameServer, h, body)
		err = errors.Join(err, registerErr)
	}
	return errors.Join(err, a.leaveOrder(ctx, topic, from.BrokerName))
}

// leaveOrder takes a broker out of the order configuration of a topic, if the topic has one.
func (a *Admin) leaveOrder(ctx context.Context, topic, brokerName string) error {
	order, err := a.KV(ctx, OrderNamespace, topic)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	parts := strings.Split(order, ";")
	left := slices.DeleteFunc(parts, func(part string) bool {
		return strings.HasPrefix(part, brokerName+":")
	})
	if len(left) == 0 {
		return a.DeleteKV(ctx, OrderNamespace, topic)
	}
	return a.PutKV(ctx, OrderNamespace, topic, strings.Join(left, ";"))
}

// TopicStats returns the offsets of all queues of a topic, at all brokers that have it.
func (a *Admin) TopicStats(ctx context.Context, topic string) (*protocol.TopicStatsTable, error) {
	return a.topicStats(ctx, &codec.TopicStatsHeader{Topic: topic})
}

// TopicStorage is [Admin.TopicStats] with the size of the topic, and the shortest retention of its brokers. Apache's
// brokers report neither.
func (a *Admin) TopicStorage(ctx context.Context, topic string) (*protocol.TopicStatsTable, error) {
	return a.topicStats(ctx, &codec.TopicStatsHeader{Topic: topic, Storage: true})
}

// topicStats adds up the answers of all brokers that have a topic.
func (a *Admin) topicStats(ctx context.Context, h *codec.TopicStatsHeader) (*protocol.TopicStatsTable, error) {
	all := &protocol.TopicStatsTable{
		OffsetTable: map[MessageQueue]protocol.TopicOffset{},
	}
	err := a.eachBroker(ctx, h.Topic, func(addr, _ string) error {
		s, err := a.topicStatsAt(ctx, addr, h)
		if err != nil {
			return err
		}
		maps.Copy(all.OffsetTable, s.OffsetTable)
		all.TopicPutTPS += s.TopicPutTPS
		all.Bytes += s.Bytes
		if s.RetentionMillis > 0 {
			all.RetentionMillis = min(cmp.Or(all.RetentionMillis, s.RetentionMillis), s.RetentionMillis)
		}
		return nil
	})
	return all, err
}

// TopicStatsAt returns the offsets of the queues of a topic at one broker.
func (a *Admin) TopicStatsAt(ctx context.Context, addr, topic string) (*protocol.TopicStatsTable, error) {
	return a.topicStatsAt(ctx, addr, &codec.TopicStatsHeader{Topic: topic})
}

func (a *Admin) topicStatsAt(
	ctx context.Context,
	addr string,
	h *codec.TopicStatsHeader,
) (*protocol.TopicStatsTable, error) {
	resp, err := a.call(ctx, addr, codec.RequestGetTopicStatsInfo, h, nil)
	s, err := decode[protocol.TopicStatsTable](resp, err)
	return s, notFound(err)
}

// GroupsOf returns the consumer groups of a topic, sorted: those online and those with offsets.
func (a *Admin) GroupsOf(ctx context.Context, topic string) ([]string, error) {
	var all []string
	err := a.eachBroker(ctx, topic, func(addr, _ string) error {
		groups, err := a.GroupsAt(ctx, addr, topic)
		all = append(all, groups...)
		return err
	})
	slices.Sort(all)
	return slices.Compact(all), err
}

// GroupsAt is [Admin.GroupsOf] at one broker.
func (a *Admin) GroupsAt(ctx context.Context, addr, topic string) ([]string, error) {
	h := &codec.TopicHeader{Topic: topic}
	resp, err := a.call(ctx, addr, codec.RequestQueryTopicConsumeByWho, h, nil)
	l, err := decode[codec.GroupList](resp, err)
	if err != nil {
		return nil, err
	}
	slices.Sort(l.GroupList)
	return l.GroupList, nil
}

// MessageByUniqueKey finds a message by the unique key that its producer gave it. If there are copies, it returns the
// last one stored. It returns [ErrNotFound] if no broker of the topic has the message.
func (a *Admin) MessageByUniqueKey(ctx context.Context, topic, key string) (*MessageExt, error) {
	msgs, err := a.MessagesByUniqueKey(ctx, topic, key)
	if err != nil {
		return nil, err
	}
	return msgs[len(msgs)-1], nil
}

// MessagesByUniqueKey returns all copies of a message, in the order of their store times.
func (a *Admin) MessagesByUniqueKey(ctx context.Context, topic, key string) ([]*MessageExt, error) {
	begin := time.Time{}
	if t, err := UniqueKeyTime(key, time.Now()); err == nil {
		begin = t.Add(-time.Second)
	}
	h := &codec.QueryMessageHeader{
		Topic:          topic,
		Key:            key,
		MaxNum:         uniqueKeyCopies,
		BeginTimestamp: max(begin.UnixMilli(), 0),
		EndTimestamp:   1<<63 - 1,
		UniqueKey:      true,
	}
	return a.query(ctx, h, func(m *MessageExt) bool {
		return m.UniqueKey() == key
	})
}

// uniqueKeyCopies is the largest number of messages with one unique key that a query of a broker returns.
const uniqueKeyCopies = 32

// MessagesByKey returns the messages that have a key and were stored between begin and end (zero: now), up to limit
// from each broker, in the order of their store times. It returns [ErrNotFound] if there is none.
func (a *Admin) MessagesByKey(
	ctx context.Context,
	topic, key string,
	limit int,
	begin, end time.Time,
) ([]*MessageExt, error) {
	h := &codec.QueryMessageHeader{
		Topic:          topic,
		Key:            key,
		MaxNum:         int32(limit),
		BeginTimestamp: max(begin.UnixMilli(), 0),
		EndTimestamp:   1<<63 - 1,
	}
	if !end.IsZero() {
		h.EndTimestamp = end.UnixMilli()
	}

	// Apache's brokers compare whole seconds, so check the times again.
	return a.query(ctx, h, func(m *MessageExt) bool {
		at := m.StoreTime.UnixMilli()
		inTime := h.BeginTimestamp <= at && at <= h.EndTimestamp
		return slices.Contains(m.Keys(), key) && inTime
	})
}

// query sends h to every broker of the topic. Brokers match keys by hash, so keep makes the final choice.
func (a *Admin) query(
	ctx context.Context,
	h *codec.QueryMessageHeader,
	keep func(*MessageExt) bool,
) ([]*MessageExt, error) {
	ctx, cancel := boundedBy(ctx, adminLongTimeout)
	defer cancel()

	var found []*MessageExt
	var limits string
	err := a.eachBroker(ctx, h.Topic, func(addr, brokerName string) error {
		resp, err := a.c.call(ctx, addr, codec.RequestQueryMessage, h, nil)
		if r, ok := errors.AsType[*protocol.RemoteError](err); ok && strings.HasPrefix(r.Remark, codec.RemarkNotSearched) {
			limits += "; " + brokerName + ": " + r.Remark
		}
		if hasCode(err, protocol.ResponseQueryNotFound) {
			return nil
		}
		if err != nil {
			return err
		}

		// A message that has the key twice comes twice. Sorting by position puts the two next to each other.
		msgs, err := DecodeMessages(resp.Body, brokerName)
		slices.SortFunc(msgs, func(x, y *MessageExt) int {
			return cmp.Compare(x.CommitLogOffset, y.CommitLogOffset)
		})
		last := int64(-1)
		for _, m := range msgs {
			if m.Topic == h.Topic && m.CommitLogOffset != last && keep(m) {
				found = append(found, m)
			}
			last = m.CommitLogOffset
		}
		return err
	})
	if err != nil {
		return found, err
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("message of topic %s with key %s: %w%s", h.Topic, h.Key, ErrNotFound, limits)
	}
	slices.SortStableFunc(found, func(x, y *MessageExt) int {
		return x.StoreTime.Compare(y.StoreTime)
	})
	return found, nil
}

// SendRecord sends a stored record to a queue as its producer did, with its own unique key, keys, tags and body.
// A delayed message gets its delay again, and a timed one keeps its time. SendRecord returns an error unless at least
// the master has stored the message.
func (a *Admin) SendRecord(ctx context.Context, q MessageQueue, r *message.Record) error {
	ctx, cancel := boundedBy(ctx, adminTimeout)
	defer cancel()
	addr, err := a.c.masterOf(ctx, q.BrokerName)
	if err != nil {
		return err
	}

	// Keep only the flags that describe the body and the tags.
	const kept = message.FlagCompressed | message.FlagMultiTags | message.FlagLZ4 | message.FlagZstd | message.FlagZlib
	properties := message.AppendPropertiesWithout([]byte(nil), r.Properties,
		message.PropCRC,
		message.PropRealTopic,
		message.PropRealQueue,
		message.PropTimerOut,
		message.PropTimerDelaySec,
		message.PropTimerDelayMs,
		message.PropTimerDeliverMs,
	)
	// A record from the timer topic still waits for its time.
	due := r.Properties.TimerTag()
	if due > 0 && string(r.Topic) == message.TopicTimer {
		properties = message.AppendProperty(properties, message.PropTimerDeliverMs, strconv.FormatInt(due, 10))
	}

	h := &codec.SendHeader{
		ProducerGroup:         []byte(innerGroup),
		Topic:                 []byte(q.Topic),
		DefaultTopic:          []byte(defaultTopic),
		DefaultTopicQueueNums: 1,
		QueueID:               q.QueueID,
		SysFlag:               int32(r.SysFlag & kept),
		BornMillis:            r.BornTimestamp,
		Flag:                  r.Flag,
		ReconsumeTimes:        r.ReconsumeTimes,
		Properties:            properties,
	}
	resp, err := a.c.invoke(ctx, addr, a.c.sendRequest(h, r.Body))
	if err != nil {
		return err
	}
	if _, stored := statusOf(protocol.ResponseCode(resp.Code)); !stored {
		return fmt.Errorf("send to %s at %s: %w", q, addr, resp.Err())
	}
	return nil
}

// MessageAt reads the message at an offset of a queue; [ErrNotFound] if there is none.
func (a *Admin) MessageAt(ctx context.Context, q MessageQueue, offset int64) (*MessageExt, error) {
	ctx, cancel := boundedBy(ctx, adminTimeout)
	defer cancel()
	res, err := a.c.Pull(ctx, q, offset, 1, Expression{}, 0)
	if err != nil {
		return nil, err
	}
	found := res.Status == PullFound && len(res.Messages) > 0
	if !found || res.Messages[0].QueueOffset != offset {
		return nil, fmt.Errorf("message at %s offset %d: %w: the queue holds %d to %d",
			q, offset, ErrNotFound, res.Min, res.Max-1)
	}
	return res.Messages[0], nil
}

// SetOrder fixes the queues of an ordered topic at every name server. queues has the number of queues for each
// broker name. An empty map removes the order configuration.
func (a *Admin) SetOrder(ctx context.Context, topic string, queues map[string]int) error {
	if len(queues) == 0 {
		return a.DeleteKV(ctx, OrderNamespace, topic)
	}
	var parts []string
	for _, broker := range slices.Sorted(maps.Keys(queues)) {
		parts = append(parts, fmt.Sprintf("%s:%d", broker, queues[broker]))
	}
	return a.PutKV(ctx, OrderNamespace, topic, strings.Join(parts, ";"))
}
