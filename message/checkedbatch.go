package message

import (
	"encoding/binary"
	"math"
	"slices"
)

// CheckedBatch is a message batch whose records are yet to be written. A log that takes one writes them in their place, which
// saves the copy and the passes that [AppendBatchRecords] and [StampRecord] need. The zero value is ready for Check, and can
// be used again and again.
type CheckedBatch struct {
	form  recordForm
	items []byte
	sizes []int32 // of the records
	bytes int
	alike bool // all items have the same properties, apart from the end of their unique keys
	keyAt int  // then the distance of that from the end of each item, if they have their own

	count int    // of the messages
	packs []pack // one for each record if they are inner batches

	topic   []byte // with its length
	lead    []byte // the first unique key as a property, if the items have none
	counter int    // at the end of that key
	end     []byte // what follows the properties of an item, from the byte that ends the last of them
}

// Check takes outer and items as [AppendBatchRecords] does, and keeps items. It reports false unless each item has a body, and
// properties that can be stored as they are and that plain accepts. AppendBatchRecords then makes the records, or names the
// error. plain is not asked about properties that differ from the previous ones only in the end of the unique key.
func (b *CheckedBatch) Check(outer *Message, items []byte, plain func(Properties) bool) bool {
	return b.CheckWithKeys(outer, items, BatchKeys{}, plain)
}

// CheckWithKeys is Check for items that may leave their unique keys to keys. plain must then reject those that have one.
func (b *CheckedBatch) CheckWithKeys(outer *Message, items []byte, keys BatchKeys, plain func(Properties) bool) bool {
	if !b.begin(outer, keys) {
		return false
	}
	sizes := b.sizes
	total := int64(0)
	var known knownProperties
	var beside int // bytes of a record beside its body
	for rest := items; len(rest) > 0; {
		size, _, body, props, complaint := batchItem(rest)
		if complaint != "" || len(body) == 0 {
			return false
		}
		if !known.has(props) {
			n := len(b.lead) + len(props) + len(b.endOf(props))
			if n > MaxPropertiesBytes || !b.storable(props, plain) {
				return false
			}
			b.alike = len(sizes) == 0 && (len(b.lead) > 0 || len(known.before) > 0)
			b.keyAt = len(known.after) + KeyEndBytes
			beside = b.form.headLen + len(b.topic) + 2 + n
		}
		sizes = append(sizes, int32(beside+len(body)))
		total += int64(beside + len(body))
		rest = rest[size:]
	}
	if total > math.MaxInt32 {
		return false
	}
	b.items, b.sizes, b.bytes = items, sizes, int(total)
	b.count = len(sizes)
	return total > 0
}

// begin empties b, and encodes what its records have in common.
func (b *CheckedBatch) begin(outer *Message, keys BatchKeys) bool {
	clear(b.packs)
	*b = CheckedBatch{sizes: b.sizes[:0], packs: b.packs[:0], topic: b.topic[:0], lead: b.lead[:0], end: b.end[:0]}
	f := &b.form
	if !outer.CRCSlot || outer.SysFlag.Transaction() != 0 || outer.SysFlag.Has(FlagInnerBatch) || outer.Properties.open() ||
		outer.Properties.alone() != "" || keys.First != nil && !keys.Valid() || f.init(outer, 0, outer.Properties) != nil {
		return false
	}
	b.topic = f.appendTopic(b.topic)
	b.end = append(b.end, valueEnd)
	if keys.First != nil {
		b.lead = append(append(append(b.lead, keyName...), keys.First...), valueEnd)
		b.counter = keys.counter()
		b.end = append(b.end, keys.wait()...)
	}
	b.end = append(append(b.end, f.more...), emptySlot...)
	return true
}

// storable reports whether the properties of an item need no change.
func (b *CheckedBatch) storable(props Properties, plain func(Properties) bool) bool {
	return props.alone() == "" && len(b.form.withoutCRC(props)) == len(props) && plain(props)
}

// knownProperties recognises the properties of the previous item, whatever the end of a unique key in them.
type knownProperties struct {
	keyPattern
	last Properties // nil before the first
}

// has reports whether props are known, and learns them if not.
func (k *knownProperties) has(props Properties) bool {
	if k.last != nil && string(props) == string(k.last) || k.matches(props) {
		return true
	}
	uniq, _, _ := props.Scan()
	k.learn(props, uniq)
	k.last = props
	return false
}

