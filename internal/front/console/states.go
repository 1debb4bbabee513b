package console

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/disk/format"
	"rmq/internal/front/diagnose"
	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/holdup"
	"rmq/message"
	"rmq/remoting/protocol"
)

// A broker stores a message again at each step of its life, under the same unique key. The newest copy shows its state.
//
//	timer, delay or transaction → topic → delay → retry topic → … → dead letters

// waitingTopics have the messages that are not in their own topic yet.
var waitingTopics = []string{message.TopicTimer, message.TopicSchedule, format.HalfTopic, format.GivenUpTopic}

func isWaiting(m *client.MessageExt) bool { return slices.Contains(waitingTopics, m.Topic) }
func isRecall(m *client.MessageExt) bool  { return m.Property(message.PropTimerRecall) != "" }

// ownTopic returns the topic that m is in, or waits for.
func ownTopic(m *client.MessageExt) string {
	if isWaiting(m) {
		return m.Property(message.PropRealTopic)
	}
	return m.Topic
}

// holder is a node with the log of a broker name: the master, if there is one.
type holder struct{ name, addr string }

func holderIn(b protocol.BrokerData) holder {
	addr := b.BrokerAddrs[protocol.MasterID]
	for _, other := range b.BrokerAddrs {
		addr = cmp.Or(addr, other)
	}
	return holder{b.BrokerName, addr}
}

func holderOf(ctx context.Context, v *visit, m *client.MessageExt) (holder, error) {
	info, err := v.Cluster(ctx)
	if err != nil {
		return holder{}, err
	}
	h := holderIn(info.BrokerAddrTable[m.Queue.BrokerName])
	if h.addr == "" {
		return h, say("broker %s has no master", m.Queue.BrokerName)
	}
	return h, nil
}

