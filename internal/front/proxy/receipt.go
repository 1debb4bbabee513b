package proxy

import (
	"strconv"
	"strings"

	"rmq/internal/wire/codec"
)

// receipt identifies one delivery of a message, in Apache's form. A consumer sends it back with each request about the
// message. Any node accepts it, and it survives restarts; the broker decides whether it still counts.
type receipt struct {
	first     int64 // offset of the first message of the queue in the same pop
	popped    int64 // ms
	invisible int64 // ms
	revive    int32
	back      bool // the message is in the retry topic of the group
	broker    string
	queue     int32
	offset    int64
	pos       int64  // in the log
	lite      string // the lite topic of the message; its offset is that in the parent
}

// usualHandleBytes is enough for most receipt handles.
const usualHandleBytes = 128

// String returns the receipt handle.
func (r *receipt) String() string {
	b := r.appendExtraInfo(make([]byte, 0, usualHandleBytes))
	b = strconv.AppendInt(append(b, ' '), r.pos, 10)
	if r.lite != "" {
		b = append(append(b, ' '), r.lite...)
	}
	return string(b)
}

// extraInfo returns the receipt in the form that brokers take.
func (r *receipt) extraInfo() string {
	return string(r.appendExtraInfo(make([]byte, 0, usualHandleBytes)))
}

// appendExtraInfo appends the fields up to the offset, see parseReceipt.
func (r *receipt) appendExtraInfo(b []byte) []byte {
	var kind int64
	if r.back {
		kind = 1
	}
	for _, n := range [...]int64{r.first, r.popped, r.invisible, int64(r.revive), kind} {
		b = append(strconv.AppendInt(b, n, 10), ' ')
	}
	b = append(b, r.broker...)
	b = strconv.AppendInt(append(b, ' '), int64(r.queue), 10)
	return strconv.AppendInt(append(b, ' '), r.offset, 10)
}

// isPlain reports whether the message is in the topic itself, not in a retry topic or a lite topic. Only such messages
// can be acknowledged in a batch.
func (r *receipt) isPlain() bool {
	return !r.back && r.lite == ""
}

// parseReceipt parses a receipt handle. Its fields are separated by spaces:
//
//	0      1       2          3       4     5       6      7       8    9
//	first  popped  invisible  revive  back  broker  queue  offset  pos  [lite]
func parseReceipt(text string) (*receipt, bool) {
	var n [9]int64
	var f [len(n) + 1]string
	fields := 0
	for field := range strings.SplitSeq(text, " ") {
		if fields == len(f) {
			return nil, false
		}
		f[fields] = field
		fields++
	}
	if fields < len(n) {
		return nil, false
	}

	const brokerField = 5 // not a number
	for i := range n {
		if i == brokerField {
			continue
		}
		var err error
		n[i], err = strconv.ParseInt(f[i], 10, 64)
		if err != nil {
			return nil, false
		}
	}
	return &receipt{
		first:     n[0],
		popped:    n[1],
		invisible: n[2],
		revive:    int32(n[3]),
		back:      n[4] == 1,
		broker:    f[brokerField],
		queue:     int32(n[6]),
		offset:    n[7],
		pos:       n[8],
		lite:      f[len(n)],
	}, true
}

// ack builds the request that ends the message for a group.
func (r *receipt) ack(group, topic string, deadLetter bool) *codec.Command {
	return codec.RequestWith(codec.RequestAckMessage, codec.AckMessageHeader{
		ConsumerGroup: group,
		Topic:         topic,
		QueueID:       r.queue,
		ExtraInfo:     r.extraInfo(),
		Offset:        r.offset,
		DeadLetter:    deadLetter,
		LiteTopic:     r.lite,
		InParent:      r.lite != "",
	})
}

// change builds the request that makes the message visible again after millis. With suspend, the delivery does not
// count.
func (r *receipt) change(group, topic string, millis int64, suspend bool) *codec.Command {
	return codec.RequestWith(codec.RequestChangeMessageInvisibleTime, codec.ChangeInvisibleTimeHeader{
		ConsumerGroup: group,
		Topic:         topic,
		QueueID:       r.queue,
		ExtraInfo:     r.extraInfo(),
		Offset:        r.offset,
		InvisibleTime: millis,
		Suspend:       suspend,
		LiteTopic:     r.lite,
		InParent:      r.lite != "",
	})
}
