package proxy

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"crypto/md5"
	"encoding/base64"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmq/internal/base/compress"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
)

// propRaw is the user property of a message whose properties are not all UTF-8. It has their stored bytes, in Base64.
const propRaw = "__RAW_PROPERTIES"

// text converts stored bytes for a response. One string that is not UTF-8 would make the whole response fail.
func text(b []byte) string {
	return strings.ToValidUTF8(string(b), "\uFFFD")
}

// isPacked reports whether the body of a stored message is compressed.
func isPacked(m *message.Record) bool {
	return m.SysFlag&message.FlagCompressed != 0
}

// bodyOf unpacks the body of a stored message, since some clients cannot do that. One that is corrupt, or would have
// more than limit bytes, stays packed and is marked so. GZIP is the only mark, and clients go by the first bytes.
func bodyOf(m *message.Record, limit int) ([]byte, v2.Encoding) {
	if !isPacked(m) {
		return m.Body, v2.Encoding_IDENTITY
	}
	c, _ := codec.CompressionOf(int32(m.SysFlag)) // Decompress rejects an unknown one
	plain, err := compress.Unpack(nil, m.Body, c, limit)
	if err != nil {
		return m.Body, v2.Encoding_GZIP
	}
	return plain, v2.Encoding_IDENTITY
}

// digestOf returns the MD5 sum of a body, in the upper case that clients compare with.
func digestOf(body []byte) string {
	const digits = "0123456789ABCDEF"
	var out [2 * md5.Size]byte
	for i, b := range md5.Sum(body) {
		out[2*i] = digits[b>>4]
		out[2*i+1] = digits[b&0xF]
	}
	return string(out[:])
}

// messageOf converts a stored message to the form that a client with the namespace gets. limit bounds its unpacked
// body. The result may alias m.
func messageOf(m *message.Record, namespace string, limit int) *v2.Message {
	body, encoding := bodyOf(m, limit)
	p := &v2.SystemProperties{
		BodyEncoding:   encoding,
		MessageType:    v2.MessageType_NORMAL,
		BodyDigest:     &v2.Digest{Type: v2.DigestType_MD5, Checksum: digestOf(body)},
		BornTimestamp:  millis(m.BornTimestamp),
		BornHost:       message.Host(m.BornHost).String(),
		StoreTimestamp: millis(m.StoreTimestamp),
		StoreHost:      message.Host(m.StoreHost).String(),
		QueueId:        m.QueueID,
		QueueOffset:    proto.Int64(m.QueueOffset),
	}
	out := &v2.Message{
		Body:             body,
		UserProperties:   map[string]string{},
		SystemProperties: p,
	}

	readProperties(m, out)
	if p.MessageId == "" {
		p.MessageId = m.ID().String()
	}

	// A message from a retry topic appears under its original topic. A dead letter names it.
	topic := text(m.Topic)
	original := text(m.Properties.Get("RETRY_TOPIC"))
	switch prefix, _ := splitOwn(topic); {
	case original == "":
	case prefix == message.RetryPrefix:
		topic = original
	case prefix == message.DLQPrefix && p.DeadLetterQueue == nil:
		p.DeadLetterQueue = &v2.DeadLetterQueue{Topic: resourceOf(namespace, original).Name, MessageId: p.MessageId}
	}
	out.Topic = resourceOf(namespace, topic)
	return out
}

