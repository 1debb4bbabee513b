package message

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
)

// Names of properties that the store reads.
const (
	PropKeys      = "KEYS"
	PropTags      = "TAGS"
	PropUniqKey   = "UNIQ_KEY"
	PropDelay     = "DELAY"
	PropRealTopic = "REAL_TOPIC"
	PropRealQueue = "REAL_QID"
	PropWait      = "WAIT"
	PropCRC       = "__CRC32#"
)

// TopicSchedule holds delayed messages, one queue a level.
const TopicSchedule = "SCHEDULE_TOPIC_XXXX"

// TopicTimer holds messages that are due at a time of their own, in queue 0.
const TopicTimer = "rmq_sys_wheel_timer"

// TopicTables has the tables of a broker: topics, groups, offsets. No client reads it.
const TopicTables = "rmq_sys_broker_tables"

// Properties of the messages in [TopicTimer].
const (
	PropTimerOut    = "TIMER_OUT_MS"      // when it is due, see [TimerOut]
	PropTimerRecall = "TIMER_DEL_UNIQKEY" // recalls a message that is due at the same time: its topic, +, its UNIQ_KEY
)

// The bytes that end the name and the value of a property.
const (
	nameEnd  = 1
	valueEnd = 2
)

// Prefixes of the topics that a consumer group has of its own.
const (
	RetryPrefix = "%RETRY%" // messages that it gave back
	DLQPrefix   = "%DLQ%"   // messages that it gave up
)

// Properties are encoded properties: a sequence of name 0x01 value 0x02. The last 0x02 is optional.
type Properties []byte

// AppendProperty appends one property.
func AppendProperty[B ~[]byte](dst B, name, value string) B {
	dst = append(dst, name...)
	dst = append(dst, nameEnd)
	dst = append(dst, value...)
	return append(dst, valueEnd)
}

// Get returns the value of name, or nil if it is absent. The slice aliases p. An empty value counts as absent, because
// the decoder of Java clients drops it.
func (p Properties) Get(name string) []byte {
	for len(p) > 0 {
		var seg []byte
		seg, p = p.next()
		if len(seg) > len(name)+1 && seg[len(name)] == nameEnd && string(seg[:len(name)]) == name {
			return seg[len(name)+1:]
		}
	}
	return nil
}

// AppendPropertiesWithout appends p without the properties of these names. It ends the last property, so that more
// may follow.
func AppendPropertiesWithout[B ~[]byte](dst B, p Properties, names ...string) B {
	for len(p) > 0 {
		var seg []byte
		seg, p = p.next()
		i := bytes.IndexByte(seg, nameEnd)
		if i > 0 && slices.Contains(names, string(seg[:i])) {
			continue
		}
		if len(seg) > 0 {
			dst = append(dst, seg...)
			dst = append(dst, valueEnd)
		}
	}
	return dst
}

// next splits off the first property. seg is its name, 0x01 and its value.
func (p Properties) next() (seg []byte, rest Properties) {
	if i := bytes.IndexByte(p, valueEnd); i >= 0 {
		return p[:i], p[i+1:]
	}
	return p, nil
}

// Each calls f for every property that has a name and a value, in stored order, until f returns false.
func (p Properties) Each(f func(name, value []byte) bool) {
	for len(p) > 0 {
		var seg []byte
		seg, p = p.next()
		i := bytes.IndexByte(seg, nameEnd)
		complete := i > 0 && i < len(seg)-1
		if complete && !f(seg[:i], seg[i+1:]) {
			return
		}
	}
}

// AfterUniqKey returns the properties that follow the unique key, if p begins with one.
func (p Properties) AfterUniqKey() (rest Properties, ok bool) {
	seg, rest := p.next()
	if !isUniqKey(seg) {
		return nil, false
	}
	return rest, true
}

func isUniqKey(seg []byte) bool {
	return len(seg) > 9 && seg[8] == nameEnd && string(seg[:8]) == PropUniqKey
}

// Scan finds the unique key, the keys and the tags in one pass; nil for what is absent.
func (p Properties) Scan() (uniq, keys, tags []byte) {
	return p.scan(nil)
}

