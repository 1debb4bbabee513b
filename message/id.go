package message

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// ErrID means that a text is not a message id.
var ErrID = errors.New("no message id")

// ID is the offset message id: which broker stores the message, and where in its log. As text it
// is the address, the port in 4 bytes and the position in 8, in upper-case hexadecimal: 32 digits
// with IPv4, 56 with IPv6 (org.apache.rocketmq.common.message.MessageDecoder.createMessageId).
type ID struct {
	Host netip.AddrPort
	Pos  int64
}

const hexUpper = "0123456789ABCDEF"

// AppendRawID appends the id of the record at pos whose raw store host ([Record].StoreHost) is host.
func AppendRawID(dst, host []byte, pos int64) []byte {
	for _, b := range host {
		dst = append(dst, hexUpper[b>>4], hexUpper[b&15])
	}
	dst = binary.BigEndian.AppendUint64(dst, hexDigits(uint32(pos>>32)))
	return binary.BigEndian.AppendUint64(dst, hexDigits(uint32(pos)))
}

// hexDigits returns the eight hexadecimal digits of v, one in each byte. The response to a batch has an id for each message.
func hexDigits(v uint32) uint64 {
	const each = 0x0101010101010101
	x := uint64(v)
	x = (x | x<<16) & 0x0000FFFF0000FFFF
	x = (x | x<<8) & 0x00FF00FF00FF00FF
	x = (x | x<<4) & (0x0F * each)
	letters := (x + 6*each) >> 4 & each // 1 in the bytes from 10 on
	return x + '0'*each + letters*('A'-'9'-1)
}

// AppendID appends the text of id. An IPv4-mapped address (::ffff:1.2.3.4) stays IPv6: unmap it first, as
// [AppendRecord] does.
func AppendID(dst []byte, id ID) []byte {
	var raw [hostBytesV6]byte
	host := appendHost(raw[:0], id.Host.Addr(), id.Host.Port())
	return AppendRawID(dst, host, id.Pos)
}

// AppendMemberIDs appends the ids of the n members of the inner batch at first, joined by commas.
func AppendMemberIDs(dst []byte, first ID, n int) []byte {
	return AppendIDs(dst, first, memberSteps[:n])
}

var memberSteps = slices.Repeat([]int32{1}, MaxInnerMessages)

// AppendIDs appends the ids of records that follow each other from first on and have these sizes, joined by commas.
func AppendIDs(dst []byte, first ID, sizes []int32) []byte {
	if len(sizes) == 0 {
		return dst
	}
	start := len(dst)
	dst = append(AppendID(dst, first), ',')
	each := len(dst) - start
	dst = slices.Grow(dst, (len(sizes)-1)*each)[:start+len(sizes)*each]
	ids := dst[start:]
	for n := each; n < len(ids); n *= 2 {
		copy(ids[n:], ids[:n])
	}

	// All are copies of the first now, and differ from it only in the digits of their position.
	be, pos := binary.BigEndian, first.Pos
	for _, size := range sizes[:len(sizes)-1] {
		pos += int64(size)
		ids = ids[each:]
		digits := ids[each-17 : each-1]
		if pos>>32 != first.Pos>>32 {
			be.PutUint64(digits, hexDigits(uint32(pos>>32)))
		}
		be.PutUint64(digits[8:], hexDigits(uint32(pos)))
	}
	return dst[:len(dst)-1]
}

// String is the text of id, "" without a host.
func (id ID) String() string {
	if !id.Host.Addr().IsValid() {
		return ""
	}
	return string(AppendID(nil, id))
}

// ID is the id of the record.
func (r *Record) ID() ID {
	return ID{Host(r.StoreHost), r.PhysicalOffset}
}

// ParseID reads the text of an id, digits of either case. Errors wrap [ErrID].
func ParseID(text string) (ID, error) {
	if len(text) != 2*(hostBytesV4+8) && len(text) != 2*(hostBytesV6+8) {
		return ID{}, fmt.Errorf("%w: %q has %d characters, an id has 32 or 56", ErrID, text, len(text))
	}
	b, err := hex.DecodeString(strings.ToLower(text))
	if err != nil {
		return ID{}, fmt.Errorf("%w: %q is not hexadecimal", ErrID, text)
	}

	host := b[:len(b)-8]
	pos := int64(binary.BigEndian.Uint64(b[len(b)-8:]))
	port := binary.BigEndian.Uint32(host[len(host)-4:])
	if port > 65535 {
		return ID{}, fmt.Errorf("%w: %q has port %d", ErrID, text, port)
	}
	if pos < 0 {
		return ID{}, fmt.Errorf("%w: %q has the negative position %d", ErrID, text, pos)
	}
	return ID{Host(host), pos}, nil
}
