package message

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"rmq/internal/base/compress"
	"rmq/internal/base/ieee"
)

// pack is one inner batch of a [CheckedBatch].
type pack struct {
	body    []byte
	count   int
	bodyCRC uint32 // with all 32 bits
	bare    bool
	zeros   int // before the digits of INNER_NUM
}

// baseProperty begins the properties of an inner batch, so that [StampRecord] finds its digits.
const baseProperty = propInnerBase + "\x01" + "0000000000000000000" + "\x02"

// Pack is [CheckedBatch.CheckWithKeys] for a batch that becomes inner batches: records of up to 32 KiB, each with many messages.
// frames is nil, or has the same items as [AppendFrames] compresses them. Each frame then becomes a record, and outer has the flags
// of the compression.
func (b *CheckedBatch) Pack(outer *Message, items, frames []byte, keys BatchKeys, plain func(Properties) bool) bool {
	if outer.SysFlag.Has(FlagCompressed) != (frames != nil) || !b.begin(outer, keys) {
		return false
	}
	f := &b.form
	be := binary.BigEndian
	be.PutUint32(f.head[offSysFlag:], be.Uint32(f.head[offSysFlag:])|uint32(FlagInnerBatch|flagUnwrap))
	beside := f.headLen + len(b.topic) + 2 + len(baseProperty) + len(propInnerNum) + 1 + len(b.lead) + len(b.end)

	most := MaxPropertiesBytes - addedBytes(keys, f.more)
	var known knownProperties
	total := 0
	for len(items) > 0 {
		limit := maxInnerBytes
		var frame []byte
		if frames != nil {
			size, unpacked, body, _, complaint := batchItem(frames)
			if complaint != "" || unpacked > MaxFrameBytes {
				return false
			}
			limit = int(unpacked)
			frame = body
			frames = frames[size:]
		}

		p := pack{bare: keys.First != nil}
		at := 0
		for at < len(items) && p.count < MaxInnerMessages {
			size, _, body, props, complaint := batchItem(items[at:])
			if complaint != "" || len(body) == 0 {
				return false
			}
			if at > 0 && at+size > limit {
				break
			}
			if !known.has(props) && (len(props) > most || !b.storable(props, plain)) {
				return false
			}
			p.bare = p.bare && len(props) == 0
			p.count++
			at += size
			if len(props) == 0 {
				n := equalItems(items[at:max(at, min(limit, len(items)))], size, MaxInnerMessages-p.count)
				p.count += n
				at += n * size
			}
		}
		p.body = items[:at]
		items = items[at:]
		if frame != nil {
			if at != limit {
				return false
			}
			p.body = frame
		}

		// Each member needs a position inside the record, however well they compress.
		size := beside + len(p.body) + len(strconv.Itoa(p.count))
		p.zeros = max(p.count-size, 0)
		p.bodyCRC = ieee.Checksum(p.body)
		b.packs = append(b.packs, p)
		b.sizes = append(b.sizes, int32(size+p.zeros))
		b.count += p.count
		total += size + p.zeros
	}
	if len(frames) > 0 || total > math.MaxInt32 {
		return false
	}
	b.bytes = total
	return total > 0
}

// equalItems counts the first items that have this size and no properties, up to most. Their places are known, so the processor
// checks several at once.
func equalItems(items []byte, size, most int) (n int) {
	be := binary.BigEndian
	for ; n < most && len(items) >= size; n++ {
		if int(be.Uint32(items)) != size || int(be.Uint32(items[itemOffBodyLen:])) != size-BatchItemBytes || be.Uint16(items[size-2:]) != 0 {
			break
		}
		items = items[size:]
	}
	return n
}

// Packed reports whether the records are inner batches.
func (b *CheckedBatch) Packed() bool { return len(b.packs) > 0 }

// CountOf returns the number of messages in record i.
func (b *CheckedBatch) CountOf(i int) int {
	if b.Packed() {
		return b.packs[i].count
	}
	return 1
}

// AppendPacked appends the inner batches of b, which are left for [StampRecord].
func (b *CheckedBatch) AppendPacked(dst []byte) []byte {
	dst = slices.Grow(dst, b.bytes)
	first := 0
	for i := range b.packs {
		dst = b.appendPack(dst, i, first)
		first += b.packs[i].count
	}
	return dst
}

