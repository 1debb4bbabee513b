package clients

import (
	"context"
	"errors"
	"math"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// A consumer group *begins* in a topic with its first pull, pop, commit or reset. That fixes its *start* in every queue of the
// topic, which replaces an offset until it commits one. A queue without either was added later, and is read from its beginning.

// Choice selects where a new group begins.
type Choice int

// The choices.
const (
	// ByClient leaves each queue to its first pull. The broker is not told the time at which members begin, nor what an
	// application does that pulls by itself.
	ByClient Choice = iota
	AtFirst
	AtEnd
)

// unchosen is the start of a queue that is left to its first pull.
const unchosen = math.MaxInt64

// choiceOf returns the choice of the members of a group.
func (svc *Service) choiceOf(group string) Choice {
	members := svc.Consumers.Find(group)
	if members == nil {
		return ByClient
	}
	switch t := members.Traits(); {
	case t.ConsumeFromWhere == codec.ConsumeFromFirstOffset:
		return AtFirst
	case t.ConsumeFromWhere == codec.ConsumeFromTimestamp, t.ConsumeType == codec.ConsumeActively:
		return ByClient
	}
	return AtEnd
}

// Begin makes a group begin in a topic as its members have chosen, unless it has begun.
func (svc *Service) Begin(group, topic string) {
	if !svc.Offsets.Begun(group, topic) {
		svc.begin(group, topic, svc.choiceOf(group), 0)
	}
}

// BeginPops is Begin for a group that pops, which has not requested an offset before. It reports whether the group has begun
// just now.
func (svc *Service) BeginPops(group, topic string, choice Choice) bool {
	return !svc.Offsets.Begun(group, topic) && svc.begin(group, topic, choice, svc.begunElsewhere(rpc.FamilyPull, group, topic))
}

// begin fixes the starts, and reports whether it has. since is the store time at which the group began at another broker, or 0.
func (svc *Service) begin(group, topic string, choice Choice, since int64) bool {
	t := svc.meta.Topics.Get(topic)
	if t == nil || names.IsSystemGroup(group) || topic == message.RetryPrefix+group {
		return false
	}
	starts := make([]int64, max(t.ReadQueueNums, t.WriteQueueNums))
	for id := range starts {
		starts[id] = svc.firstStart(topic, int32(id), choice, since)
	}
	if since == 0 {
		since = svc.StoreClock.Now().UnixMilli()
	}
	defer run.Wake(svc.began)
	return svc.Offsets.begin(group, topic, since, starts)
}

// firstStart returns the start in one queue for begin.
func (svc *Service) firstStart(topic string, queueID int32, choice Choice, since int64) int64 {
	low, high, _ := svc.store.QueueRange(topic, queueID)
	if choice == AtFirst || svc.BeginsAtZero(topic, queueID) {
		return low
	}
	if since != 0 && low < high {
		var err error
		if high, err = svc.store.OffsetByTime(topic, queueID, since, engine.LowerBound); err != nil || high <= low {
			return low // all its messages are younger than the group
		}
	}
	if choice == ByClient {
		return unchosen
	}
	return high
}

// saveStarts saves the start of each new group at once. A crash would otherwise make it new again, at a later end.
func (svc *Service) saveStarts(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-svc.began:
			_ = svc.Offsets.Saver.Save() // the periodic save repeats it, and logs a failure
		}
	}
}

// StartOf returns the offset from which a group reads a queue in which it has committed none. ok is false if that is open.
func (svc *Service) StartOf(group, topic string, queueID int32) (offset int64, ok bool) {
	low, high, _ := svc.store.QueueRange(topic, queueID)
	if topic == message.RetryPrefix+group {
		return low, true
	}
	start, begun := svc.Offsets.start(group, topic, queueID)
	return min(max(start, low), high), begun && start != unchosen
}

// StartFor is StartOf for a client that requests its offset. Without a result the client begins as it is set to.
func (svc *Service) StartFor(group, topic string, queueID int32) (offset int64, ok bool) {
	choice := svc.choiceOf(group)
	if !svc.Offsets.Begun(group, topic) {
		if since := svc.begunElsewhere(rpc.FamilyConsumer, group, topic); since != 0 {
			svc.begin(group, topic, choice, since)
		}
	}
	// Members that are set to the first message miss nothing, and a client chooses where its retries begin.
	t := svc.meta.Topics.Get(topic)
	if choice != AtFirst && topic != message.RetryPrefix+group && t != nil && queueID >= 0 && queueID < t.ReadQueueNums {
		if offset, ok = svc.StartOf(group, topic, queueID); ok {
			return offset, true
		}
	}
	low, _, _ := svc.store.Backend.QueueRange(topic, queueID)
	return low, svc.BeginsAtZero(topic, queueID)
}

// NotePull records a pull from a queue in which the group has committed nothing. Only members count, not a tool that inspects
// a queue.
func (svc *Service) NotePull(group, topic string, queueID int32, offset int64) {
	g := svc.Consumers.Find(group)
	if g == nil || g.Broadcast() || len(g.Subscriptions()) > 0 && g.Subscription(topic) == nil {
		return
	}
	svc.Begin(group, topic)
	if svc.Offsets.lowerStart(group, topic, queueID, min(offset, svc.queueEnd(topic, queueID))) {
		run.Wake(svc.began)
	}
}

// BeginsAtZero reports whether a new group reads a queue from its first message, whatever its members are set to. That
// is so if the queue has had no message yet, or if its very first one still exists and is not [msgstore.Store.FarBack].
// Messages of a deleted topic of the same name do not count, so the first offset need not be 0.
func (svc *Service) BeginsAtZero(topic string, queueID int32) bool {
	low, high, ok := svc.store.Backend.QueueRange(topic, queueID)
	t := svc.meta.Topics.Get(topic)
	begins := svc.meta.Deletions.FirstOffset(topic, queueID)
	readable := t != nil && queueID >= 0 && queueID < t.ReadQueueNums
	unused := high <= begins
	if unused && svc.lead.Leads() && readable {
		// Without an offset the client would request the end of the queue, and skip a message that arrives before that.
		return true
	}
	if !ok || low > begins || low == high || svc.store.Cold(topic, queueID, low) {
		return false
	}
	first, err := svc.store.Backend.Entries(topic, queueID, low, 1)
	if err != nil || len(first) == 0 {
		return errors.Is(err, engine.ErrRepairing) // when in doubt the group gets too much
	}
	return !svc.store.FarBack(first[0].Offset)
}
