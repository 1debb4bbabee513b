package ha

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"rmq/internal/base/binenc"
)

// HeaderBytes is the size of a frame without its body.
const HeaderBytes = 56

const (
	frameMagic   = 0x524D5148 // "RMQH"
	frameVersion = 1
)

// FrameType is the purpose of a frame.
type FrameType uint8

// The types of frames. M: from the side that was dialled, S: from the side that dialled.
const (
	FrameGreeting FrameType = iota + 1 // M: this port serves our own stream
	FrameHello                         // S: the node's identity and the extent of its log; a [Hello]
	FrameWelcome                       // M: what to do next; a [Welcome]
	FrameData                          // log bytes at Pos, or none: a sign of life, or news of Confirm
	FrameAck                           // the answer to Data: Pos written, Confirm durable, End documents, Flags the slave's clock
	FrameMeta                          // M: a document; End is its number
	FrameRefuse                        // why the connection ends; text
	FrameBye                           // M: closes in good order; End is all that there will be
	FrameAnnounce                      // S: the sender leads, in a higher epoch; a [Hello]
	FrameKey                           // both: a [sharedkey.Message], before the hello
	FrameFetch                         // S: asks for the log's bytes from Pos to End, for a repair; a [Hello]
	FramePair                          // both: a heartbeat or a message of automatic failover; JSON
	frameTypesEnd
)

func (t FrameType) String() string {
	names := [...]string{
		"", "greeting", "hello", "welcome", "data", "ack", "meta", "refuse", "bye", "announce", "key", "fetch", "pair",
	}
	if int(t) < len(names) && t > 0 {
		return names[t]
	}
	return fmt.Sprintf("type %d", uint8(t))
}

// Bodies have limits, so that an unknown peer cannot make this node keep much.
const (
	MaxDataBytes  = 1 << 20
	maxHelloBytes = 1 << 20
	maxTextBytes  = 4 << 10
	MaxMetaBytes  = 64 << 20 // of a document
)

// maxBody is the longest body of a type.
func (t FrameType) maxBody() int {
	switch t {
	case FrameHello, FrameWelcome, FrameAnnounce, FrameFetch:
		return maxHelloBytes
	case FrameData:
		return MaxDataBytes
	case FrameMeta:
		return MaxMetaBytes + 2 + 255
	case FrameRefuse, FrameKey, FramePair:
		return maxTextBytes
	}
	return 0
}

// FlagLease of a bye: the master does not lead again for [byeLease], unless this slave has greeted it. Pos then carries the
// flags of the slave's newest ack, a time on the slave's own clock: see [Service.stamp]. 1.0 sets the lowest bit, and never reads it.
const FlagLease = 2

// FlagKeys of a greeting: the master has credentials, and proves itself on request.
const FlagKeys = 1

// FlagFetch is set in every greeting: a node of 1.0 sends no [FrameFetch] without it.
const FlagFetch = 2

// Header begins every frame of our own stream; see docs/reference/format/ha-stream.md for the picture.
type Header struct {
	Type    FrameType
	Flags   uint16
	Group   uint64 // which log this is; 0: not known yet
	Epoch   int64  // of the bytes in Data, else the sender's newest
	Pos     int64  // the position of the body in the log; in an ack the end of what is written
	Confirm int64  // end of what readers may see; in an ack the end of what is durable
	End     int64  // end of the sender's log; in an ack and with a document its number
	Len     int    // of the body
}

// Errors for bytes that are not a valid frame.
var (
	ErrNotOurs  = errors.New("not a frame of the replication stream")
	ErrDamaged  = errors.New("frame is corrupt")
	ErrTooLong  = errors.New("frame is longer than its type may be")
	ErrShort    = errors.New("frame is truncated")
	ErrUnknown  = errors.New("unknown type of frame")
	ErrNegative = errors.New("frame with a negative position")
)

// VersionError is a frame of another version of the stream.
type VersionError struct{ Have, Know int }

func (e *VersionError) Error() string {
	return fmt.Sprintf("replication stream of version %d, this program speaks %d: run the same version on both sides",
		e.Have, e.Know)
}

