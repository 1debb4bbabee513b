package diagnose

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"rmq/client"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// TrackStatus is the state of a message in a consumer group
// (org.apache.rocketmq.tools.admin.api.TrackType).
type TrackStatus string

// The states of a message in a consumer group.
const (
	TrackConsumed      TrackStatus = "CONSUMED"
	TrackFiltered      TrackStatus = "CONSUMED_BUT_FILTERED"
	TrackPull          TrackStatus = "PULL"
	TrackNotConsumed   TrackStatus = "NOT_CONSUME_YET"
	TrackNotOnline     TrackStatus = "NOT_ONLINE"
	TrackBroadcast     TrackStatus = "CONSUME_BROADCASTING"
	TrackUnknownStatus TrackStatus = "UNKNOWN"
)

// Track is the state of a message in one consumer group.
type Track struct {
	Group  string
	Status TrackStatus
	Err    error // with TrackUnknownStatus and TrackNotOnline
}

// Tracks returns the state of a message in every consumer group of its topic (messageTrackDetail).
func Tracks(ctx context.Context, a *client.Admin, m *client.MessageExt) ([]Track, error) {
	groups, err := a.GroupsOf(ctx, m.Topic)
	if err != nil {
		return nil, err
	}
	var out []Track
	for _, g := range groups {
		t := Track{Group: g}
		t.Status, t.Err = track(ctx, a, m, g)
		out = append(out, t)
	}
	return out, nil
}

// track returns the state of m in one group.
func track(ctx context.Context, a *client.Admin, m *client.MessageExt, group string) (TrackStatus, error) {
	cc, err := a.ConsumerConnection(ctx, group)
	switch {
	case errors.Is(err, client.ErrNotOnline), errors.Is(err, client.ErrNoRoute): // a group without a retry topic was never online
		return TrackNotOnline, err
	case err != nil:
		return TrackUnknownStatus, err
	case cc.MessageModel == codec.Broadcasting && cc.ConsumeType != codec.ConsumeActively:
		return TrackBroadcast, nil
	}

	stats, err := a.ConsumeStats(ctx, group, m.Topic)
	q := client.MessageQueue{
		Topic:      m.Topic,
		BrokerName: m.Queue.BrokerName,
		QueueID:    m.Queue.QueueID,
	}
	o := stats.OffsetTable[q]
	consumed := o.ConsumerOffset > m.QueueOffset
	switch {
	case o.Mode != "":
		consumed, err = isConsumed(ctx, a, group, q, m.QueueOffset)
	case cc.ConsumeType == codec.ConsumeActively:
		return TrackPull, nil
	}
	if err != nil {
		return TrackUnknownStatus, err
	}
	if !consumed {
		return TrackNotConsumed, nil
	}

	// The group is past the message. It has consumed it unless its tags exclude it.
	if s, ok := cc.SubscriptionTable[m.Topic]; ok && len(s.TagsSet) > 0 {
		for _, tag := range s.TagsSet {
			if tag == m.Tags() || tag == "*" {
				return TrackConsumed, nil
			}
		}
		return TrackFiltered, nil
	}
	return TrackConsumed, nil
}

// isConsumed reports whether a group that pops is done with the message at an offset.
func isConsumed(ctx context.Context, a *client.Admin, group string, q client.MessageQueue, offset int64) (bool, error) {
	route, err := a.Route(ctx, q.Topic)
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(route.BrokerDatas, func(b protocol.BrokerData) bool {
		return b.BrokerName == q.BrokerName && b.BrokerAddrs[protocol.MasterID] != ""
	})
	if i < 0 {
		return false, fmt.Errorf("%s: %w", q.BrokerName, client.ErrNoBroker)
	}
	h := &codec.MessageStateHeader{
		ConsumerGroup: group,
		Topic:         q.Topic,
		QueueID:       q.QueueID,
		Offset:        offset,
	}
	resp, err := call(ctx, a, route.BrokerDatas[i].BrokerAddrs[protocol.MasterID], codec.RequestGetMessageState, h)
	if err != nil {
		return false, err
	}
	var state codec.MessageStateResponse
	err = codec.DecodeExt(resp, &state)
	return state.Consumed, err
}
