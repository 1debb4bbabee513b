package message

import (
	"encoding/binary"
	"fmt"
	"iter"
)

// BatchError reports where the items of a message batch cannot be read, or why they may not be stored.
type BatchError struct {
	Item int // number of the item, from 0; -1 for the batch as a whole
	Err  error
	What string
}

func (e *BatchError) Error() string {
	text := e.What
	if e.Err != nil {
		text = e.Err.Error()
		if e.What != "" {
			text = e.What + ": " + text
		}
	}
	if e.Item < 0 {
		return "message batch: " + text
	}
	return fmt.Sprintf("message batch, item %d: %s", e.Item, text)
}

// Unwrap gives the cause.
func (e *BatchError) Unwrap() error { return e.Err }

// AppendBatchRecords appends one record for each item of a message batch, back to back, and returns
// how many there are. items is the body of a batch as a producer sends it
// (org.apache.rocketmq.common.message.MessageDecoder.encodeMessages): for each item its size,
// magic, CRC, flag (4 bytes each), body length (4) and body, properties length (2) and properties.
//
// Queue, hosts, times and system flags come from outer, whose properties are appended to those of
// each item. On an error dst is returned unchanged, with a [*BatchError] that may wrap a [*LimitError] or
// [ErrHost]. Nothing is allocated when dst has room.
func AppendBatchRecords(dst []byte, outer *Message, items []byte) ([]byte, int, error) {
	return AppendBatchRecordsFunc(dst, outer, items, func(own Properties) Properties {
		return own
	})
}

// AppendBatchRecordsFunc is [AppendBatchRecords], but stores the result of edit in place of an item's own properties.
// The result must stay valid until the next call of edit.
func AppendBatchRecordsFunc(
	dst []byte,
	outer *Message,
	items []byte,
	edit func(own Properties) Properties,
) ([]byte, int, error) {
	if outer.SysFlag.Transaction() != 0 {
		return dst, 0, &BatchError{
			Item: -1,
			What: "a batch takes no part in a transaction: send the messages one by one",
		}
	}
	if why := outer.Properties.alone(); why != "" {
		return dst, 0, &BatchError{Item: -1, What: why}
	}

	var form recordForm
	formErr := form.init(outer, 0, outer.Properties)

	// A batch is stored whole or not at all: after an error, the records appended so far are cut off again.
	start := len(dst)
	n := 0
	for len(items) > 0 {
		size, flag, body, props, complaint := batchItem(items)
		if complaint == "" {
			complaint = props.alone()
		}
		if complaint != "" {
			return dst[:start], 0, &BatchError{Item: n, What: complaint}
		}
		err := formErr
		if err == nil {
			dst, err = form.append(dst, flag, body, edit(props))
		}
		if err != nil {
			return dst[:start], 0, &BatchError{Item: n, Err: err}
		}
		items = items[size:]
		n++
	}
	if n == 0 {
		return dst, 0, &BatchError{Item: -1, What: "it is empty: send at least one message"}
	}
	return dst, n, nil
}

// BatchItemBytes is the size of an item of a batch without its body and properties.
const BatchItemBytes = 4*5 + 2

// Offsets in an item. Its magic and checksum are not used by producers.
const itemOffFlag, itemOffBodyLen, itemOffBody = 12, 16, 20

// BatchRecordsBytes returns an upper bound for the bytes that [AppendBatchRecords] appends. A record is larger than its
// item: ten times for a small message.
func BatchRecordsBytes(outer *Message, items []byte) int64 {
	// Assume two IPv6 hosts, a second byte for the length of the topic, and a byte that ends an open property.
	const fixed = MinRecordBytes + 2*(hostBytesV6-hostBytesV4) + 2
	more := int64(fixed + len(outer.Topic) + len(outer.Properties) - BatchItemBytes)
	if outer.CRCSlot {
		more += int64(crcSlotBytes + 1)
	}
	total := int64(len(items))
	for len(items) >= BatchItemBytes {
		size := int(int32(binary.BigEndian.Uint32(items)))
		if size < BatchItemBytes || size > len(items) {
			break // AppendBatchRecords refuses it
		}
		total += more
		items = items[size:]
	}
	return total
}

// BatchProperties yields the properties of each item of a batch, up to the first item that cannot be read.
func BatchProperties(items []byte) iter.Seq[Properties] {
	return func(yield func(Properties) bool) {
		for _, props := range BatchItems(items) {
			if !yield(props) {
				return
			}
		}
	}
}

// BatchItems yields the body and the properties of each item of a batch, up to the first item that cannot be read.
func BatchItems(items []byte) iter.Seq2[[]byte, Properties] {
	return func(yield func([]byte, Properties) bool) {
		for rest := items; len(rest) > 0; {
			size, _, body, props, complaint := batchItem(rest)
			if complaint != "" || !yield(body, props) {
				return
			}
			rest = rest[size:]
		}
	}
}

// FirstBatchItem returns the parts of the first item of a batch that [AppendBatchItem] has made.
func FirstBatchItem(items []byte) (flag int32, body []byte, props Properties) {
	_, flag, body, props, _ = batchItem(items)
	return flag, body, props
}

// batchItem parses the first item in b. complaint is the reason why the item cannot be read, or "".
func batchItem(b []byte) (size int, flag int32, body []byte, props Properties, complaint string) {
	const truncated = "it is truncated"
	be := binary.BigEndian
	if len(b) < BatchItemBytes {
		return 0, 0, nil, nil, truncated
	}
	n := int(be.Uint32(b[itemOffBodyLen:]))
	if n < 0 || n > len(b)-BatchItemBytes {
		return 0, 0, nil, nil, truncated
	}
	body, rest := b[itemOffBody:itemOffBody+n:itemOffBody+n], b[itemOffBody+n:]
	n = int(int16(be.Uint16(rest)))
	if n < 0 || n > len(rest)-2 {
		return 0, 0, nil, nil, truncated
	}
	size = BatchItemBytes + len(body) + n
	if size != int(be.Uint32(b)) {
		return 0, 0, nil, nil, "its size is not the sum of its parts"
	}
	return size, int32(be.Uint32(b[itemOffFlag:])), body, rest[2 : 2+n : 2+n], ""
}

// AppendBatchItem appends one item as [AppendBatchRecords] reads it.
func AppendBatchItem(dst []byte, flag int32, body []byte, props Properties) ([]byte, error) {
	if len(props) > MaxPropertiesBytes {
		return dst, &LimitError{"properties", len(props), MaxPropertiesBytes, "send fewer or shorter ones"}
	}
	w := binary.BigEndian
	dst = w.AppendUint32(dst, uint32(BatchItemBytes+len(body)+len(props)))
	dst = append(dst, 0, 0, 0, 0, 0, 0, 0, 0) // magic and checksum, not used by producers
	dst = w.AppendUint32(dst, uint32(flag))
	dst = w.AppendUint32(dst, uint32(len(body)))
	dst = append(dst, body...)
	dst = w.AppendUint16(dst, uint16(len(props)))
	return append(dst, props...), nil
}
