package peer

import (
	"cmp"
	"context"
	"strconv"
	"sync"

	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
)

// QueueName returns the name of one queue of a topic, for systems that have only queues.
func QueueName(topic string, queue int32) string {
	return topic + "." + strconv.Itoa(int(queue))
}

// GroupQueue returns the name of a consumer group's copy of a queue. In systems that deliver a message to one consumer
// only, each group needs copies of its own.
func GroupQueue(group, queue string) string {
	return group + "." + queue
}

// GroupQueues returns the names of the copies of a queue for all groups of a cell.
func GroupQueues(c results.Cell, queue string) (names []string) {
	for group := range harness.Groups(c) {
		names = append(names, GroupQueue(groupName(group), queue))
	}
	return names
}

// ReadQueues reads the queues of a topic one after the other, by their names, as [EachQueue] does.
func ReadQueues(
	ctx context.Context,
	topic string,
	queues int,
	take func(queue int32, offset int64, body []byte),
	read func(ctx context.Context, name string, take func(offset int64, body []byte)) error,
) error {
	return EachQueue(queues, func(q int32) error {
		return read(ctx, QueueName(topic, q), func(offset int64, body []byte) {
			take(q, offset, body)
		})
	})
}

// EachQueue calls read for every queue and returns the first error. It goes on after an error, so that a queue lost in
// a power cut does not hide the messages of the others.
func EachQueue(queues int, read func(queue int32) error) (first error) {
	for q := range int32(queues) {
		first = cmp.Or(first, read(q))
	}
	return first
}

// FollowQueues follows several queues at the same time, for [Following]. It calls follow with the name of each.
func FollowQueues(
	ctx context.Context,
	queues map[string][]int32,
	take func(body []byte),
	follow func(ctx context.Context, name string, take func(body []byte)) error,
) error {
	var one sync.Mutex // Following promises one call of take at a time
	g := run.New(ctx, "queues")
	for topic, numbers := range queues {
		for _, q := range numbers {
			name := QueueName(topic, q)
			g.Go(name, func(ctx context.Context) error {
				return follow(ctx, name, func(body []byte) {
					one.Lock()
					defer one.Unlock()
					take(body)
				})
			})
		}
	}
	return g.Wait()
}
