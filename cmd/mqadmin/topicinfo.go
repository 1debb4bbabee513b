package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/front/diagnose"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

func topicInfoCommands() []command {
	return []command{
		{"topicList", "List the topics", topicList},
		{"topicRoute", "Show the route of a topic: its brokers and queues", topicRoute},
		{"topicStatus", "Show the offsets of a topic's queues", topicStatus},
		{"topicClusterList", "List the clusters of a topic", topicClusterList},
		{"allocateMQ", "Show how the queues of a topic would be assigned to consumers", allocateMQ},
		{"statsAll", "Show the traffic of topics and consumer groups", statsAll},
	}
}

// isDerived reports whether a topic is made for a group: its retries or its dead letters.
func isDerived(topic string) bool {
	return strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DLQPrefix)
}

// names is printed as one name a line, or as a JSON array.
type names []string

func (n names) text(p *page) {
	for _, s := range n {
		p.line("%s", s)
	}
}

// topicRow is one topic, cluster and group of topicList -c.
type topicRow struct {
	Cluster string `json:"cluster" col:"#Cluster Name"`
	Topic   string `json:"topic" col:"#Topic"`
	Group   string `json:"group" col:"#Consumer Group"`
}

func topicList(f *flags) action {
	clusters := f.flag("cluster-model", "c", "include clusters and consumer groups")
	return func(ctx context.Context, t *tool) (any, error) {
		if !*clusters {
			topics, err := t.admin.Topics(ctx)
			return names(topics), err
		}
		rowsOf := func(ctx context.Context, topic string, at []protocol.BrokerData) (rows []topicRow, err error) {
			groups, err := groupsOf(ctx, t, topic, at)
			if len(groups) == 0 {
				groups = []string{""}
			}
			for _, c := range clustersOf(at) {
				for _, g := range groups {
					rows = append(rows, topicRow{c, topic, g})
				}
			}
			return rows, err
		}
		return eachTopic(ctx, t, rowsOf)
	}
}

// eachTopic calls f for every topic with the brokers that have it, and joins the rows in the order of the topics'
// names. It skips retry and dead letter topics. f runs concurrently. If f fails, eachTopic returns the error with the
// rows of the topics before that one.
func eachTopic[T any](
	ctx context.Context,
	t *tool,
	f func(ctx context.Context, topic string, at []protocol.BrokerData) ([]T, error),
) ([]T, error) {
	info, err := t.admin.Cluster(ctx)
	if err != nil {
		return nil, err
	}

	// There may be tens of thousands of topics. One request per broker replaces a route lookup per topic.
	at := map[string][]protocol.BrokerData{}
	for _, name := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
		b := info.BrokerAddrTable[name]
		all, err := t.admin.TopicConfigs(ctx, anyAddr(b))
		if err != nil {
			return nil, err
		}
		for topic := range all.TopicConfigTable {
			if !isDerived(topic) {
				at[topic] = append(at[topic], b)
			}
		}
	}
	topics := slices.Sorted(maps.Keys(at))

	rows := make([][]T, len(topics))
	done, err := run.UntilError(len(topics), func(i int) (err error) {
		rows[i], err = f(ctx, topics[i], at[topics[i]])
		return err
	})
	return append([]T{}, slices.Concat(rows[:done]...)...), cmp.Or(err, ctx.Err())
}

// anyAddr returns the address of the master of b, or of a slave if there is no master.
func anyAddr(b protocol.BrokerData) string {
	for _, id := range slices.Sorted(maps.Keys(b.BrokerAddrs)) {
		return b.BrokerAddrs[id]
	}
	return ""
}