// endOf returns what follows props in their record.
func (b *CheckedBatch) endOf(props Properties) []byte {
	if props.open() {
		return b.end
	}
	return b.end[1:]
}

// Head returns that of the first record.
func (b *CheckedBatch) Head() Head {
	be := binary.BigEndian
	return Head{
		Size:    int(b.sizes[0]),
		QueueID: int32(be.Uint32(b.form.head[offQueueID:])),
		SysFlag: SysFlag(be.Uint32(b.form.head[offSysFlag:])),
		Topic:   slices.Clip(b.topic[b.form.topicLen:]),
	}
}

// Bytes returns the size of all records, 0 unless Check has reported true.
func (b *CheckedBatch) Bytes() int { return b.bytes }

// Count returns the number of messages.
func (b *CheckedBatch) Count() int { return b.count }

// Sizes returns the size of each record.
func (b *CheckedBatch) Sizes() []int32 { return b.sizes }

// Member is all that queue and index need to know of a record, if they know its model.
type Member struct {
	Size   int32
	KeyEnd [KeyEndBytes]byte
}

// AppendMembers appends one for each record, or none if their properties differ in more than the end of the unique key.
func (b *CheckedBatch) AppendMembers(dst []Member) []Member {
	if !b.alike {
		return dst
	}
	dst, end := slices.Grow(dst, len(b.sizes)), 0
	if len(b.lead) > 0 {
		keyEnd := [KeyEndBytes]byte(b.lead[len(b.lead)-1-KeyEndBytes:])
		for i, size := range b.sizes {
			putCounter(keyEnd[:], b.counter+i)
			dst = append(dst, Member{size, keyEnd})
		}
		return dst
	}
	// Record and item differ in size by the same number of bytes.
	added := int(b.sizes[0]) - int(binary.BigEndian.Uint32(b.items))
	for _, size := range b.sizes {
		end += int(size) - added
		dst = append(dst, Member{size, [KeyEndBytes]byte(b.items[end-b.keyAt:])})
	}
	return dst
}

// Put writes the stamped records into dst, which has Bytes. The first one gets queueOffset and pos.
func (b *CheckedBatch) Put(dst []byte, queueOffset, pos, storeMillis int64) {
	if b.Packed() {
		b.putPacked(dst, queueOffset, pos, storeMillis)
		return
	}
	be := binary.BigEndian
	head, headLen := b.form.head, b.form.headLen
	be.PutUint64(head[offBornHost+b.Head().SysFlag.bornBytes():], uint64(storeMillis))

	// The checksums of a group are computed after all of it is written: a read of bytes that are still on their way into the
	// cache has to wait for them.
	const groupBytes = 8 << 10
	items, at, sealed := b.items, 0, 0
	for i, size := range b.sizes {
		end := itemOffBody + int(be.Uint32(items[itemOffBodyLen:]))
		body, props := items[itemOffBody:end], Properties(items[end+2:be.Uint32(items)])

		rec := dst[at : at+int(size)]
		h := (*[maxHeadBytes]byte)(rec) // no record with a body and a checksum is shorter
		*h = head
		be.PutUint32(h[offTotal:], uint32(size))
		be.PutUint32(h[offCRC:], BodyCRC(body))
		be.PutUint32(h[offFlag:], be.Uint32(items[itemOffFlag:]))
		be.PutUint64(h[offQueue:], uint64(queueOffset))
		be.PutUint64(h[offPhysical:], uint64(pos+int64(at)))
		be.PutUint32(h[headLen-4:], uint32(len(body)))
		n := headLen + copy(rec[headLen:], body)
		n += copy(rec[n:], b.topic)
		be.PutUint16(rec[n:], uint16(len(rec)-n-2))
		if n += 2; len(b.lead) > 0 {
			n += copy(rec[n:], b.lead)
			putCounter(rec[:n-1], b.counter+i)
		}
		n += copy(rec[n:], props)
		copy(rec[n:], b.endOf(props))

		items = items[end+2+len(props):]
		queueOffset++
		if at += len(rec); at-sealed >= groupBytes {
			seal(dst[sealed:at])
			sealed = at
		}
	}
	seal(dst[sealed:at])
}

// seal writes the checksums of records that each end with a slot.
func seal(recs []byte) {
	for len(recs) > 0 {
		rec := recs[:binary.BigEndian.Uint32(recs)]
		putCRC(rec[len(rec)-crcEndBytes:], recordCRC(rec))
		recs = recs[len(rec):]
	}
}
