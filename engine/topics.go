package engine

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"rmq/engine/internal/queue"
	"rmq/internal/base/vfs"
)

// End returns the point after all records that have a position.
func (s *Store) End() LogPoint {
	return s.log.End()
}

// QueuesOf returns the next offset of each queue of a topic that has had a message, and whether a queue still has one.
// It knows only the records that are dispatched.
func (s *Store) QueuesOf(topic string) (next map[int32]int64, hasMessages bool) {
	for _, q := range s.queues.OfTopic(topic) {
		low, high := q.Min(), q.Max()
		if high == 0 {
			continue
		}
		if next == nil {
			next = map[int32]int64{}
		}
		next[q.ID()] = high
		hasMessages = hasMessages || low < high
	}
	return next, hasMessages
}

// RemoveBefore is [Store.RemoveTopics] for the messages before a point, which each topic has of its own. It returns the
// topics that have lost messages.
//
// The result depends on the log alone, not on the time of the call. So each copy of a log can apply a deletion when it
// learns of it, and again after its queues were rebuilt. If there is nothing to remove, the call writes nothing.
func (s *Store) RemoveBefore(points map[string]LogPoint) (changed []string, err error) {
	if err := s.beginChange(); err != nil {
		return nil, err
	}
	defer s.endChange()
	if len(points) == 0 {
		return nil, nil
	}
	s.awaitQueues()

	return s.queues.RemoveBefore(points)
}

// awaitQueues waits a moment for the dispatcher. After a removal, records that it had not reached, as on a full disk, would
// follow a gap in a new queue.
func (s *Store) awaitQueues() {
	if s.o.DispatchDisabled || s.Dispatched() >= s.Visible() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), queuesWait)
	defer cancel()
	_ = s.WaitDispatchedPos(ctx, s.Visible())
}

// QueueName is one queue of a topic.
type QueueName struct {
	Topic string
	ID    int32
}

// Queues lists all queues, by topic and number.
func (s *Store) Queues() []QueueName {
	var names []QueueName
	for _, q := range s.queues.All() {
		if q.Max() > 0 {
			names = append(names, QueueName{q.Topic(), q.ID()})
		}
	}
	slices.SortFunc(names, func(a, b QueueName) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
	})
	return names
}

// RemoveTopic empties all queues of a topic and removes their files. The records stay in the log until
// retention takes them; offsets are not used again, so a topic of the same name goes on after them
// (Apache starts at 0 again, and finds the old records when it rebuilds its queues from the log).
// Safe beside appends to the topic: records that come meanwhile may stay readable.
// In a store of more than 1024 queues the files go in the background, and at the latest in Close.
func (s *Store) RemoveTopic(topic string) error {
	return s.RemoveTopics([]string{topic})
}

// RemoveTopics is RemoveTopic for many, with one sync for all.
func (s *Store) RemoveTopics(topics []string) error {
	if err := s.beginChange(); err != nil {
		return err
	}
	defer s.endChange()
	s.awaitQueues()
	return s.queues.Remove(topics...)
}

// queuesWait bounds the wait for the queues to have everything.
const queuesWait = time.Second

// RemoveExpiredQueues removes the files of queues, and of parts of them, whose records the log no
// longer holds. Retention does it by itself.
func (s *Store) RemoveExpiredQueues() error {
	if err := s.beginChange(); err != nil {
		return err
	}
	defer s.endChange()
	return s.queues.DeleteBefore(s.Min())
}

// QueueRange is the range [low, high) of queue offsets that can be read, false if there is no
// such queue.
func (s *Store) QueueRange(topic string, queueID int32) (low, high int64, ok bool) {
	q := s.queues.Lookup(topic, queueID)
	if q == nil {
		return 0, 0, false
	}
	return q.Min(), q.Max(), true
}

// DormantQueues lists the queues that have had messages, but none at or after pos in the log. A copy whose log begins
// at pos does not have the next offsets of these queues. Without [Store.AdoptQueueOffsets] it would use their offsets
// again once it leads, and consumers that have consumed the old messages would skip the new ones. pos is [Store.Min]
// for a copy of the whole log.
//
// A queue that gets a message while the list is made may be in it or not. Both are right, because the copy finds the
// message in the log. DormantQueues reads no file.
func (s *Store) DormantQueues(pos int64) []QueueOffset {
	return s.queues.Dormant(pos)
}

// AdoptQueueOffsets takes over the list of [Store.DormantQueues] of another copy of the log. A queue without messages
// continues at Next, if that is higher than its own next offset. The change is on disk when AdoptQueueOffsets returns.
//
// Queues with messages do not change, and no queue goes back, so no offset gets a second message. A queue that began
// at 0 before the list came keeps its messages there. So adopt the list before the first append, and before this copy
// may lead. The log takes precedence over the list: the next message from another copy keeps the offset it has there.
//
// Adopting a list again, or an older one, changes nothing. Safe beside appends. An impossible entry is an error, and
// then nothing is adopted.
func (s *Store) AdoptQueueOffsets(list []QueueOffset) error {
	if err := s.beginChange(); err != nil {
		return err
	}
	defer s.endChange()
	for _, o := range list {
		if !o.Possible() {
			return fmt.Errorf("next offset %d of queue %q/%d cannot be true: no queue offset was adopted",
				o.Next, o.Topic, o.Queue)
		}
	}

	// A truncation holds this lock, too, so none runs meanwhile.
	s.keeper.mu.Lock()
	defer s.keeper.mu.Unlock()
	var raised []*queue.ConsumeQueue
	for _, o := range list {
		q := s.queues.Get([]byte(o.Topic), o.Queue)
		if s.log.RaiseNext(q, o.Next) {
			raised = append(raised, q)
		}
	}
	if len(raised) == 0 {
		return nil
	}
	return s.queues.SaveRows(raised)
}

// LoadQueueOffsets reads the saved offsets of the store in root, for queues without messages: no queue continues below
// its offset. It returns nil and no error if there is no such file, and a [CorruptionError] if the file is damaged.
func LoadQueueOffsets(fsys vfs.FS, root string) ([]QueueOffset, error) {
	return queue.LoadQueueOffsets(fsys, root)
}

// AddQueueOffsets writes the file that [LoadQueueOffsets] reads, for a store that is not open. It keeps the other content
// of a sound file, and so the deletions in it.
func AddQueueOffsets(fsys vfs.FS, root string, list []QueueOffset) error {
	return queue.AddQueueOffsets(fsys, root, list)
}
