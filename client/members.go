package client

import (
	"fmt"
	"slices"

	"rmq/message"
)

// This file splits the inner batches that consumers get as the broker stores them.

// addMembers adds the members of r from an offset on that sub wants. r begins at this index of the body.
func (p *pulled) addMembers(r *message.Record, at int, from int64, sub *subscription) error {
	c := newCursor(false)
	defer c.release()
	b := &c.batch
	compressed := r.SysFlag.Has(message.FlagCompressed)
	if !compressed || sub.tags != nil { // otherwise it is decompressed once, when there is room
		if err := b.Open(r); err != nil {
			return err
		}
	}
	before := len(p.records)
	next := r.Next()
	p.records = slices.Grow(p.records, r.Count()*((len(p.body)-at)/int(r.Size)))
	for offset := max(r.QueueOffset, from); offset < next; offset++ {
		if sub.tags != nil {
			if _, _, own := b.Item(int(offset - r.QueueOffset)); !sub.wants(own.Get(message.PropTags)) {
				continue
			}
		}
		place := pulledRecord{offset: offset, at: int32(at), size: r.Size}
		if !compressed {
			place.mark = b.Mark(int(offset - r.QueueOffset))
		}
		p.records = append(p.records, place)
	}
	added := len(p.records) - before
	p.memory += added * len(r.Properties) // each gets a copy
	p.compressed = p.compressed || compressed && added > 0
	return nil
}

// eachMember makes c.m, which was filled from r, each of the first places that is a member of r, and calls f with it. It returns their
// number, and the memory that their decompression has taken.
func (c *cursor) eachMember(places []pulledRecord, r *message.Record, f func(*MessageExt)) (n, bodyBytes int) {
	for n < len(places) && places[n].at == places[0].at {
		n++
	}
	places = places[:n]
	b := &c.batch
	m := &c.m
	compressed := r.SysFlag.Has(message.FlagCompressed)
	if !compressed {
		b.Resume(r, int(places[0].offset-r.QueueOffset), int(places[n-1].offset-r.QueueOffset), places[0].mark)
	} else if err := b.Open(r); err != nil {
		m.BodyErr = fmt.Errorf("batch of message %s: %w", m.OffsetID(), err)
	}
	if m.BodyErr == nil {
		m.SysFlag = b.SysFlag()
	}

	var memory []byte // of the messages that are kept
	if c.keep && m.BodyErr == nil {
		size := 0
		for _, place := range places {
			i := int(place.offset - r.QueueOffset)
			if size += b.PropertiesBytes(i); compressed {
				_, body, _ := b.Item(i)
				bodyBytes += len(body)
			}
		}
		memory = make([]byte, 0, size+bodyBytes)
	}
	framing := 0 // the other bytes of a member's record, which are the same for all
	for _, place := range places {
		i := int(place.offset - r.QueueOffset)
		m.QueueOffset, m.CommitLogOffset = place.offset, r.PhysicalOffset+int64(i)
		if m.BodyErr == nil {
			m.Flag, m.Body, _ = b.Item(i)
			if !c.keep {
				c.properties = b.AppendProperties(c.properties[:0], i)
				m.Properties = c.properties
			} else {
				if compressed {
					m.Body = slices.Clip(append(memory, m.Body...))
					memory = memory[len(m.Body):len(m.Body):cap(memory)]
				}
				m.Properties = slices.Clip(b.AppendProperties(memory, i))
				memory = memory[len(m.Properties):len(m.Properties):cap(memory)]
			}
			if framing == 0 {
				framing = b.RecordBytes(i) - len(m.Body) - len(m.Properties)
			}
			m.StoreBytes = framing + len(m.Body) + len(m.Properties)
		}
		f(m)
	}
	return n, bodyBytes
}