// AppendHeader appends the frame's header; body, which is h.Len bytes, follows it on the wire.
func AppendHeader(dst []byte, h Header, body []byte) []byte {
	be := binary.BigEndian
	at := len(dst)
	dst = be.AppendUint32(dst, frameMagic)
	dst = append(dst, frameVersion, byte(h.Type))
	dst = be.AppendUint16(dst, h.Flags)
	dst = be.AppendUint64(dst, h.Group)
	dst = be.AppendUint64(dst, uint64(h.Epoch))
	dst = be.AppendUint64(dst, uint64(h.Pos))
	dst = be.AppendUint64(dst, uint64(h.Confirm))
	dst = be.AppendUint64(dst, uint64(h.End))
	dst = be.AppendUint32(dst, uint32(len(body)))

	sum := crc32.Checksum(dst[at:], binenc.Castagnoli)
	sum = crc32.Update(sum, binenc.Castagnoli, body)
	return be.AppendUint32(dst, sum)
}

// ParseHeader reads the header at the start of b. Its checksum covers the body as well: see
// [CheckBody].
func ParseHeader(b []byte) (Header, error) {
	if len(b) < HeaderBytes {
		return Header{}, ErrShort
	}

	be := binary.BigEndian
	if be.Uint32(b) != frameMagic {
		return Header{}, ErrNotOurs
	}
	if b[4] != frameVersion {
		return Header{}, &VersionError{Have: int(b[4]), Know: frameVersion}
	}
	h := Header{
		Type:    FrameType(b[5]),
		Flags:   be.Uint16(b[6:]),
		Group:   be.Uint64(b[8:]),
		Epoch:   int64(be.Uint64(b[16:])),
		Pos:     int64(be.Uint64(b[24:])),
		Confirm: int64(be.Uint64(b[32:])),
		End:     int64(be.Uint64(b[40:])),
	}

	// The checksum can be verified only with the body, so the length must be bounded before the body is read.
	n := be.Uint32(b[48:])
	switch {
	case h.Type == 0 || h.Type >= frameTypesEnd:
		return Header{}, fmt.Errorf("%v: %w", h.Type, ErrUnknown)
	case int64(n) > int64(h.Type.maxBody()):
		return Header{}, fmt.Errorf("%v of %d bytes, at most %d: %w", h.Type, n, h.Type.maxBody(), ErrTooLong)
	case h.Epoch < 0 || h.Pos < 0 || h.Confirm < 0 || h.End < 0:
		return Header{}, ErrNegative
	}
	h.Len = int(n)
	return h, nil
}

// CheckBody verifies the checksum in head, the bytes of the header. It covers the header and the body.
func CheckBody(head, body []byte) error {
	sum := crc32.Checksum(head[:HeaderBytes-4], binenc.Castagnoli)
	sum = crc32.Update(sum, binenc.Castagnoli, body)
	if sum != binary.BigEndian.Uint32(head[HeaderBytes-4:]) {
		return ErrDamaged
	}
	return nil
}

// ParseFrame reads one whole frame at the start of b; the body aliases it.
func ParseFrame(b []byte) (Header, []byte, error) {
	h, err := ParseHeader(b)
	if err != nil {
		return Header{}, nil, err
	}
	if len(b) < HeaderBytes+h.Len {
		return Header{}, nil, ErrShort
	}
	body := b[HeaderBytes : HeaderBytes+h.Len]
	return h, body, CheckBody(b, body)
}

// appendMeta encodes the body of a document's frame: length of the name, name, document.
func appendMeta(dst []byte, name string, doc []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(name)))
	dst = append(dst, name...)
	return append(dst, doc...)
}

// parseMeta decodes the result of appendMeta. The document aliases b.
func parseMeta(b []byte) (name string, doc []byte, err error) {
	if len(b) < 2 {
		return "", nil, ErrShort
	}
	n := 2 + int(binary.BigEndian.Uint16(b))
	if len(b) < n {
		return "", nil, ErrShort
	}
	return string(b[2:n]), b[n:], nil
}
