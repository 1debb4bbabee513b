package commitlog

import (
	"context"
	"errors"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/logmap"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/run"
)

// OpenFiles opens the segments. They are made in the directory making.
func (o *Options) OpenFiles(making string, mapped *logmap.Cache) (*mappedfile.MappedFileQueue, error) {
	if err := o.checkDirect(making); err != nil {
		return nil, err
	}
	return mappedfile.Open(mappedfile.Options{
		FS:        o.FS,
		Dir:       o.CommitLogDir,
		Making:    making,
		FileBytes: o.SegmentBytes,
		Writer:    o.newWriter,
		Changing:  func(m *mappedfile.MappedFile, from, to int64) func() { return mapped.Exclude(m, from, to) },
	})
}

// Recovered is startAt for the end of a recovery. newest is the store time of the last record.
func (l *CommitLog) Recovered(end, flushed, shown, known, newest int64) error {
	l.startAt(end, flushed, shown, known)
	l.adoptNext()
	l.verbatim = known < end // the queues lack the hidden records
	l.lastTime = newest
	if l.o.Flush == SyncFlush {
		return l.syncRange(l.Flushed.Load(), end)
	}
	return nil
}

// Start prepares the next segment and starts the goroutines. The writer has a group of its own: it must outlive the others, which
// append while they stop. onSpace gets the error of a full disk, and nil when there is space again.
func (l *CommitLog) Start(tasks *run.Group, onSpace func(error)) {
	o := mappedfile.AllocatorOptions{
		Fill:     l.o.writeWay().fill,
		Appended: l.Tail.Load,
		OnError:  onSpace,
		Logger:   l.o.Logger,
	}
	if o.Fill == mappedfile.FillDirect {
		o.Syncs = l.Flushes.Load
	}
	l.Alloc = mappedfile.NewAllocator(l.Files, o)

	// Prepare the segment after the one in use. If the tail has no segment yet, prepare that one.
	tail := l.Tail.Load()
	seg := l.o.SegmentBytes
	l.reserveFrom(tail)
	if l.Files.Next() > tail {
		l.Alloc.Want(tail - tail%seg + seg)
	} else {
		l.Alloc.Want(tail)
	}

	l.tasks = tasks
	l.writer = run.New(context.Background(), "engine/writer")
	if o.Fill == mappedfile.FillDirect && l.o.overwrites() {
		l.zeros.kick = make(chan struct{}, 1)
		l.writer.Go("zeros", l.runZeros)
	}
	l.pipeline.Start(l.writer)
	l.writer.Go("retries", l.runRetries)
	tasks.Go("allocator", l.Alloc.Run)
	tasks.Go("recycler", l.Pages.run)
	if l.o.Flush == AsyncFlush {
		tasks.Go("flusher", l.runFlusher)
	}
	if len(l.o.AckMarks) > 0 {
		tasks.Go("acks", l.acks.waitMarks)
	}
}

// Drain rejects further appends, and writes and flushes the others. A poisoned log writes nothing more, and returns the reason.
func (l *CommitLog) Drain() error {
	l.mu.Lock()
	poisoned := l.failed
	l.closing = true
	l.mu.Unlock()
	l.writer.Cancel()
	if err := errors.Join(poisoned, l.writer.Wait()); err != nil {
		return err
	}
	if err := l.pipeline.Flush(); err != nil {
		return err
	}
	// Any appends that are left wait for the marks of other owners, or for room on the disk.
	l.Abandon(disk.ErrIndeterminate)
	return l.postponed.reason()
}

// Close ends all waits, and frees the tail cache.
func (l *CommitLog) Close() {
	if !l.Poisoned() {
		for _, m := range l.marks() {
			m.Fail(mappedfile.ErrClosed)
		}
	}
	l.Chunks.clear()
}

// Tune applies the flush intervals of o.
func (l *CommitLog) Tune(o *Options) {
	l.tuned.Store(o)
	l.kickFlush() // the flusher reads its interval when it wakes
}

// Rejection returns the reason for which the log takes no append now: of a producer, or else of replication.
func (l *CommitLog) Rejection(producer bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if producer {
		return l.producerRefusal()
	}
	return l.refusal()
}
