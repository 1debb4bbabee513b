package message

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"rmq/internal/base/binenc"
	"rmq/internal/base/ieee"
)

// Magic numbers and sizes of a record.
const (
	MagicV1    = int32(-626843481) // 0xDAA320A7
	MagicV2    = int32(-626843477) // 0xDAA320AB
	MagicBlank = int32(-875286124) // 0xCBD43194

	MinRecordBytes     = 91
	MaxPropertiesBytes = math.MaxInt16
	MaxTopicBytesV1    = math.MaxInt8
	MaxTopicBytesV2    = 255

	// crcSlotBytes is the size of the checksum property: its name, 0x01, ten digits and 0x02.
	crcSlotBytes = len(PropCRC) + 1 + 10 + 1

	// Offsets of the fields that come before the first host, and of that host.
	offTotal    = 0
	offMagic    = 4
	offCRC      = 8
	offQueueID  = 12
	offFlag     = 16
	offQueue    = 20
	offPhysical = 28
	offSysFlag  = 36
	offBornTime = 40
	offBornHost = 48

	// StoreTimeBytes is the number of bytes of a record that [StoreTime] needs.
	StoreTimeBytes = offBornHost + hostBytesV6 + 8
)

// Errors of parsing and encoding a record.
var (
	// ErrShort means that the bytes end before the record does.
	ErrShort = errors.New("record is truncated")
	// ErrBlank means that the rest of the segment is unused.
	ErrBlank = errors.New("blank record")
	// ErrBadMagic means that there is no record.
	ErrBadMagic = errors.New("no record magic")
	// ErrLength means that the lengths inside a record contradict each other.
	ErrLength = errors.New("record lengths disagree")
	// ErrCRC means that a checksum does not match.
	ErrCRC = errors.New("record checksum does not match")
	// ErrHost means that an address is neither IPv4 nor IPv6.
	ErrHost = errors.New("host is not set: give an IP address and port")
)

// LimitError is a part of a message above its limit.
type LimitError struct {
	Part       string
	Have, Want int
	Fix        string
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("%s has %d bytes, the limit is %d: %s", e.Part, e.Have, e.Want, e.Fix)
}

// Message is a message as a broker stores it.
type Message struct {
	Topic                     string
	QueueID, Flag             int32
	SysFlag                   SysFlag
	BornTimestamp             int64 // milliseconds
	BornHost, StoreHost       netip.AddrPort
	ReconsumeTimes            int32
	PreparedTransactionOffset int64
	Body                      []byte
	Properties                Properties
	// V2 allows topics of 128 to 255 bytes; brokers before 5.1 cannot read such records.
	V2 bool
	// CRCSlot ends the properties with a checksum over the whole record (5.2 and later), if their limit leaves room.
	CRCSlot bool
}

// AppendRecord appends m as a stored record. The checksum of the body is filled in; queue offset,
// physical offset and store time are left zero for [StampRecord]. The host bits of SysFlag follow
// the addresses. Errors: [*LimitError], [ErrHost].
func AppendRecord(dst []byte, m *Message) ([]byte, error) {
	var form recordForm
	if err := form.init(m, m.PreparedTransactionOffset, nil); err != nil {
		return dst, err
	}
	return form.append(dst, m.Flag, m.Body, m.Properties)
}

// recordForm is what the records of a batch have in common, encoded once.
type recordForm struct {
	head     [maxHeadBytes]byte // up to the body; its sizes, checksum and flag are left open
	headLen  int
	topic    string
	topicLen int        // bytes for its length
	more     Properties // come after those of each record
	crcSlot  bool
}

// maxHeadBytes is the size of the fields before the body, with two IPv6 hosts.
const maxHeadBytes = offBornHost + hostBytesV6 + 8 + hostBytesV6 + 4 + 8 + 4

