package produce

import (
	"bytes"
	"fmt"
	"sync"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/message"
	"rmq/remoting/protocol"
)

// directBytes is the size from which a batch is written straight into the log. It then takes the append lock on its own, which
// smaller ones share with the other sends of their connection.
const directBytes = 4 << 10

var checkedBatches = sync.Pool{New: func() any { return new(message.CheckedBatch) }}

// A batch becomes inner batches from so many messages on, if they are so small on average. Otherwise that saves little.
const (
	minPacked      = 4
	maxPackedBytes = 4 << 10
)

// checkBatch sets op.Batch if the store can make the records of the draft by itself, and op.Record for other inner batches.
func (svc *Service) checkBatch(op *sendOp, topic *protocol.TopicConfig) {
	d := &op.draft
	c := &op.compact
	forwarded := op.from != &op.cs.own // it may wait for its turn beyond the life of the request
	direct := svc.store.TakesBatches && !forwarded && len(d.Body) >= directBytes && topic.MessageType() != protocol.TypeLite
	packs := metadata.StoresBatches(topic) && (c.frames != nil || worthPacking(d)) && svc.replicasReadBatches()
	if !direct && !packs {
		return
	}
	plain := storedAsSent
	if c.on {
		plain = storedWithKey
	}

	op.Batch = checkedBatches.Get().(*message.CheckedBatch)
	outer := d.Message
	if c.frames != nil {
		outer.SysFlag = c.sysFlag
	}
	switch {
	case packs && op.Batch.Pack(&outer, d.Body, c.frames, c.keys, plain):
		c.stored = c.frames != nil
		if !direct {
			op.Record = op.Batch.AppendPacked(op.room(op.Batch.Bytes()))
			op.dropBatch()
		}
	case !direct || !op.Batch.CheckWithKeys(&d.Message, d.Body, c.keys, plain):
		op.dropBatch()
	}
}

// worthPacking reports whether the items of d are many and small. Those with compressed bodies keep a record each, for their flag.
func worthPacking(d *msgstore.Draft) bool {
	enough := max(minPacked, len(d.Body)/maxPackedBytes+1)
	for range message.BatchItems(d.Body) {
		if enough--; enough == 0 {
			return !d.SysFlag.Has(message.FlagCompressed)
		}
	}
	return false
}

// replicasReadBatches reports whether inner batches may be stored. After the first one a replica that cannot read them is rejected.
func (svc *Service) replicasReadBatches() bool {
	if svc.store.OldReplica == nil || svc.store.HasInnerBatches() {
		return true
	}
	old := svc.store.OldReplica()
	if old != "" && svc.oldReplicas.Due(old) {
		svc.Log.Warn("batches are stored message by message until all replicas run rmq 1.1 or later", "waitsFor", old)
	}
	return old == ""
}

// storedAsSent reports whether the broker has nothing to change in the properties of a message.
func storedAsSent(own message.Properties) bool {
	seen := msgstore.ScanProps(own)
	return seen.Uniq && !seen.OfBroker
}

// storedWithKey is storedAsSent for an item of a compact batch.
func storedWithKey(own message.Properties) bool {
	seen := msgstore.ScanProps(own)
	return !seen.Uniq && !seen.OfBroker
}

func (op *sendOp) dropBatch() {
	if op.Batch != nil {
		checkedBatches.Put(op.Batch)
		op.Batch = nil
	}
}

// encodeBatch makes the records of a batch, or leaves that to the store.
func (svc *Service) encodeBatch(op *sendOp, topic *protocol.TopicConfig) *reject.Error {
	d := &op.draft
	if d.Seen.When.Level > 0 || d.Seen.When.Timed {
		return notEncoded(&message.BatchError{Item: -1, What: "it has a delivery time: send its messages one by one"})
	}
	if svc.checkBatch(op, topic); op.Bytes() > 0 {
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
	keys := op.compact.keys
	added := svc.uniqKeys.propertyBytes() // each message may lack one
	if op.compact.on {
		added = len(keys.AppendProperties(op.item[:0], 0, nil))
	}
	size += int64(count) * int64(added)
	// Count the bytes before they are allocated, because many connections may encode batches at once.
	defer svc.SendBytes.Add(-size)
	waiting := svc.SendBytes.Add(size)
	if no := svc.roomForBatch(op.from, size, waiting); no != nil {
		return no
	}

	// The messages of a batch mostly differ only in their unique keys. What follows the key is then looked at once.
	var plain message.Properties
	var full message.Properties
	index := 0
	edit := func(own message.Properties) message.Properties {
		if index++; op.compact.on && own.Get(message.PropUniqKey) == nil {
			full = keys.AppendProperties(full[:0], index-1, own)
			own = full
		}
		rest, keyed := own.AfterUniqKey()
		if keyed && bytes.Equal(rest, plain) {
			return own
		}
		seen := msgstore.ScanProps(own)
		if seen.Uniq && !seen.OfBroker {
			plain = append(plain[:0], rest...)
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
