package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

var litePage = &page{
	path:  "/lite",
	nav:   "/topics",
	file:  "lite.html",
	title: "Lite topic",
	view:  viewLite,
}

// liteRows is the number of lite topics in a list.
const liteRows = 20

// liteQueue is the queue of a parent topic that has the messages of all its lite topics.
const liteQueue = 0

// askMasters sends a request to the masters of a topic, and returns the answers by the name of the broker. After an
// error it still returns those of the others.
func askMasters[T any](
	ctx context.Context,
	v *visit,
	topic string,
	code codec.RequestCode,
	header any,
) (map[string]*T, error) {
	route, err := v.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	short, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()

	brokers := route.BrokerDatas
	answers := make([]*T, len(brokers))
	err = overview.Each(short, len(brokers), func(ctx context.Context, i int) error {
		addr := brokers[i].BrokerAddrs[protocol.MasterID]
		if addr == "" {
			return say("broker %s has no master", brokers[i].BrokerName)
		}
		var answer T
		if err := overview.Ask(ctx, v.Admin, addr, code, header, nil, &answer); err != nil {
			return say("broker %s: %s", brokers[i].BrokerName, err)
		}
		answers[i] = &answer
		return nil
	})

	byName := map[string]*T{}
	for i, answer := range answers {
		if answer != nil {
			byName[brokers[i].BrokerName] = answer
		}
	}
	return byName, err
}

// parentView is the part of a topic's page about its lite topics.
type parentView struct {
	Count      int64
	Expiration time.Duration // 0: none
	Find       string
	Listed     []codec.ListedLiteTopic
	More       bool // older ones are left out
}

// askParent counts and searches the lite topics of a topic.
func askParent(ctx context.Context, v *visit, topic string) (*parentView, error) {
	d := &parentView{Find: strings.TrimSpace(v.form.Get("find"))}
	h := &codec.ParentTopicHeader{
		Topic: topic,
		List:  liteRows,
		Find:  d.Find,
	}
	all, err := askMasters[codec.ParentTopicInfo](ctx, v, topic, codec.RequestGetParentTopicInfo, h)
	for _, info := range all {
		d.Count += info.LiteTopicCount
		d.Expiration = max(d.Expiration, time.Duration(info.TTL)*time.Minute)
		d.Listed = append(d.Listed, info.LiteTopics...)
		d.More = d.More || info.MoreLiteTopics
	}

	slices.SortFunc(d.Listed, func(a, b codec.ListedLiteTopic) int {
		return cmp.Or(
			trueFirst(a.Name == d.Find, b.Name == d.Find),
			cmp.Compare(b.LastTimestamp, a.LastTimestamp),
			cmp.Compare(a.Name, b.Name),
		)
	})
	d.More = d.More || len(d.Listed) > liteRows
	d.Listed = d.Listed[:min(len(d.Listed), liteRows)]
	return d, err
}

// largestLags returns the lite topics in which a group has the largest lag.
func largestLags(ctx context.Context, v *visit, group, topic string) (lags []codec.LiteLag, err error) {
	h := &codec.LiteGroupHeader{Group: group, TopK: liteRows}
	all, err := askMasters[codec.LiteGroupInfo](ctx, v, topic, codec.RequestGetLiteGroupInfo, h)
	for _, info := range all {
		lags = append(lags, info.LagCountTopK...)
	}
	slices.SortFunc(lags, func(a, b codec.LiteLag) int {
		return cmp.Or(
			cmp.Compare(b.LagCount, a.LagCount),
			cmp.Compare(a.LiteTopic, b.LiteTopic),
		)
	})
	return lags[:min(len(lags), liteRows)], err
}

// subscribedLite is the lite topics of one consumer.
type subscribedLite struct {
	Topic string
	Count int64
	Names []string // the first of them
}