// init takes everything from m but its flag, body and properties.
func (f *recordForm) init(m *Message, prepared int64, more Properties) error {
	born := m.BornHost.Addr().Unmap()
	store := m.StoreHost.Addr().Unmap()
	if !born.IsValid() || !store.IsValid() {
		return ErrHost
	}

	// Only a long topic gets a V2 record, because older brokers cannot read one.
	magic := MagicV1
	f.topicLen = 1
	if len(m.Topic) > MaxTopicBytesV1 {
		if !m.V2 {
			return &LimitError{"topic", len(m.Topic), MaxTopicBytesV1, "shorten it, or store V2 records"}
		}
		if len(m.Topic) > MaxTopicBytesV2 {
			return &LimitError{"topic", len(m.Topic), MaxTopicBytesV2, "shorten it"}
		}
		magic = MagicV2
		f.topicLen = 2
	}
	f.topic = m.Topic
	f.crcSlot = m.CRCSlot
	f.more = f.withoutCRC(more)

	flag := m.SysFlag &^ (FlagBornHostV6 | FlagStoreHostV6)
	if born.Is6() {
		flag |= FlagBornHostV6
	}
	if store.Is6() {
		flag |= FlagStoreHostV6
	}

	// The store fills in queue offset, position and store time.
	be := binary.BigEndian
	be.PutUint32(f.head[offMagic:], uint32(magic))
	be.PutUint32(f.head[offQueueID:], uint32(m.QueueID))
	be.PutUint32(f.head[offSysFlag:], uint32(flag))
	be.PutUint64(f.head[offBornTime:], uint64(m.BornTimestamp))
	h := appendHost(f.head[:offBornHost], born, m.BornHost.Port())
	h = be.AppendUint64(h, 0)
	h = appendHost(h, store, m.StoreHost.Port())
	h = be.AppendUint32(h, uint32(m.ReconsumeTimes))
	h = be.AppendUint64(h, uint64(prepared))
	f.headLen = len(h) + 4
	return nil
}

// withoutCRC drops a checksum that a message already has. It would be wrong for the new record.
func (f *recordForm) withoutCRC(p Properties) Properties {
	if !f.crcSlot || len(p) == 0 {
		return p
	}
	return p.without(PropCRC)
}

// append appends one record.
func (f *recordForm) append(dst []byte, flag int32, body []byte, props Properties) ([]byte, error) {
	props = f.withoutCRC(props)

	// The length is computed and checked first, so that dst is unchanged after an error and grows only once.
	propLen := len(props) + len(f.more)
	joint := len(f.more) > 0 && props.open() // the end of the last property before more is missing
	if joint {
		propLen++
	}
	last := props
	if len(f.more) > 0 {
		last = f.more
	}
	slotLen := crcSlotBytes
	if last.open() {
		slotLen++
	}
	slot := f.crcSlot && propLen+slotLen <= MaxPropertiesBytes
	if slot {
		propLen += slotLen
	}
	if propLen > MaxPropertiesBytes {
		return dst, &LimitError{"properties", propLen, MaxPropertiesBytes, "send fewer or shorter ones"}
	}
	total := f.headLen + len(body) + f.topicLen + len(f.topic) + 2 + propLen
	if total > math.MaxInt32 {
		return dst, &LimitError{"record", total, math.MaxInt32, "send a smaller body"}
	}

	be := binary.BigEndian
	bodyCRC := ieee.Checksum(body)
	dst = append(slices.Grow(dst, total), f.head[:f.headLen]...)
	head := dst[len(dst)-f.headLen:]
	be.PutUint32(head[offTotal:], uint32(total))
	be.PutUint32(head[offCRC:], bodyCRC&math.MaxInt32)
	be.PutUint32(head[offFlag:], uint32(flag))
	be.PutUint32(head[f.headLen-4:], uint32(len(body)))
	dst = f.appendTopic(append(dst, body...))

	dst = be.AppendUint16(dst, uint16(propLen))
	dst = append(dst, props...)
	if joint {
		dst = append(dst, valueEnd)
	}
	dst = append(dst, f.more...)
	if slot {
		if last.open() {
			dst = append(dst, valueEnd)
		}
		// Only reserve room for the checksum: it covers fields that the store has yet to fill in.
		dst = append(dst, emptySlot...)
		if len(body) >= longBody {
			putHint(dst[len(dst)-crcSlotBytes+len(PropCRC)+1:], bodyCRC)
		}
	}
	return dst, nil
}

