package engine

import (
	"rmq/engine/internal/queue"
	"rmq/message"
)

// maxRun bounds the time for which a run holds the lock of its queue and that of the index.
const maxRun = 1024

// addSiblings dispatches the siblings of r, which add has just taken, from the start of b. It returns their bytes.
// They need no parsing, because they differ from r only in their sizes and the ends of their unique keys.
func (d *dispatcher) addSiblings(pos int64, r *message.Record, b []byte) int {
	if d.replay != nil || r.PhysicalOffset != pos || !r.SysFlag.ConsumesOffset() || !d.siblings.Begin(r, b) {
		return 0
	}
	uniq, keys, tags := d.scanner.Scan(r.Properties)
	if len(keys) > 0 || r.IsFiller() {
		d.siblings.Pause()
		return 0
	}
	run := d.findSiblings(r, b)
	if len(run) == 0 {
		return 0
	}

	code := d.queues.CodeOfTags(r, tags)
	before := d.storeBatch()
	hash := d.queues.Hash(r.Topic, r.QueueID)
	bytes := 0
	if d.err == nil {
		bytes = d.queues.Confirm(nil, hash, r.Topic, r.QueueID).ExtendRun(r, code, run)
	}
	if bytes == 0 {
		d.siblings.Pause()
	} else if d.index != nil {
		d.err = d.index.PutRun(r, uniq, run)
	}
	d.announceAll(before)
	d.announceRun(hash, code, b[:bytes])
	return bytes
}

// findSiblings returns the siblings of r at the start of b. Those of a batch that was encoded in its place are known already.
func (d *dispatcher) findSiblings(r *message.Record, b []byte) []message.Member {
	pos := r.PhysicalOffset + int64(r.Size)
	if known := d.reader.Chunk.MembersFrom(pos); known != nil {
		n := 0
		for left := len(b); n < min(len(known), maxRun) && int(known[n].Size) <= left; n++ {
			left -= int(known[n].Size)
		}
		return known[:n]
	}

	d.members = d.members[:0]
	for at := 0; len(d.members) < maxRun; {
		if len(d.members)%dispatchBatch == 0 {
			d.touchAhead(pos+int64(at), int64(r.Size))
		}
		rec := d.siblings.Next(b[at:])
		if rec == nil {
			break
		}
		d.members = append(d.members, message.Member{Size: int32(len(rec)), KeyEnd: [message.KeyEndBytes]byte(d.siblings.KeyEnd(rec))})
		at += len(rec)
	}
	return d.members
}

// announceRun is announce for the records of the run, which are in b.
func (d *dispatcher) announceRun(hash uint64, tags int64, b []byte) {
	if d.arrive == nil || !d.l.Pace.Watched(hash) {
		return
	}
	it := queue.Item{Hash: hash, Tags: tags}
	for len(b) > 0 && message.ParseRecord(b, &it.Rec) == nil && !d.announce(&it) {
		b = b[it.Rec.Size:]
	}
}