// Scanner scans the properties of one record after the other. Those of one producer mostly differ only in their keys and
// their checksum, and a Scanner recognises what follows the keys. The zero value is ready.
type Scanner struct {
	tail             []byte // of the last properties that were scanned to their end: what followed the last key
	tagsFrom, tagsTo int    // in tail; equal if it has none
}

// Scan is [Properties.Scan] for the properties of a record.
func (s *Scanner) Scan(p Properties) (uniq, keys, tags []byte) {
	if bare := p.WithoutChecksum(); len(bare) < len(p) && !bare.open() && noSeparator(p[len(p)-11:]) {
		p = bare
	}
	return p.scan(s)
}

// noSeparator reports whether the first ten bytes of b surely end no property. That holds for digits.
func noSeparator(b []byte) bool {
	const bit = 0x2020202020202020
	return binary.LittleEndian.Uint64(b)&binary.LittleEndian.Uint64(b[2:])&bit == bit
}

// scan implements Scan. s may be nil.
func (p Properties) scan(s *Scanner) (uniq, keys, tags []byte) {
	var tail Properties
	tagsFrom, tagsTo := 0, 0 // of the first tags in tail
	for len(p) > 0 {
		at := len(tail) - len(p)
		var seg []byte
		seg, p = p.next()
		switch {
		case isUniqKey(seg):
			uniq = seg[9:]
		case len(seg) > 5 && seg[4] == nameEnd && string(seg[:4]) == PropKeys:
			keys = seg[5:]
		case len(seg) > 5 && seg[4] == nameEnd && string(seg[:4]) == PropTags:
			if tags == nil { // the first counts, as for Get
				tags = seg[5:]
			}
			if tail != nil && tagsTo == 0 {
				tagsFrom, tagsTo = at+5, at+len(seg)
			}
			continue
		default:
			continue
		}

		if s != nil && bytes.Equal(p, s.tail) {
			if tags == nil && s.tagsTo > 0 {
				tags = p[s.tagsFrom:s.tagsTo]
			}
			return uniq, keys, tags
		}
		tail, tagsFrom, tagsTo = p, 0, 0
	}
	if s != nil && tail != nil {
		*s = Scanner{append(s.tail[:0], tail...), tagsFrom, tagsTo}
	}
	return uniq, keys, tags
}

// DelayLevel is the number in [PropDelay], 0 if there is none.
func (p Properties) DelayLevel() int {
	v := p.Get(PropDelay)
	if len(v) == 0 {
		return 0
	}
	n, err := strconv.Atoi(string(v))
	if err != nil || n < 0 {
		return 0
	}
	return n
}

// timerSlot is the precision of an Apache broker's timers in ms.
const timerSlot = 1000

// TimerOut returns the value of [PropTimerOut] for a message that is due at a time in ms. If the value is a whole
// second, an Apache broker delivers the message at the end of that second. So such a time is stored one second earlier.
func TimerOut(due int64) int64 {
	if due%timerSlot == 0 {
		return due - timerSlot
	}
	return due
}

// Destination returns the original topic and queue of a message that waits elsewhere for its time or its transaction.
func (p Properties) Destination() (topic string, queue int32, err error) {
	topic = string(p.Get(PropRealTopic))
	queueText := p.Get(PropRealQueue)
	n, err := strconv.ParseInt(string(queueText), 10, 32)
	if err != nil || topic == "" {
		return "", 0, fmt.Errorf("the message does not say where it goes: no %s and %s",
			PropRealTopic, PropRealQueue)
	}
	return topic, int32(n), nil
}

// TimerTag returns the value that the consume queue of [TopicTimer] stores in place of a tag's hash: the time in ms at
// which the message is due. It is negative for a recall, and 0 if the message has no time.
func (p Properties) TimerTag() int64 {
	text := p.Get(PropTimerOut)
	due, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil || due <= 0 || due > maxTimerOut {
		return 0
	}
	// Undo the shift of TimerOut.
	if due%timerSlot == 0 {
		due += timerSlot
	}
	if p.Get(PropTimerRecall) != nil {
		return -due
	}
	return due
}

// maxTimerOut is in the year 10889. Later times are damage.
const maxTimerOut = 1 << 48
