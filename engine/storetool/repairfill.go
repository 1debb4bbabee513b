package storetool

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path"
	"slices"

	"rmq/engine"
	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/repair"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/message"
)

// fill keeps the bytes of each hole aside, overwrites it with fillers in the log of the result, and finds out which
// messages that costs.
func (r *repairer) fill(ctx context.Context) error {
	filler, ok := r.s.o.Framing.(engine.Filler)
	if !ok && len(r.holes) > 0 {
		return fmt.Errorf("the log is corrupt at %d, and its format has no fillers", r.holes[0].from)
	}
	for _, d := range r.holes {
		if err := r.keep(ctx, layout.BrokenCorrupt, d.from, d.to); err != nil {
			return err
		}
	}
	// In place the originals are overwritten next.
	if err := r.fs.SyncFS(r.out.Dir); err != nil {
		return err
	}

	o := r.out
	files := &commitlog.Options{FS: r.s.disk, CommitLogDir: r.out.CommitLogDir, SegmentBytes: o.SegmentBytes}
	size := o.SegmentBytes
	for _, d := range r.holes {
		h := engine.Hole{From: d.from, To: d.to, SegmentBytes: size, Before: d.before, After: d.after}
		h.Copies = func(pos int64, n int) ([][]byte, error) {
			b, err := repair.ReadFiles(files, pos, n)
			return [][]byte{b}, err
		}
		h.Write = func(pos int64, b []byte) error {
			if err := r.confirm(ctx); err != nil {
				return err
			}
			if err := r.writeLog(pos, b); err != nil || !message.IsBlank(b) {
				return err
			}
			// Stale records must not follow the blank.
			name := path.Join(r.out.CommitLogDir, format.FileName(pos-pos%size))
			return r.zero(segment{file: file{name, pos - pos%size, size}}, pos+int64(len(b)))
		}
		if err := filler.Fill(h); err != nil {
			return fmt.Errorf("fill the log from %d to %d: %w", d.from, d.to, err)
		}
	}

	filled := &Store{o: o, logDirs: []string{r.out.CommitLogDir}, units: r.s.units}
	if err := filled.loadSegments(); err != nil {
		return err
	}
	return r.findLost(ctx, filled)
}

// writeLog writes bytes of one segment of the result, which it creates if it is missing.
func (r *repairer) writeLog(pos int64, b []byte) error {
	size := r.s.o.SegmentBytes
	return writeInto(r.fs, path.Join(r.out.CommitLogDir, format.FileName(pos-pos%size)), size, pos%size, b)
}

// lostRun is consecutive offsets of a queue whose records are lost in one void.
type lostRun struct {
	queue    queueKey
	from, to int64
	entry    format.CQEntry // points at the void
}

// lossFinder compares the filled log with the old queues.
type lossFinder struct {
	r     *repairer
	voids voids
	first map[int64]format.CQEntry // the first filler of each void that has one, by the start of the void
	fresh spans                    // the ranges that this repair has found lost
	taken map[int64]bool           // positions of claims that a queue entry accounts for
	seen  map[queueKey]*queueExtent
}

// queueExtent describes the sound records of a queue.
type queueExtent struct {
	first, next int64 // offsets
	span              // from the start of the first to the end of the last
	room        int64 // of the voids at the last
}

// findLost finds the queue offsets without a record, those of earlier repairs too, and reports the new ones.
func (r *repairer) findLost(ctx context.Context, filled *Store) error {
	if len(r.holes) == 0 && !r.hasVoids && r.gone.to == 0 {
		return nil
	}
	l := &lossFinder{
		r:     r,
		first: map[int64]format.CQEntry{},
		taken: map[int64]bool{},
		seen:  map[queueKey]*queueExtent{},
	}
	l.voids.batches = r.s.hasInnerBatches()
	l.voids.add(r.gone.from, r.gone.to)
	l.fresh.add(r.gone.from, r.gone.to)
	for _, d := range r.holes {
		l.fresh.add(d.from, d.to)
	}
	for _, c := range r.claims {
		l.taken[c.pos] = false
	}
	_, err := filled.walk(ctx, r.begin, visitor{
		record: l.record,
		blank: func(pos, _, left int64) error {
			l.voids.add(pos, pos+left)
			return nil
		},
	})
	if err != nil {
		return err
	}

	queues := append(sortedKeys(r.ends), sortedKeys(l.seen)...)
	for _, k := range distinct(queues) {
		if err := l.edges(k); err != nil {
			return err
		}
	}
	l.byClaims()

	slices.SortStableFunc(r.rep.LostMessages, func(a, b LostMessages) int {
		return compareKeys(queueKey{a.Topic, a.Queue}, queueKey{b.Topic, b.Queue})
	})
	return nil
}

// record finds the offsets that are missing before a record.
func (l *lossFinder) record(pos int64, _ []byte, rec *message.Record) error {
	end := pos + int64(rec.Size)
	if rec.IsFiller() {
		l.voids.add(pos, end)
		if void, _ := l.voids.first(pos, end); l.first[void.from].Size == 0 {
			l.first[void.from] = format.CQEntry{Offset: pos, Size: rec.Size}
		}
	}
	if !queued(rec) {
		return nil
	}

	k := queueKey{string(rec.Topic), rec.QueueID}
	q := l.seen[k]
	if q == nil {
		q = &queueExtent{first: rec.QueueOffset, next: rec.QueueOffset, span: span{from: pos}}
		l.seen[k] = q
	}
	var err error
	if gap := rec.QueueOffset - q.next; gap > 0 && gap <= l.voids.room-q.room {
		err = l.scan(k, q.next, rec.QueueOffset, span{q.to, pos}, true)
	}
	if rec.QueueOffset >= q.next || rec.QueueOffset == 0 {
		q.next = rec.Next()
		q.to = end
		q.room = l.voids.room
	}
	return err
}

