package tier

import (
	"context"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
)

// floors has the first offset of each queue that begins before the local log. QueueRange must not wait for the bucket, so
// each node finds them in the background. A floor that is missing or stale is too low, never too high: a reader is then
// moved on by its read.
type floors struct {
	mu   sync.RWMutex
	of   map[engine.QueueName]floor
	wake chan struct{}
}

// floor is the result of a search for the first message of a queue.
type floor struct {
	low       int64
	retention time.Duration // by which it was found
	amended   int64         // [Manifest.Amended] at that time

	// Of the run with that message; zero if the bucket had none, and low was the first offset of the local queue.
	oldest, newest int64
	messageBytes   int64 // on average
}

// floorPeriod is the time between two passes over the queues, unless a reader meets a stale floor.
const floorPeriod = 30 * time.Second

// floorOf returns what is known of a queue whose local messages begin at localLow.
func (t *Tier) floorOf(topic string, queue int32, localLow int64) (f floor, fresh bool) {
	if localLow == 0 || t.o.Hidden(topic) || t.unused() {
		return floor{low: localLow}, true
	}
	w, retention := t.kept(topic, queue)
	if retention == 0 || w.offset >= localLow {
		return floor{low: localLow}, true
	}
	t.floors.mu.RLock()
	f, ok := t.floors.of[engine.QueueName{Topic: topic, ID: queue}]
	t.floors.mu.RUnlock()
	switch m := t.manifest.Load(); {
	case !ok || f.low < w.offset || f.retention < retention || m != nil && m.Amended != f.amended:
		return floor{low: w.offset}, false
	case f.low >= localLow:
		return floor{low: localLow}, true
	}
	return f, f.newest >= w.since && f.messageBytes > 0
}

// findFloor is floorOf that searches the bucket instead of returning a stale floor.
func (t *Tier) findFloor(ctx context.Context, topic string, queue int32, localLow int64) (floor, error) {
	f, fresh := t.floorOf(topic, queue, localLow)
	m := t.manifest.Load()
	if fresh || m == nil {
		return f, nil
	}
	w, retention := t.kept(topic, queue)
	runs, err := t.seek(ctx, m, w, 1)
	if err != nil {
		return f, err
	}

	f = floor{low: localLow, retention: retention, amended: m.Amended}
	if len(runs) > 0 && runs[0].First < localLow {
		r := &runs[0]
		f.low = max(r.First, w.offset)
		f.oldest = r.Oldest
		f.newest = r.Newest
		f.messageBytes = r.span.Len / (r.Next - r.First)
	}
	t.floors.mu.Lock()
	defer t.floors.mu.Unlock()
	t.floors.of[engine.QueueName{Topic: topic, ID: queue}] = f
	return f, nil
}

// runFloors keeps the floors fresh.
func (t *Tier) runFloors(ctx context.Context) error {
	for {
		var busy time.Duration
		for _, q := range t.store.Queues() {
			low, _, _ := t.local.QueueRange(q.Topic, q.ID)
			began := time.Now()
			_, err := t.findFloor(noWait, q.Topic, q.ID, low)
			busy += time.Since(began)
			if err != nil {
				// An object that is corrupt must not keep the other queues from their floors, but an outage ends the pass.
				wait, cancel := t.patient()
				_, _ = t.findFloor(wait, q.Topic, q.ID, low) // failed requests are logged
				cancel()
			}
			if err != nil && t.cache.stalled.Load() || ctx.Err() != nil {
				break
			}
		}
		// With a million queues the passes must not take a core.
		if !run.Sleep(ctx, max(5*t.o.tick, 20*busy), nil) || !run.Sleep(ctx, floorPeriod, t.floors.wake) {
			return nil
		}
	}
}

// QueueRange implements [Reader]. It does not wait for the bucket.
func (t *Tier) QueueRange(topic string, queueID int32) (low, high int64, ok bool) {
	low, high, ok = t.local.QueueRange(topic, queueID)
	return t.lowOf(topic, queueID, low), high, ok
}

// lowOf returns the first offset of a queue, as far as it is known.
func (t *Tier) lowOf(topic string, queue int32, localLow int64) int64 {
	f, fresh := t.floorOf(topic, queue, localLow)
	if !fresh {
		run.Wake(t.floors.wake)
	}
	return f.low
}

// ColdBytes estimates the size of the messages of a queue that only the bucket has. It does not wait for it.
func (t *Tier) ColdBytes(topic string, queue int32) int64 {
	low, _, _ := t.local.QueueRange(topic, queue)
	f, _ := t.floorOf(topic, queue, low)
	return (low - f.low) * f.messageBytes
}

// TimeNear estimates the store time of a message in the bucket, in ms, without waiting for it. The estimate is not later
// than the message, and within a minute of it once the cache has its index.
func (t *Tier) TimeNear(topic string, queue int32, offset int64) int64 {
	m := t.manifest.Load()
	if m == nil {
		return 0
	}
	w, _ := t.kept(topic, queue)
	w.offset = max(w.offset, offset)
	runs, err := t.seek(noWait, m, w, 1)
	switch {
	case len(runs) > 0:
		return runs[0].Oldest
	case err == nil:
		return 0
	}
	low, _, _ := t.local.QueueRange(topic, queue)
	f, _ := t.floorOf(topic, queue, low)
	return max(f.oldest, w.since, m.Sum().Oldest)
}