// putPacked implements Put.
func (b *CheckedBatch) putPacked(dst []byte, queueOffset, pos, storeMillis int64) {
	first := 0
	for i := range b.packs {
		rec := b.appendPack(dst[:0], i, first)
		StampRecord(rec, queueOffset+int64(first), pos, storeMillis)
		first += b.packs[i].count
		pos += int64(len(rec))
		dst = dst[len(rec):]
	}
}

// appendPack appends record i, which begins with this message of the batch.
func (b *CheckedBatch) appendPack(dst []byte, i, first int) []byte {
	p := &b.packs[i]
	headLen := b.form.headLen
	start := len(dst)
	dst = append(append(append(dst, b.form.head[:headLen]...), p.body...), b.topic...)
	dst = append(dst, 0, 0)
	props := len(dst)
	dst = append(dst, baseProperty+propInnerNum+"\x01"...)
	for range p.zeros {
		dst = append(dst, '0')
	}
	dst = append(strconv.AppendInt(dst, int64(p.count), 10), valueEnd)
	if dst = append(dst, b.lead...); len(b.lead) > 0 {
		putCounter(dst[:len(dst)-1], b.counter+first)
	}
	dst = append(dst, b.end[1:]...)
	putHint(dst[len(dst)-crcEndBytes:], p.bodyCRC)

	be := binary.BigEndian
	be.PutUint16(dst[props-2:], uint16(len(dst)-props))
	rec := dst[start:]
	be.PutUint32(rec[offTotal:], uint32(len(rec)))
	be.PutUint32(rec[offCRC:], p.bodyCRC&math.MaxInt32)
	be.PutUint32(rec[headLen-4:], uint32(len(p.body)))
	if p.bare {
		be.PutUint32(rec[offFlag:], flagBare)
	}
	return dst
}

// stampBase writes the queue offset into INNER_BASE, from which Apache builds its queue.
func stampBase(rec []byte, queueOffset int64) {
	var r Record
	if ParseRecord(rec, &r) != nil {
		return
	}
	digits := r.Properties.Get(propInnerBase)
	for i := len(digits) - 1; i >= 0; i-- {
		digits[i] = '0' + byte(queueOffset%10)
		queueOffset /= 10
	}
}

// AppendFrames compresses items in the format that flag names. A frame is an item whose body has as many whole items as one inner
// batch takes, and whose flag is their size. It reports false if an item is too large for that.
func AppendFrames(dst, items []byte, flag SysFlag) ([]byte, bool) {
	be := binary.BigEndian
	for len(items) > 0 {
		// Frames of equal size compress better than full ones with a small rest.
		frames := (len(items) + MaxFrameBytes - 1) / MaxFrameBytes
		enough := len(items) / frames
		n := 0
		for count := 0; n < enough && count < MaxInnerMessages && n+RecordSize(items[n:]) <= MaxFrameBytes; count++ {
			n += RecordSize(items[n:])
		}
		start := len(dst)
		var head [itemOffBody]byte
		out, err := compress.Pack(append(dst, head[:]...), items[:n], flag.format())
		if err != nil || n == 0 {
			return dst, false
		}
		dst = append(out, 0, 0)
		be.PutUint32(dst[start:], uint32(len(dst)-start))
		be.PutUint32(dst[start+itemOffFlag:], uint32(n))
		be.PutUint32(dst[start+itemOffBodyLen:], uint32(len(dst)-start-BatchItemBytes))
		items = items[n:]
	}
	return dst, true
}

// FramesBytes returns the size that frames claim for their items.
func FramesBytes(frames []byte) (total int64, err error) {
	for i := 0; len(frames) > 0; i++ {
		size, unpacked, _, _, complaint := batchItem(frames)
		if complaint == "" && (unpacked <= 0 || unpacked > MaxFrameBytes) {
			complaint = fmt.Sprintf("a frame has %d bytes of items, the limit is %d", unpacked, MaxFrameBytes)
		}
		if complaint != "" {
			return 0, &BatchError{Item: i, What: complaint}
		}
		total += int64(unpacked)
		frames = frames[size:]
	}
	return total, nil
}

// UnpackFrames fills items, which has [FramesBytes], from frames.
func UnpackFrames(items, frames []byte, flag SysFlag) error {
	for i := 0; len(frames) > 0; i++ {
		size, unpacked, body, _, _ := batchItem(frames)
		got, err := compress.UnpackInto(items[:0:unpacked], body, flag.format())
		if err == nil && len(got) != int(unpacked) {
			err = errors.New("a frame is shorter than it claims")
		}
		if err != nil {
			return &BatchError{Item: i, Err: err}
		}
		items = items[unpacked:]
		frames = frames[size:]
	}
	return nil
}
