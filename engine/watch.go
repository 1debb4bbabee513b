package engine

import "sync/atomic"

// watches counts the calls of Watch by the hash of the queue, so that the dispatcher loads only one counter for each
// record.
type watches [1 << 10]atomic.Int32

func (w *watches) slot(hash uint64) *atomic.Int32 {
	return &w[hash%uint64(len(w))]
}

// any reports whether a queue with this hash may be watched. Queues share slots, so true may be for another one.
func (w *watches) any(hash uint64) bool {
	return w.slot(hash).Load() > 0
}

// Watch subscribes to the arrivals of a queue, which need not exist: [EventListener].Arrive is called for every
// record dispatched after the call. To miss nothing, read the queue after the call, not before it.
// Each call is undone by one of Unwatch.
func (s *Store) Watch(topic string, queueID int32) {
	s.watchSlot(topic, queueID).Add(1)
	s.log.pace.hurry()
}

// Unwatch undoes one call of Watch.
func (s *Store) Unwatch(topic string, queueID int32) {
	s.watchSlot(topic, queueID).Add(-1)
}

func (s *Store) watchSlot(topic string, queueID int32) *atomic.Int32 {
	return s.disp.watches.slot(s.queues.HashOf(topic, queueID))
}
