package engine

import (
	"bytes"

	"rmq/engine/format"
	"rmq/message"
)

// dispatchItem is a parsed record. Its bytes belong to the reader, which applies the batch before it releases them.
type dispatchItem struct {
	pos  int64
	rec  message.Record
	hash uint64 // of the queue
	q    *ConsumeQueue
	tags int64 // the hash in its queue entry
	// follows is set if the item before it is of the same queue, as in a message batch. Such a run is applied together.
	follows bool
}

// set fills it for the record at pos, which has these tags. before is the previous item of its batch, or nil.
func (t *queueTable) set(it, before *dispatchItem, pos int64, r *message.Record, tags []byte) {
	it.pos = pos
	it.rec = *r
	it.q = nil
	it.hash = 0
	it.follows = false
	if !r.SysFlag.ConsumesOffset() {
		return
	}
	it.tags = t.codeOfTags(r, tags)
	if before != nil {
		it.hash = before.hash
		it.follows = before.rec.QueueID == r.QueueID && before.rec.SysFlag.ConsumesOffset() && bytes.Equal(before.rec.Topic, r.Topic)
	}
	if !it.follows {
		it.hash = t.hash(r.Topic, r.QueueID)
	}
}

// touch brings the queues of the items into the processor's cache. No branch in its loops waits for a load.
func (t *queueTable) touch(items []dispatchItem) (sum int64) {
	for i := range items {
		items[i].q = t.likely(items[i].hash)
	}
	for i := range items {
		if q := items[i].q; q != nil {
			sum += q.mark.Load()
		}
	}
	return sum
}

// putAll puts items into their queues up to the first error, and returns the number before that. replay is nil unless a recovery runs.
func (t *queueTable) putAll(items []dispatchItem, replay *queueReplay) (done int, err error) {
	for done < len(items) {
		it := &items[done]
		done++
		if !it.rec.SysFlag.ConsumesOffset() {
			continue
		}
		q := t.confirm(it.q, it.hash, it.rec.Topic, it.rec.QueueID) // touch has guessed by the hash alone
		if err := q.enqueue(it, replay); err != nil {
			return done - 1, err
		}
		if done < len(items) && items[done].follows && replay == nil {
			done += q.extend(items[done:])
		}
	}
	return done, nil
}

func (q *ConsumeQueue) enqueue(it *dispatchItem, replay *queueReplay) error {
	r := &it.rec
	if r.QueueOffset < q.max() {
		if err := q.yieldLostOffsets(it.pos, r); err != nil {
			return err
		}
	}
	if replay != nil {
		return replay.put(q, queueClaim{r.QueueOffset, format.CQEntry{Offset: it.pos, Size: r.Size, TagsHash: it.tags}})
	}
	if r.QueueOffset == 0 && q.t.o.Plain {
		q.beginAgain(it.pos + int64(r.Size))
	}
	err := q.put(r.QueueOffset, it.pos, r.Size, it.tags)
	if isGap(err) {
		return q.putAfterGap(r.QueueOffset, it.pos, r.Size, it.tags)
	}
	return err
}

// extend adds the entries of items under one hold of the lock, as long as they are records of q that simply follow its
// last one. It returns their number.
func (q *ConsumeQueue) extend(items []dispatchItem) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	next := q.mark.Load()
	if q.minPos < 0 || next == 0 {
		return 0
	}
	n := 0
	for ; n < len(items); n++ {
		it := &items[n]
		end := it.pos + int64(it.rec.Size)
		if !it.follows || it.rec.QueueOffset != next || end <= q.end {
			break
		}
		q.add(next, it.pos, it.rec.Size, it.tags)
		q.end = end
		next++
	}
	q.mark.Advance(next)
	return n
}

// extendRun adds the entries of the siblings that follow model, and returns their bytes in the log. It returns 0 unless they simply follow the last one.
func (q *ConsumeQueue) extendRun(model *message.Record, tags int64, run []message.Member) int {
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