// appendTopic appends the topic with its length.
func (f *recordForm) appendTopic(dst []byte) []byte {
	if f.topicLen == 2 {
		dst = append(dst, byte(len(f.topic)>>8))
	}
	return append(append(dst, byte(len(f.topic))), f.topic...)
}

// open reports whether the end of the last property is missing.
func (p Properties) open() bool {
	return len(p) > 0 && p[len(p)-1] != valueEnd
}

// without returns a copy of p without one property, or p itself if the property is absent.
func (p Properties) without(name string) Properties {
	// The name of the checksum ends in a byte that few messages have, and a search for one byte is the quickest.
	if bytes.IndexByte(p, name[len(name)-1]) < 0 || p.Get(name) == nil {
		return p
	}
	var out Properties
	p.Each(func(n, v []byte) bool {
		if string(n) != name {
			out = AppendProperty(out, string(n), string(v))
		}
		return true
	})
	return out
}

// appendHost appends an address in the form that [Host] reads.
func appendHost(dst []byte, a netip.Addr, port uint16) []byte {
	if a.Is4() {
		b := a.As4()
		dst = append(dst, b[:]...)
	} else {
		b := a.As16()
		dst = append(dst, b[:]...)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(port))
}

// Host reads the raw address of a record: 4 or 16 bytes of address, 4 of port.
func Host(b []byte) netip.AddrPort {
	if len(b) != hostBytesV4 && len(b) != hostBytesV6 {
		return netip.AddrPort{}
	}
	addr, _ := netip.AddrFromSlice(b[:len(b)-4])
	port := binary.BigEndian.Uint32(b[len(b)-4:])
	return netip.AddrPortFrom(addr, uint16(port))
}

// BodyCRC is the checksum that a record carries of its body: CRC-32 without the sign bit, 0 for
// an empty body.
func BodyCRC(body []byte) uint32 {
	return ieee.Checksum(body) & math.MaxInt32
}

// StampRecord writes queue offset, position and store time into one encoded record, and the
// checksum over the whole if the record has a slot for it.
func StampRecord(rec []byte, queueOffset, pos, storeMillis int64) {
	be := binary.BigEndian
	be.PutUint64(rec[offQueue:], uint64(queueOffset))
	be.PutUint64(rec[offPhysical:], uint64(pos))
	flag := SysFlag(be.Uint32(rec[offSysFlag:]))
	be.PutUint64(rec[offBornHost+flag.bornBytes():], uint64(storeMillis))
	if flag.InnerBatch() {
		stampBase(rec, queueOffset)
	}
	renewCRC(rec)
}

// Head holds the fields of a record that decide where it goes.
type Head struct {
	Size    int
	QueueID int32
	SysFlag SysFlag
	Topic   []byte // aliases the record
}

// Peek reads the head of the first record in b, checking its lengths.
func Peek(b []byte) (Head, error) {
	size := RecordSize(b)
	if size < 0 || size > len(b) {
		return Head{}, ErrShort
	}
	magic := int32(binary.BigEndian.Uint32(b[offMagic:]))
	if magic != MagicV1 && magic != MagicV2 {
		return Head{}, ErrBadMagic
	}
	if size < MinRecordBytes {
		return Head{}, ErrLength
	}

	be := binary.BigEndian
	h := Head{
		Size:    size,
		QueueID: int32(be.Uint32(b[offQueueID:])),
		SysFlag: SysFlag(be.Uint32(b[offSysFlag:])),
	}
	at := offBornHost + h.SysFlag.bornBytes() + 8 + h.SysFlag.storeBytes() + 12
	if at+4 > size {
		return Head{}, ErrLength
	}
	bodyLen := int(int32(be.Uint32(b[at:])))
	at += 4
	if bodyLen < 0 || bodyLen > size-at {
		return Head{}, ErrLength
	}
	at += bodyLen

	topicLen, at, err := topicAt(b[:size], at)
	if err != nil {
		return Head{}, err
	}
	h.Topic = b[at : at+topicLen]
	at += topicLen

	// The properties come last and end the record.
	if at+2 > size {
		return Head{}, ErrLength
	}
	propLen := int(int16(be.Uint16(b[at:])))
	if at+2+propLen != size {
		return Head{}, ErrLength
	}
	return h, nil
}

