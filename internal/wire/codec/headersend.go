package codec

import (
	"math/bits"
	"unsafe"

	"rmq/remoting/protocol"
)

// SendHeader is the header of a message that a producer sends (SendMessageRequestHeader and
// SendMessageRequestHeaderV2). The texts alias the command they were parsed from.
type SendHeader struct {
	ProducerGroup         []byte
	Topic                 []byte
	DefaultTopic          []byte // template for a topic that does not exist yet
	DefaultTopicQueueNums int32
	QueueID               int32 // below 0: the broker chooses
	SysFlag               int32
	BornMillis            int64
	Flag                  int32
	Properties            []byte // name 0x01 value 0x02 …
	ReconsumeTimes        int32
	MaxReconsumeTimes     int32 // only with HasMaxReconsume
	HasMaxReconsume       bool
	UnitMode              bool
	Batch                 bool   // the body holds several messages; this decides, not the code
	ForwardedFor          []byte // host:port of the client, where another broker has passed the send on
}

// ExtForwardedFor is the ext field of a send that a broker has passed on: the address of the client. Apache has no
// such field.
const ExtForwardedFor = "forwardedFor"

// sendField is one ext field of a send.
type sendField struct {
	letter string // its name in the second version of the header, if it has one
	name   string
	kind   sendKind
	offset uintptr // of its value in SendHeader
}

// sendKind is the type of a value in SendHeader, and how it is read.
type sendKind uint8

const (
	sendText     sendKind = iota // []byte
	sendInt32                    // int32
	sendInt64                    // int64
	sendBool                     // bool
	sendOptional                 // int32; "" is 0
	sendLimit                    // sendOptional, and HasMaxReconsume records whether it has a value
)

// sendFields has a row for each field, in the order of the letters, which is also the order on the wire.
//
// A row has an offset because a function that returns the field would move each caller's SendHeader to the heap.
// TestSendFields checks the offsets and kinds against the struct.
var sendFields = [...]sendField{
	{"a", "producerGroup", sendText, unsafe.Offsetof(SendHeader{}.ProducerGroup)},
	{"b", "topic", sendText, unsafe.Offsetof(SendHeader{}.Topic)},
	{"c", "defaultTopic", sendText, unsafe.Offsetof(SendHeader{}.DefaultTopic)},
	{"d", "defaultTopicQueueNums", sendInt32, unsafe.Offsetof(SendHeader{}.DefaultTopicQueueNums)},
	{"e", "queueId", sendInt32, unsafe.Offsetof(SendHeader{}.QueueID)},
	{"f", "sysFlag", sendInt32, unsafe.Offsetof(SendHeader{}.SysFlag)},
	{"g", "bornTimestamp", sendInt64, unsafe.Offsetof(SendHeader{}.BornMillis)},
	{"h", "flag", sendInt32, unsafe.Offsetof(SendHeader{}.Flag)},
	{"i", "properties", sendText, unsafe.Offsetof(SendHeader{}.Properties)},
	{"j", "reconsumeTimes", sendOptional, unsafe.Offsetof(SendHeader{}.ReconsumeTimes)},
	{"k", "unitMode", sendBool, unsafe.Offsetof(SendHeader{}.UnitMode)},
	{"l", "maxReconsumeTimes", sendLimit, unsafe.Offsetof(SendHeader{}.MaxReconsumeTimes)},
	{"m", "batch", sendBool, unsafe.Offsetof(SendHeader{}.Batch)},
	{"", ExtForwardedFor, sendText, unsafe.Offsetof(SendHeader{}.ForwardedFor)},
}

const (
	sendRequired = 1<<8 - 1            // a bit for each row that a send must have: a to h
	sendWritten  = len(sendFields) - 1 // the rows that a client writes: all that have a letter
)

// in returns the address of the field's value in h.
func (f *sendField) in(h *SendHeader) unsafe.Pointer {
	return unsafe.Add(unsafe.Pointer(h), f.offset)
}

// wants describes a valid value, for errors.
func (f *sendField) wants() string {
	switch f.kind {
	case sendText:
		return "text"
	case sendInt64:
		return "number of 64 bits"
	default:
		return "number of 32 bits"
	}
}

// sendRows finds the only row that a key can name, by the key's length and first byte.
var sendRows = func() (rows [32][32]uint8) {
	for row := range sendFields {
		for _, key := range []string{sendFields[row].letter, sendFields[row].name} {
			if key != "" {
				rows[len(key)%32][key[0]%32] = uint8(row)
			}
		}
	}
	return rows
}()

