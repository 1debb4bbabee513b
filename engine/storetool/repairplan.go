package storetool

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"rmq/internal/disk/format"
	"rmq/internal/disk/resume"
	"rmq/message"
)

var errLostEnd = errors.New("the end of the log is missing")

// planner is the walk that finds the holes: the ranges of the log that fillers replace.
type planner struct {
	r      *repairer
	holes  []damage
	voids  voids
	known  int64 // the log has been intact up to here; 0: not known
	queues map[queueKey]*offsetRule
}

// offsetRule checks the queue offsets of records that have no checksum over them.
type offsetRule struct {
	next int64 // -1 before the first record
	room int64 // of the voids at the last record
	// suspect is the last record if its offset, claim, does not follow. It is corrupt unless the next one agrees with it.
	suspect *damage
	claim   int64
}

// plan walks the log once, and decides where it ends and which ranges are lost.
func (r *repairer) plan(ctx context.Context) error {
	s := r.s
	known, err := s.knownEnd()
	if err != nil {
		return err
	}
	p := &planner{r: r, known: known, queues: map[queueKey]*offsetRule{}}
	cells := &cellCheck{s: s, changed: func(x span, exact bool) {
		if exact {
			p.holes = append(p.holes, damage{from: x.from, to: x.to, err: errChanged})
		}
	}}
	t, err := s.walk(ctx, r.begin, visitor{
		units: true,
		record: func(pos int64, raw []byte, rec *message.Record) error {
			return errors.Join(p.record(pos, rec), cells.record(pos, raw, rec))
		},
		blank: func(pos, size, left int64) error {
			if size != left && r.rep.Cut < 0 {
				r.blanks = append(r.blanks, pos)
			}
			p.voids.addBlank(pos, left)
			return nil
		},
		damaged: func(d damage) error {
			p.damaged(d)
			return cells.damage(d)
		},
	})
	if err == nil {
		err = errors.Join(cells.damage(damage{from: t.end, to: t.used}), cells.finish())
	}
	if err == nil {
		err = p.finish(t)
	}
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}

	for _, k := range sortedKeys(r.dropped) {
		r.rep.Dropped = append(r.rep.Dropped, *r.dropped[k])
	}
	return r.findEnds()
}

// knownEnd returns the position up to which the log has been whole: by our own files, else by the queues.
func (s *Store) knownEnd() (int64, error) {
	if s.state != nil {
		return s.promised(), nil
	}
	w := &liveWalk{s: s, queues: map[queueKey]*liveQueue{}}
	err := w.measure()
	if w.known > s.high() {
		return 0, err // an entry is corrupt
	}
	return w.known, err
}

// damaged takes a range between sound records.
func (p *planner) damaged(d damage) {
	r := p.r
	if r.rep.Cut >= 0 {
		return
	}
	if !r.o.Salvage && r.s.staleAfter(d, p.known) {
		r.rep.Cut = d.from
		r.rep.CutReason = d.err.Error()
		return
	}
	p.holes = append(p.holes, d)
	p.voids.add(d.from, d.to)
}

