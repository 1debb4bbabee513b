package commitlog

import (
	"fmt"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/mappedfile"
)

// WakeWriter has everything that is appended committed. It never blocks.
func (l *CommitLog) WakeWriter() {
	l.pipeline.Kick()
}

// steps is the log as its pipeline sees it: a [commit.Log].
type steps struct{ l *CommitLog }

func (s steps) Appended() (end, records int64) {
	return s.l.Tail.Load(), s.l.Records.Load()
}

// Write makes one call for each chunk.
func (s steps) Write(from int64, maySync bool) (to int64, err error) {
	l := s.l
	to, batch, err := l.takePending()
	if err != nil {
		return 0, err
	}
	if batch.head != nil {
		l.o.Times.Taken(from, batch.end)
	}
	// Replicas that acknowledgements wait for get the bytes during the sync, not after it.
	durable := maySync && l.acks.open() && !l.o.SyncAside
	switch err := l.writeRange(from, to, durable); {
	case mappedfile.IsFull(err):
		return 0, l.postpone(from, to, err)
	case err != nil:
		l.Poison(err)
		return 0, err
	}
	l.wrote()
	l.o.Times.Written()
	return to, nil
}

func (s steps) Sync(from, to int64) error {
	err := s.l.syncRange(from, to)
	if err != nil {
		s.l.Poison(err)
	}
	return err
}

func (s steps) Publish(from, to int64) {
	l := s.l
	if l.o.Flush == SyncFlush {
		l.o.Times.Synced(to)
		l.zeros.synced(from, to)
	} else if to-l.kickedTo.Load() >= writebackGap {
		// Early write-back keeps the next sync short.
		l.kickedTo.Store(to)
		l.kickFlush()
	}
	l.Ackable.Advance(to)
	l.PublishVisible()
	l.acks.release(to)
	if l.o.Flush == AsyncFlush {
		l.slowDown(from, to)
	}
}

// takePending begins a write.
func (l *CommitLog) takePending() (tail int64, batch ackBatch, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed != nil {
		return 0, batch, l.failed
	}
	return l.Tail.Load(), l.pushPending(), nil
}

// PublishVisible advances the visible position to the smaller of ackable and confirm.
func (l *CommitLog) PublishVisible() {
	l.Visible.Advance(min(l.Ackable.Load(), l.Confirm.Load()))
}

// writeRange writes [from, to) from the chunks. Every write ends on a page boundary with zeros
// after the tail: a partial write into a page that is not in the cache would have to read it.
func (l *CommitLog) writeRange(from, to int64, durable bool) error {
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
		if err := l.writePiece(c, pos, end, durable && end == to); err != nil {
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
func (l *CommitLog) writePiece(c *Chunk, pos, end int64, durable bool) error {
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
	case durable:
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

// syncRange makes [from, to) durable.
func (l *CommitLog) syncRange(from, to int64) error {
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
	l.mu.Unlock()
	l.failWaiters(err)
}

// failWaiters fails everything that waits on a poisoned log, and reports the failure.
func (l *CommitLog) failWaiters(err error) {
	for _, m := range l.marks() {
		m.Fail(err)
	}
	l.Abandon(err)
	l.o.Logger.Error("the disk failed: the store takes no messages until it is opened again", "err", err)
	if l.o.OnPoison != nil {
		l.o.OnPoison(err)
	}
}
