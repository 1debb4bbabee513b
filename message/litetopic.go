package message

import (
	"encoding/binary"
	"fmt"
)

// Properties that choose the queue of a message in topics of the types LITE and PRIORITY.
const (
	PropLiteTopic = "__LITE_TOPIC"
	PropPriority  = "_SYS_MSG_PRIORITY_"
)

// Properties that a broker adds to the message of a lite topic when it delivers it.
const (
	PropLiteQueue  = "INNER_MULTI_DISPATCH"     // %LMQ%$TOPIC$LITETOPIC
	PropLiteOffset = "INNER_MULTI_QUEUE_OFFSET" // the number of the message in its lite topic, from 0
)

// MaxLiteTopicBytes limits the name of a lite topic.
const MaxLiteTopicBytes = 64

// CheckLiteTopic returns an error if name is not valid for a lite topic.
func CheckLiteTopic[T string | []byte](name T) error {
	if len(name) == 0 || len(name) > MaxLiteTopicBytes {
		return fmt.Errorf("the lite topic %.80q has %d bytes, use 1 to %d", string(name), len(name), MaxLiteTopicBytes)
	}
	for i := range len(name) {
		switch c := name[i]; {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '-', c == '_':
		default:
			return fmt.Errorf("the lite topic %q has other characters than a-z, A-Z, 0-9, - and _", string(name))
		}
	}
	return nil
}

// AppendRecordWith appends rec, a valid record, with more properties. If they do not fit, it appends rec unchanged.
// They take the place of the checksum over the whole record.
func AppendRecordWith(dst, rec []byte, more Properties) []byte {
	var m Record
	if ParseRecord(rec, &m) != nil {
		return append(dst, rec...)
	}
	own := m.Properties.WithoutChecksum()
	// The extra byte may be needed to end the last property.
	if len(own)+1+len(more) > MaxPropertiesBytes {
		return append(dst, rec...)
	}

	start := len(dst)
	dst = append(dst, rec[:int(m.Size)-len(m.Properties)]...)
	properties := len(dst) // they end the record, after their length
	dst = append(dst, own...)
	if own.open() {
		dst = append(dst, valueEnd)
	}
	dst = append(dst, more...)

	// Correct the length of the properties, and the total size.
	binary.BigEndian.PutUint16(dst[properties-2:], uint16(len(dst)-properties))
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}

// QueueOfKey chooses one of n queues for a message group or a lite topic, as Apache's proxy does: with Guava's jump
// consistent hash over Java's hash of the key. When a queue is added, few keys move.
func QueueOfKey(key string, n int) int {
	state := uint64(TagHash([]byte(key)))
	chosen := 0
	for {
		state = state*2862933555777941757 + 1
		random := float64(int32(state>>33)+1) / (1 << 31)
		next := int(float64(chosen+1) / random)
		if next < 0 || next >= n {
			return chosen
		}
		chosen = next
	}
}
