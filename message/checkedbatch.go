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
	// keyAt is the distance of the end of the unique key from the end of each item. It is 0 unless all have the same properties.
	keyAt int

	topic []byte // with its length
	end   []byte // what follows the properties of an item, from the byte that ends the last of them
}

// Check takes outer and items as [AppendBatchRecords] does, and keeps items. It reports false unless each item has a body, and
// properties that can be stored as they are and that plain accepts. AppendBatchRecords then makes the records, or names the
// error. plain is not asked about properties that differ from the previous ones only in the end of the unique key.
func (b *CheckedBatch) Check(outer *Message, items []byte, plain func(Properties) bool) bool {
	b.bytes = 0
	f := &b.form
	if !outer.CRCSlot || outer.SysFlag.Transaction() != 0 || outer.Properties.open() || outer.Properties.alone() != "" ||
		f.init(outer, 0, outer.Properties) != nil {
		return false
	}
	b.topic = f.appendTopic(b.topic[:0])
	b.end = append(append(append(b.end[:0], valueEnd), f.more...), emptySlot...)

	sizes, total := b.sizes[:0], int64(0)
	var pattern keyPattern
	var beside int // bytes of a record beside its body
	for rest := items; len(rest) > 0; {
		size, _, body, props, complaint := batchItem(rest)
		if complaint != "" || len(body) == 0 {
			return false
		}
		if !pattern.matches(props) {
			n := len(props) + len(b.endOf(props))
			if n > MaxPropertiesBytes || props.alone() != "" || len(f.withoutCRC(props)) != len(props) || !plain(props) {
				return false
			}
			uniq, _, _ := props.Scan()
			if b.keyAt = 0; pattern.learn(props, uniq) && len(sizes) == 0 {
				b.keyAt = len(pattern.after) + KeyEndBytes
			}
			beside = f.headLen + len(b.topic) + 2 + n
		}
		sizes = append(sizes, int32(beside+len(body)))
		total += int64(beside + len(body))
		rest = rest[size:]
	}
	if total > math.MaxInt32 {
		return false
	}
	b.items, b.sizes, b.bytes = items, sizes, int(total)
	return total > 0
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

// Sizes returns the size of each record.
func (b *CheckedBatch) Sizes() []int32 { return b.sizes }

// Member is all that queue and index need to know of a record, if they know its model.
type Member struct {
	Size   int32
	KeyEnd [KeyEndBytes]byte
}

// AppendMembers appends one for each record, or none if their properties differ in more than the end of the unique key.
func (b *CheckedBatch) AppendMembers(dst []Member) []Member {
	if b.keyAt == 0 {
		return dst
	}
	dst, end := slices.Grow(dst, len(b.sizes)), 0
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
	be := binary.BigEndian
	head, headLen := b.form.head, b.form.headLen
	be.PutUint64(head[offBornHost+b.Head().SysFlag.bornBytes():], uint64(storeMillis))

	// The checksums of a group are computed after all of it is written: a read of bytes that are still on their way into the
	// cache has to wait for them.
	const groupBytes = 8 << 10
	items, at, sealed := b.items, 0, 0
	for _, size := range b.sizes {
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
		n += 2 + copy(rec[n+2:], props)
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
