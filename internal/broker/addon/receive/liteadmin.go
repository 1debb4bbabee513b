package receive

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"rmq/internal/broker/addon/receive/lite"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	// liteLagWalks bounds the lite topics whose lag is counted exactly. Each further one with a lag counts as one
	// message.
	liteLagWalks = 10_000
	maxLiteNames = 10_000 // in one answer
	maxLiteTopK  = 100
)

// Describe adds totals to the runtime information.
func (svc *Service) Describe(t map[string]string) {
	svc.Lites.match()
	behind := int64(0)
	for _, parent := range *svc.Lites.parents.Load() {
		behind += parent.Behind()
	}
	_, subscriptions := svc.Lites.subs.Len()
	t["liteTopics"] = strconv.Itoa(svc.Lites.Count())
	t["liteIndexBehind"] = strconv.FormatInt(behind, 10)
	t["liteSubscriptions"] = strconv.FormatInt(int64(subscriptions), 10)
}

// LiteGroups returns the groups of each parent topic that this broker has.
func (svc *Service) LiteGroups() map[string][]string {
	bound := map[string][]string{}
	svc.Lites.match()
	parents := *svc.Lites.parents.Load()
	if len(parents) == 0 {
		return bound
	}
	groups, _, _ := svc.meta.Groups.Snapshot()
	for _, g := range groups {
		if topic := codec.LiteParent(g); parents[topic] != nil {
			bound[topic] = append(bound[topic], g.GroupName)
		}
	}
	return bound
}

// currentIndex returns the index of a parent once it has read the messages sent so far. An index that is far behind is
// returned as it is.
func (svc *Service) currentIndex(topic string) (*lite.Index, error) {
	x, err := svc.liteParent(topic)
	if err == nil {
		_ = svc.Lites.catchUp(x)
	}
	return x, err
}

// brokerLiteInfo answers 200074.
func (svc *Service) brokerLiteInfo(x *rpc.Exchange, _ *rpc.NoHeader) error {
	svc.Lites.match()
	clients, subscriptions := svc.Lites.subs.Len()
	info := codec.BrokerLiteInfo{
		StoreType:             "default",
		MaxLmqNum:             -1,
		CurrentLmqNum:         int64(svc.Lites.Count()),
		LiteSubscriptionCount: int64(subscriptions),
		CqTableSize:           int64(svc.store.Stats().Queues),
		EventMapSize:          int64(clients),
		TopicMeta:             map[string]int64{},
		GroupMeta:             svc.LiteGroups(),
	}
	if c := svc.Conf(); c.LiteQuota {
		info.MaxLmqNum = int64(c.MaxLiteTopics)
	}
	for topic := range *svc.Lites.parents.Load() {
		if c := svc.meta.Topics.Get(topic); c != nil {
			info.TopicMeta[topic] = codec.LiteExpiration(c)
		}
	}

	// Every lite topic of a group has a position. Only those that are not resting have a queue as well.
	for _, q := range svc.Pops.Table.All() {
		if q.IsLite() {
			info.OrderInfoCount++
		}
	}
	info.OffsetTableSize = info.OrderInfoCount
	for _, n := range svc.Pops.Table.Resting() {
		info.OffsetTableSize += int64(n)
	}
	return x.Body(info)
}

// parentTopicInfo answers 200075.
func (svc *Service) parentTopicInfo(x *rpc.Exchange, h *codec.ParentTopicHeader) error {
	c := svc.meta.Topics.Get(h.Topic)
	index, err := svc.currentIndex(h.Topic)
	if err != nil || c == nil {
		return err
	}
	info := codec.ParentTopicInfo{
		Topic:          h.Topic,
		TTL:            codec.LiteExpiration(c),
		Groups:         append([]string{}, svc.LiteGroups()[h.Topic]...),
		LmqNum:         int64(svc.Lites.Count()),
		LiteTopicCount: int64(index.Len()),
	}
	if h.List > 0 {
		svc.listLiteTopics(&info, index, h)
	}
	return x.Body(info)
}

