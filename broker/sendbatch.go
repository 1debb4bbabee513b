package broker

import (
	"fmt"

	"rmq/message"
	"rmq/remoting/protocol"
)

// encodeBatch makes one record for each message of a batch.
func (b *Broker) encodeBatch(op *sendOp) *refusal {
	d := &op.draft
	if d.seen.when.Level > 0 || d.seen.when.Timed {
		return notEncoded(&message.BatchError{Item: -1, What: "it has a delivery time: send its messages one by one"})
	}

	size := message.BatchRecordsBytes(&d.Message, d.Body)
	for range message.BatchProperties(d.Body) {
		size += int64(b.uniqKeys.propertyBytes()) // the message may lack one
	}
	// Count the bytes before they are allocated, because many connections may encode batches at once.
	defer b.sendBytes.Add(-size)
	waiting := b.sendBytes.Add(size)
	if no := b.roomForBatch(size, waiting); no != nil {
		return no
	}

	edit := func(own message.Properties) message.Properties {
		seen := scanProps(own)
		if seen.uniq && !seen.ofBroker {
			return own
		}
		op.item = b.appendOwn(op, op.item[:0], own, &seen)
		return op.item
	}
	var err error
	op.Record, _, err = message.AppendBatchRecordsFunc(op.room(int(size)), &d.Message, d.Body, edit)
	for rec, n := op.Record, 0; err == nil && len(rec) > 0; n++ {
		if !message.HasBody(rec) {
			err = &message.BatchError{Item: n, What: "it has no body: send at least one byte"}
		}
		rec = rec[message.RecordSize(rec):]
	}
	return notEncoded(err)
}

// roomForBatch refuses a batch whose records take size bytes if they do not fit into memory. waiting counts all bytes
// that wait to be stored, these included. maxMessageSize limits only the batch as it came.
func (b *Broker) roomForBatch(size, waiting int64) *refusal {
	switch {
	case size > b.maxSendBytes:
		return refuse(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"the message is illegal: the messages of the batch take %d bytes in the log, "+
				"the limit is %d by memoryLimit: send fewer at once",
			size, b.maxSendBytes))
	case waiting > b.maxSendBytes && waiting > size:
		return b.overload(waiting)
	}
	return nil
}