// liteTopicsOf returns the lite topics that a member of a group subscribes to.
func liteTopicsOf(ctx context.Context, v *visit, group, id, topic string) (*subscribedLite, error) {
	h := &codec.LiteClientHeader{
		ParentTopic: topic,
		Group:       group,
		ClientID:    id,
		MaxCount:    maxRows,
	}
	all, err := askMasters[codec.LiteClientInfo](ctx, v, topic, codec.RequestGetLiteClientInfo, h)
	// A client sends its subscriptions to every broker.
	d := &subscribedLite{Topic: topic}
	for _, info := range all {
		if info.LiteTopicCount > d.Count {
			d.Count = info.LiteTopicCount
			d.Names = info.LiteTopicSet
		}
	}
	return d, err
}

// liteView is one lite topic.
type liteView struct {
	Topic, Name string
	Count       int64 // of its messages
	Last        int64 // when the last one was stored, in ms
	Groups      []liteGroupRow
	Messages    []messageRow
	Choose      bool // the list has checkboxes; never set on this page
}

// liteGroupRow is a group that subscribes to a lite topic.
type liteGroupRow struct {
	Name    string
	Clients []string // "*": all members
	Lag     int64
	Oldest  int64 // the store time of the oldest message that it has not consumed, in ms
}

func viewLite(ctx context.Context, v *visit) (any, error) {
	d := &liteView{Topic: v.form.Get("topic"), Name: v.form.Get("name")}
	h := &codec.LiteTopicHeader{
		ParentTopic: d.Topic,
		LiteTopic:   d.Name,
		Newest:      maxRows,
	}
	all, err := askMasters[codec.LiteTopicInfo](ctx, v, d.Topic, codec.RequestGetLiteTopicInfo, h)
	if len(all) == 0 {
		return nil, err
	}

	errs := []error{err}
	clients := map[string][]string{} // by group
	for broker, info := range all {
		d.Count += info.TopicOffset.MaxOffset - info.TopicOffset.MinOffset
		d.Last = max(d.Last, info.TopicOffset.LastUpdateTimestamp)
		for _, s := range info.Subscriber {
			if v.access.may(acl.GroupResource, s.Group, acl.All) {
				clients[s.Group] = append(clients[s.Group], s.ClientID)
			}
		}
		q := client.MessageQueue{
			Topic:      d.Topic,
			BrokerName: broker,
			QueueID:    liteQueue,
		}
		rows, err := rowsAt(ctx, v, q, info.Offsets)
		d.Messages = append(d.Messages, rows...)
		errs = append(errs, err)
	}
	slices.SortFunc(d.Messages, func(a, b messageRow) int {
		return cmp.Or(b.Stored.Compare(a.Stored), cmp.Compare(b.Offset, a.Offset))
	})

	for _, group := range slices.Sorted(maps.Keys(clients)) {
		row, err := askLiteGroup(ctx, v, d, group)
		slices.Sort(clients[group])
		row.Clients = slices.Compact(clients[group])
		d.Groups = append(d.Groups, row)
		errs = append(errs, err)
	}
	return d, errors.Join(errs...)
}

// rowsAt reads the messages at some offsets of a queue, one at a time, since each may have megabytes.
func rowsAt(ctx context.Context, v *visit, q client.MessageQueue, offsets []int64) (rows []messageRow, err error) {
	// Load the route, so that the client can resolve the broker's name.
	if _, err := v.Queues(ctx, q.Topic); err != nil {
		return nil, err
	}
	for _, offset := range offsets {
		m, err := v.MessageAt(ctx, q, offset)
		if err != nil {
			return rows, err
		}
		row := newMessageRow(m)
		row.LiteTopic = "" // it is the subject of the page
		rows = append(rows, row)
	}
	return rows, nil
}

// askLiteGroup returns the lag of a group in the lite topic of d.
func askLiteGroup(ctx context.Context, v *visit, d *liteView, group string) (liteGroupRow, error) {
	h := &codec.LiteGroupHeader{Group: group, LiteTopic: d.Name}
	all, err := askMasters[codec.LiteGroupInfo](ctx, v, d.Topic, codec.RequestGetLiteGroupInfo, h)
	row := liteGroupRow{Name: group}
	for _, info := range all {
		if oldest := info.EarliestUnconsumedTimestamp; info.TotalLagCount > 0 {
			row.Lag += info.TotalLagCount
			row.Oldest = min(cmp.Or(row.Oldest, oldest), oldest)
		}
	}
	return row, err
}
