package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"rmq/client"
	"rmq/internal/front/diagnose"
	"rmq/internal/front/overview"
	"rmq/remoting/protocol"
)

func consumerCommands() []command {
	return []command{
		{"consumerProgress", "Show the offsets and lag of consumer groups", consumerProgress},
		{"consumerStatus", "Show the runtime state of the members of a consumer group", consumerStatus},
		{"consumerConnection", "Show the members of a consumer group and their subscriptions", consumerConnection},
		{"producerConnection", "Show the members of a producer group", producerConnection},
		{"producer", "Show all producers of a broker", producers},
	}
}

// progressRow is the progress of a group in one queue.
type progressRow struct {
	Topic    string `json:"topic" col:"#Topic"`
	Broker   string `json:"broker" col:"#Broker Name"`
	Queue    int32  `json:"queueId" col:"#QID"`
	Offset   int64  `json:"brokerOffset" col:"#Broker Offset"`
	Consumer int64  `json:"consumerOffset" col:"#Consumer Offset"`
	Client   string `json:"clientIP,omitempty" col:"#Client IP"` // the member that owns the queue
	Diff     int64  `json:"diff" col:"#Diff"`
	Inflight int64  `json:"inflight" col:"#Inflight"`
	Retrying int64  `json:"retrying,omitempty"` // of a group that pops
	LastTime string `json:"lastTime" col:"#LastTime"`
}

// groupProgress is the result of consumerProgress for one group.
type groupProgress struct {
	Group    string        `json:"group"`
	Queues   []progressRow `json:"queues"`
	TPS      float64       `json:"consumeTps"`
	Diff     int64         `json:"diffTotal"`
	Inflight int64         `json:"inflightTotal"`
	Limited  bool          `json:"limited,omitempty"` // by its quota

	showIP bool
}

func (g *groupProgress) text(p *page) {
	if g.showIP {
		p.columns(g.Queues)
	} else {
		p.columns(g.Queues, "#Client IP")
	}
	p.line("")
	p.line("Consume TPS: %.2f", g.TPS)
	p.line("Consume Diff Total: %d", g.Diff)
	p.line("Consume Inflight Total: %d", g.Inflight)
}

func consumerProgress(f *flags) action {
	group := f.text("group-name", "g", "", "`name` of the consumer group (default all, one line each)")
	topic := f.text("topic-name", "t", "", "with -g: only this `topic`")
	showIP := f.truth("show-client-ip", "s", false, "with -g: show which member has the queue")
	f.ignored("cluster", "c", "a consumer group's brokers are found by its name")
	return func(ctx context.Context, t *tool) (any, error) {
		if *group != "" {
			return progressOf(ctx, t, *group, *topic, *showIP)
		}

		names, err := overview.GroupNames(ctx, t.admin)
		rows := make([]overview.Group, len(names))
		askErr := overview.Each(ctx, len(names), func(ctx context.Context, i int) error {
			rows[i] = overview.AskGroup(ctx, t.admin, names[i])
			if rows[i].Error != "" {
				return fmt.Errorf("consumer group %s: %s", names[i], rows[i].Error)
			}
			return nil
		})
		err = errors.Join(err, askErr)
		if slices.ContainsFunc(rows, func(g overview.Group) bool { return g.Diff > 0 }) {
			limited := limitedGroups(ctx, t)
			for i := range rows {
				rows[i].Limited = t.noteLimited(limited[rows[i].Group])
			}
		}

		// Groups with the most members come first, and among equals those furthest behind.
		slices.SortStableFunc(rows, func(a, b overview.Group) int {
			return cmp.Or(
				cmp.Compare(b.Count, a.Count),
				cmp.Compare(b.Diff, a.Diff),
			)
		})
		return rows, err
	}
}

// progressOf returns the progress of a group in each queue. If some brokers fail, it returns the rows of the others
// together with the error.
func progressOf(ctx context.Context, t *tool, group, topic string, showIP bool) (any, error) {
	s, missing := t.admin.ConsumeStats(ctx, group, topic)
	if len(s.OffsetTable) == 0 {
		if missing != nil {
			return nil, missing
		}
		// Distinguish a group that has no members from one that has consumed nothing yet.
		if _, err := t.admin.ConsumerConnection(ctx, group); err != nil {
			return nil, fmt.Errorf("no offsets of consumer group %s: %w", group, err)
		}
		return nil, fmt.Errorf("no offsets of consumer group %s: %w: "+
			"it is online and has consumed nothing, or it is broadcasting", group, client.ErrNotFound)
	}

	out := &groupProgress{
		Group:  group,
		TPS:    s.ConsumeTPS,
		showIP: showIP,
	}
	owner := map[client.MessageQueue]string{}
	if showIP {
		// A group that is offline still has offsets to show. Its queues just have no owners.
		cc, err := t.admin.ConsumerConnection(ctx, group)
		if err != nil && !isOffline(err) {
			return nil, err
		}
		if err == nil {
			var errs []error
			owner, errs = overview.Owners(ctx, t.admin, group, cc.ConnectionSet)
			for _, err := range errs {
				t.note("%v", err)
			}
		}
	}

	for _, q := range sortedQueues(s.OffsetTable) {
		o := s.OffsetTable[q]
		r := progressRow{
			Topic:    q.Topic,
			Broker:   q.BrokerName,
			Queue:    q.QueueID,
			Offset:   o.BrokerOffset,
			Consumer: o.ConsumerOffset,
			Client:   owner[q],
			Diff:     o.BrokerOffset - o.ConsumerOffset,
			Inflight: max(o.PullOffset-o.ConsumerOffset, 0),
			Retrying: o.Retrying,
			LastTime: stampSeconds(o.LastTimestamp),
		}
		out.Queues = append(out.Queues, r)
		out.Diff += r.Diff
		out.Inflight += r.Inflight
	}
	if out.Diff > 0 {
		out.Limited = t.noteLimited(limitedGroups(ctx, t)[group])
	}
	return out, missing
}