// topicAt reads the topic length at offset at, and returns it with the offset of the topic.
func topicAt(b []byte, at int) (n, topic int, err error) {
	if int32(binary.BigEndian.Uint32(b[offMagic:])) == MagicV2 {
		if at+2 > len(b) {
			return 0, 0, ErrLength
		}
		n = int(int16(binary.BigEndian.Uint16(b[at:])))
		at += 2
	} else {
		if at+1 > len(b) {
			return 0, 0, ErrLength
		}
		n = int(int8(b[at]))
		at++
	}
	if n < 0 || n > len(b)-at {
		return 0, 0, ErrLength
	}
	return n, at, nil
}

// RecordSize is the total size that a record claims for itself, -1 if b is too short to contain it.
func RecordSize(b []byte) int {
	if len(b) < 8 {
		return -1
	}
	return int(int32(binary.BigEndian.Uint32(b)))
}

// IsRecord reports whether b begins with a record magic.
func IsRecord(b []byte) bool {
	if len(b) < 8 {
		return false
	}
	m := int32(binary.BigEndian.Uint32(b[offMagic:]))
	return m == MagicV1 || m == MagicV2
}

// IsBlank reports whether b begins with the magic of a blank record.
func IsBlank(b []byte) bool {
	return len(b) >= 8 && int32(binary.BigEndian.Uint32(b[offMagic:])) == MagicBlank
}

// StoreTime reads the store time of the record at the start of b, of which it needs
// [StoreTimeBytes].
func StoreTime(b []byte) int64 {
	flag := SysFlag(binary.BigEndian.Uint32(b[offSysFlag:]))
	at := offBornHost + flag.bornBytes()
	return int64(binary.BigEndian.Uint64(b[at:]))
}

// PutBlank writes the eight bytes that mark the n bytes left in a segment as unused.
func PutBlank(b []byte, n int32) {
	binary.BigEndian.PutUint32(b, uint32(n))
	blank := MagicBlank
	binary.BigEndian.PutUint32(b[4:], uint32(blank))
}

// Record is a parsed record. Its slices alias the bytes it was parsed from.
type Record struct {
	Size                      int32
	Magic                     int32
	BodyCRC                   uint32
	QueueID, Flag             int32
	QueueOffset               int64
	PhysicalOffset            int64
	SysFlag                   SysFlag
	BornTimestamp             int64
	BornHost                  []byte // raw; see [Host]
	StoreTimestamp            int64
	StoreHost                 []byte
	ReconsumeTimes            int32
	PreparedTransactionOffset int64
	Body, Topic               []byte
	Properties                Properties

	raw []byte // the whole record
}

// Bytes returns the bytes that r was parsed from.
func (r *Record) Bytes() []byte {
	return r.raw[:r.Size]
}

