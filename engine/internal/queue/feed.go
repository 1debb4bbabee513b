package queue

import (
	"bytes"

	"rmq/internal/disk/format"
	"rmq/message"
)

// Item is a parsed record. Its bytes belong to the reader, which applies the batch before it releases them.
type Item struct {
	pos  int64
	Rec  message.Record
	Hash uint64 // of the queue
	q    *ConsumeQueue
	Tags int64 // the hash in its queue entry
	// More has those of the further messages of an inner batch.
	More []int64
	// Follows is set if the item before it is of the same queue, as in a message batch. Such a run is applied together.
	Follows bool
}

// Set fills it for the record at pos, which has these tags. before is the previous item of its batch, or nil.
func (t *Table) Set(it, before *Item, pos int64, r *message.Record, tags []byte) {
	it.pos = pos
	it.Rec = *r
	it.q = nil
	it.Hash = 0
	it.More = nil
	it.Follows = false
	if !r.SysFlag.ConsumesOffset() {
		return
	}
	it.Tags = t.CodeOfTags(r, tags)
	if before != nil {
		it.Hash = before.Hash
		it.Follows = before.Rec.QueueID == r.QueueID && before.Rec.SysFlag.ConsumesOffset() && bytes.Equal(before.Rec.Topic, r.Topic)
	}
	if !it.Follows {
		it.Hash = t.Hash(r.Topic, r.QueueID)
	}
}

// Touch brings the queues of the items into the processor's cache. No branch in its loops waits for a load.
func (t *Table) Touch(items []Item) (sum int64) {
	for i := range items {
		items[i].q = t.Likely(items[i].Hash)
	}
	for i := range items {
		if q := items[i].q; q != nil {
			sum += q.mark.Load()
		}
	}
	return sum
}

// PutAll puts items into their queues up to the first error, and returns the number before that. replay is nil unless a recovery runs.
func (t *Table) PutAll(items []Item, replay *Replay) (done int, err error) {
	for done < len(items) {
		it := &items[done]
		done++
		if !it.Rec.SysFlag.ConsumesOffset() {
			continue
		}
		q := t.Confirm(it.q, it.Hash, it.Rec.Topic, it.Rec.QueueID) // Touch has guessed by the hash alone
		if err := q.enqueue(it, replay); err != nil {
			return done - 1, err
		}
		if done < len(items) && items[done].Follows && replay == nil {
			done += q.extend(items[done:])
		}
	}
	return done, nil
}

func (q *ConsumeQueue) enqueue(it *Item, replay *Replay) error {
	r := &it.Rec
	if r.QueueOffset < q.Max() {
		if err := q.yieldLostOffsets(it.pos, r); err != nil {
			return err
		}
	}
	if replay != nil {
		e := format.CQEntry{Offset: it.pos, Size: r.Size, TagsHash: it.Tags}
		return replay.put(q, queueClaim{offset: r.QueueOffset, entry: e, more: it.More, sealed: r.HasChecksum()})
	}
	if r.QueueOffset == 0 && q.t.o.Plain {
		q.beginAgain(it.pos + int64(r.Size))
	}
	err := q.put(r.QueueOffset, it.pos, r.Size, it.Tags, it.More...)
	if IsGap(err) {
		return q.putAfterGap(r.QueueOffset, it.pos, r.Size, it.Tags, it.More...)
	}
	return err
}

// extend adds the entries of items under one hold of the lock, as long as they are records of q that simply follow its
// last one. It returns their number.
func (q *ConsumeQueue) extend(items []Item) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	next := q.mark.Load()
	if q.minPos < 0 || next == 0 {
		return 0
	}
	n := 0
	for ; n < len(items); n++ {
		it := &items[n]
		end := it.pos + int64(it.Rec.Size)
		if !it.Follows || len(it.More) > 0 || it.Rec.QueueOffset != next || end <= q.end {
			break
		}
		q.add(next, it.pos, it.Rec.Size, it.Tags)
		q.end = end
		next++
	}
	q.mark.Advance(next)
	return n
}

// ExtendRun adds the entries of the siblings that follow model, and returns their bytes in the log. It returns 0 unless they simply follow the last one.
func (q *ConsumeQueue) ExtendRun(model *message.Record, tags int64, run []message.Member) int {
	first := model.PhysicalOffset + int64(model.Size)
	q.mu.Lock()
	defer q.mu.Unlock()
	next := q.mark.Load()
	if q.minPos < 0 || next != model.QueueOffset+1 || q.end != first {
		return 0
	}
	pos := first
	for _, m := range run {
		q.add(next, pos, m.Size, tags)
		pos += int64(m.Size)
		next++
	}
	q.end = pos
	q.mark.Advance(next)
	return int(pos - first)
}
