package message

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"

	"rmq/internal/base/compress"
)

// An inner batch is one record whose body has the items of several messages, its members (queue.type=BatchCQ in Apache 5):
//
//	head | item item item … | topic | INNER_BASE INNER_NUM [UNIQ_KEY WAIT] shared properties, checksum
//
// Member i has the record's queue offset plus i, and its position plus i. docs/reference/adr/0004-inner-batches.md has the reasons.

// Limits of an inner batch that this package writes.
const (
	// MaxInnerMessages bounds the members, and so the distance from the position of one to its record.
	MaxInnerMessages = 4096
	// MaxFrameBytes bounds the items of a compressed one. A reader of one member decompresses them all.
	MaxFrameBytes = 256 << 10
	// maxInnerBytes bounds the items of any other, unless it has only one. A reader of one member verifies them all.
	maxInnerBytes = 32 << 10
)

const (
	propInnerNum  = "INNER_NUM"
	propInnerBase = "INNER_BASE"
	// flagUnwrap makes Apache's clients split an inner batch.
	flagUnwrap SysFlag = 0x0040
	// flagBare is the user flag of an inner batch whose items have no properties.
	flagBare = 1
)

// ErrInnerBatch means that the items of an inner batch cannot be read, although its record can.
var ErrInnerBatch = errors.New("malformed inner batch")

// InnerBatch reports whether a record with these flags is one. It takes two flags, as Apache sets them, so one flipped bit makes none.
func (s SysFlag) InnerBatch() bool { return s&(FlagInnerBatch|flagUnwrap) == FlagInnerBatch|flagUnwrap }

// IsInnerBatch reports whether rec, which is a whole record, is an inner batch.
func IsInnerBatch(rec []byte) bool {
	return SysFlag(binary.BigEndian.Uint32(rec[offSysFlag:])).InnerBatch()
}

// Count is [Record.Count] for a whole record.
func Count(rec []byte) int {
	if !IsInnerBatch(rec) {
		return 1
	}
	var r Record
	if ParseRecord(rec, &r) != nil {
		return 1
	}
	return r.Count()
}

// Count returns the number of messages in r, and so of its queue offsets. It is 1 unless r is an inner batch.
func (r *Record) Count() int {
	if !r.SysFlag.InnerBatch() {
		return 1
	}
	return r.innerNum()
}

// innerNum returns the value of INNER_NUM, or 1 if that is no number or leaves a member without a position.
func (r *Record) innerNum() int {
	n := 0
	for _, c := range r.Properties.Get(propInnerNum) {
		if n = 10*n + int(c-'0'); c < '0' || c > '9' || n > int(r.Size) {
			return 1
		}
	}
	return max(n, 1)
}

// Next returns the queue offset after the messages of r.
func (r *Record) Next() int64 { return r.QueueOffset + int64(r.Count()) }

// InnerBatch reads the members of an inner batch. The zero value is ready for Open, and can be used again and again.
// One user at a time.
type InnerBatch struct {
	rec     Record
	count   int
	items   []byte
	starts  []int32 // of each item from first on, and the end of the last; empty after Skim of a bare batch
	first   int
	keys    BatchKeys
	counter int    // at the end of keys.First
	shared  []byte // the properties that follow those of each member

	// Readers mostly come back for the next members, so the items of a compressed batch outlive Close.
	unpacked   []byte
	unpackedOf recordPrint
}

// recordPrint identifies a record.
type recordPrint struct {
	pos, storeTime int64
	size           int32
	bodyCRC        uint32
}

// Open reads r, whose bytes must stay valid while b is used. The caller has verified its checksum. Errors wrap [ErrInnerBatch].
func (b *InnerBatch) Open(r *Record) error {
	b.openHead(r)
	return b.openItems()
}

// Skim is Open for a caller that needs only the properties of the members. It mostly need not read or decompress the items.
func (b *InnerBatch) Skim(r *Record) error {
	b.openHead(r)
	if b.Bare() {
		return nil
	}
	return b.openItems()
}

// Bare reports whether the record states that no item has properties.
func (b *InnerBatch) Bare() bool { return b.rec.Flag == flagBare && b.keys.First != nil }

// Mark returns the place of member i for [InnerBatch.Resume].
func (b *InnerBatch) Mark(i int) int32 { return b.starts[i-b.first] }

// Resume is Open for the members from first to last of an uncompressed record that was open before. mark is that of the first.
func (b *InnerBatch) Resume(r *Record, first, last int, mark int32) {
	b.openHead(r)
	b.items = r.Body
	b.first = first
	for range last - first + 1 {
		b.starts = append(b.starts, mark)
		mark += int32(RecordSize(b.items[mark:]))
	}
	b.starts = append(b.starts, mark)
}

