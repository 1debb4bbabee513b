package engine

import (
	"sync"

	"rmq/engine/format"
	"rmq/internal/binenc"
	"rmq/message"
)

// siblingRun is records that follow a dispatched one as its [message.Siblings]. They need no parsing, and share all that
// queue and index want to know, except for their sizes and the hashes of their keys.
type siblingRun struct {
	model  *message.Record
	pos    int64 // of the first
	tags   int64
	uniq   []byte // of the model
	sizes  []int32
	hashes []int32
}

// maxRun bounds the time for which a run holds the lock of its queue and that of the index.
const maxRun = 1024

// addSiblings dispatches the siblings of r, which add has just taken, from the start of b. It returns their bytes.
func (d *Dispatcher) addSiblings(pos int64, r *message.Record, b []byte) int {
	if d.replay != nil || r.PhysicalOffset != pos || !r.SysFlag.ConsumesOffset() || !d.siblings.Begin(r, b) {
		return 0
	}
	uniq, keys, tags := d.scanner.Scan(r.Properties)
	if len(keys) > 0 || r.IsFiller() {
		d.siblings.Pause()
		return 0
	}
	run := &d.sameRun
	*run = siblingRun{r, pos + int64(r.Size), d.l.codeOfTags(r, tags), uniq, run.sizes[:0], run.hashes[:0]}
	stem := binenc.StringHash(format.IndexTopicHash(r.Topic), uniq[:len(uniq)-message.KeyEndBytes])
	if members := d.reader.c.membersFrom(run.pos); members != nil {
		run.take(members, stem, len(b))
	} else {
		d.findSiblings(b, stem)
	}
	if len(run.sizes) == 0 {
		return 0
	}

	before := d.storeBatch()
	hash := d.queues.hash(r.Topic, r.QueueID)
	bytes := 0
	if d.err == nil {
		bytes = d.queues.confirm(nil, hash, r.Topic, r.QueueID).extendRun(run)
	}
	if bytes == 0 {
		d.siblings.Pause()
	} else if d.index != nil {
		d.err = d.index.putRun(run)
	}
	d.announceAll(before)
	d.announceRun(hash, b[:bytes])
	return bytes
}

// findSiblings fills the run from the start of b. stem is the hash of a unique key up to its end.
func (d *Dispatcher) findSiblings(b []byte, stem int32) {
	run := &d.sameRun
	for at := 0; len(run.sizes) < maxRun; {
		if len(run.sizes)%dispatchBatch == 0 {
			d.touchAhead(run.pos+int64(at), int64(run.model.Size))
		}
		rec := d.siblings.Next(b[at:])
		if rec == nil {
			return
		}
		run.sizes = append(run.sizes, int32(len(rec)))
		run.hashes = append(run.hashes, format.IndexKeyHash(stem, d.siblings.KeyEnd(rec)))
		at += len(rec)
	}
}

// take is findSiblings for records that are known already, as far as they fit into so many bytes.
func (run *siblingRun) take(members []message.Member, stem int32, bytes int) {
	for i := range members[:min(len(members), maxRun)] {
		m := &members[i]
		if bytes -= int(m.Size); bytes < 0 {
			return
		}
		run.sizes = append(run.sizes, m.Size)
		run.hashes = append(run.hashes, format.IndexKeyHash(stem, m.KeyEnd[:]))
	}
}

// outline describes a batch in a chunk, whose records have the same properties except for the ends of their unique keys.
type outline struct {
	pos     int64
	members []message.Member
	older   *outline
}

// outline notes the batch that is being placed at pos. Called with the append lock held.
func (c *chunk) outline(pos int64, b *message.CheckedBatch) {
	if len(b.Sizes()) < dispatchBatch {
		return
	}
	if c.members == nil {
		c.members = memberLists.Get().(*[]message.Member)
	}
	before := len(*c.members)
	if *c.members = b.AppendMembers(*c.members); len(*c.members) > before {
		c.outlines.Store(&outline{pos, (*c.members)[before:], c.outlines.Load()})
	}
}

// memberLists recycles chunk.members.
var memberLists = sync.Pool{New: func() any { return new([]message.Member) }}

// membersFrom returns the records of a batch from pos on, if that is not its first. c may be nil.
func (c *chunk) membersFrom(pos int64) []message.Member {
	if c == nil {
		return nil
	}
	for o := c.outlines.Load(); o != nil; o = o.older {
		if o.pos >= pos {
			continue
		}
		at := o.pos
		for i := range o.members {
			if at == pos {
				return o.members[i:]
			}
			at += int64(o.members[i].Size)
		}
		break
	}
	return nil
}

// announceRun is announce for the records of the run, which are in b.
func (d *Dispatcher) announceRun(hash uint64, b []byte) {
	if d.arrive == nil || !d.watches.any(hash) {
		return
	}
	it := dispatchItem{hash: hash, tags: d.sameRun.tags}
	for len(b) > 0 && message.ParseRecord(b, &it.rec) == nil && !d.announce(&it) {
		b = b[it.rec.Size:]
	}
}

// extendRun adds the entries of run and returns their bytes in the log. It returns 0 unless they simply follow the last one.
func (q *ConsumeQueue) extendRun(run *siblingRun) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	next := q.mark.Load()
	if q.minPos < 0 || next != run.model.QueueOffset+1 || q.end != run.pos {
		return 0
	}
	pos := run.pos
	for _, size := range run.sizes {
		q.add(next, pos, size, run.tags)
		pos += int64(size)
		next++
	}
	q.end = pos
	q.mark.Advance(next)
	return int(pos - run.pos)
}

// putRun is put for the records of a run.
func (x *indexService) putRun(run *siblingRun) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := message.Record{PhysicalOffset: run.pos, StoreTimestamp: run.model.StoreTimestamp}
	k := indexKeys{uniq: run.uniq} // of a unique key only the hash is read
	for i := 0; i < len(run.sizes) && x.rebuild == nil; i++ {
		k.hash = run.hashes[i]
		if err := x.putLocked(&r, &k); err != nil {
			if err = x.absorb(err); err != nil {
				return err
			}
		}
		r.PhysicalOffset += int64(run.sizes[i])
	}
	return nil
}