// edges finds the lost records before the first and after the last sound one of a queue. Only its entries know of them.
func (l *lossFinder) edges(k queueKey) error {
	s := l.r.s
	low := s.queueView(k.topic, k.id).first()
	if s.journal != nil && s.journal.queues[k] != nil {
		low = max(low, s.journal.queues[k].low)
	}

	q := l.seen[k]
	if q == nil {
		return l.scan(k, low, l.r.ends[k], span{0, math.MaxInt64}, false)
	}
	whole := s.low() == 0 && low == 0 && q.first <= l.voids.room
	return errors.Join(
		l.scan(k, low, q.first, span{0, q.from}, whole),
		l.scan(k, q.next, min(l.r.ends[k], q.next+l.voids.room-q.room), span{q.to, math.MaxInt64}, false),
	)
}

// scan notes the offsets in [from, to) whose old entries point at a void inside within. With all it notes the others too.
func (l *lossFinder) scan(k queueKey, from, to int64, within span, all bool) error {
	if from >= to {
		return nil
	}
	guess, ok := l.fresh.first(within.from, within.to)
	if !ok || !l.voids.has(guess.to-1) {
		guess, ok = l.voids.first(within.from, within.to)
	}
	if !ok {
		return nil
	}
	return l.r.s.queueView(k.topic, k.id).entries(from, to, func(n int64, e format.CQEntry) error {
		inside := e.Valid() && !e.IsFiller() && e.Offset >= within.from && e.Offset < within.to
		switch {
		case inside && l.voids.has(e.Offset):
			l.lose(k, n, e.Offset)
		case all:
			l.lose(k, n, guess.to-1)
		}
		return nil
	})
}

// byClaims adds the corrupt records that no entry knows of, if they continue their queue.
func (l *lossFinder) byClaims() {
	next := map[queueKey]int64{}
	for k, q := range l.seen {
		next[k] = q.next
	}
	for _, run := range l.r.lost {
		next[run.queue] = max(next[run.queue], run.to)
	}
	for _, c := range l.r.claims {
		q := l.seen[c.queue]
		isLast := q == nil || c.pos >= q.to
		if isLast && !l.taken[c.pos] && l.voids.has(c.pos) && c.offset == next[c.queue] {
			for range c.count {
				l.lose(c.queue, next[c.queue], c.pos)
				next[c.queue]++
			}
		}
	}
}

// lose notes that the record of offset n of a queue was at pos, in a void.
func (l *lossFinder) lose(k queueKey, n, pos int64) {
	r := l.r
	if _, claimed := l.taken[pos]; claimed {
		l.taken[pos] = true
	}
	if l.fresh.has(pos) {
		list := r.rep.LostMessages
		if i := len(list) - 1; i >= 0 && list[i].Topic == k.topic && list[i].Queue == k.id && list[i].MaxOffset == n-1 {
			list[i].MaxOffset = n
		} else {
			r.rep.LostMessages = append(list, LostMessages{k.topic, k.id, n, n})
		}
	}
	if pos < r.gone.to {
		return // the queue begins after it, as after retention
	}

	// Apache sends whatever an entry points at, so that is a whole filler where there is one.
	void, _ := l.voids.first(pos, pos+1)
	e, ok := l.first[void.from]
	if !ok {
		e = format.CQEntry{Offset: max(void.from, r.gone.to), Size: message.MinRecordBytes}
	}
	if i := len(r.lost) - 1; i >= 0 && r.lost[i].queue == k && r.lost[i].to == n && r.lost[i].entry == e {
		r.lost[i].to++
		return
	}
	r.lost = append(r.lost, lostRun{k, n, n + 1, e})
}

// putLost writes the entries of the lost records into the new queues. So their offsets are not used again, and a broker
// names the loss when a consumer passes it.
func (r *repairer) putLost() error {
	size := r.s.o.QueueFileBytes
	for _, run := range r.lost {
		dir := r.queueDirOf(run.queue)
		if err := r.fs.MkdirAll(dir, vfs.DirMode); err != nil {
			return err
		}
		for at, end := run.from*format.CQEntryBytes, run.to*format.CQEntryBytes; at < end; {
			n := min(end-at, size-at%size)
			b := bytes.Repeat(format.AppendCQEntry(nil, run.entry), int(n/format.CQEntryBytes))
			name := path.Join(dir, format.FileName(at-at%size))
			off := at % size
			// A queue begins with fillers up to its first entry.
			if _, err := r.fs.Stat(name); errors.Is(err, os.ErrNotExist) {
				b = append(bytes.Repeat(format.AppendCQEntry(nil, format.CQFiller), int(off/format.CQEntryBytes)), b...)
				off = 0
			}
			if err := writeInto(r.fs, name, size, off, b); err != nil {
				return err
			}
			at += n
		}
	}
	return nil
}
