package guest

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/lab/ledger"
	"rmq/internal/lab/ring"
)

// The first three are those of a worker of package bench.
const (
	maxVector    = 256
	maxSleep     = 50 * time.Microsecond
	sampledSends = 16

	vectorBytes = 1 << 20
	countEvery  = int64(time.Millisecond)
)

// thread makes the load of one ring, as a worker of package bench does for the engine. Load.java is its twin.
type thread struct {
	ring.Load
	ring    *ring.Ring
	append  Append
	payload *ledger.Payload
	sized   *ledger.Sized // replaces payload where sizes vary
	bodies  [][]byte
	failure *atomic.Pointer[string]

	origin time.Time
	mono   int64 // CLOCK_MONOTONIC at origin
	base   int64

	sent      int64
	vectors   int64
	appendCPU int64 // extrapolated from one vector in sampledSends
	completed atomic.Int64
	idle      atomic.Bool
	wake      chan struct{}
}

func newThread(r *ring.Ring, l ring.Load, log Log, failure *atomic.Pointer[string]) *thread {
	t := &thread{
		Load: l, ring: r, payload: ledger.PayloadFrom(l.Bodies), failure: failure, wake: make(chan struct{}, 1),
		origin: time.Now(), mono: int64(host.Monotonic()),
	}
	for range min(maxVector, max(1, vectorBytes/l.Bodies.Size)) {
		t.bodies = append(t.bodies, t.payload.Body())
	}
	if l.Bodies.Vary() {
		t.sized = ledger.SizedFrom(l.Bodies)
	}
	t.append = log.Appender(l.Window, t.done)
	return t
}

// now needs no system call, unlike host.Monotonic.
func (t *thread) now() int64 { return t.mono + int64(time.Since(t.origin)) }

func (t *thread) done(n int64, err error) {
	at := t.now()
	if err != nil {
		t.failure.CompareAndSwap(nil, new(err.Error()))
		at = -at
	}
	t.ring.At(n).Acked.Store(at)
	t.completed.Add(1)
	if t.idle.Load() && t.idle.CompareAndSwap(true, false) {
		t.wake <- struct{}{}
	}
}

func (t *thread) run(ctx context.Context) error {
	defer t.ring.Done.Store(1)
	if t.Paced {
		defer host.ExactThread()()
	}
	for ctx.Err() == nil && (t.base == 0 || t.now() < t.base) {
		host.Nanosleep(maxSleep)
		t.base = t.ring.Base.Load()
	}
	if t.Paced {
		t.runOpen(ctx)
	} else {
		t.runClosed(ctx)
	}
	return nil
}

func (t *thread) free() int64 { return int64(t.Window) - t.sent + t.completed.Load() }

// room returns the most messages of the next vector.
func (t *thread) room() int64 {
	return min(t.free(), int64(len(t.bodies)), t.ring.Planned.Load()-t.sent)
}

func (t *thread) runClosed(ctx context.Context) {
	for now := t.now(); now < t.ring.End.Load() && ctx.Err() == nil; now = t.now() {
		if t.free() == 0 {
			t.await(ctx)
			continue
		}
		n := t.room()
		if n == 0 {
			host.Nanosleep(maxSleep) // for rmqbench, so it counts as time of the generator
		}
		t.build(n, now)
		t.ring.MakeNanos.Add(t.now() - now)
		t.send(n)
	}
}

// await returns when the window has room.
func (t *thread) await(ctx context.Context) {
	// Set idle before looking. The other way round, a completion in between would wake nobody.
	t.idle.Store(true)
	if t.free() > 0 && t.idle.CompareAndSwap(true, false) {
		return
	}
	select {
	case <-t.wake:
	case <-ctx.Done():
	}
}

func (t *thread) runOpen(ctx context.Context) {
	var busy, full, counted int64 // when the thread last left the log, found the window full, and published its CPU time
	cpu := host.ThreadCPU()
	dense := time.Duration(t.ring.At(maxVector).Due/maxVector) < maxSleep
	for ctx.Err() == nil {
		now := t.now()
		end := t.ring.End.Load()
		next := now
		if t.sent < t.ring.Planned.Load() {
			if next = t.due(t.sent); next >= end {
				return
			}
		}
		if t.free() == 0 {
			full = now
		}

		n := int64(0)
		for room := t.room(); n < room && t.due(t.sent+n) <= min(now, end-1); n++ {
			due := t.due(t.sent + n)
			late := min(now-max(due, busy), math.MaxInt32)
			if due <= full {
				late = ring.Delayed
			}
			t.ring.At(t.sent + n).Late = int32(late)
		}
		if n > 0 {
			t.build(n, now)
			t.sendSampled(n)
			busy = t.now()
			continue
		}

		if now-counted > countEvery {
			counted = now
			t.ring.MakeNanos.Store(int64(host.ThreadCPU()-cpu) - t.appendCPU)
		}
		if dense || next <= now {
			host.Nanosleep(maxSleep)
		} else {
			host.Nanosleep(min(maxSleep, time.Duration(next-now)))
		}
	}
}

func (t *thread) due(n int64) int64 { return t.base + t.ring.At(n).Due }

// build makes the next n bodies.
func (t *thread) build(n, now int64) {
	for i := range n {
		at := t.sent + i
		size := int(t.ring.At(at).Sent)
		t.ring.At(at).Sent = now
		due := now
		if t.Paced {
			due = t.due(at)
		}
		seq := at*int64(t.Threads) + int64(t.Thread)
		if t.sized == nil {
			t.payload.Fill(t.bodies[i], seq, due)
		} else {
			t.bodies[i] = append(t.bodies[i][:0], t.sized.Body(size, seq, ledger.NoLane, due)...)
		}
	}
	t.ring.Sent.Store(t.sent + n)
}

func (t *thread) send(n int64) {
	for _, body := range t.bodies[:n] {
		t.append(t.sent, t.ring.At(t.sent).Queue, body)
		t.sent++
	}
}

func (t *thread) sendSampled(n int64) {
	if t.vectors++; t.vectors%sampledSends != 0 {
		t.send(n)
		return
	}
	cpu := host.ThreadCPU()
	t.send(n)
	t.appendCPU += sampledSends * int64(host.ThreadCPU()-cpu)
}
