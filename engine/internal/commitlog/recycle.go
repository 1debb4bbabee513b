package commitlog

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/run"
)

// The thresholds of the recycler.
const (
	RecycleStep = 8 << 20   // log bytes that are judged together
	sampleGap   = 512 << 10 // log bytes between two writes whose cost is measured
	sampleBytes = 16 << 10  // the cost of a smaller write is mostly that of the call
	// slowPages is the CPU time of a write, in ns for each byte, from which the time goes into getting pages. The copy takes
	// 0.3 to 0.8.
	slowPages = 1.2
	// A step is slow only if it keeps the writer busy for more than one part in slowShare of its time.
	slowShare = 8
	// recycleGain is the number of steps that one slow step releases. The cache still grows by the slow ones.
	recycleGain = 16
	keptCached  = 64 << 20         // the newest flushed bytes stay in the page cache, for consumers that nearly keep up
	ReaderGrace = 10 * time.Second // nothing is released for so long after a read of older bytes
)

// recycler releases the oldest pages of the log from the page cache while new pages are slow to come, so that the kernel hands
// those out again. In a virtual machine the first use of a page can cost six times the copy, because the host has to supply it.
// That lasts until the page cache has filled the memory. Where pages are cheap, or the log grows slowly, nothing is released.
type recycler struct {
	l    *CommitLog
	cpu  func() time.Duration // of the calling thread
	kept int64                // keptCached, but for tests
	kick chan struct{}        // capacity 1: a step was slow

	// Of the write that is under way.
	stepPos, samplePos int64
	stepBegan          time.Time
	sampled            int64 // bytes of this step's samples
	spent              time.Duration

	readAt   atomic.Int64 // when a reader last needed bytes before the kept ones, in Unix ns
	Released atomic.Int64 // bytes, for Stats
	next     int64        // the pages before it are released; run's own
}

// write writes n bytes of the log at pos, and now and then measures the cost.
func (r *recycler) write(m *mappedfile.MappedFile, bufs [][]byte, pos, n int64) error {
	if n < sampleBytes || pos >= r.samplePos && pos < r.samplePos+sampleGap {
		return m.WritevAt(bufs, pos)
	}
	runtime.LockOSThread()
	began := r.cpu()
	err := m.WritevAt(bufs, pos)
	r.spent += r.cpu() - began
	runtime.UnlockOSThread()
	r.sampled += n
	r.samplePos = pos

	if step := pos - r.stepPos; step >= RecycleStep || step < 0 { // below zero after a truncation
		now := r.l.o.Clock()
		perByte := float64(r.spent) / float64(r.sampled)
		if perByte > slowPages && time.Duration(perByte*float64(step))*slowShare > now.Sub(r.stepBegan) {
			run.Wake(r.kick)
		}
		r.stepPos, r.stepBegan, r.sampled, r.spent = pos, now, 0, 0
	}
	return err
}

// Reading notes that a consumer or a replica reads the file at pos.
func (r *recycler) Reading(pos int64) {
	if pos < r.l.Flushed.Load()-r.kept {
		r.readAt.Store(r.l.o.Clock().UnixNano())
	}
}

// run releases pages after each slow step, until ctx ends.
func (r *recycler) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.kick:
			r.release()
		}
	}
}

// release releases the oldest pages, but none that is not flushed or not dispatched.
func (r *recycler) release() {
	l := r.l
	if l.o.Clock().Sub(time.Unix(0, r.readAt.Load())) < ReaderGrace {
		return
	}
	limit := l.Flushed.Load() - r.kept
	if !l.o.DispatchDisabled {
		limit = min(limit, l.Dispatched.Load())
	}
	limit -= limit % RecycleStep // the kernel keeps a large folio that is released only in part
	low, _ := l.Files.Min()
	r.next = max(r.next, low)
	for to := min(limit, r.next+recycleGain*RecycleStep); r.next < to; {
		m := l.Files.Acquire(r.next)
		if m == nil {
			return
		}
		end := min(to, m.End())
		l.mapped.Unload(r.next, end)
		if m.File().DropCache(r.next-m.Start(), end-r.next) == nil { // it is only advice
			r.Released.Add(end - r.next)
		}
		m.Release()
		r.next = end
	}
}

// RecycleByHand lets a test take the place of the CPU clock and of the goroutine that releases. One step stays cached.
func (l *CommitLog) RecycleByHand(cpu func() time.Duration) (kick <-chan struct{}, release func()) {
	defer l.pipeline.PauseWrites()()
	l.Pages = &recycler{l: l, cpu: cpu, kept: RecycleStep, kick: make(chan struct{}, 1)}
	return l.Pages.kick, l.Pages.release
}