// Close drops the references to the record.
func (b *InnerBatch) Close() {
	b.rec = Record{}
	b.items = nil
	b.keys = BatchKeys{}
}

func (b *InnerBatch) openHead(r *Record) {
	b.rec = *r
	b.count = r.Count()
	b.starts = b.starts[:0]
	b.first = 0
	b.keys = BatchKeys{}
	b.shared = b.shared[:0]
	r.Properties.Each(func(name, value []byte) bool {
		switch string(name) {
		case PropUniqKey:
			b.keys.First = value
		case PropWait:
			b.keys.NoWait = string(value) == "false"
		case propInnerNum, propInnerBase, PropCRC, PropTags, PropKeys:
		default:
			b.shared = append(append(append(append(b.shared, name...), nameEnd), value...), valueEnd)
		}
		return true
	})
	if b.keys.Valid() {
		b.counter = b.keys.counter()
	} else {
		b.keys.First = nil
	}
}

func (b *InnerBatch) openItems() error {
	if err := b.unpack(); err != nil {
		return fmt.Errorf("%w: %w", ErrInnerBatch, err)
	}
	most := MaxPropertiesBytes - addedBytes(b.keys, b.shared)
	at := 0
	for at < len(b.items) && len(b.starts) < b.count {
		size, _, _, own, complaint := batchItem(b.items[at:])
		switch {
		case len(own) > most:
			complaint = "its properties are too long"
		case len(own) > 0 && b.Bare():
			complaint = "it has properties, and its record is marked as having none"
		}
		if complaint != "" {
			return fmt.Errorf("%w: item %d: %s", ErrInnerBatch, len(b.starts), complaint)
		}
		b.starts = append(b.starts, int32(at))
		at += size
	}
	if at < len(b.items) || len(b.starts) < b.count {
		return fmt.Errorf("%w: it does not have %d items", ErrInnerBatch, b.count)
	}
	b.starts = append(b.starts, int32(at))
	return nil
}

// addedBytes bounds the properties of a member beside those of its item.
func addedBytes(keys BatchKeys, shared []byte) int {
	n := 1 + len(shared) + crcSlotBytes
	if keys.First != nil {
		n += keys.bytes()
	}
	return n
}

// unpack sets items.
func (b *InnerBatch) unpack() (err error) {
	r := &b.rec
	if !r.SysFlag.Has(FlagCompressed) {
		b.items = r.Body
		return nil
	}
	if of := (recordPrint{r.PhysicalOffset, r.StoreTimestamp, r.Size, r.BodyCRC}); of != b.unpackedOf {
		b.unpackedOf = recordPrint{}
		room := slices.Grow(b.unpacked[:0], MaxFrameBytes)[:0:MaxFrameBytes]
		if b.unpacked, err = compress.UnpackInto(room, r.Body, r.SysFlag.format()); err != nil {
			return err
		}
		b.unpackedOf = of
	}
	b.items = b.unpacked
	return nil
}

// Len returns the number of members.
func (b *InnerBatch) Len() int { return b.count }

// Item returns the parts of the item of member i. After Skim only own is valid. They alias the record, or b if it is compressed.
func (b *InnerBatch) Item(i int) (flag int32, body []byte, own Properties) {
	if len(b.starts) == 0 {
		return 0, nil, nil
	}
	i -= b.first
	item := b.items[b.starts[i]:b.starts[i+1]:b.starts[i+1]]
	end := itemOffBody + int(binary.BigEndian.Uint32(item[itemOffBodyLen:]))
	return int32(binary.BigEndian.Uint32(item[itemOffFlag:])), item[itemOffBody:end:end], item[end+2:]
}

// derives reports whether an item with these properties gets its unique key from the record.
func (b *InnerBatch) derives(own Properties) bool {
	return b.keys.First != nil && (len(own) == 0 || own.Get(PropUniqKey) == nil)
}

// AppendProperties appends all properties of member i, without a checksum.
func (b *InnerBatch) AppendProperties(dst []byte, i int) []byte {
	_, _, own := b.Item(i)
	if !b.derives(own) {
		return append(own.appendEnded(dst), b.shared...)
	}
	dst = append(append(dst, keyName...), b.keys.First...)
	putCounter(dst, b.counter+i)
	dst = own.appendEnded(append(dst, valueEnd))
	return append(append(dst, b.keys.wait()...), b.shared...)
}

// PropertiesBytes returns the size of those.
func (b *InnerBatch) PropertiesBytes(i int) int {
	_, _, own := b.Item(i)
	return b.propertiesBytes(own)
}

func (b *InnerBatch) propertiesBytes(own Properties) int {
	n := len(own) + len(b.shared)
	if own.open() {
		n++
	}
	if b.derives(own) {
		n += b.keys.bytes()
	}
	return n
}

