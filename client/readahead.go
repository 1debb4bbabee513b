package client

import (
	"fmt"
	"slices"
	"sync"
	"unsafe"

	"rmq/message"
)

// pulled is verified records of one response that wait for Poll. They become messages only there: thousands of waiting
// messages would leave the processor's cache, and the garbage collector would follow all their pointers.
type pulled struct {
	queue   MessageQueue
	body    []byte // of the response
	records []pulledRecord
	// unpacked has a message for each record if any is compressed, else it is nil. Queues then decompress side by side.
	unpacked   []*MessageExt
	compressed bool
	// memory is the bytes of the whole response, which stay until its last message has gone.
	memory int
}

// pulledRecord is a record in the body of a response, or a member of an inner batch there.
type pulledRecord struct {
	offset   int64 // in its queue
	at, size int32
	mark     int32 // of a member that is not compressed
	sibling  bool  // of the record before it, see [message.Siblings]
}

// verifyPulled returns the records of body that sub wants, the number of sound ones, and the queue offset after those.
// With an error they end before the bad record. An inner batch may begin before the offset from.
func verifyPulled(body []byte, q MessageQueue, from int64, sub *subscription) (p pulled, sound int, next int64, err error) {
	p = pulled{queue: q, body: body}
	// The first record gives an estimate of their number.
	p.records = make([]pulledRecord, 0, len(body)/max(message.RecordSize(body), message.MinRecordBytes)+1)
	var r message.Record
	var siblings message.Siblings
	for at := 0; at < len(body); {
		err = parseVerified(body[at:], &r)
		if err == nil && r.SysFlag.InnerBatch() {
			if err = p.addMembers(&r, at, from, sub); err == nil {
				next = r.Next()
				sound += int(next - max(r.QueueOffset, min(from, next)))
				at += int(r.Size)
				continue
			}
		}
		if err != nil {
			err = fmt.Errorf("message %d of the response: %w", sound, err)
			break
		}
		sound++
		next = r.QueueOffset + 1
		// Brokers compare only the hashes of tags, which can collide.
		wanted := sub.tags == nil || sub.wants(r.Properties.Get(message.PropTags))
		if wanted {
			p.records = append(p.records, pulledRecord{r.QueueOffset, int32(at), r.Size, 0, false})
			p.compressed = p.compressed || r.SysFlag.Has(message.FlagCompressed)
		}
		at += int(r.Size)

		if p.compressed || !wanted || !siblings.Begin(&r, body[at:]) {
			continue
		}
		for rec := siblings.Next(body[at:]); rec != nil && rec.Sound(); rec = siblings.Next(body[at:]) {
			p.records = append(p.records, pulledRecord{next, int32(at), int32(len(rec)), 0, true})
			sound++
			next++
			at += len(rec)
		}
	}
	if len(p.records) > 0 {
		p.memory += len(body) + len(p.records)*messageBytes
	}
	return p, sound, next, err
}

// messageBytes is the memory of a message beside its record.
const messageBytes = int(unsafe.Sizeof(MessageExt{}))

// cursor is one message that presents the records of a response in turn.
type cursor struct {
	m          MessageExt
	keep       bool // copies of m must stay valid
	batch      message.InnerBatch
	properties []byte // of a member that is not kept
}

var cursors = sync.Pool{New: func() any { return new(cursor) }}

func newCursor(keep bool) *cursor {
	c := cursors.Get().(*cursor)
	c.keep = keep
	return c
}

func (c *cursor) release() {
	c.m = MessageExt{}
	c.batch.Close()
	cursors.Put(c)
}