// record takes a record that passes its checksums.
func (p *planner) record(pos int64, rec *message.Record) error {
	s := p.r.s
	end := pos + int64(rec.Size)
	switch {
	case p.r.rep.Cut >= 0:
		p.r.drop(pos, rec)
		return nil
	case rec.IsFiller():
		p.voids.add(pos, end)
		return nil
	case !queued(rec) || s.units != nil:
		return nil
	}

	q := p.rule(rec)
	offset := rec.QueueOffset
	if q.suspect != nil && offset != q.claim+1 {
		p.holes = append(p.holes, *q.suspect)
	}
	// Every queue begins at 0 in a log that is whole from its start.
	want := max(q.next, 0)
	follows := offset >= want && offset-want <= p.voids.room-q.room || q.next < 0 && s.low() > 0
	agrees := q.suspect != nil && offset == q.claim+1
	possible := offset >= 0 && offset <= format.MaxQueueOffset
	sound := possible && (follows || agrees || rec.HasChecksum())
	if possible && !sound {
		e, err := s.queueView(string(rec.Topic), rec.QueueID).entry(offset)
		if err != nil {
			return err
		}
		sound = e.Valid() && e.Offset == pos && !e.IsFiller()
	}

	q.suspect = nil
	if sound {
		q.next = rec.Next()
		q.room = p.voids.room
		return nil
	}
	why := fmt.Errorf("queue offset is %d where %s/%d continues at %d", offset, rec.Topic, rec.QueueID, want)
	q.suspect = &damage{from: pos, to: end, err: why}
	q.claim = offset
	if !possible {
		q.claim = -2 // no record agrees
	}
	p.voids.add(pos, end)
	return nil
}

// rule returns the offsetRule of the queue of rec, and creates it on first use.
func (p *planner) rule(rec *message.Record) *offsetRule {
	q := p.queues[queueKey{string(rec.Topic), rec.QueueID}]
	if q == nil {
		q = &offsetRule{next: -1}
		p.queues[queueKey{string(rec.Topic), rec.QueueID}] = q
	}
	return q
}

// finish decides on the end of the log, and hands the holes to the repairer.
func (p *planner) finish(t tail) (err error) {
	r, s := p.r, p.r.s
	for _, q := range p.queues {
		if q.suspect != nil {
			p.holes = append(p.holes, *q.suspect)
		}
	}

	r.end = t.end
	r.used = t.used
	if r.rep.Cut >= 0 {
		r.end = r.rep.Cut
		if r.used, err = s.usedIn(r.end, s.high()); err != nil {
			return err
		}
	} else {
		// Fillers also replace a lost end, because offsets, metadata and replicas refer to its positions. The frames of a
		// group cannot be made up there. After a crash the queues of Apache may be ahead of its log.
		why := cmp.Or(t.err, errLostEnd)
		lost := p.known >= t.end+message.MinFillerBytes || p.known > t.end && p.known%s.o.SegmentBytes == 0
		if lost && s.units == nil && (s.state != nil || !s.unclean()) {
			p.holes = append(p.holes, damage{from: t.end, to: p.known, err: why, zeros: t.used == t.end, before: t.last})
			r.end = p.known
		}
		if r.used > r.end || s.units != nil && p.known > r.end {
			r.rep.Cut = r.end
			r.rep.CutReason = why.Error()
		}
		r.used = max(r.used, r.end)
		r.rep.Lost += r.used - r.end
	}

	r.hasVoids = len(p.voids.spans) > 0
	r.holes = joined(p.holes)
	for _, d := range r.holes {
		r.rep.Filled = append(r.rep.Filled, Filled{d.from, d.to, d.err.Error()})
		if !d.zeros {
			r.rep.Lost += d.to - d.from
		}
		if err := r.readClaims(d); err != nil {
			return err
		}
	}
	return nil
}

// claim is the place in a queue that a corrupt record names for itself.
type claim struct {
	queue  queueKey
	offset int64
	pos    int64
	count  int // of its messages
}

// readClaims notes the claims of the corrupt records in the first part of a hole.
func (r *repairer) readClaims(d damage) error {
	if d.zeros {
		return nil
	}
	b, err := r.s.readLog(d.from, min(d.to-d.from, 8*readAhead))
	if err != nil {
		return err
	}

	log := resume.InRecords(b, d.from)
	var rec message.Record
	for pos := d.from; pos < log.Limit; pos = log.After(pos) {
		if message.ParseRecord(b[pos-d.from:], &rec) == nil && rec.PhysicalOffset == pos && queued(&rec) {
			r.claims = append(r.claims, claim{queueKey{string(rec.Topic), rec.QueueID}, rec.QueueOffset, pos, rec.Count()})
		}
	}
	return nil
}