// ParseRecord reads the record at the start of b into r, without copying and without checking
// checksums ([Record.CheckCRC]).
//
// Errors: [ErrShort] when b ends too early; [ErrBlank], with r.Size the bytes left in the
// segment; [ErrBadMagic]; [ErrLength].
func ParseRecord(b []byte, r *Record) error {
	size := RecordSize(b)
	if size < 0 {
		return ErrShort
	}
	be := binary.BigEndian
	r.Magic = int32(be.Uint32(b[offMagic:]))
	r.Size = int32(size)
	switch r.Magic {
	case MagicV1, MagicV2:
	case MagicBlank:
		if size < 8 {
			return ErrLength
		}
		return ErrBlank
	default:
		return ErrBadMagic
	}
	if size < MinRecordBytes {
		return ErrLength
	}
	if size > len(b) {
		return checkPrefix(b, size)
	}

	// The record may come from a damaged log: every length is checked before it is used.
	b = b[:size:size]
	r.raw = b
	r.BodyCRC = be.Uint32(b[offCRC:])
	r.QueueID = int32(be.Uint32(b[offQueueID:]))
	r.Flag = int32(be.Uint32(b[offFlag:]))
	r.QueueOffset = int64(be.Uint64(b[offQueue:]))
	r.PhysicalOffset = int64(be.Uint64(b[offPhysical:]))
	r.SysFlag = SysFlag(be.Uint32(b[offSysFlag:]))
	r.BornTimestamp = int64(be.Uint64(b[offBornTime:]))

	// From here on, offsets depend on the address family of each host.
	at := offBornHost
	n := r.SysFlag.bornBytes()
	r.BornHost = b[at : at+n]
	at += n
	n = r.SysFlag.storeBytes()
	if at+8+n+16 > size {
		return ErrLength
	}
	r.StoreTimestamp = int64(be.Uint64(b[at:]))
	at += 8
	r.StoreHost = b[at : at+n]
	at += n
	r.ReconsumeTimes = int32(be.Uint32(b[at:]))
	r.PreparedTransactionOffset = int64(be.Uint64(b[at+4:]))

	n = int(int32(be.Uint32(b[at+12:])))
	at += 16
	if n < 0 || n > size-at {
		return ErrLength
	}
	r.Body = b[at : at+n]

	n, at, err := topicAt(b, at+n)
	if err != nil {
		return err
	}
	r.Topic = b[at : at+n]
	at += n

	if at+2 > size {
		return ErrLength
	}
	n = int(int16(be.Uint16(b[at:])))
	at += 2
	if n < 0 || at+n != size {
		return ErrLength
	}
	r.Properties = Properties(b[at : at+n])
	return nil
}

// checkPrefix returns [ErrShort] if b can be the beginning of a record of this size, and [ErrLength] if the lengths in it
// say otherwise. So a corrupt size makes no reader wait for, or allocate, bytes that do not belong to the record.
func checkPrefix(b []byte, size int) error {
	if len(b) < offBornHost || len(b) < bodyAt(b)+4 {
		return ErrShort
	}
	be := binary.BigEndian
	at := bodyAt(b)
	at += 4 + int(int32(be.Uint32(b[at:])))
	const most = 2 + MaxTopicBytesV2 + 2 + MaxPropertiesBytes // after the body
	if at < bodyAt(b)+4 || at+3 > size || size-at > most {
		return ErrLength
	}
	if at > len(b) {
		return ErrShort
	}
	n, at, err := topicAt(b, at)
	if err != nil || at+n+2 > len(b) || at+n+2+int(be.Uint16(b[at+n:])) == size {
		return ErrShort
	}
	return ErrLength
}

// SetReconsumeTimes writes into rec how often consumers have given the message back. rec must be a valid record.
func SetReconsumeTimes(rec []byte, n int32) {
	flags := SysFlag(binary.BigEndian.Uint32(rec[offSysFlag:]))
	at := offBornHost + flags.bornBytes() + 8 + flags.storeBytes()
	if binary.BigEndian.Uint32(rec[at:]) == uint32(n) {
		return
	}
	binary.BigEndian.PutUint32(rec[at:], uint32(n))
	renewCRC(rec[:RecordSize(rec)])
}

// TagHash returns the value that a consume queue stores for a tag: Java's hash, sign-extended; 0 for none.
func TagHash(tag []byte) int64 {
	return int64(binenc.StringHash(0, tag))
}