// sendRow returns the row of a letter or a long name.
func sendRow(key []byte) (row uint8, known bool) {
	if len(key) == 0 {
		return 0, false
	}
	row = sendRows[len(key)%32][key[0]%32]
	if len(key) == 1 {
		letter := sendFields[row].letter
		return row, letter != "" && letter[0] == key[0]
	}
	return row, sendFields[row].name == string(key)
}

// ParseSendHeader reads the header of a send (10, 310, 320, 324, 325), long names or letters, without
// an allocation. The error is a [*HeaderError].
func ParseSendHeader(c *Command, h *SendHeader) error {
	*h = SendHeader{}
	seen := uint32(0)
	for i := range c.Ext {
		row, known := sendRow(c.Ext[i].Key)
		if !known {
			continue
		}
		f := &sendFields[row]
		v := c.Ext[i].Value
		ok := true
		// The casts are safe because the kind of each row matches the type at its offset; TestSendFields checks that.
		switch p := f.in(h); f.kind {
		case sendText:
			*(*[]byte)(p) = v
		case sendInt32:
			*(*int32)(p), ok = parse32(v)
		case sendInt64:
			*(*int64)(p), ok = parseInt(v, 64)
		case sendBool:
			*(*bool)(p) = parseBool(v)
		case sendOptional:
			*(*int32)(p), ok = optional32(v)
		case sendLimit:
			*(*int32)(p), ok = optional32(v)
			h.HasMaxReconsume = len(v) > 0
		}
		if !ok {
			return &HeaderError{f.name, string(v), f.wants(), ErrMalformed}
		}
		seen |= 1 << row
	}

	if lacks := sendRequired &^ seen; lacks != 0 {
		f := &sendFields[bits.TrailingZeros32(lacks)]
		return &HeaderError{f.name, "", f.wants(), ErrMissing}
	}
	return nil
}

func parse32(b []byte) (int32, bool) {
	n, ok := parseInt(b, 32)
	return int32(n), ok
}

// optional32 takes "" for absent.
func optional32(b []byte) (int32, bool) {
	if len(b) == 0 {
		return 0, true
	}
	return parse32(b)
}

// AppendSendRequest appends a send of bodyBytes, which the caller writes after it. Codes 310, 320, 325 and
// 930009 get the letters, the others the long names. It does not allocate when dst has room.
func AppendSendRequest(
	dst []byte, code RequestCode, opaque, flag int32, s protocol.Serialize, h *SendHeader, bodyBytes int,
) []byte {
	e := encoder{dst: dst, ser: s}
	e.begin(int32(code), opaque, flag, "")
	letters := code == RequestSendMessageV2 || code == RequestSendBatchMessage ||
		code == RequestSendCompact || code == RequestSendReplyMessageV2
	for i := range sendWritten {
		f := &sendFields[i]
		key := f.name
		if letters {
			key = f.letter
		}
		switch p := f.in(h); f.kind {
		case sendText:
			e.bytes(key, *(*[]byte)(p))
		case sendInt32, sendOptional:
			e.int(key, int64(*(*int32)(p)))
		case sendInt64:
			e.int(key, *(*int64)(p))
		case sendBool:
			e.bool(key, *(*bool)(p))
		case sendLimit:
			if h.HasMaxReconsume {
				e.int(key, int64(*(*int32)(p)))
			}
		}
	}
	return e.finish(opaque, flag, "", bodyBytes)
}

// SendResponse is the header of the answer to a send (SendMessageResponseHeader). Java wants MSG_REGION
// and TRACE_ON on every answer to a send, errors included, and reads ids and offsets when it was stored.
type SendResponse struct {
	MsgID         []byte // offset message id, 32 or 56 hexadecimal digits; of a batch joined with ','
	QueueID       int32
	QueueOffset   int64  // of the first message
	TransactionID []byte // the UNIQ_KEY of a single message
	BatchUniqID   []byte
	RecallHandle  []byte
	Region        []byte // "" is DefaultRegion
	TraceOff      bool

	// For batches of the Go client. Apache has no such fields.
	Compact    bool   // the broker takes [RequestSendCompact]
	Members    []byte // if MsgID has the ids of inner batches: the number of messages in each, joined with ','
	BatchBytes int32  // the size that batches should keep to for now; 0: any

	// Of a SERVICE_NOT_AVAILABLE by a broker that does not lead its group: where clients reach the leader,
	// host:port, and its epoch or term.
	Leader     []byte
	LeaderTerm int64
}

