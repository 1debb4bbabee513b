package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"unicode/utf8"

	"rmq/engine/internal/queue"
	"rmq/internal/base/vfs"
	"rmq/message"
)

// Consumer reads one queue in order, and keeps its offset in the store. It is for programs that use a store without a
// broker: the offset is not replicated. Not for concurrent use.
type Consumer struct {
	s     *Store
	key   consumerKey
	next  int64    // offset of the next message
	ahead [][]byte // the records from next on that are read already
}

// The size of one read of a Consumer.
const (
	consumerReadCount = 64
	consumerReadBytes = 256 << 10
)

// Consumer returns the consumer with this name of a queue, which need not exist yet. It resumes at its last commit. A new one
// begins at the oldest message, and holds [Store.Trim] and retention back from now on. Use one Consumer at a time for a name and a queue.
//
// Errors: [ErrUnsupported] for an impossible name or queue; a [CorruptionError] if the file of the offsets is corrupt.
func (s *Store) Consumer(name, topic string, queueID int32) (*Consumer, error) {
	if !utf8.ValidString(name) || !utf8.ValidString(topic) || !queue.CanBeDir(topic) || queueID < 0 {
		return nil, fmt.Errorf("consumer %q of queue %q/%d: %w: use UTF-8, a topic that can name a directory, and a queue from 0 on",
			name, topic, queueID, ErrUnsupported)
	}
	c := &Consumer{s: s, key: consumerKey{name, topic, queueID}}
	err := s.withConsumers(func(all *consumers) error {
		var known bool
		if c.next, known = all.offsets[c.key]; !known {
			c.next, _, _ = s.QueueRange(topic, queueID)
		}
		return s.setConsumer(consumerRow{c.key, c.next})
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Next returns the next message, and waits for one at the end of the queue. The record belongs to the caller.
//
// Next skips no message silently. It returns [ErrOffsetTooSmall] for messages that the store no longer has, and an
// [UnreadableError] for corrupt ones; the next call resumes after them. Any other error, such as [ErrClosed] or that of
// ctx, leaves the consumer where it was.
func (c *Consumer) Next(ctx context.Context) (*message.Record, error) {
	for {
		switch {
		case c.s.closed.Load():
			return nil, ErrClosed
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case len(c.ahead) > 0:
			return c.take()
		}
		if err := c.s.WaitDispatched(ctx, c.key.Topic, c.key.Queue, c.next+1); err != nil {
			return nil, err
		}
		if err := c.readAhead(); err != nil {
			return nil, err
		}
	}
}

// take returns the first record of c.ahead.
func (c *Consumer) take() (*message.Record, error) {
	rec := &message.Record{}
	if err := message.ParseRecord(c.ahead[0], rec); err != nil {
		return nil, err
	}
	c.ahead[0] = nil
	c.ahead = c.ahead[1:]
	c.next++
	return rec, nil
}

// readAhead fills c.ahead, or passes the messages at c.next that are gone.
func (c *Consumer) readAhead() error {
	var r ReadResult
	defer r.Release()
	err := c.s.Read(&r, &ReadQuery{
		Topic:       c.key.Topic,
		QueueID:     c.key.Queue,
		Offset:      c.next,
		MaxCount:    consumerReadCount,
		MaxBytes:    consumerReadBytes,
		Consecutive: true,
	})
	r.Each(func(rec []byte) { c.ahead = append(c.ahead, bytes.Clone(rec)) })

	lost, isLost := errors.AsType[*UnreadableError](err)
	switch {
	case len(c.ahead) > 0:
		return nil // the next read gets the error
	case isLost && errors.Is(err, vfs.ErrIO):
		return lost.Err // the disk may recover
	case isLost:
		c.next = lost.Next
	case err == nil && r.NextOffset > c.next:
		err = c.gone(r.NextOffset)
	case err == nil && r.Status == ReadOffsetTooSmall:
		err = c.gone(c.next + 1) // only the archive has it
	}
	return err
}

// gone moves c to next, and returns the error for the messages before that.
func (c *Consumer) gone(next int64) error {
	from := c.next
	c.next = next
	return fmt.Errorf("messages %d to %d of queue %s/%d are gone: %w", from, next-1, c.key.Topic, c.key.Queue, ErrOffsetTooSmall)
}

// Offset returns the queue offset of the next message.
func (c *Consumer) Offset() int64 { return c.next }

// Commit records on disk that all messages which Next has returned are consumed. It takes two syncs or more, so commit once for
// many messages. After a crash those since the last commit come again.
func (c *Consumer) Commit(ctx context.Context) error {
	// The log comes first, so that no power cut leaves an offset beyond its queue.
	if err := c.s.Flush(ctx); err != nil {
		return err
	}
	return c.s.withConsumers(func(*consumers) error { return c.s.setConsumer(consumerRow{c.key, c.next}) })
}

// Remove deletes the offset of the consumer, so that it no longer holds [Store.Trim] and retention back.
func (c *Consumer) Remove() error {
	return c.s.withConsumers(func(*consumers) error { return c.s.setConsumer(consumerRow{c.key, removedConsumer}) })
}