// isOffline reports whether err, from a request for the members of a group, only means that the group has none.
func isOffline(err error) bool {
	return errors.Is(err, client.ErrNotOnline) || errors.Is(err, client.ErrNoRoute)
}

// subscriptionRow is one subscription of a group.
type subscriptionRow struct {
	Topic      string `json:"topic" col:"#Topic"`
	Expression string `json:"subExpression" col:"#SubExpression"`
}

// groupMembers is the result of consumerConnection.
type groupMembers struct {
	Connections   []overview.Member `json:"connections"`
	Subscriptions []subscriptionRow `json:"subscriptions"`
	ConsumeType   string            `json:"consumeType"`
	MessageModel  string            `json:"messageModel"`
	ConsumeFrom   string            `json:"consumeFromWhere"`
}

func (g *groupMembers) text(p *page) {
	p.columns(g.Connections)
	p.line("\nBelow is subscription:")
	p.columns(g.Subscriptions)
	p.line("\nConsumeType: %s\nMessageModel: %s\nConsumeFromWhere: %s", g.ConsumeType, g.MessageModel, g.ConsumeFrom)
}

func consumerConnection(f *flags) action {
	group := f.need("consumer-group", "g", "`name` of the consumer group")
	addr := f.address("broker-addr", "query the broker at this `host:port` (default any with the consumer group)")
	return func(ctx context.Context, t *tool) (any, error) {
		cc, err := membersOf(ctx, t, *addr, *group)
		if err != nil {
			return nil, err
		}
		out := &groupMembers{
			Connections:   overview.Members(cc.ConnectionSet),
			Subscriptions: []subscriptionRow{},
			ConsumeType:   cc.ConsumeType,
			MessageModel:  cc.MessageModel,
			ConsumeFrom:   cc.ConsumeFromWhere,
		}
		for _, topic := range slices.Sorted(maps.Keys(cc.SubscriptionTable)) {
			row := subscriptionRow{topic, cc.SubscriptionTable[topic].SubString}
			out.Subscriptions = append(out.Subscriptions, row)
		}
		return out, nil
	}
}

// membersOf returns the members of a group, from the broker at addr if that is set.
func membersOf(ctx context.Context, t *tool, addr, group string) (*protocol.ConsumerConnection, error) {
	if addr != "" {
		return t.admin.ConsumerConnectionAt(ctx, addr, group)
	}
	return t.admin.ConsumerConnection(ctx, group)
}

type producerList []overview.Member

func (l producerList) text(p *page) {
	for i, c := range l {
		p.line("%04d  %-32s %-22s %-8s %s", i+1, c.ClientID, c.Addr, c.Language, c.Version)
	}
}

func producerConnection(f *flags) action {
	group := f.need("producer-group", "g", "`name` of the producer group")
	topic := f.need("topic", "t", "a `topic` that it sends to")
	return func(ctx context.Context, t *tool) (any, error) {
		pc, err := t.admin.ProducerConnection(ctx, *group, *topic)
		if err != nil {
			return nil, err
		}
		return producerList(overview.Members(pc.ConnectionSet)), nil
	}
}

func producers(f *flags) action {
	addr := f.needAddress("broker", "the broker's `host:port`")
	return func(ctx context.Context, t *tool) (any, error) {
		table, err := diagnose.Producers(ctx, t.admin, *addr)
		if err != nil {
			return nil, err
		}
		r := &report{data: table.Data}
		for _, group := range slices.Sorted(maps.Keys(table.Data)) {
			for _, c := range table.Data[group] {
				r.and("producer group (%s) instance : "+
					"clientId=%s,remoteIP=%s, language=%s, version=%d, lastUpdateTimestamp=%d",
					group, c.ClientID, c.RemoteIP, c.Language, c.Version, c.LastUpdateTimestamp)
			}
		}
		return r, nil
	}
}