// liteTopicInfo answers 200076.
func (svc *Service) liteTopicInfo(x *rpc.Exchange, h *codec.LiteTopicHeader) error {
	index, err := svc.currentIndex(h.ParentTopic)
	if err != nil {
		return err
	}

	id := lite.IDOf(h.LiteTopic)
	info := codec.LiteTopicInfo{
		ParentTopic: h.ParentTopic,
		LiteTopic:   h.LiteTopic,
		Subscriber:  []codec.ClientGroup{},
	}
	if last, ok := index.Last(id); ok {
		first, _, err := index.Seek(id, 0)
		if err != nil {
			return err
		}
		info.ShardingToBroker = true
		info.TopicOffset.MinOffset = first.Number
		info.TopicOffset.MaxOffset = last.Number + 1
		info.TopicOffset.LastUpdateTimestamp = svc.store.StoreTimeOr(h.ParentTopic, lite.Queue, last.Offset, 0)
	}
	if h.Newest > 0 {
		if info.Offsets, err = newestOffsets(index, id, min(int(h.Newest), maxLiteListed)); err != nil {
			return err
		}
	}

	// A wildcard group has no subscriptions to list: all its members get every lite topic.
	for _, group := range svc.LiteGroups()[h.ParentTopic] {
		clients := svc.Lites.subs.Subscribers(lite.Binding{Group: group, Topic: h.ParentTopic}, id)
		if g := svc.meta.Groups.Get(group); g != nil && codec.LiteWildcard(g) {
			clients = []string{"*"}
		}
		for _, client := range clients {
			subscriber := codec.ClientGroup{ClientID: client, Group: group}
			info.Subscriber = append(info.Subscriber, subscriber)
		}
	}
	return x.Body(info)
}

// boundGroup returns a group that consumes lite topics.
func (svc *Service) boundGroup(name string) (*protocol.SubscriptionGroupConfig, error) {
	g := svc.meta.Groups.Get(name)
	if g == nil {
		return nil, metadata.NoGroup(name)
	}
	if codec.LiteParent(g) == "" {
		return nil, reject.Invalidf("consumer group %s consumes no lite topics: it has no attribute %s",
			name, codec.AttrLiteTopic)
	}
	return g, nil
}

// liteClientInfo answers 200077.
func (svc *Service) liteClientInfo(x *rpc.Exchange, h *codec.LiteClientHeader) error {
	g, err := svc.boundGroup(h.Group)
	if err != nil {
		return err
	}
	if codec.LiteParent(g) != h.ParentTopic {
		return reject.Invalidf("consumer group %s is bound to the topic %s, not to %.255s",
			h.Group, codec.LiteParent(g), h.ParentTopic)
	}

	info := codec.LiteClientInfo{
		ParentTopic:    h.ParentTopic,
		Group:          h.Group,
		ClientID:       h.ClientID,
		LiteTopicCount: -1,
		LastAccessTime: -1,
	}
	binding := lite.Binding{Group: h.Group, Topic: h.ParentTopic}
	if names, seen, ok := svc.Lites.subs.Of(binding, h.ClientID); ok {
		most := cmp.Or(max(int(h.MaxCount), 0), 1000)
		most = min(most, maxLiteNames)
		info.LiteTopicCount = int64(len(names))
		info.LiteTopicSet = names[:min(len(names), most)]
		info.LastAccessTime = seen.UnixMilli()
	}
	return x.Body(info)
}

// liteLag is the lag of a group in one lite topic.
type liteLag struct {
	oldest  int64 // the offset of the oldest message that the group has not acknowledged
	waiting int64 // that of the oldest one that is not in flight either; math.MaxInt64 if there is none
	count   int64
}

// liteLags is the lag of a group in all lite topics that it subscribes to.
type liteLags struct {
	total    int64
	inFlight int64
	retrying int64
	each     []liteLag // at most liteLagWalks
	looked   int       // the number of lite topics examined
}

// tally counts the open messages of a group in one lite topic.
func (s *liteTopics) tally(b lite.Binding, id lite.ID) pop.Tally {
	k := liteKey(b, id)
	if q := s.svc.Pops.Table.Find(k); q != nil {
		return q.Tally(s.svc.Pops.Now().UnixMilli())
	}
	next, _ := s.svc.Pops.Table.Position(k)
	return pop.Tally{Next: next, Low: next, Visible: next}
}

// lagIn returns the lag of a group in one lite topic: its open messages, and those that it was never given. ok is false
// if there is none, or if the index cannot be read.
func lagIn(x *lite.Index, id lite.ID, open pop.Tally) (lag liteLag, ok bool) {
	fresh, err := x.Read(id, open.Next, 1)
	if err != nil {
		return lag, false
	}
	lag = liteLag{waiting: math.MaxInt64, count: open.Open}
	last, _ := x.Last(id)
	if len(fresh) > 0 && last.Number >= fresh[0].Number {
		lag.count += last.Number + 1 - fresh[0].Number
		lag.waiting = fresh[0].Offset
	}
	if open.InFlight < open.Open {
		lag.waiting = open.Visible
	}
	lag.oldest = lag.waiting
	if open.Open > 0 {
		lag.oldest = open.Low
	}
	return lag, lag.count > 0
}

