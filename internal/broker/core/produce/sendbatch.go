package produce

import (
	"bytes"
	"fmt"
	"sync"

	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/message"
	"rmq/remoting/protocol"
)

// directBytes is the size from which a batch is written straight into the log. It then takes the append lock on its own, which
// smaller ones share with the other sends of their connection.
const directBytes = 4 << 10

var checkedBatches = sync.Pool{New: func() any { return new(message.CheckedBatch) }}

// checkBatch sets op.Batch if the store can make the records of the draft by itself.
func (svc *Service) checkBatch(op *sendOp, topic *protocol.TopicConfig) {
	d := &op.draft
	forwarded := op.from != &op.cs.own // it may wait for its turn beyond the life of the request
	if !svc.store.TakesBatches || forwarded || len(d.Body) < directBytes || topic.MessageType() == protocol.TypeLite {
		return
	}
	op.Batch = checkedBatches.Get().(*message.CheckedBatch)
	if !op.Batch.Check(&d.Message, d.Body, storedAsSent) {
		op.dropBatch()
	}
}

// storedAsSent reports whether the broker has nothing to change in the properties of a message.
func storedAsSent(own message.Properties) bool {
	seen := msgstore.ScanProps(own)
	return seen.Uniq && !seen.OfBroker
}

func (op *sendOp) dropBatch() {
	if op.Batch != nil {
		checkedBatches.Put(op.Batch)
		op.Batch = nil
	}
}

// encodeBatch makes one record for each message of a batch, or leaves that to the store.
func (svc *Service) encodeBatch(op *sendOp, topic *protocol.TopicConfig) *reject.Error {
	d := &op.draft
	if d.Seen.When.Level > 0 || d.Seen.When.Timed {
		return notEncoded(&message.BatchError{Item: -1, What: "it has a delivery time: send its messages one by one"})
	}
	if svc.checkBatch(op, topic); op.Batch != nil {
		size := int64(op.Bytes())
		return svc.roomForBatch(op.from, size, svc.SendBytes.Load()+size)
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
	if no := svc.roomForBatch(op.from, size, waiting); no != nil {
		return no
	}

	// The messages of a batch mostly differ only in their unique keys. What follows the key is then looked at once.
	var plain message.Properties
	edit := func(own message.Properties) message.Properties {
		rest, keyed := own.AfterUniqKey()
		if keyed && bytes.Equal(rest, plain) {
			return own
		}
		seen := msgstore.ScanProps(own)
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
func (svc *Service) roomForBatch(from *origin, size, waiting int64) *reject.Error {
	switch {
	case size > svc.MaxSendBytes:
		return reject.New(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"the message is illegal: the messages of the batch take %d bytes in the log, "+
				"the limit is %d by memoryLimit: send fewer at once",
			size, svc.MaxSendBytes))
	case waiting > size:
		return svc.tooMuchToStore(from, waiting)
	}
	return nil
}
