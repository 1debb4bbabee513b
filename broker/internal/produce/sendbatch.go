package produce

import (
	"bytes"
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
	count, empty := 0, -1
	for body := range message.BatchItems(d.Body) {
		if len(body) == 0 && empty < 0 {
			empty = count
		}
		count++
	}
	size += int64(count) * int64(svc.uniqKeys.propertyBytes()) // each message may lack one
	// Count the bytes before they are allocated, because many connections may encode batches at once.
	defer svc.SendBytes.Add(-size)
	waiting := svc.SendBytes.Add(size)
	if no := svc.roomForBatch(size, waiting); no != nil {
		return no
	}

	// The messages of a batch mostly differ only in their unique keys. What follows the key is then looked at once.
	var plain message.Properties
	edit := func(own message.Properties) message.Properties {
		rest, keyed := own.AfterUniqKey()
		if keyed && bytes.Equal(rest, plain) {
			return own
		}
		seen := node.ScanProps(own)
		if seen.Uniq && !seen.OfBroker {
			plain = rest
			return own
		}
		op.item = svc.appendOwn(op, op.item[:0], own, &seen)
		return op.item
	}
	var err error
	op.Record, _, err = message.AppendBatchRecordsFunc(op.room(int(size)), &d.Message, d.Body, edit)
	if err == nil && empty >= 0 {
		err = &message.BatchError{Item: empty, What: "it has no body: send at least one byte"}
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
