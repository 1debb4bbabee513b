package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/remoting/protocol"
)

func offsetCommands() []command {
	return []command{
		{"resetOffsetByTime", "Reset the offsets of a consumer group to a point in time", resetOffsetByTime},
		{"resetOffsetByTimeOld", "Reset the offsets of an offline consumer group to a point in time",
			resetOffsetByTimeOld},
		{"skipAccumulatedMessage", "Skip the backlog of a consumer group", skipAccumulatedMessage},
		{"cloneGroupOffset", "Copy the offsets of one consumer group to another", cloneGroupOffset},
		{"getConsumerStatus", "Show the offsets that the members of a consumer group report", getConsumerStatus},
	}
}

// offsetRow is the new offset of a group in a queue.
type offsetRow struct {
	Broker string `json:"brokerName" col:"#brokerName"`
	Queue  int32  `json:"queueId" col:"#queueId"`
	Offset int64  `json:"offset" col:"#offset"`
}

// resetReport lists the new offsets of a group in a topic.
type resetReport struct {
	Group  string      `json:"group"`
	Topic  string      `json:"topic"`
	Queues []offsetRow `json:"queues"`

	head string // if set, a line above the table
}

func (r *resetReport) text(p *page) {
	if r.head != "" {
		p.line("%s", r.head)
	}
	p.columns(r.Queues)
}

func newResetReport(group, topic, head string, offsets map[client.MessageQueue]int64) *resetReport {
	r := &resetReport{
		Group:  group,
		Topic:  topic,
		Queues: []offsetRow{},
		head:   head,
	}
	for _, q := range sortedQueues(offsets) {
		r.Queues = append(r.Queues, offsetRow{q.BrokerName, q.QueueID, offsets[q]})
	}
	return r
}

// resetResult returns the report of a reset, or only the error if the reset failed without moving any offset.
func resetResult(
	group, topic, head string,
	offsets map[client.MessageQueue]int64,
	err error,
) (any, error) {
	if err != nil && len(offsets) == 0 {
		return nil, err
	}
	return newResetReport(group, topic, head, offsets), err
}

func resetOffsetByTime(f *flags) action {
	group := f.need("group", "g", "`name` of the consumer group")
	topic := f.need("topic", "t", "`name` of the topic")
	at := f.need("timestamp", "s", "`time`: now, -1 for the end, milliseconds since 1970, or like 2026-01-31#23:59:59:000")
	force := f.truth("force", "f", true, "also move offsets forward, which skips messages")
	queue := f.Int32P("queue", "q", -1, "with -b: only this `queue`")
	broker := f.address("broker", "with -q: `host:port` of its broker")
	offset := f.number("offset", "o", -1, "with -q: this `offset` instead of a time")
	f.ignored("cluster", "c", "a topic's brokers are found by its name")
	return func(ctx context.Context, t *tool) (any, error) {
		when, err := resetTime(*at)
		if err != nil {
			return nil, err
		}
		if *queue >= 0 && !*force {
			return nil, usage("--force=false does not go with -q (--queue), which moves in any direction")
		}
		if *queue >= 0 {
			return resetOne(ctx, t, *group, *topic, *broker, *queue, *offset, when)
		}
		if *broker != "" || *offset >= 0 {
			return nil, usage("--broker and --offset go with -q (--queue): give it too, or leave them out")
		}

		head := fmt.Sprintf("start reset consumer offset by specified, group[%s], topic[%s], force[%v], "+
			"timestamp(string)[%s], timestamp(long)[%d]",
			*group, *topic, *force, *at, resetMillis(when))
		t.expectMastersOf(ctx, *topic)
		moved, err := t.admin.ResetOffsets(ctx, *topic, *group, when, *force)
		return resetResult(*group, *topic, head, moved, err)
	}
}

// resetTime parses a time. -1 gives the zero time, which means the end of the queue.
func resetTime(text string) (time.Time, error) {
	if text == "-1" {
		return time.Time{}, nil
	}
	return parseTime("timestamp", text)
}

// resetMillis returns t in milliseconds since 1970, or -1 for the zero time. It is the inverse of [resetTime].
func resetMillis(t time.Time) int64 {
	if t.IsZero() {
		return -1
	}
	return t.UnixMilli()
}

// resetOne moves a group in one queue of the broker at an address.
func resetOne(
	ctx context.Context,
	t *tool,
	group, topic, addr string,
	queue int32,
	offset int64,
	when time.Time,
) (any, error) {
	if addr == "" {
		return nil, usage("give -b (--broker) with -q: the host:port of the queue's broker")
	}

	// A queue is identified by its broker's name, but the user gave an address.
	route, err := t.admin.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	q := client.MessageQueue{Topic: topic, QueueID: queue}
	for _, b := range route.BrokerDatas {
		if b.BrokerAddrs[protocol.MasterID] == addr {
			q.BrokerName = b.BrokerName
		}
	}
	if q.BrokerName == "" {
		return nil, fmt.Errorf("broker %s: %w: it is not a master of topic %s, see mqadmin topicRoute -l -t %s",
			addr, client.ErrNotFound, topic, topic)
	}

	// An explicit offset takes precedence over the time.
	switch {
	case offset >= 0:
	case when.IsZero():
		offset, err = t.client().MaxOffset(ctx, q)
	default:
		offset, err = t.client().OffsetAt(ctx, q, when)
	}
	if err == nil {
		err = t.admin.ResetQueue(ctx, group, q, offset)
	}
	if err != nil {
		return nil, err
	}

	moved := map[client.MessageQueue]int64{q: offset}
	data := newResetReport(group, topic, "", moved)
	return newReport(data, "reset consumer offset to %d", offset), nil
}

