package commitlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/mappedfile"
	"rmq/internal/run"
)

// WakeWriter makes sure that the writer goroutine looks at the tail again.
func (l *CommitLog) WakeWriter() {
	if l.idle.Load() && l.idle.CompareAndSwap(true, false) {
		l.wake <- struct{}{}
	}
}

// writeInline writes the log up to end on the caller's goroutine if no other one is writing. It wakes the writer for
// anything that is left.
func (l *CommitLog) writeInline(end int64) {
	if l.writeMu.TryLock() {
		for l.Written.Load() < end && l.writeOnce() {
		}
		l.writeMu.Unlock()
		if l.Tail.Load() == l.Written.Load() {
			return
		}
	}
	l.WakeWriter()
}

// writeAll writes until nothing is left or the log is poisoned. The caller holds writeMu.
func (l *CommitLog) writeAll() {
	for l.writeOnce() {
	}
}

// runWriter writes appended records until ctx ends, and then writes those that are left.
func (l *CommitLog) runWriter(ctx context.Context) error {
	for {
		l.writeMu.Lock()
		l.writeAll()
		l.writeMu.Unlock()

		// An append that came before idle was set has sent no wake-up, so check the tail once more. If the swap
		// fails, a wake-up is on its way.
		l.idle.Store(true)
		moreToWrite := l.Tail.Load() > l.Written.Load() && !l.Poisoned()
		if moreToWrite && l.idle.CompareAndSwap(true, false) {
			continue
		}

		select {
		case <-l.wake:
		case <-ctx.Done():
			l.writeMu.Lock()
			l.writeAll()
			l.writeMu.Unlock()
			return nil
		}
	}
}

// writeOnce writes everything appended so far, with one call for each chunk. Under sync flush it then syncs, and it
// releases the acks; with SyncAside it leaves both to the syncer. It returns false if there was nothing to do. The
// caller holds writeMu.
func (l *CommitLog) writeOnce() bool {
	if l.o.Flush == SyncFlush && !l.o.SyncAside {
		l.gather()
	}

	l.mu.Lock()
	from, to := l.Written.Load(), l.Tail.Load()
	if from == to || l.failed != nil {
		l.mu.Unlock()
		return false
	}
	batch := l.pending
	l.pending = ackBatch{}
	records := l.Records.Load()
	if batch.head != nil {
		// Push under mu, so that poison finds the batch either in pending or in the ring.
		l.acks.push(batch)
	}
	l.mu.Unlock()

	if batch.head != nil {
		l.o.Times.Taken(from, batch.end)
	}
	l.group = records - l.grouped // for gather
	l.grouped = records
	if err := l.writeRange(from, to); err != nil {
		l.Poison(err)
		return false
	}
	l.o.Times.Written()
	l.Written.Advance(to)

	switch {
	case l.syncsAside():
		l.kickFlush()
		return true
	case l.o.Flush == SyncFlush:
		if err := l.syncTo(to); err != nil {
			l.Poison(err)
			return false
		}
	case to-l.kickedTo.Load() >= writebackGap:
		// Early write-back keeps the next sync short.
		l.kickedTo.Store(to)
		l.kickFlush()
	}
	l.acked(to)
	if l.o.Flush == AsyncFlush {
		l.slowDown(from, to)
	}
	return true
}

// syncsAside reports whether the syncer, not the writer, syncs the log and releases the acks.
func (l *CommitLog) syncsAside() bool {
	return l.o.Flush == SyncFlush && l.o.SyncAside
}

// acked publishes that everything below pos may be acked, as far as this node is concerned.
func (l *CommitLog) acked(pos int64) {
	if l.o.Flush == SyncFlush {
		l.o.Times.Synced(pos)
	}
	l.Ackable.Advance(pos)
	l.PublishVisible()
	l.acks.release(pos)
}

// PublishVisible advances the visible position to the smaller of ackable and confirm.
func (l *CommitLog) PublishVisible() {
	l.Visible.Advance(min(l.Ackable.Load(), l.Confirm.Load()))
}

// writeRange writes [from, to) from the chunks. Every write ends on a page boundary with zeros
// after the tail: a partial write into a page that is not in the cache would have to read it.
func (l *CommitLog) writeRange(from, to int64) error {
	list := *l.Chunks.list.Load()
	pos := from
	for i, c := range list {
		end := min(c.End(), to)
		if end <= pos {
			if i+1 == len(list) || list[i+1].Start > to {
				break
			}
			pos = max(pos, list[i+1].Start) // after a blank there may be a gap to the segment's end
			continue
		}
		pos = max(pos, c.Start)
		if err := l.writePiece(c, pos, end, end == to); err != nil {
			return err
		}
		pos = end
		if i+1 < len(list) && list[i+1].Start <= to {
			pos = max(pos, list[i+1].Start)
		}
	}
	return nil
}