// lagOf computes the lag of a group in all lite topics that it subscribes to.
func (s *liteTopics) lagOf(g *protocol.SubscriptionGroupConfig) (lag liteLags) {
	lag.looked = s.eachBehind(g, func(x *lite.Index, id lite.ID, last int64, open pop.Tally) {
		lag.inFlight += open.InFlight
		lag.retrying += open.Retrying
		// An exact count reads the index, so only liteLagWalks lite topics get one.
		if len(lag.each) == liteLagWalks {
			lag.total += open.Open
			if last >= open.Next {
				lag.total++
			}
		} else if one, ok := lagIn(x, id, open); ok {
			lag.total += one.count
			lag.each = append(lag.each, one)
		}
	})
	return lag
}

// OldestOf returns the offset in the parent of the oldest message that a group may not have acknowledged.
func (s *liteTopics) OldestOf(g *protocol.SubscriptionGroupConfig) int64 {
	x := s.Index(codec.LiteParent(g))
	if x == nil {
		return 0
	}
	oldest := x.Next() // the index has yet to read the later ones
	s.eachBehind(g, func(x *lite.Index, id lite.ID, _ int64, open pop.Tally) {
		if open.Open > 0 {
			oldest = min(oldest, open.Low)
		} else if fresh, err := x.Read(id, open.Next, 1); err != nil {
			oldest = min(oldest, open.Next)
		} else if len(fresh) > 0 {
			oldest = min(oldest, fresh[0].Offset)
		}
	})
	return oldest
}

// eachBehind calls f with each lite topic whose last message a group has not acknowledged. It returns the number of lite topics
// that the group subscribes to.
func (s *liteTopics) eachBehind(
	g *protocol.SubscriptionGroupConfig,
	f func(x *lite.Index, id lite.ID, last int64, open pop.Tally),
) (looked int) {
	b := lite.Binding{Group: g.GroupName, Topic: codec.LiteParent(g)}
	x := s.Index(b.Topic)
	if x == nil {
		return 0
	}
	look := func(id lite.ID, last int64) {
		looked++
		if low, _ := s.svc.Pops.Table.Position(liteKey(b, id)); last >= low {
			f(x, id, last, s.tally(b, id))
		}
	}
	if codec.LiteWildcard(g) {
		x.Each(look)
		return looked
	}
	for _, id := range s.subs.Subscribed(b) {
		if last, ok := x.Last(id); ok {
			look(id, last.Offset)
		}
	}
	return looked
}

// ProgressOf returns the progress of a group in a queue of its parent topic, which ends at end.
// The group has a position in each lite topic and none in the queue, so tools get an offset that reflects the sum of
// its lags.
func (s *liteTopics) ProgressOf(g *protocol.SubscriptionGroupConfig, queueID int32, end int64) clients.Progress {
	p := clients.Progress{
		Next:    end,
		Pulled:  end,
		End:     end,
		Oldest:  end,
		Waiting: end,
		Mode:    codec.ProgressLite,
	}
	if queueID != lite.Queue {
		return p
	}
	lag := s.recentLag(g)
	p.Next -= min(lag.total, end)
	p.Pulled = min(p.Next+lag.inFlight, end)
	p.Oldest = min(lag.oldest, end)
	p.Waiting = min(lag.waiting, end)
	p.Retrying = lag.retrying
	return p
}

// lagSum is the lag of a group for metrics and tools.
type lagSum struct {
	total    int64
	inFlight int64
	retrying int64
	oldest   int64     // the offset of the oldest message that is not acknowledged
	waiting  int64     // that of the oldest one that is not in flight either
	until    time.Time // when the cached sum expires
}

// lagLife is the time for which a sum is cached, per lite topic in it: half a minute for a million. Frequent scrapes of
// a large group then take one percent of a core.
const lagLife = 30 * time.Microsecond

// recentLag returns the lag of a group. For a large group it may be some seconds old.
func (s *liteTopics) recentLag(g *protocol.SubscriptionGroupConfig) lagSum {
	s.summing.Lock()
	defer s.summing.Unlock()
	now := time.Now()
	maps.DeleteFunc(s.sums, func(_ string, sum lagSum) bool {
		return now.After(sum.until)
	})
	if sum, ok := s.sums[g.GroupName]; ok {
		return sum
	}

	lag := s.lagOf(g)
	life := time.Duration(lag.looked) * lagLife
	sum := lagSum{
		total:    lag.total,
		inFlight: lag.inFlight,
		retrying: lag.retrying,
		oldest:   math.MaxInt64,
		waiting:  math.MaxInt64,
		until:    now.Add(life),
	}
	for _, one := range lag.each {
		sum.oldest = min(sum.oldest, one.oldest)
		sum.waiting = min(sum.waiting, one.waiting)
	}
	if lag.looked > liteLagWalks {
		s.sums[g.GroupName] = sum
	}
	return sum
}