// groupsOf returns the consumer groups that the given brokers have for a topic.
func groupsOf(
	ctx context.Context,
	t *tool,
	topic string,
	at []protocol.BrokerData,
) ([]string, error) {
	var all []string
	for _, b := range at {
		groups, err := t.admin.GroupsAt(ctx, anyAddr(b), topic)
		if err != nil {
			return nil, err
		}
		all = append(all, groups...)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// clustersOf returns the clusters of the given brokers, sorted and without duplicates.
func clustersOf(at []protocol.BrokerData) (out []string) {
	for _, b := range at {
		out = append(out, b.Cluster)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// routeRow is one broker of topicRoute -l.
type routeRow struct {
	Cluster string           `json:"cluster" col:"#ClusterName"`
	Broker  string           `json:"broker" col:"#BrokerName"`
	Shown   string           `json:"-" col:"#BrokerAddrs"`
	Addrs   map[int64]string `json:"brokerAddrs"`
	Reads   int32            `json:"readQueueNums" col:"#ReadQueue"`
	Writes  int32            `json:"writeQueueNums" col:"#WriteQueue"`
	Perm    int32            `json:"perm" col:"#Perm"`
}

type routeTable []routeRow

func (r routeTable) text(p *page) {
	p.columns([]routeRow(r))
	var reads, writes int32
	for _, row := range r {
		reads += row.Reads
		writes += row.Writes
	}
	p.line("%s", strings.Repeat("-", 80))
	p.line("Total: %d brokers, %d queues to read, %d to write", len(r), reads, writes)
}

// asJSON is a result that is printed as JSON even without --json.
type asJSON struct{ v any }

func (a asJSON) MarshalJSON() ([]byte, error) {
	return marshal(a.v)
}

func (a asJSON) text(p *page) {
	if err := printJSON(p, a.v); err != nil {
		panic(fmt.Sprintf("BUG: %T is no JSON: %v", a.v, err))
	}
}

func topicRoute(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	list := f.flag("list", "l", "print columns instead of JSON")
	return func(ctx context.Context, t *tool) (any, error) {
		r, err := t.admin.Route(ctx, *topic)
		if err != nil {
			return nil, err
		}
		if !*list {
			return asJSON{r}, nil
		}

		rows := routeTable{}
		slices.SortFunc(r.QueueDatas, func(a, b protocol.QueueData) int {
			return strings.Compare(a.BrokerName, b.BrokerName)
		})
		for _, q := range r.QueueDatas {
			row := routeRow{
				Broker: q.BrokerName,
				Reads:  q.ReadQueueNums,
				Writes: q.WriteQueueNums,
				Perm:   q.Perm,
			}
			for _, b := range r.BrokerDatas {
				if b.BrokerName == q.BrokerName {
					row.Cluster = b.Cluster
					row.Addrs = b.BrokerAddrs
					row.Shown = javaMap(b.BrokerAddrs)
				}
			}
			rows = append(rows, row)
		}
		return rows, nil
	}
}

// queueRow is one queue of topicStatus.
type queueRow struct {
	Broker  string `json:"broker" col:"#Broker Name"`
	Queue   int32  `json:"queueId" col:"#QID"`
	Min     int64  `json:"minOffset" col:"#Min Offset"`
	Max     int64  `json:"maxOffset" col:"#Max Offset"`
	Updated string `json:"lastUpdated" col:"#Last Updated"`
}

// topicState is the result of topicStatus.
type topicState struct {
	Queues []queueRow `json:"queues"`
	PutTPS float64    `json:"topicPutTps"`
}

func (s *topicState) text(p *page) {
	p.columns(s.Queues)
	p.line("")
	p.line("Topic Put TPS: %s", codec.AppendDouble(nil, s.PutTPS))
}

func topicStatus(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	f.ignored("cluster", "c", "a topic's brokers are found by its name")
	return func(ctx context.Context, t *tool) (any, error) {
		s, err := t.admin.TopicStats(ctx, *topic)
		if err != nil {
			return nil, err
		}
		if len(s.OffsetTable) == 0 {
			return nil, fmt.Errorf("topic %s: no broker has offsets of it: %w", *topic, client.ErrNotFound)
		}

		out := &topicState{PutTPS: s.TopicPutTPS}
		for _, q := range sortedQueues(s.OffsetTable) {
			o := s.OffsetTable[q]
			out.Queues = append(out.Queues, queueRow{
				Broker:  q.BrokerName,
				Queue:   q.QueueID,
				Min:     o.MinOffset,
				Max:     o.MaxOffset,
				Updated: stamp(o.LastUpdateTimestamp),
			})
		}
		return out, nil
	}
}

func topicClusterList(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	return func(ctx context.Context, t *tool) (any, error) {
		r, err := t.admin.Route(ctx, *topic)
		if err != nil {
			return nil, err
		}
		return names(clustersOf(r.BrokerDatas)), nil
	}
}

func allocateMQ(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	ips := f.need("ip-list", "i", "`ids` of the consumers, comma-separated")
	return func(ctx context.Context, t *tool) (any, error) {
		queues, err := t.admin.Queues(ctx, *topic)
		if err != nil {
			return nil, err
		}
		slices.SortFunc(queues, client.MessageQueue.Compare)

		members := strings.FieldsFunc(*ips, func(r rune) bool {
			return r == ',' || r == ' '
		})
		sorted := slices.Sorted(slices.Values(members))
		out := map[string][]client.MessageQueue{}
		for _, m := range members {
			out[m] = client.AllocateAveragely(m, queues, sorted)
		}
		return asJSON{map[string]any{"result": out}}, nil
	}
}

// statsRow is the traffic of a topic and one of its groups.
type statsRow struct {
	Topic   string   `json:"topic" col:"#Topic"`
	Group   string   `json:"group" col:"#Consumer Group"`
	Behind  int64    `json:"accumulation" col:"#Accumulation"`
	InTPS   float64  `json:"inTps" col:"#InTPS" fmt:"%.2f"`
	OutTPS  *float64 `json:"outTps"` // nil without a consumer
	ShowOut string   `json:"-" col:"#OutTPS"`
	In24h   int64    `json:"inMsg24Hour" col:"#InMsg24Hour"`
	Out24h  int64    `json:"outMsg24Hour"`
	Show24h string   `json:"-" col:"#OutMsg24Hour"`
}

func statsAll(f *flags) action {
	active := f.flag("active-topic", "a", "only topics with traffic in the last 24 hours")
	only := f.text("topic", "t", "", "only this `topic`")
	return func(ctx context.Context, t *tool) (any, error) {
		if *only != "" {
			r, err := t.admin.Route(ctx, *only)
			if err != nil {
				return nil, err
			}
			return topicTraffic(ctx, t, *only, r.BrokerDatas, *active)
		}
		rowsOf := func(ctx context.Context, topic string, at []protocol.BrokerData) ([]statsRow, error) {
			return topicTraffic(ctx, t, topic, at, *active)
		}
		return eachTopic(ctx, t, rowsOf)
	}
}

// Statistics of a broker (org.apache.rocketmq.common.stats.Stats).
const (
	statTopicPut = "TOPIC_PUT_NUMS"
	statGroupGet = "GROUP_GET_NUMS"
)

// topicTraffic returns the traffic of a topic, one row per group. If active is set, it leaves out the rows without
// traffic in the last day.
func topicTraffic(
	ctx context.Context,
	t *tool,
	topic string,
	at []protocol.BrokerData,
	active bool,
) ([]statsRow, error) {
	groups, err := groupsOf(ctx, t, topic, at)
	if err != nil {
		return nil, err
	}
	inTPS, in := traffic(ctx, t, at, statTopicPut, topic)
	rows := []statsRow{}

	// A topic without consumers needs a row of its own, or it would not appear at all.
	listed := in > 0 || !active
	if len(groups) == 0 && listed {
		rows = append(rows, statsRow{
			Topic:   topic,
			InTPS:   inTPS,
			In24h:   in,
			Show24h: "NO_CONSUMER",
		})
	}

	for _, g := range groups {
		row := statsRow{
			Topic: topic,
			Group: g,
			InTPS: inTPS,
			In24h: in,
		}
		tps, out := traffic(ctx, t, at, statGroupGet, topic+"@"+g)
		if active && in == 0 && out == 0 {
			continue
		}
		row.OutTPS = &tps
		row.Out24h = out
		row.ShowOut = fmt.Sprintf("%.2f", tps)
		row.Show24h = fmt.Sprint(out)

		for _, b := range at {
			stats, err := t.admin.ConsumeStatsAt(ctx, anyAddr(b), g, topic)
			if err != nil {
				return rows, err
			}
			for _, o := range stats.OffsetTable {
				row.Behind += max(o.BrokerOffset-o.ConsumerOffset, 0)
			}
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// traffic sums a statistic over masters. It returns the messages per second and the count of the last day. A broker
// that has counted nothing adds zero.
func traffic(
	ctx context.Context,
	t *tool,
	at []protocol.BrokerData,
	stat, key string,
) (tps float64, day int64) {
	for _, b := range at {
		addr, ok := b.BrokerAddrs[protocol.MasterID]
		if !ok {
			continue
		}
		s, err := diagnose.Stats(ctx, t.admin, addr, stat, key)
		if err != nil {
			continue
		}
		tps += s.StatsMinute.TPS
		day += daySum(s)
	}
	return tps, day
}

// daySum returns the count of the last day. While that is zero, it falls back to the hour and then to the minute.
func daySum(s *codec.BrokerStatsData) int64 {
	return cmp.Or(s.StatsDay.Sum, s.StatsHour.Sum, s.StatsMinute.Sum)
}