// AppendSendResponse appends the whole answer to a send whose request had this opaque and encoding. Ids and
// offsets are left out unless the message was stored. It does not allocate when dst has room.
func AppendSendResponse(
	dst []byte, opaque int32, s protocol.Serialize, code protocol.ResponseCode, remark string, h *SendResponse,
) []byte {
	e := encoder{dst: dst, ser: s}
	e.begin(int32(code), opaque, flagResponse, remark)
	if len(h.Region) > 0 {
		e.bytes("MSG_REGION", h.Region)
	} else {
		e.plain("MSG_REGION", DefaultRegion)
	}
	e.bool("TRACE_ON", !h.TraceOff)
	if code.Stored() {
		e.bytes("msgId", h.MsgID)
		e.int("queueId", int64(h.QueueID))
		e.int("queueOffset", h.QueueOffset)
		e.optional("transactionId", h.TransactionID)
		e.optional("batchUniqId", h.BatchUniqID)
		e.optional("recallHandle", h.RecallHandle)
		e.optional("members", h.Members)
		if h.Compact {
			e.bool("compact", true)
		}
		if h.BatchBytes > 0 {
			e.int("batchBytes", int64(h.BatchBytes))
		}
	}
	if code == protocol.ResponseServiceNotAvailable && len(h.Leader) > 0 {
		e.bytes(ExtLeaderAddr, h.Leader)
		e.int(ExtLeaderTerm, h.LeaderTerm)
	}
	return e.finish(opaque, flagResponse, remark, 0)
}

// Ext fields of a refusal by a broker that does not lead its group: the leader's address, and its
// epoch or term. Apache has no such fields, and its clients ignore them.
const (
	ExtLeaderAddr = "leaderAddr"
	// ExtClosing means that the server is about to close the connection, and refuses what still comes on it.
	ExtClosing    = "closing"
	ExtLeaderTerm = "leaderTerm"
)

// DefaultRegion is the region of a broker for which none is configured.
const DefaultRegion = "DefaultRegion"

// ParseSendResponse reads the header of an answer to a send; its texts alias c. An answer of a stored
// message needs msgId, queueId and queueOffset; of any other nothing is needed.
func ParseSendResponse(c *Command, h *SendResponse) error {
	*h = SendResponse{}
	var id, queue, offset bool
	for i := range c.Ext {
		v := c.Ext[i].Value
		ok := true
		want := ""
		switch string(c.Ext[i].Key) {
		case "msgId":
			h.MsgID = v
			id = true
		case "queueId":
			h.QueueID, ok = parse32(v)
			queue = true
			want = "number of 32 bits"
		case "queueOffset":
			h.QueueOffset, ok = parseInt(v, 64)
			offset = true
			want = "number of 64 bits"
		case "transactionId":
			h.TransactionID = v
		case "batchUniqId":
			h.BatchUniqID = v
		case "recallHandle":
			h.RecallHandle = v
		case "members":
			h.Members = v
		case "compact":
			h.Compact = parseBool(v)
		case "batchBytes":
			h.BatchBytes, ok = parse32(v)
			want = "number of 32 bits"
		case "MSG_REGION":
			h.Region = v
		case "TRACE_ON":
			h.TraceOff = !parseBool(v)
		case ExtLeaderAddr:
			h.Leader = v
		case ExtLeaderTerm:
			h.LeaderTerm, ok = parseInt(v, 64)
			want = "number of 64 bits"
		}
		if !ok {
			return &HeaderError{string(c.Ext[i].Key), string(v), want, ErrMalformed}
		}
	}

	// A refusal has no id and no place, so only the answer for a stored message must have them.
	stored := protocol.ResponseCode(c.Code).Stored()
	switch {
	case stored && !id:
		return &HeaderError{"msgId", "", "text", ErrMissing}
	case stored && !queue:
		return &HeaderError{"queueId", "", "number of 32 bits", ErrMissing}
	case stored && !offset:
		return &HeaderError{"queueOffset", "", "number of 64 bits", ErrMissing}
	}
	return nil
}

// MaxCompactBytes bounds the items of a [RequestSendCompact], and so the memory that one decompresses to.
//
// Its body has items without UNIQ_KEY and WAIT, which its header has once (message.BatchKeys). With the system flag for compression
// the body has frames of such items instead (message.AppendFrames).
const MaxCompactBytes = 512 << 10
