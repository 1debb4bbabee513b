package client

import (
	"fmt"
	"slices"

	"rmq/message"
)

// pulled is verified records of one response that wait for Poll. They become messages only there: thousands of waiting
// messages would leave the processor's cache, and the garbage collector would follow all their pointers.
type pulled struct {
	queue   MessageQueue
	body    []byte // of the response
	records []pulledRecord
	// unpacked has a message for each record if any is compressed, else it is nil. Queues then decompress side by side.
	unpacked []*MessageExt
}

// pulledRecord is a record in the body of a response.
type pulledRecord struct {
	offset   int64 // in its queue
	at, size int32
	sibling  bool // of the record before it, see [message.Siblings]
}

// verifyPulled returns the records of body that sub wants, the number of sound ones, and the queue offset after those.
// With an error they end before the bad record.
func verifyPulled(body []byte, q MessageQueue, sub *subscription) (p pulled, sound int, next int64, err error) {
	p = pulled{queue: q, body: body}
	// The first record gives an estimate of their number.
	p.records = make([]pulledRecord, 0, len(body)/max(message.RecordSize(body), message.MinRecordBytes)+1)
	compressed := false
	var r message.Record
	var siblings message.Siblings
	for at := 0; at < len(body); {
		if err = parseVerified(body[at:], &r); err != nil {
			err = fmt.Errorf("message %d of the response: %w", sound, err)
			break
		}
		sound++
		next = r.QueueOffset + 1
		// Brokers compare only the hashes of tags, which can collide.
		wanted := sub.tags == nil || sub.wants(r.Properties.Get(message.PropTags))
		if wanted {
			p.records = append(p.records, pulledRecord{r.QueueOffset, int32(at), r.Size, false})
			compressed = compressed || r.SysFlag.Has(message.FlagCompressed)
		}
		at += int(r.Size)

		if compressed || !wanted || !siblings.Begin(&r, body[at:]) {
			continue
		}
		for rec := siblings.Next(body[at:]); rec != nil && rec.Sound(); rec = siblings.Next(body[at:]) {
			p.records = append(p.records, pulledRecord{next, int32(at), int32(len(rec)), true})
			sound++
			next++
			at += len(rec)
		}
	}
	if compressed {
		p.unpacked = p.appendMessages(nil)
	}
	return p, sound, next, err
}

// appendMessages appends a message for each record.
func (p *pulled) appendMessages(dst []*MessageExt) []*MessageExt {
	if p.unpacked != nil {
		return append(dst, p.unpacked...)
	}
	dst = slices.Grow(dst, len(p.records))
	all := make([]MessageExt, len(p.records))
	queue := p.queue
	var r message.Record
	for i, place := range p.records {
		b := p.body[place.at:][:place.size]
		m := &all[i]
		if place.sibling && i > 0 {
			*m = all[i-1]
			m.Body, m.Properties = message.Sibling(b).Parts(&r)
			m.QueueOffset++
			m.CommitLogOffset += int64(m.StoreBytes)
			m.StoreBytes, m.raw = len(b), b
		} else {
			_ = message.ParseRecord(b, &r) // verifyPulled has parsed it before
			m.fill(b, &r, &queue)
		}
		dst = append(dst, m)
	}
	return dst
}

// bytes returns the size of the records.
func (p *pulled) bytes() (n int) {
	for _, r := range p.records {
		n += int(r.size)
	}
	return n
}

// readAhead is the records of a queue that were pulled, and not yet returned by Poll. The zero value is empty.
type readAhead struct {
	responses []pulled // oldest first; none is empty
	count     int
	bytes     int
}

func (a *readAhead) add(p pulled) {
	if len(p.records) > 0 {
		a.responses = append(a.responses, p)
		a.count += len(p.records)
		a.bytes += p.bytes()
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
			*rest = pulled{} // an idle queue must not keep its last response in memory
			a.responses = a.responses[1:]
		}
		a.bytes -= front.bytes()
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