// forgetLag drops the cached lag of a group that was moved.
func (s *liteTopics) forgetLag(group string) {
	s.summing.Lock()
	defer s.summing.Unlock()
	delete(s.sums, group)
}

// liteGroupInfo answers 200078.
func (svc *Service) liteGroupInfo(x *rpc.Exchange, h *codec.LiteGroupHeader) error {
	g, err := svc.boundGroup(h.Group)
	if err != nil {
		return err
	}
	b := lite.Binding{Group: h.Group, Topic: codec.LiteParent(g)}
	index, err := svc.currentIndex(b.Topic)
	if err != nil {
		return err
	}

	info := codec.LiteGroupInfo{
		Group:                       h.Group,
		ParentTopic:                 b.Topic,
		LiteTopic:                   h.LiteTopic,
		EarliestUnconsumedTimestamp: -1,
	}
	if h.LiteTopic != "" {
		svc.describeLiteTopic(&info, index, b)
		return x.Body(info)
	}

	// Report the k largest lags, then the k oldest. A lower offset in the parent means an older message.
	lag := svc.Lites.lagOf(g)
	info.TotalLagCount = lag.total
	k := min(max(int(h.TopK), 1), maxLiteTopK, len(lag.each))
	slices.SortFunc(lag.each, func(a, b liteLag) int {
		return cmp.Compare(b.count, a.count)
	})
	info.LagCountTopK = svc.describeLags(b, lag.each[:k])
	slices.SortFunc(lag.each, func(a, b liteLag) int {
		return cmp.Compare(a.oldest, b.oldest)
	})
	info.LagTimestampTopK = svc.describeLags(b, lag.each[:k])
	if len(info.LagTimestampTopK) > 0 {
		info.EarliestUnconsumedTimestamp = info.LagTimestampTopK[0].EarliestUnconsumedTimestamp
	}
	return x.Body(info)
}

// describeLiteTopic fills info with the lag and offsets of a group in info.LiteTopic.
func (svc *Service) describeLiteTopic(info *codec.LiteGroupInfo, x *lite.Index, b lite.Binding) {
	id := lite.IDOf(info.LiteTopic)
	last, ok := x.Last(id)
	if !ok {
		info.TotalLagCount = -1
		return
	}
	open := svc.Lites.tally(b, id)
	if lag, ok := lagIn(x, id, open); ok {
		info.TotalLagCount = lag.count
		info.EarliestUnconsumedTimestamp = svc.store.StoreTimeOr(b.Topic, lite.Queue, lag.oldest, -1)
	}

	end := last.Number + 1
	offsets := &protocol.OffsetWrapper{
		BrokerOffset:   end,
		ConsumerOffset: end - info.TotalLagCount,
		PullOffset:     end - info.TotalLagCount + open.InFlight,
	}
	consumed, found, _ := x.Seek(id, offsets.ConsumerOffset-1)
	if found && consumed.Number < offsets.ConsumerOffset {
		offsets.LastTimestamp = svc.store.StoreTimeOr(b.Topic, lite.Queue, consumed.Offset, 0)
	}
	info.LiteTopicOffsetWrapper = offsets
}

// describeLags converts lags for the answer. It reads the names of the lite topics from their messages.
func (svc *Service) describeLags(b lite.Binding, lags []liteLag) []codec.LiteLag {
	all := []codec.LiteLag{}
	for _, lag := range lags {
		m, _ := svc.store.HeadAt(b.Topic, lite.Queue, lag.oldest)
		if m == nil {
			continue // retention has just removed it, or it cannot be read
		}
		stored := m.StoreTimestamp
		all = append(all, codec.LiteLag{
			LiteTopic:                   string(m.Properties.Get(message.PropLiteTopic)),
			LagCount:                    lag.count,
			EarliestUnconsumedTimestamp: stored,
		})
	}
	return all
}

// triggerLiteDispatch answers 200079: the members of a group look at all their lite topics again.
func (svc *Service) triggerLiteDispatch(_ *rpc.Exchange, h *codec.LiteDispatchHeader) error {
	if _, err := svc.boundGroup(h.Group); err != nil {
		return err
	}
	svc.Lites.subs.CloseInboxes(func(b lite.Binding) bool {
		return b.Group == h.Group
	})
	return nil
}
