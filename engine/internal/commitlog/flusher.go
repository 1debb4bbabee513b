package commitlog

import (
	"context"
	"errors"
	"time"

	"rmq/engine/internal/disk"
	"rmq/internal/base/run"
)

// kickFlush wakes the flusher. It never blocks.
func (l *CommitLog) kickFlush() {
	run.Wake(l.flushKick)
}

// runFlusher is the flush service of async flush: it starts write-back early, and syncs every
// FlushInterval, when half of the unflushed ceiling is reached, or on request.
func (l *CommitLog) runFlusher(ctx context.Context) error {
	o := l.tuned.Load()
	tick := time.NewTicker(o.FlushInterval)
	defer tick.Stop()

	lastFlush := time.Now()
	begun := int64(0) // write-back was started below this position
	for {
		due := false
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			due = true
		case <-l.flushKick:
		}
		if now := l.tuned.Load(); now != o {
			o = now
			tick.Reset(o.FlushInterval)
		}

		// Start write-back whether or not a sync is due: it keeps the next sync short.
		written := l.Written.Load()
		flushed := l.Flushed.Load()
		begun = max(begun, flushed)
		if written-begun >= writebackGap {
			if err := l.startWriteback(begun, written); err != nil {
				l.Poison(err)
				return nil
			}
			begun = written
		}

		pages := (written - flushed) / disk.PageBytes
		enoughPages := pages >= int64(o.FlushLeastPages)
		switch {
		case written == flushed:
			continue
		case due && (enoughPages || time.Since(lastFlush) >= o.FlushThorough):
			// The periodic sync.
		case written-flushed >= l.o.MaxUnflushed/2:
			// Sync before appends have to wait at the ceiling.
		case l.flushNow.Load() > flushed:
			// A caller of flush waits.
		default:
			continue
		}
		lastFlush = time.Now()
		if err := l.pipeline.Flush(); err != nil {
			return nil // the store is poisoned; those that wait have got the error
		}
	}
}

// EnsureFlushed makes everything below pos durable, whatever the flush mode.
func (l *CommitLog) EnsureFlushed(pos int64) error {
	if l.Flushed.Load() >= pos {
		return nil
	}
	return l.pipeline.Flush()
}

// startWriteback starts the write-back of [from, to). Segments may be taken out of the log meanwhile.
func (l *CommitLog) startWriteback(from, to int64) error {
	for from < to {
		m := l.Files.Acquire(from)
		if m == nil {
			return nil
		}
		end := min(to, m.End())
		err := m.StartWriteback(from, end)
		m.Release()
		if err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		from = end
	}
	return nil
}

// Flush returns when everything appended before the call is on disk.
func (l *CommitLog) Flush(ctx context.Context) error {
	to := l.Tail.Load()
	l.WakeWriter()
	if err := l.Written.Wait(ctx, to); err != nil {
		return err
	}
	if l.o.Flush == AsyncFlush {
		// Raise flushNow to to, unless another caller has raised it further.
		for {
			was := l.flushNow.Load()
			if was >= to || l.flushNow.CompareAndSwap(was, to) {
				break
			}
		}
		l.kickFlush()
	}
	return l.Flushed.Wait(ctx, to)
}