// readProperties gives out the properties of a stored message.
func readProperties(m *message.Record, out *v2.Message) {
	p := out.SystemProperties
	var deadTopic, deadID string
	m.Properties.Each(func(name, stored []byte) bool {
		value := text(stored)
		switch string(name) {
		case message.PropUniqKey:
			p.MessageId = value
		case message.PropTags:
			p.Tag = new(value)
		case message.PropKeys:
			p.Keys = keysOf(value, string(m.Properties.Get(propKeySizes)))
		case propMessageGroup:
			p.MessageGroup = new(value)
		case message.PropLiteTopic:
			p.LiteTopic = new(value)
		case message.PropLiteOffset:
			if n, err := strconv.ParseInt(value, 10, 64); err == nil {
				p.QueueOffset = &n
			}
		case message.PropPriority:
			if n, err := strconv.ParseInt(value, 10, 32); err == nil {
				p.Priority = proto.Int32(int32(n))
			}
		case propTrace:
			p.TraceContext = new(value)
		case propBornHost:
			p.BornHost = value
		case propTransaction:
			if value == "true" {
				p.MessageType = v2.MessageType_TRANSACTION
			}
		case "DLQ_ORIGIN_TOPIC":
			deadTopic = value
		case "DLQ_ORIGIN_MESSAGE_ID":
			deadID = value
		case propKeySizes, propImmunity, message.PropLiteQueue:
			// Clients do not get these.
		default:
			if !message.Reserved(string(name)) {
				out.UserProperties[text(name)] = value
			}
		}
		return true
	})

	// Each leaves out empty values, as remoting clients do. A gRPC consumer gets them as they were sent.
	for property := range bytes.SplitSeq(m.Properties, []byte{2}) {
		name, value, ok := bytes.Cut(property, []byte{1})
		if ok && len(name) > 0 && len(value) == 0 && !isOwnProperty(string(name)) && string(name) != propMessageGroup {
			out.UserProperties[text(name)] += ""
		}
	}
	if !utf8.Valid(m.Properties) {
		out.UserProperties[propRaw] = base64.StdEncoding.EncodeToString(m.Properties)
	}
	if when, err := m.Properties.DeliveryTime(); err == nil && when.Timed {
		// A delay counted from the arrival at the broker, which only the timer has recorded.
		due, err := strconv.ParseInt(string(m.Properties.Get(message.PropTimerOut)), 10, 64)
		if err != nil || m.Properties.Get(message.PropTimerDeliverMs) != nil {
			due = when.Due(m.BornTimestamp)
		}
		p.DeliveryTimestamp = millis(due)
	}
	if p.MessageType == v2.MessageType_NORMAL {
		p.MessageType = kindOf(p)
	}
	if deadTopic != "" {
		p.DeadLetterQueue = &v2.DeadLetterQueue{Topic: deadTopic, MessageId: deadID}
	}
}

// keySizes returns the sizes of keys, such as "3,5", if one of them has a blank. Stored keys are separated by blanks.
func keySizes(keys []string) string {
	hasBlank := func(key string) bool {
		return strings.Contains(key, " ")
	}
	if !slices.ContainsFunc(keys, hasBlank) {
		return ""
	}
	sizes := make([]string, len(keys))
	for i, key := range keys {
		sizes[i] = strconv.Itoa(len(key))
	}
	return strings.Join(sizes, ",")
}

// keysOf splits stored keys: by the result of keySizes if that fits them, or else at each blank.
func keysOf(joined, sizes string) (keys []string) {
	rest := joined + " "
	for size := range strings.SplitSeq(sizes, ",") {
		n, err := strconv.Atoi(size)
		if err != nil || n < 0 || n >= len(rest) || rest[n] != ' ' {
			break
		}
		keys = append(keys, rest[:n])
		rest = rest[n+1:]
	}
	if rest == "" {
		return keys
	}
	return strings.FieldsFunc(joined, func(r rune) bool {
		return r == ' '
	})
}

// lastMillis is the end of the year 9999. Clients throw for a timestamp outside the years 1 to 9999.
const lastMillis = 253_402_300_799_999

// millis converts a Unix time in ms.
func millis(n int64) *timestamppb.Timestamp {
	return timestamppb.New(time.UnixMilli(min(max(n, 0), lastMillis)))
}

// unpack writes the original of a body that is marked as GZIP to w, and returns its size. Other clients would take the
// packed one for zlib. A status means that the message is refused.
func unpack(w io.Writer, packed []byte, limit int64) (int64, *v2.Status) {
	// The client for C++ packs with zlib under this mark.
	var r io.Reader
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		r, err = zlib.NewReader(bytes.NewReader(packed))
	}
	if err != nil {
		return 0, statusf(v2.Code_MESSAGE_CORRUPTED,
			"the body is said to be packed, and is neither gzip nor zlib: %v", err)
	}
	size, err := io.Copy(w, io.LimitReader(r, limit+1))
	if err != nil {
		return 0, statusf(v2.Code_MESSAGE_CORRUPTED, "the body cannot be unpacked: %v", err)
	}
	if size > limit {
		return 0, statusf(v2.Code_MESSAGE_BODY_TOO_LARGE,
			"the unpacked body has more than %d bytes, which is the limit (maxMessageSize)", limit)
	}
	return size, nil
}
