package engine

import "sync/atomic"

// Watch subscribes to the arrivals of a queue, which need not exist: [EventListener].Arrive is called for every
// record dispatched after the call. To miss nothing, read the queue after the call, not before it.
// Each call is undone by one of Unwatch.
func (s *Store) Watch(topic string, queueID int32) {
	s.watchSlot(topic, queueID).Add(1)
	s.log.Pace.Hurry()
}

// Unwatch undoes one call of Watch.
func (s *Store) Unwatch(topic string, queueID int32) {
	s.watchSlot(topic, queueID).Add(-1)
}

func (s *Store) watchSlot(topic string, queueID int32) *atomic.Int32 {
	return s.log.Pace.Watchers(s.queues.HashOf(topic, queueID))
}