// writePiece writes [pos, end) of c with one call. Whole pages come from the chunk itself. The last, partial page is
// copied to scratch and padded with zeros, at least blankBytes of them unless the segment ends first:
//
//	pos              whole        end          pad
//	 +-----------------+-----------+------------+
//	 | from the chunk  | copied    | zeros      |
//	 +-----------------+-----------+------------+
func (l *CommitLog) writePiece(c *Chunk, pos, end int64, last bool) error {
	m := l.Files.Find(pos)
	if m == nil {
		panic(fmt.Sprintf("BUG: no segment holds offset %d", pos))
	}

	pageEnd := (end + frame.BlankBytes + disk.PageBytes - 1) / disk.PageBytes * disk.PageBytes
	pad := min(pageEnd, m.End())
	whole := max(end/disk.PageBytes*disk.PageBytes, pos)
	scratch := l.scratch[:pad-whole]
	n := copy(scratch, c.Buf[whole-c.Start:end-c.Start])
	clear(scratch[n:])

	bufs := l.iov[:0]
	if whole > pos {
		bufs = append(bufs, c.Buf[pos-c.Start:whole-c.Start])
	}
	if len(scratch) > 0 {
		bufs = append(bufs, scratch)
	}
	l.Writes.Add(1)
	l.WriteBytes.Add(pad - pos)
	switch {
	case l.o.Write != WriteDirect:
		return l.Pages.write(m, bufs, pos, pad-pos)
	case last && l.o.Flush == SyncFlush && !l.o.SyncAside:
		return l.writeDurably(m, bufs, pos)
	}
	return m.WritevAt(bufs, pos)
}

// writeDurably is a write that may do the work of the sync after it, so its time counts as that of the sync.
func (l *CommitLog) writeDurably(m *mappedfile.MappedFile, bufs [][]byte, pos int64) error {
	l.o.Times.Written()
	began := time.Now()
	err := m.WritevBeforeSync(bufs, pos)
	l.syncedEarly.Add(int64(time.Since(began)))
	return err
}

// syncTo makes everything below to durable.
func (l *CommitLog) syncTo(to int64) error {
	from := l.Flushed.Load()
	if from >= to {
		return nil
	}

	began := time.Now()
	low, _ := l.Files.Min() // a log that began elsewhere may have been flushed below it
	first := l.Files.Find(max(from, low))
	for m := first; m != nil && m.Start() < to; m = l.Files.Find(m.End()) {
		err := m.Sync()
		if err == nil && m.End() <= to {
			err = m.EndWrites()
		}
		if err != nil {
			return err
		}
	}

	took := time.Since(began) + time.Duration(l.syncedEarly.Swap(0))
	l.Flushes.Add(1)
	l.FlushNanos.Add(int64(took))
	l.lastSync.Store(int64(took))
	l.Flushed.Advance(to)
	if l.o.OnFlush != nil {
		l.o.OnFlush(FlushEvent{
			From: from,
			To:   to,
			Took: took,
		})
	}
	return nil
}

// Poison ends all acks after a failed write or sync of the log. A second try that succeeds would prove
// nothing: the kernel reports a lost write only once.
func (l *CommitLog) Poison(cause error) {
	err := fmt.Errorf("%w: %w", disk.ErrPoisoned, cause)
	l.mu.Lock()
	if l.failed != nil {
		l.mu.Unlock()
		return
	}
	l.failed = err
	batch := l.pending
	l.pending = ackBatch{}
	l.mu.Unlock()
	l.failWaiters(err, batch)
}

// failWaiters fails everything that waits on a poisoned log, including batch, and reports the failure.
func (l *CommitLog) failWaiters(err error, batch ackBatch) {
	for _, m := range l.marks() {
		m.Fail(err)
	}
	l.acks.fail(err)
	complete(batch.head, err)
	l.o.Logger.Error("the disk failed: the store takes no messages until it is opened again", "err", err)
	if l.o.OnPoison != nil {
		l.o.OnPoison(err)
	}
}

// kickFlush wakes the flusher or the syncer. It never blocks.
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
		if err := l.flushWritten(); err != nil {
			return nil // the store is poisoned; those that wait have got the error
		}
	}
}

// runSyncer syncs what is written, beside the writer, until ctx ends.
func (l *CommitLog) runSyncer(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.flushKick:
		}
		for l.Flushed.Load() < l.Written.Load() {
			if err := l.flushWritten(); err != nil {
				return nil //nolint:nilerr // the store is poisoned; those that wait have got the error
			}
		}
	}
}

// flushWritten syncs everything written so far, and releases the acks that waited for it.
func (l *CommitLog) flushWritten() error {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	to := l.Written.Load()
	if err := l.syncTo(to); err != nil {
		l.Poison(err)
		return err
	}
	if l.syncsAside() {
		// Ack while syncing is held: a truncation takes the positions back under that lock.
		l.acked(to)
	}
	return nil
}

// EnsureFlushed makes everything below pos durable, whatever the flush mode.
func (l *CommitLog) EnsureFlushed(pos int64) error {
	if l.Flushed.Load() >= pos {
		return nil
	}
	return l.flushWritten()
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
