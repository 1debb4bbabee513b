package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	// clockMargin bounds how far the clock of a broker may be behind the client's without a skipped message.
	clockMargin = 2 * time.Second
	// settleTime lets a member that starts at the same moment store the rest of its positions.
	settleTime = time.Second
)

var errSettling = errors.New("its first position is being fixed")

// starts decides where a consumer begins in a queue without a stored offset. The option From applies only to the queues that a
// topic has when a consumer group first subscribes to it. All others have appeared later, and are read from their beginning.
// Safe for concurrent use.
type starts struct {
	c      *Client
	group  string
	from   ConsumeFrom
	since  time.Time
	store  offsetStore
	local  bool // the store belongs to this member alone
	commit bool // first positions are stored at the brokers

	mu     sync.Mutex
	topics map[string]*origin
}

// origin is the state of a topic at the time of the subscription.
type origin struct {
	at    time.Time
	fixed bool
	blind bool // no broker has responded yet, so the consumer group may be new or not
	// first has the queues to which From applies, with their position or unfixed. It is nil if the route could not be read.
	first map[MessageQueue]int64
}

const unfixed = -1

// open notes a subscription, and reports whether the caller has to call fix for it.
func (s *starts) open(topic string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.from == FromFirst || topic == message.RetryPrefix+s.group || s.topics[topic] != nil {
		return false
	}
	if s.topics == nil {
		s.topics = map[string]*origin{}
	}
	s.topics[topic] = &origin{at: time.Now()}
	return true
}

// fix finds and stores the first positions in a topic. It covers the queues of other members too, which may never get to it.
// A position that cannot be read now is searched by time later.
func (s *starts) fix(ctx context.Context, topic string) {
	var first map[MessageQueue]int64
	var blind bool
	if r, err := s.c.route(ctx, topic); errors.Is(err, ErrNoRoute) {
		first = map[MessageQueue]int64{}
	} else if err == nil {
		first, blind = s.positions(ctx, r.consume)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.topics[topic]
	o.first = first
	o.fixed = true
	o.blind = blind || first == nil
}

// positions returns origin.first and origin.blind.
func (s *starts) positions(ctx context.Context, queues []MessageQueue) (first map[MessageQueue]int64, blind bool) {
	var mu sync.Mutex
	var missing, zeros []MessageQueue
	first = map[MessageQueue]int64{}
	for _, q := range queues {
		first[q] = unfixed
	}
	resumed := false
	reading, cancel := context.WithTimeout(ctx, s.c.opt.Timeout/2) // a broker that hangs must leave time for the second step
	defer cancel()
	readErr := s.c.tryQueues(reading, queues, func(ctx context.Context, q MessageQueue) error {
		offset, err := s.store.read(ctx, q)
		mu.Lock()
		defer mu.Unlock()
		if errors.Is(err, ErrNotFound) {
			missing = append(missing, q)
			return nil
		}
		if err == nil {
			first[q] = offset
			resumed = resumed || offset > 0 || s.local
			zeros = append(zeros, q)
		}
		return err
	})
	if resumed || len(zeros) < len(queues) && s.anyStored(ctx, zeros) {
		clear(first)
		if len(missing) > 0 && !s.local {
			sleep(ctx, settleTime)
		}
		return first, false
	}

	err := s.c.tryQueues(ctx, missing, func(ctx context.Context, q MessageQueue) error {
		offset, err := s.c.startOffset(ctx, s.group, q, s.from, s.since)
		if err != nil {
			return err
		}
		mu.Lock()
		first[q] = offset
		mu.Unlock()
		// Another member may have returned from its start meanwhile. Its earlier position must stay.
		if _, err := s.store.read(ctx, q); !errors.Is(err, ErrNotFound) {
			return err
		}
		return s.keep(ctx, q, offset)
	})
	if err = errors.Join(readErr, err); err != nil {
		s.c.opt.Logger.Warn("first positions not stored yet", "group", s.group, "err", err)
	}
	return first, len(missing)+len(zeros) == 0
}

// resolve finds out after a blind start whether the consumer group is new, by the oldest queue at the broker of q.
// It runs before this member stores an offset in the topic.
func (s *starts) resolve(ctx context.Context, q MessageQueue) error {
	s.mu.Lock()
	o := s.topics[q.Topic]
	blind := o != nil && o.blind
	s.mu.Unlock()
	if !blind {
		return nil
	}

	q.QueueID = 0
	offset, err := s.store.read(ctx, q)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	resumed := err == nil && (offset > 0 || s.local || s.anyStored(ctx, []MessageQueue{q}))
	if err := ctx.Err(); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if o.blind && resumed {
		o.first = map[MessageQueue]int64{}
	}
	o.blind = false
	return nil
}

// anyStored reports whether the offset 0 of any of the queues is a stored one. In a young queue a broker responds with 0 to any
// consumer group, unless the request forbids that. Apache's 4.9 does so regardless, even for a queue that does not exist.
func (s *starts) anyStored(ctx context.Context, queues []MessageQueue) bool {
	const noQueue = 1 << 20
	var stored atomic.Bool
	_ = s.c.tryQueues(ctx, queues, func(ctx context.Context, q MessageQueue) error { // none fails
		query := func(id int32) error {
			h := &codec.QueryOffsetHeader{ConsumerGroup: s.group, Topic: q.Topic, QueueID: id, SetZeroIfNotFound: new(false)}
			_, err := s.c.callReplica(ctx, q, codec.RequestQueryConsumerOffset, h)
			return err
		}
		if query(q.QueueID) == nil && hasCode(query(noQueue), protocol.ResponseQueryNotFound) {
			stored.Store(true)
		}
		return nil
	})
	return stored.Load()
}

func (s *starts) keep(ctx context.Context, q MessageQueue, offset int64) error {
	if !s.commit {
		return nil
	}
	return s.c.CommitOffset(ctx, s.group, q, offset)
}

// at returns the offset at which the consumer begins in q. stored is false if the consumer group still lacks that offset.
func (s *starts) at(ctx context.Context, q MessageQueue) (offset int64, stored bool, err error) {
	if err := s.resolve(ctx, q); err != nil {
		return 0, false, fmt.Errorf("start of %s: %w", q, err)
	}
	offset, err = s.store.read(ctx, q)
	found := err == nil
	if errors.Is(err, ErrNotFound) {
		offset, err = s.choose(ctx, q)
	}
	if err != nil {
		return 0, false, fmt.Errorf("start of %s: %w", q, err)
	}
	if found && (offset > 0 || !s.commit) {
		return offset, true, nil
	}
	return offset, s.commit && s.keep(ctx, q, offset) == nil, nil
}

// choose returns the first position in a queue without an offset.
func (s *starts) choose(ctx context.Context, q MessageQueue) (int64, error) {
	s.mu.Lock()
	if s.topics[q.Topic] == nil {
		s.mu.Unlock()
		return s.c.startOffset(ctx, s.group, q, s.from, s.since)
	}
	o := *s.topics[q.Topic]
	s.mu.Unlock()

	offset, known := o.first[q]
	switch {
	case !o.fixed:
		return 0, errSettling
	case known && offset != unfixed:
		return offset, nil
	case !known && o.first != nil:
		return s.c.MinOffset(ctx, q)
	case s.from == FromTime:
		return s.c.OffsetAt(ctx, q, s.since)
	}
	return s.c.OffsetAt(ctx, q, o.at.Add(-clockMargin))
}