// rollbackRow reports what resetOffsetByTimeOld did to a queue.
type rollbackRow struct {
	Broker   string `json:"brokerName" col:"#brokerName"`
	Queue    int32  `json:"queueId" col:"#queueId"`
	BrokerAt int64  `json:"brokerOffset" col:"#brokerOffset"`
	GroupAt  int64  `json:"consumerOffset" col:"#consumerOffset"`
	TimeAt   int64  `json:"timestampOffset" col:"#timestampOffset"`
	Now      int64  `json:"rollbackOffset" col:"#rollbackOffset"`
}

func resetOffsetByTimeOld(f *flags) action {
	group := f.need("group", "g", "`name` of the consumer group")
	topic := f.need("topic", "t", "`name` of the topic")
	at := f.need("timestamp", "s", "`time`: now, -1 for the end, milliseconds since 1970, or like 2026-01-31#23:59:59:000")
	force := f.truth("force", "f", true, "also move offsets forward, which skips messages")
	return func(ctx context.Context, t *tool) (any, error) {
		when, err := resetTime(*at)
		if err != nil {
			return nil, err
		}
		t.expectMastersOf(ctx, *topic)
		stats, err := t.admin.ConsumeStats(ctx, *group, *topic)
		if err != nil {
			return nil, err
		}
		if len(stats.OffsetTable) == 0 {
			return nil, fmt.Errorf("no offsets of consumer group %s in topic %s: %w: nothing to move",
				*group, *topic, client.ErrNotFound)
		}

		queues := sortedQueues(stats.OffsetTable)
		rows := make([]rollbackRow, len(queues))
		done, err := run.UntilError(len(queues), func(i int) (err error) {
			q := queues[i]
			r := &rows[i]
			o := stats.OffsetTable[q]
			*r = rollbackRow{
				Broker:   q.BrokerName,
				Queue:    q.QueueID,
				BrokerAt: o.BrokerOffset,
				GroupAt:  o.ConsumerOffset,
				Now:      o.ConsumerOffset,
				TimeAt:   o.BrokerOffset,
			}
			if !when.IsZero() {
				if r.TimeAt, err = t.client().OffsetAt(ctx, q, when); err != nil {
					return err
				}
			}
			if !*force && o.Mode != "" {
				// GroupAt is no position, so it cannot decide the direction.
				return usage("consumer group %s pops: use resetOffsetByTime with -f false", *group)
			}
			if *force || r.TimeAt <= r.GroupAt {
				if err := t.admin.SetOffset(ctx, *group, q, r.TimeAt); err != nil {
					return err
				}
				r.Now = r.TimeAt
			}
			return nil
		})
		return rows[:done], err
	}
}

func skipAccumulatedMessage(f *flags) action {
	group := f.need("group", "g", "`name` of the consumer group")
	topic := f.need("topic", "t", "`name` of the topic")
	f.truth("force", "f", true, "ignored: offsets always move forward")
	f.ignored("cluster", "c", "a topic's brokers are found by its name")
	return func(ctx context.Context, t *tool) (any, error) {
		t.expectMastersOf(ctx, *topic)
		moved, err := t.admin.ResetOffsets(ctx, *topic, *group, time.Time{}, true)
		return resetResult(*group, *topic, "", moved, err)
	}
}

func cloneGroupOffset(f *flags) action {
	from := f.need("src-group", "s", "consumer `group` to copy from")
	to := f.need("dest-group", "d",
		"consumer `group` to copy to; it must exist, and on Apache's brokers be offline")
	topic := f.need("topic", "t", "`name` of the topic")
	f.ignored("offline", "o", "offsets are read from and written to the brokers in any case")
	return func(ctx context.Context, t *tool) (any, error) {
		t.expectMastersOf(ctx, *topic)
		if err := t.admin.CloneOffsets(ctx, *from, *to, *topic); err != nil {
			return nil, err
		}
		data := map[string]string{
			"srcGroup":  *from,
			"destGroup": *to,
			"topic":     *topic,
		}
		return newReport(data, "clone group offset success. srcGroup[%s], destGroup=[%s], topic[%s]",
			*from, *to, *topic), nil
	}
}

// statusRow is the offset in a queue that one member reports.
type statusRow struct {
	Client string `json:"clientId" col:"#clientId"`
	Broker string `json:"brokerName" col:"#brokerName"`
	Queue  int32  `json:"queueId" col:"#queueId"`
	Offset int64  `json:"offset" col:"#offset"`
}

func getConsumerStatus(f *flags) action {
	group := f.need("group", "g", "`name` of the consumer group")
	topic := f.need("topic", "t", "`name` of the topic")
	id := f.text("origin-client-id", "i", "", "only the member with this client `id`")
	return func(ctx context.Context, t *tool) (any, error) {
		status, err := t.admin.ConsumerStatus(ctx, *topic, *group, *id)
		if err != nil && !errors.Is(err, client.ErrNotOnline) {
			return nil, err
		}
		if err == nil && len(status) == 0 {
			return nil, fmt.Errorf("no member of consumer group %s has reported its offsets: "+
				"see mqadmin consumerConnection, and consumerProgress for those at the brokers", *group)
		}
		rows := []statusRow{}
		for _, member := range slices.Sorted(maps.Keys(status)) {
			for _, q := range sortedQueues(status[member]) {
				rows = append(rows, statusRow{
					Client: member,
					Broker: q.BrokerName,
					Queue:  q.QueueID,
					Offset: status[member][q],
				})
			}
		}
		return rows, err
	}
}
