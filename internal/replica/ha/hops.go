package ha

import (
	"sync/atomic"
	"time"

	"rmq/internal/replica/status"
)

// hopTimes adds up where appends spend their time, and is the clock that times them.
type hopTimes struct {
	status.HopTimers
	began time.Time
}

// now is nanoseconds since the node was opened.
func (t *hopTimes) now() int64 {
	return int64(time.Since(t.began))
}

// since is the time that has passed since now returned began.
func (t *hopTimes) since(began int64) time.Duration {
	return time.Duration(t.now() - began)
}

// ack times the acknowledgement of a group of appends whose last condition came true at since.
func (t *hopTimes) ack(since int64) {
	t.Ack.Add(t.since(since))
}

// sentRing records when the newest frames of a connection were sent, so that acks can be timed. A full ring
// overwrites its oldest entry. One goroutine calls add, and another one acked.
type sentRing struct {
	ends    [256]atomic.Int64 // the position after each frame
	at      [256]atomic.Int64 // when it went out, on the clock of hopTimes
	added   atomic.Int64
	written int64      // frames whose writing was confirmed
	durable int64      // frames whose sync was confirmed
	times   [256]int64 // when the writing of each was confirmed

	lastWrite int64 // nanoseconds from the send to the newest ack of a write alone
}

// add records that the frame which ends at position end was sent at now.
func (r *sentRing) add(end, now int64) {
	n := r.added.Load()
	i := n % int64(len(r.ends))
	r.ends[i].Store(end)
	r.at[i].Store(now)
	r.added.Store(n + 1)
}

// acked times the frames that written and durable have passed.
func (r *sentRing) acked(t *hopTimes, written, durable int64) {
	n := r.added.Load()
	size := int64(len(r.ends))
	now := t.now()

	r.written = max(r.written, n-size)
	for ; r.written < n; r.written++ {
		i := r.written % size
		if r.ends[i].Load() > written {
			break
		}
		sentAt := r.at[i].Load()
		took := now - sentAt
		if r.ends[i].Load() > durable || r.lastWrite == 0 {
			r.lastWrite = took
		}
		// A busy slave acks most writes only with their sync. They count as long as the last one that it acked alone.
		took = min(took, r.lastWrite)
		t.RemoteAppend.Add(time.Duration(took))
		r.times[i] = sentAt + took
	}

	r.durable = max(r.durable, n-size)
	for ; r.durable < r.written; r.durable++ {
		i := r.durable % size
		if r.ends[i].Load() > durable {
			break
		}
		t.RemoteFlush.Add(time.Duration(now - r.times[i]))
	}
}
