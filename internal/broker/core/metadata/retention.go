package metadata

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/disk/evidence"
	"rmq/message"
	"rmq/remoting/protocol"
)

// AttrReserveTime is the retention of one topic in hours; -1 leaves it to the broker.
const AttrReserveTime = "reserve.time"

// forEver is the longest retention in hours. Larger values count as this one, so that no duration overflows.
const forEver = 200 * 365 * 24

// checkReserveTime checks the form of a reserve.time. [Service.CheckRetention] checks it against the broker.
func checkReserveTime(value string) error {
	if n, err := strconv.ParseInt(value, 10, 64); err != nil || n < 1 && n != -1 {
		return fmt.Errorf("value %s is not a number of hours from 1 on, or -1 for the retention of the broker", value)
	}
	return nil
}

// reserveTime returns the retention that a topic has of its own, or 0. c may be nil.
func reserveTime(c *protocol.TopicConfig) time.Duration {
	if c == nil {
		return 0
	}
	value, ok := c.Attributes[AttrReserveTime]
	if !ok || c.MessageType() == protocol.TypeLite {
		return 0
	}
	hours, _ := strconv.ParseInt(value, 10, 64) // another broker may have stored anything
	return time.Duration(min(max(hours, 0), forEver)) * time.Hour
}

// CheckRetention rejects a reserve.time that this broker cannot keep. old has the attributes before the change. A value that
// stays is accepted, so that it does not block other changes.
func (svc *Service) CheckRetention(old map[string]string, c *protocol.TopicConfig) error {
	value := c.Attributes[AttrReserveTime]
	lite := c.MessageType() == protocol.TypeLite
	broker := svc.Conf()
	switch {
	case value == "" || value == "-1":
	case value == old[AttrReserveTime] && (!lite || old["message.type"] == protocol.TypeLite):
	case lite:
		return fmt.Errorf("attribute %s: lite topics keep their messages for fileReservedTime and not in a bucket: use -1", AttrReserveTime)
	case !broker.Tiered() && reserveTime(c) > broker.FileReservedTime:
		return fmt.Errorf("attribute %s: value %s is above fileReservedTime=%d: "+
			"raise that, or give the broker a bucket with objectStoreEndpoint", AttrReserveTime, value, broker.FileReservedTime/time.Hour)
	}
	return nil
}

// Retention returns the time for which the messages of a topic are kept. Without a bucket a full disk may shorten it.
func (svc *Service) Retention(topic string) time.Duration {
	broker := svc.Conf()
	c := svc.Topics.Get(topic)
	own := reserveTime(c)
	switch {
	case broker.Tiered() && own > 0:
		return own
	case own > 0:
		return min(own, broker.FileReservedTime)
	}
	return min(broker.DefaultRetention(), forEver*time.Hour)
}

// BucketRetention returns the time for which a bucket keeps the messages of a topic, even if it is switched off.
func (svc *Service) BucketRetention(topic string) time.Duration {
	broker := svc.Conf()
	return cmp.Or(reserveTime(svc.Topics.Get(topic)), min(max(broker.TierReservedTime, broker.FileReservedTime), forEver*time.Hour))
}

// Expired reports whether a record is older than the reserve.time of its topic. The log may still have it.
func (svc *Service) Expired(r *message.Record) bool {
	own := reserveTime(svc.Topics.GetBytes(r.Topic))
	return own > 0 && r.StoreTimestamp < svc.store.RetentionTime().Add(-own).UnixMilli()
}

// Run implements [feature.Feature]. Each node expires its own queues, as it does its segments.
func (svc *Service) Run(g *run.Group) {
	g.Go("topic retention", func(ctx context.Context) error {
		// A round may rewrite the offsets of all queues, so it is rarer than one over the segments.
		const rounds = 6
		for run.Sleep(ctx, rounds*svc.Conf().CleanResourceInterval, nil) {
			if err := svc.ExpireTopics(ctx); err != nil {
				svc.store.Trouble.Log(svc.Log, "messages beyond the reserve.time of their topic are still in its queues, trying again", "err", err)
			}
		}
		return nil
	})
}

// ExpireTopics removes the messages beyond the reserve.time of their topics from the queues. Their space is freed with their segments.
func (svc *Service) ExpireTopics(ctx context.Context) error {
	const batch = 1024 // topics; checkpoints wait meanwhile
	now := svc.store.RetentionTime()
	points := map[string]engine.LogPoint{}
	for _, c := range svc.Topics.All() {
		own := reserveTime(c)
		if own == 0 || ctx.Err() != nil {
			continue
		}
		if last := now.Add(-own).UnixMilli() - 1; svc.hasMessageUntil(c.TopicName, last) {
			points[c.TopicName] = engine.LogPoint{Pos: svc.store.Dispatched(), Time: last, ByAge: true}
		}
		if len(points) == batch {
			if err := svc.expire(points); err != nil {
				return err
			}
			clear(points)
		}
	}
	return svc.expire(points)
}

// expire removes the messages of topics before their points, and records that.
func (svc *Service) expire(points map[string]engine.LogPoint) error {
	before := svc.sumOfFirstOffsets(points)
	_, err := svc.store.RemoveBefore(points)
	if n := svc.sumOfFirstOffsets(points) - before; n > 0 {
		evidence.ExpireMessage.Record(svc.Log, n).Info("messages expired", "topics", len(points), "why", "reserve.time")
	}
	return err
}

func (svc *Service) sumOfFirstOffsets(topics map[string]engine.LogPoint) (sum int64) {
	for topic := range topics {
		queues, _ := svc.store.QueuesOf(topic)
		for id := range queues {
			low, _, _ := svc.store.Local().QueueRange(topic, id)
			sum += low
		}
	}
	return sum
}

// hasMessageUntil reports whether a queue of a topic may begin with a message of that time or earlier.
func (svc *Service) hasMessageUntil(topic string, millis int64) bool {
	store := svc.store.Local()
	queues, _ := svc.store.QueuesOf(topic)
	for id := range queues {
		if low, high, _ := store.QueueRange(topic, id); low < high {
			if first, err := store.StoreTime(topic, id, low); err != nil || first <= millis {
				return true
			}
		}
	}
	return false
}