// eachOfRecord calls f with the message at place i of p, and with the following ones that share its record or are its siblings. It
// returns their number, and the memory that their decompression has taken.
func (c *cursor) eachOfRecord(p *pulled, i int, f func(*MessageExt)) (n, bodyBytes int) {
	places := p.records[i:]
	m := &c.m
	var r message.Record
	b := p.body[places[0].at:][:places[0].size]
	_ = message.ParseRecord(b, &r) // verifyPulled has parsed it before
	m.BodyErr = nil
	m.fill(b, &r, &p.queue)
	if r.SysFlag.InnerBatch() {
		return c.eachMember(places, &r, f)
	}
	if m.SysFlag.Has(message.FlagCompressed) && m.BodyErr == nil {
		bodyBytes = cap(m.Body)
	}
	f(m)
	for n = 1; n < len(places) && places[n].sibling; n++ {
		b = p.body[places[n].at:][:places[n].size]
		m.Body, m.Properties = message.Sibling(b).Parts(&r)
		m.QueueOffset++
		m.CommitLogOffset += int64(m.StoreBytes)
		m.StoreBytes = len(b)
		m.raw = b
		f(m)
	}
	return n, bodyBytes
}

// each calls f with each message of p.
func (c *cursor) each(p *pulled, f func(*MessageExt)) {
	for _, m := range p.unpacked {
		f(m)
	}
	for i := len(p.unpacked); i < len(p.records); {
		n, _ := c.eachOfRecord(p, i, f)
		i += n
	}
}

// keeper returns a function that appends a copy of its message to dst, at most n times.
func keeper(dst *[]*MessageExt, n int) func(*MessageExt) {
	copies := make([]MessageExt, n)
	*dst = slices.Grow(*dst, n)
	return func(m *MessageExt) {
		copies[0] = *m
		*dst = append(*dst, &copies[0])
		copies = copies[1:]
	}
}

// unpack decompresses records until they fill room, at least one, and drops the rest. It returns the offset of the next pull,
// which is next if all are kept.
func (p *pulled) unpack(room int, next int64) int64 {
	c := newCursor(true)
	defer c.release()
	keep := keeper(&p.unpacked, len(p.records))
	for i := 0; i < len(p.records); i = len(p.unpacked) {
		if i > 0 && p.memory > room {
			next = p.records[i].offset
			p.records = p.records[:i]
			break
		}
		_, bodyBytes := c.eachOfRecord(p, i, keep)
		p.memory += bodyBytes
	}
	return next
}

// appendMessages appends a message for each record.
func (p *pulled) appendMessages(dst []*MessageExt) []*MessageExt {
	if p.unpacked != nil {
		return append(dst, p.unpacked...)
	}
	c := newCursor(true)
	defer c.release()
	c.each(p, keeper(&dst, len(p.records)))
	return dst
}

// readAhead is the records of a queue that were pulled, and not yet returned by Poll. The zero value is empty.
type readAhead struct {
	responses []pulled // oldest first; none is empty
	count     int
	bytes     int // memory of the responses
}

func (a *readAhead) add(p pulled) {
	if len(p.records) > 0 {
		a.responses = append(a.responses, p)
		a.count += len(p.records)
		a.bytes += p.memory
	}
}

// take removes the first n records, which a must have, and appends them to dst.
func (a *readAhead) take(dst []pulled, n int) []pulled {
	a.count -= n
	for n > 0 {
		rest := &a.responses[0]
		front := *rest
		k := min(n, len(rest.records))
		front.records, rest.records = rest.records[:k], rest.records[k:]
		if rest.unpacked != nil {
			front.unpacked, rest.unpacked = rest.unpacked[:k], rest.unpacked[k:]
		}
		if len(rest.records) == 0 {
			a.bytes -= rest.memory
			*rest = pulled{} // an idle queue must not keep its last response in memory
			a.responses = a.responses[1:]
		}
		dst = append(dst, front)
		n -= k
	}
	return dst
}

// offsets returns the queue offsets of the first and the last record. a must not be empty.
func (a *readAhead) offsets() (first, last int64) {
	newest := a.responses[len(a.responses)-1].records
	return a.responses[0].records[0].offset, newest[len(newest)-1].offset
}
