package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

func liteCommands() []command {
	return []command{
		{"getBrokerLiteInfo", "Show how many lite topics and subscriptions brokers have", getBrokerLiteInfo},
		{"getParentTopicInfo", "Show how many lite topics a topic has, and its consumer groups", getParentTopicInfo},
		{"getLiteTopicInfo", "Show the messages and subscribers of a lite topic", getLiteTopicInfo},
		{"getLiteClientInfo", "Show the lite topics of a consumer", getLiteClientInfo},
		{"getLiteGroupInfo", "Show the lag of a consumer group in its lite topics", getLiteGroupInfo},
		{"triggerLiteDispatch", "Trigger a new dispatch of all lite topics to a consumer group", triggerLiteDispatch},
	}
}

// liteAnswer is the answer of one broker.
type liteAnswer[T any] struct {
	Broker string `json:"broker"`
	Info   T      `json:"info"`
}

// askLite sends a request to each broker and makes a table with one row per answer. titles names the columns,
// separated by commas, and row returns their cells. A broker that fails does not stop the others.
func askLite[T any](
	ctx context.Context,
	t *tool,
	brokers []string,
	code codec.RequestCode,
	header any,
	titles string,
	row func(*T) []any,
) (*report, error) {
	answers := []liteAnswer[T]{}
	table := [][]string{strings.Split("#Broker,"+titles, ",")}
	var errs []error
	for _, addr := range brokers {
		a := liteAnswer[T]{Broker: addr}
		if err := t.ask(ctx, addr, code, header, nil, &a.Info); err != nil {
			errs = append(errs, fmt.Errorf("broker %s: %w", addr, err))
			continue
		}
		answers = append(answers, a)
		cells := []string{addr}
		for _, v := range row(&a.Info) {
			cells = append(cells, fmt.Sprint(v))
		}
		table = append(table, cells)
	}
	if len(answers) == 0 {
		return nil, errors.Join(errs...)
	}

	var p page
	p.grid(table)
	text := strings.TrimSuffix(p.String(), "\n")
	return newReport(answers, "%s", multiline(text)), errors.Join(errs...)
}

// mastersOf returns the addresses of the masters that have a topic. If name is set, it returns only that broker's.
func mastersOf(ctx context.Context, t *tool, topic, name string) ([]string, error) {
	route, err := t.admin.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	var addrs []string
	for _, b := range route.BrokerDatas {
		addr, ok := b.BrokerAddrs[protocol.MasterID]
		wanted := name == "" || name == b.BrokerName
		if ok && wanted {
			addrs = append(addrs, addr)
		}
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("no master %s has the topic %s: see mqadmin topicRoute", name, topic)
	}
	slices.Sort(addrs)
	return addrs, nil
}

// askParent is askLite for the masters of a parent topic.
func askParent[T any](
	ctx context.Context,
	t *tool,
	topic string,
	code codec.RequestCode,
	header any,
	titles string,
	row func(*T) []any,
) (*report, error) {
	brokers, err := mastersOf(ctx, t, topic, "")
	if err != nil {
		return nil, err
	}
	return askLite(ctx, t, brokers, code, header, titles, row)
}

// parentFlag declares -p, the topic that contains the lite topics.
func parentFlag(f *flags) *string {
	return f.need("parent-topic", "p", "`name` of the topic of the type LITE")
}

func getBrokerLiteInfo(f *flags) action {
	to := f.needTarget("query")
	detail := f.flag("show-detail", "d", "also the parent topics and their consumer groups")
	return func(ctx context.Context, t *tool) (any, error) {
		brokers, err := to.masters(ctx, t)
		if err != nil {
			return nil, err
		}
		titles := "#Lite Topics,#Quota,#Subscriptions,#Under Way,#Positions,#Clients"
		if *detail {
			titles += ",#Parents"
		}

		row := func(i *codec.BrokerLiteInfo) []any {
			cells := []any{
				i.CurrentLmqNum,
				i.MaxLmqNum,
				i.LiteSubscriptionCount,
				i.OrderInfoCount,
				i.OffsetTableSize,
				i.EventMapSize,
			}
			if !*detail {
				return cells
			}
			var parents []string
			for _, topic := range slices.Sorted(maps.Keys(i.TopicMeta)) {
				parents = append(parents, fmt.Sprint(topic, i.GroupMeta[topic]))
			}
			return append(cells, strings.Join(parents, " "))
		}
		return askLite(ctx, t, brokers, codec.RequestGetBrokerLiteInfo, nil, titles, row)
	}
}

