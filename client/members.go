package client

import (
	"fmt"
	"slices"
	"sync"

	"rmq/message"
)

// This file splits the inner batches that consumers get as the broker stores them.

// innerBatches recycles readers with their buffers.
var innerBatches = sync.Pool{New: func() any { return new(message.InnerBatch) }}

func putInnerBatch(b *message.InnerBatch) {
	b.Close()
	innerBatches.Put(b)
}

// addMembers adds the members of r from an offset on that sub wants. r begins at this index of the body.
func (p *pulled) addMembers(r *message.Record, at int, from int64, sub *subscription) error {
	b := innerBatches.Get().(*message.InnerBatch)
	defer putInnerBatch(b)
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

// fillMembers makes a message of each of the first places that is a member of r, and returns their number. all[0] was filled from r
// itself. bodyBytes is the memory that decompression has taken.
func fillMembers(all []MessageExt, places []pulledRecord, r *message.Record) (n, bodyBytes int) {
	for n < len(places) && places[n].at == places[0].at {
		n++
	}
	b := innerBatches.Get().(*message.InnerBatch)
	defer putInnerBatch(b)
	model := all[0]
	compressed := r.SysFlag.Has(message.FlagCompressed)
	if !compressed {
		b.Resume(r, int(places[0].offset-r.QueueOffset), int(places[n-1].offset-r.QueueOffset), places[0].mark)
	} else if err := b.Open(r); err != nil {
		model.BodyErr = fmt.Errorf("batch of message %s: %w", model.OffsetID(), err)
	}
	if model.BodyErr == nil {
		model.SysFlag = b.SysFlag()
	}

	size := 0
	for _, place := range places[:n] {
		if model.BodyErr == nil {
			i := int(place.offset - r.QueueOffset)
			_, body, _ := b.Item(i)
			if size += b.PropertiesBytes(i); compressed {
				bodyBytes += len(body)
			}
		}
	}
	memory := make([]byte, 0, size+bodyBytes)
	for k, place := range places[:n] {
		m := &all[k]
		*m = model
		i := int(place.offset - r.QueueOffset)
		m.QueueOffset = place.offset
		m.CommitLogOffset += int64(i)
		if m.BodyErr != nil {
			continue
		}
		m.Flag, m.Body, _ = b.Item(i)
		if compressed {
			m.Body = slices.Clip(append(memory, m.Body...))
			memory = memory[len(m.Body):len(m.Body):cap(memory)]
		}
		m.Properties = slices.Clip(b.AppendProperties(memory, i))
		memory = memory[len(m.Properties):len(m.Properties):cap(memory)]
		m.StoreBytes = b.RecordBytes(i)
	}
	return n, bodyBytes
}