// find returns the messages with a key or unique key in some topics, in the order of the log.
func (h holder) find(ctx context.Context, v *visit, key string, topics ...string) (all []*client.MessageExt, err error) {
	if key == "" {
		return nil, nil
	}
	for _, topic := range topics {
		query := &codec.QueryMessageHeader{Topic: topic, Key: key, MaxNum: maxRows, EndTimestamp: math.MaxInt64}
		resp, err := codec.Invoke(ctx, v, h.addr, codec.RequestQueryMessage, query, nil)
		if err == nil {
			err = resp.Err()
		}
		if answered(err, protocol.ResponseQueryNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		found, err := client.DecodeMessages(resp.Body, h.name)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	slices.SortFunc(all, func(a, b *client.MessageExt) int { return cmp.Compare(a.CommitLogOffset, b.CommitLogOffset) })
	return all, nil
}

// findWaiting returns a row for each message of a topic with a key or id that has not arrived in that topic.
func findWaiting(ctx context.Context, v *visit, topic, key string, from, until time.Time) (rows []messageRow, err error) {
	route, err := v.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	for _, b := range route.BrokerDatas {
		h := holderIn(b)
		found, err := h.find(ctx, v, key, waitingTopics...)
		if err != nil {
			return rows, err
		}
		seen := map[string]bool{}
		for _, m := range slices.Backward(found) {
			inTime := !m.StoreTime.Before(from) && (until.IsZero() || !m.StoreTime.After(until))
			if ownTopic(m) != topic || isRecall(m) || seen[m.ID()] || !inTime {
				continue
			}
			seen[m.ID()] = true
			row := newMessageRow(m)
			row.At = m.OffsetID() // a user may not read the queue that it waits in
			if row.State = h.waitingState(ctx, v, m); !errors.Is(row.State, stateArrived) {
				rows = append(rows, row)
			}
		}
	}
	return rows, nil
}

var stateArrived = say("has arrived in its topic")

// waitingState returns the state of a message in one of the [waitingTopics].
func (h holder) waitingState(ctx context.Context, v *visit, m *client.MessageExt) *text {
	// This comes first: a commit between the two requests must not look like a rollback.
	var tx holdup.Transaction
	var txErr error
	if m.Topic == format.HalfTopic {
		at := &codec.ViewMessageHeader{Offset: m.CommitLogOffset}
		txErr = overview.Ask(ctx, v.Admin, h.addr, codec.RequestGetTransactionState, at, nil, &tx)
	}
	copies, err := h.find(ctx, v, m.UniqueKey(), m.Topic, format.GivenUpTopic, ownTopic(m))
	if err != nil {
		return say("unknown: %s", err)
	}
	last := m
	for _, c := range copies {
		switch {
		case c.CommitLogOffset <= m.CommitLogOffset || c.UniqueKey() != m.UniqueKey() || ownTopic(c) != ownTopic(m):
		case !isWaiting(c):
			return stateArrived
		case !isRecall(last):
			last = c
		}
	}

	due, _ := strconv.ParseInt(last.Property(message.PropTimerOut), 10, 64) // only a timed message has it
	switch {
	case isRecall(last):
		return say("recalled: it will not be delivered")
	case last.Topic == message.TopicTimer && due < time.Now().UnixMilli():
		return say("was due at %s, and is not in its topic", time.UnixMilli(due))
	case last.Topic == message.TopicTimer:
		return say("waiting: it is due at %s", time.UnixMilli(due))
	case last.Topic == message.TopicSchedule:
		return say("waiting: it has delay level %s", last.Property(message.PropDelay))
	case last.Topic == format.GivenUpTopic:
		return say("its transaction was given up after too many checks")
	case txErr != nil:
		return say("unknown: %s", txErr)
	case tx.Open:
		return say("waiting: its transaction is open")
	}
	return say("its transaction has ended, and it is not in its topic: it was rolled back, or has expired")
}

// groupState is the state of a message in a consumer group.
type groupState struct {
	Group string
	State error
	Dead  bool
}

// groupStates returns the state of m in the groups of its topic. An offset alone does not show it: a group also moves
// past a message that it has failed.
func (h holder) groupStates(ctx context.Context, v *visit, m *client.MessageExt) ([]groupState, error) {
	byOffset, err := diagnose.Tracks(ctx, v.Admin, m)
	if err != nil {
		return nil, err
	}
	states := make([]groupState, len(byOffset))
	err = overview.Each(ctx, len(states), func(ctx context.Context, i int) error {
		states[i] = h.stateIn(ctx, v, m, byOffset[i])
		return nil
	})
	return states, err
}

func (h holder) stateIn(ctx context.Context, v *visit, m *client.MessageExt, t diagnose.Track) groupState {
	retries, dead := message.RetryPrefix+t.Group, message.DLQPrefix+t.Group
	// The login may see the message and the group. Of the copies, the page shows only where they are.
	copies, err := h.find(unfiltered(ctx), v, m.UniqueKey(), message.TopicSchedule, message.TopicTimer, retries, dead)
	last := m
	for _, c := range copies {
		ofGroup := ownTopic(c) == retries || c.Topic == dead
		if ofGroup && c.UniqueKey() == m.UniqueKey() && c.CommitLogOffset > last.CommitLogOffset {
			last = c
		}
	}

	s := groupState{Group: t.Group, Dead: last.Topic == dead}
	switch {
	case err != nil:
		s.State = say("unknown: %s", err)
	case s.Dead:
		s.State = say("failed: a dead letter since %s", last.StoreTime)
	case isWaiting(last):
		s.State = say("failed: waiting for retry %s", last.ReconsumeTimes)
	case strings.HasPrefix(last.Topic, message.RetryPrefix):
		s.State = h.retryState(ctx, v, t.Group, last)
	case t.Status == diagnose.TrackNotOnline:
		s.State = h.offlineState(ctx, v, t.Group, m)
	default:
		s.State = say(tracks[t.Status])
	}
	return s
}

// offlineState returns the state of a message in a group without members, whose filter is not known.
func (h holder) offlineState(ctx context.Context, v *visit, group string, m *client.MessageExt) *text {
	at := &codec.MessageStateHeader{ConsumerGroup: group, Topic: m.Topic, QueueID: m.Queue.QueueID, Offset: m.QueueOffset}
	resp, err := codec.Invoke(ctx, v, h.addr, codec.RequestGetMessageState, at, nil)
	var state codec.MessageStateResponse
	switch {
	case err != nil || resp.Err() != nil || codec.DecodeExt(resp, &state) != nil: // Apache has no such request
		return say("offline")
	case state.Consumed:
		return say("offline: consumed or skipped")
	}
	return say("offline: not consumed yet")
}

// retryState returns the state of a message in the retry topic of a group.
func (h holder) retryState(ctx context.Context, v *visit, group string, m *client.MessageExt) *text {
	stats, err := v.ConsumeStatsAt(ctx, h.addr, group, m.Topic)
	if err != nil {
		return say("unknown: %s", err)
	}
	if stats.OffsetTable[m.Queue].ConsumerOffset > m.QueueOffset {
		return say("consumed or skipped at retry %s", m.ReconsumeTimes)
	}
	return say("failed: waiting for retry %s", m.ReconsumeTimes)
}