func getParentTopicInfo(f *flags) action {
	topic := parentFlag(f)
	return func(ctx context.Context, t *tool) (any, error) {
		header := codec.ParentTopicHeader{Topic: *topic}
		const titles = "#Lite Topics,#Expiration (min),#Groups"
		row := func(i *codec.ParentTopicInfo) []any {
			return []any{i.LiteTopicCount, i.TTL, strings.Join(i.Groups, " ")}
		}
		return askParent(ctx, t, *topic, codec.RequestGetParentTopicInfo, header, titles, row)
	}
}

func getLiteTopicInfo(f *flags) action {
	topic := parentFlag(f)
	name := f.need("lite-topic", "l", "`name` of the lite topic")
	clients := f.flag("show-client-id", "s", "list the subscribers instead of counting them")
	return func(ctx context.Context, t *tool) (any, error) {
		header := codec.LiteTopicHeader{ParentTopic: *topic, LiteTopic: *name}
		const titles = "#Min Offset,#Max Offset,#Last Updated,#Subscribers"
		row := func(i *codec.LiteTopicInfo) []any {
			var subscribers any = len(i.Subscriber)
			if *clients {
				var all []string
				for _, s := range i.Subscriber {
					all = append(all, s.Group+":"+s.ClientID)
				}
				subscribers = strings.Join(all, " ")
			}
			o := i.TopicOffset
			return []any{
				o.MinOffset,
				o.MaxOffset,
				stamp(o.LastUpdateTimestamp),
				subscribers,
			}
		}
		return askParent(ctx, t, *topic, codec.RequestGetLiteTopicInfo, header, titles, row)
	}
}

func getLiteClientInfo(f *flags) action {
	topic := parentFlag(f)
	group := f.need("group", "g", "`name` of the consumer group")
	id := f.need("client-id", "c", "`id` of the consumer, see consumerConnection")
	detail := f.flag("show-detail", "s", "also the names of up to 1000 lite topics")
	return func(ctx context.Context, t *tool) (any, error) {
		header := codec.LiteClientHeader{
			ParentTopic: *topic,
			Group:       *group,
			ClientID:    *id,
			MaxCount:    1000,
		}
		titles := "#Lite Topics,#Last Request"
		if *detail {
			titles += ",#Names"
		}

		row := func(i *codec.LiteClientInfo) []any {
			var count any = i.LiteTopicCount
			if i.LiteTopicCount < 0 {
				count = "unknown client"
			}
			if *detail {
				return []any{count, stamp(i.LastAccessTime), strings.Join(i.LiteTopicSet, " ")}
			}
			return []any{count, stamp(i.LastAccessTime)}
		}
		return askParent(ctx, t, *topic, codec.RequestGetLiteClientInfo, header, titles, row)
	}
}

func getLiteGroupInfo(f *flags) action {
	topic := parentFlag(f)
	group := f.need("group", "g", "`name` of the consumer group")
	name := f.text("lite-topic", "l", "", "only this lite `topic` (default all that the consumer group subscribes to)")
	top := f.Int32P("top-k", "k", 10, "`number` of lite topics with the largest lag, per broker")
	return func(ctx context.Context, t *tool) (any, error) {
		header := codec.LiteGroupHeader{
			Group:     *group,
			LiteTopic: *name,
			TopK:      *top,
		}
		const titles = "#Lag,#Oldest Message,#Largest Lags"
		row := func(i *codec.LiteGroupInfo) []any {
			var largest []string
			for _, l := range i.LagCountTopK {
				largest = append(largest, fmt.Sprintf("%s=%d", l.LiteTopic, l.LagCount))
			}
			lag := max(i.TotalLagCount, 0)
			return []any{
				lag,
				stamp(i.EarliestUnconsumedTimestamp),
				strings.Join(largest, " "),
			}
		}
		return askParent(ctx, t, *topic, codec.RequestGetLiteGroupInfo, header, titles, row)
	}
}

func triggerLiteDispatch(f *flags) action {
	topic := parentFlag(f)
	group := f.need("group", "g", "`name` of the consumer group")
	id := f.text("client-id", "c", "", "on Apache's brokers: only the consumer with this `id`")
	broker := f.text("broker-name", "b", "", "only this `broker`")
	return func(ctx context.Context, t *tool) (any, error) {
		masters := func(ctx context.Context, t *tool) ([]string, error) {
			return mastersOf(ctx, t, *topic, *broker)
		}
		return perBroker(ctx, t, masters, "trigger lite dispatch at %s success.", func(addr string) error {
			header := codec.LiteDispatchHeader{Group: *group, ClientID: *id}
			return t.ask(ctx, addr, codec.RequestTriggerLiteDispatch, header, nil, nil)
		})
	}
}
