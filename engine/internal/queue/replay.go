package queue

import (
	"slices"

	"rmq/internal/disk/format"
	"rmq/message"
)

// queueClaim is a record of the log and the queue offset that it claims to have.
type queueClaim struct {
	offset int64
	entry  format.CQEntry
	more   []int64 // the tags of the further messages of an inner batch
	sealed bool    // a checksum covers the offset
}

// count returns the number of offsets that the record takes.
func (c *queueClaim) count() int64 { return 1 + int64(len(c.more)) }

// has reports whether offset is one of them.
func (c *queueClaim) has(offset int64) bool { return offset >= c.offset && offset-c.offset < c.count() }

// entryAt returns the entry for such an offset.
func (c *queueClaim) entryAt(offset int64) format.CQEntry {
	e := c.entry
	if offset > c.offset {
		e.TagsHash = c.more[offset-c.offset-1]
	}
	return e
}

// Replay puts the records that a recovery reads into their queues. It accepts every record that the dispatcher of
// a running store does. It also detects queue offsets that were damaged on the disk: the offsets of a queue count up by
// one, so records that contradict the queue wait until two of them agree.
type Replay struct {
	checked  bool // a checksum covers the queue offsets: they are true
	complete bool // the queues have all records before the replay, so any gap is in the log itself
	waiting  map[*ConsumeQueue][]queueClaim
}

const maxClaims = 4 // records that may wait for one queue

// put puts a record into q, now or when its offset is certain.
func (r *Replay) put(q *ConsumeQueue, c queueClaim) error {
	claims := r.waiting[q]
	end := c.entry.Offset + int64(c.entry.Size)
	if r.checked {
		return r.take(q, c)
	}
	isNext := claims == nil && c.offset == q.Max()
	if isNext || end <= q.EndPos() {
		return r.take(q, c)
	}

	c.more = slices.Clone(c.more)
	claims = append(claims, c)
	first, certain := firstOffset(q, claims)
	if !certain && len(claims) < maxClaims {
		r.waiting[q] = claims
		return nil
	}

	// If the offsets are certain, a record that claims another one is damaged. If not, each gets the offset it claims.
	delete(r.waiting, q)
	if e := claims[0].entry; certain && first == 0 && claims[0].offset == 0 {
		q.beginAgain(e.Offset + int64(e.Size))
	}
	next := first
	for i, c := range claims {
		at := next
		next += c.count()
		if certain && c.offset != at && !c.sealed && !beforeLoss(q, claims[i:], at) {
			q.lose(at, c)
			continue
		}
		if err := r.take(q, c); err != nil {
			return err
		}
	}
	return nil
}

// beforeLoss reports whether the first of claims, which has a lower offset than at, is followed by lost records: its
// offset is free, and the log has room for them.
func beforeLoss(q *ConsumeQueue, claims []queueClaim, at int64) bool {
	c := claims[0]
	room := (claims[len(claims)-1].entry.Offset - c.entry.Offset - int64(c.entry.Size)) / message.MinFillerBytes
	return c.offset >= q.Max() && c.offset < at && at-c.offset <= room
}

// take puts a record at its own offset.
func (r *Replay) take(q *ConsumeQueue, c queueClaim) error {
	e := c.entry
	err := q.put(c.offset, e.Offset, e.Size, e.TagsHash, c.more...)
	if r.complete && IsGap(err) {
		err = q.putAfterGap(c.offset, e.Offset, e.Size, e.TagsHash, c.more...)
	}
	return err
}

// firstOffset returns the queue offset of the first of claims, which are consecutive records of q. It returns true if
// two of them agree on that offset, or if one agrees with the end of the queue.
func firstOffset(q *ConsumeQueue, claims []queueClaim) (int64, bool) {
	var firsts []int64
	var before int64
	for _, c := range claims {
		first := c.offset - before
		if next := q.Max(); first == next || c.offset == next || slices.Contains(firsts, first) {
			return first, true
		}
		firsts = append(firsts, first)
		before += c.count()
	}
	return 0, false
}

// Finish puts the waiting records as a running store would: the log ends here, so nothing contradicts them.
func (r *Replay) Finish() error {
	for q, claims := range r.waiting {
		for _, c := range claims {
			if err := r.take(q, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// lose drops a record whose head is damaged. If offset is the next one of a queue with entries, a filler takes it.
func (q *ConsumeQueue) lose(offset int64, c queueClaim) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.t.o.Logger.Error("corruption: a damaged record claims an impossible queue offset, so no consumer gets it",
		"position", c.entry.Offset, "topic", q.topic, "queue", q.id, "claims", c.offset, "offset", offset)
	if offset == q.mark.Load() && q.low.Load() < offset {
		q.closeGap(offset + 1)
	}
}

// NewReplay begins a replay; see the fields of that name.
func NewReplay(checked, complete bool) *Replay {
	return &Replay{checked: checked, complete: complete, waiting: map[*ConsumeQueue][]queueClaim{}}
}