// RecordBytes returns the size of the record that [InnerBatch.AppendRecord] makes of member i.
func (b *InnerBatch) RecordBytes(i int) int {
	_, body, own := b.Item(i)
	return int(b.rec.Size) - len(b.rec.Body) - len(b.rec.Properties) + len(body) + b.propertiesBytes(own) + crcSlotBytes
}

// SysFlag returns the system flags of the members.
func (b *InnerBatch) SysFlag() SysFlag {
	return b.rec.SysFlag &^ (FlagInnerBatch | flagUnwrap | FlagCompressed | compressionTypes)
}

// AppendRecord appends member i as the record that it would be in an ordinary topic, apart from its position.
func (b *InnerBatch) AppendRecord(dst []byte, i int) []byte {
	r := &b.rec
	flag, body, _ := b.Item(i)
	headLen := bodyAt(r.raw) + 4
	start := len(dst)
	dst = append(append(dst, r.raw[:headLen]...), body...)
	dst = append(dst, r.raw[headLen+len(r.Body):len(r.raw)-len(r.Properties)]...)
	props := len(dst)
	dst = append(b.AppendProperties(dst, i), emptySlot...)

	be := binary.BigEndian
	be.PutUint16(dst[props-2:], uint16(len(dst)-props))
	rec := dst[start:]
	be.PutUint32(rec[offTotal:], uint32(len(rec)))
	be.PutUint32(rec[offCRC:], BodyCRC(body))
	be.PutUint32(rec[offFlag:], uint32(flag))
	be.PutUint64(rec[offQueue:], uint64(r.QueueOffset+int64(i)))
	be.PutUint64(rec[offPhysical:], uint64(r.PhysicalOffset+int64(i)))
	be.PutUint32(rec[offSysFlag:], uint32(b.SysFlag()))
	be.PutUint32(rec[headLen-4:], uint32(len(body)))
	seal(rec)
	return dst
}

// Each calls f with r if it is a single message, else with the record of each member, until f fails. That record is valid during
// the call.
func (b *InnerBatch) Each(r *Record, f func(m *Record) error) error {
	if !r.SysFlag.InnerBatch() {
		return f(r)
	}
	defer b.Close()
	err := b.Open(r)
	var buf []byte
	var m Record
	for i := 0; err == nil && i < b.count; i++ {
		buf = b.AppendRecord(buf[:0], i)
		if err = ParseRecord(buf, &m); err == nil {
			err = f(&m)
		}
	}
	return err
}

// KeyStem returns the part of a derived unique key that the index has, or nil if key is too short for one. Up to 256 members share it.
func KeyStem(key []byte) []byte {
	if len(key) < minKeyBytes {
		return nil
	}
	return key[:len(key)-2]
}

// IndexKeys yields the keys under which the index has the record: those of its items, and the stems of the derived ones.
// Each is valid until the next.
func (b *InnerBatch) IndexKeys() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		var key [maxKeyBytes]byte
		derived := key[:copy(key[:], b.keys.First)]
		stem := -1
		for i := 0; i < b.count; i++ {
			var uniq, keys []byte
			if b.Bare() {
				i = min(i+^(b.counter+i)&0xFF, b.count-1) // the last member with this stem
			} else {
				_, _, own := b.Item(i)
				uniq, keys, _ = own.Scan()
			}
			if n := b.counter + i; uniq == nil && len(derived) > 0 && n>>8 != stem {
				stem = n >> 8
				putCounter(derived, n)
				uniq = KeyStem(derived)
			}
			if uniq != nil && !yield(uniq) {
				return
			}
			for len(keys) > 0 {
				var one []byte
				if one, keys, _ = bytes.Cut(keys, []byte{' '}); len(one) > 0 && !yield(one) {
					return
				}
			}
		}
	}
}

// FindInnerBatches yields the positions at which log, the bytes from start on, has the head of an inner batch that could have a
// member at pos. log must reach [InnerHeadBytes] beyond pos. A body can imitate such a head, so the first sound record counts.
func FindInnerBatches(log []byte, start, pos int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		be := binary.BigEndian
		const magic = "\xDA\xA3\x20" // both versions begin like this
		for at := 0; at+InnerHeadBytes <= len(log); at++ {
			found := bytes.Index(log[at+offMagic:], []byte(magic))
			at += found
			if found < 0 || start+int64(at) > pos || at+InnerHeadBytes > len(log) {
				return
			}
			head := log[at:]
			own := start + int64(at)
			covers := own+int64(RecordSize(head)) > pos
			if covers && IsRecord(head) && IsInnerBatch(head) && int64(be.Uint64(head[offPhysical:])) == own && !yield(own) {
				return
			}
		}
	}
}

// InnerHeadBytes is the number of bytes of a record that [FindInnerBatches] needs.
const InnerHeadBytes = offSysFlag + 4
