package produce

import (
	"fmt"

	"rmq/broker/internal/node"
	"rmq/broker/internal/reject"
	"rmq/message"
	"rmq/remoting/protocol"
)

// encodeBatch makes one record for each message of a batch.
func (svc *Service) encodeBatch(op *sendOp) *reject.Error {
	d := &op.draft
	if d.Seen.When.Level > 0 || d.Seen.When.Timed {
		return notEncoded(&message.BatchError{Item: -1, What: "it has a delivery time: send its messages one by one"})
	}

	size := message.BatchRecordsBytes(&d.Message, d.Body)
	for range message.BatchProperties(d.Body) {
		size += int64(svc.uniqKeys.propertyBytes()) // the message may lack one
	}
	// Count the bytes before they are allocated, because many connections may encode batches at once.
	defer svc.SendBytes.Add(-size)
	waiting := svc.SendBytes.Add(size)
	if no := svc.roomForBatch(size, waiting); no != nil {
		return no
	}

	edit := func(own message.Properties) message.Properties {
		seen := node.ScanProps(own)
		if seen.Uniq && !seen.OfBroker {
			return own
		}
		op.item = svc.appendOwn(op, op.item[:0], own, &seen)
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
func (svc *Service) roomForBatch(size, waiting int64) *reject.Error {
	switch {
	case size > svc.MaxSendBytes:
		return reject.New(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"the message is illegal: the messages of the batch take %d bytes in the log, "+
				"the limit is %d by memoryLimit: send fewer at once",
			size, svc.MaxSendBytes))
	case waiting > svc.MaxSendBytes && waiting > size:
		return svc.overload(waiting)
	}
	return nil
}
