package produce

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/buffers"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/fair"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/stats"
	"rmq/internal/disk/sendtime"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// sendOp is one message, one batch, or an [Outcome], from its request to its answer. It comes from a pool.
//
// The reader of the connection fills it in and hands it to the store. The store's completion answers, or the sweep
// does if that takes too long. The later of submitter and completion returns it to the pool:
//
//	            +-- submit returns --> opPlaced -- completion ------+
//	submitted --+                                                   +--> both bits: release
//	            +-- completion ------> opDone ---- submit returns --+
type sendOp struct {
	engine.Append
	cs     *sendConn
	from   *origin
	ticket fair.Ticket             // of its batch, if it is the last one there
	build  func(dst []byte) []byte // the method answer, bound once
	opaque int32
	ser    protocol.Serialize
	oneway bool

	compact compactBatch // of a SEND_COMPACT_BATCH

	draft  msgstore.Draft
	props  message.Properties // scratch
	item   message.Properties // scratch, for a message of a batch
	rec    []byte             // scratch, for small records
	lent   *[]byte            // borrowed from package buffers, for large ones
	stats  *stats.TopicStats
	end    Outcome // nil for messages
	began  time.Time
	times  sendTimes
	charge quota.Charge

	code   protocol.ResponseCode
	remark string
	resp   codec.SendResponse
	ids    []byte // scratch

	state atomic.Uint32 // opPlaced, opDone

	// Under sendConn.Mu.
	prev, next *sendOp
	linked     bool
	expired    bool // answered before it was done
}

// Bits of sendOp.state. With both set, the operation is free.
const (
	opPlaced = 1 << iota // the submitter has finished with it; its Result is valid
	opDone               // its completion has finished
)

// keepRecord is the largest buffer that an idle sendOp keeps. Larger ones are borrowed for one send.
const keepRecord = 16 << 10

// keepIDs is the same for the ids of a response: those of a full batch of small messages.
const keepIDs = 128 << 10

func (svc *Service) newSendPool() sync.Pool {
	return sync.Pool{New: func() any {
		op := &sendOp{}
		op.Done = op.done
		op.build = op.answer
		op.NoWait = true
		return op
	}}
}

// newOp takes an operation for a request from the pool.
func (cs *sendConn) newOp(req *codec.Command) *sendOp {
	op := cs.svc.sendPool.Get().(*sendOp)
	op.cs = cs
	op.from = &cs.own
	op.opaque = req.Opaque
	op.ser = req.Serialize
	op.oneway = req.IsOneway()
	op.began = time.Now()
	return op
}

// release resets op and returns it to the pool.
func (op *sendOp) release() {
	svc := op.cs.svc
	op.cs = nil
	op.from = nil
	op.ticket = fair.Ticket{}
	op.charge = quota.Charge{}
	op.stats = nil
	op.end = nil
	op.remark = ""
	op.draft = msgstore.Draft{}
	op.resp = codec.SendResponse{}
	op.Record = nil
	op.dropBatch()
	op.compact.release()
	op.NoWait = true
	op.expired = false
	op.times.known = false
	op.state.Store(0)

	if op.lent != nil {
		buffers.Put(op.lent)
		op.lent = nil
	}
	if cap(op.rec) > keepRecord {
		op.rec = nil
	}
	if cap(op.ids) > keepIDs {
		op.ids = nil
	}
	svc.sendPool.Put(op)
}

// recordFrame is an upper bound for the bytes of a record other than topic, properties and body.
const recordFrame = 160

// room returns an empty buffer for a record of up to n bytes.
func (op *sendOp) room(n int) []byte {
	if n > keepRecord {
		op.lent = buffers.Get(n)
		return (*op.lent)[:0]
	}
	op.rec = slices.Grow(op.rec[:0], n)
	return op.rec
}

// sendList is a doubly linked list of operations, oldest first.
type sendList struct{ head, tail *sendOp }

func (l *sendList) push(op *sendOp) {
	op.prev = l.tail
	op.next = nil
	op.linked = true
	if l.tail == nil {
		l.head = op
	} else {
		l.tail.next = op
	}
	l.tail = op
}

func (l *sendList) remove(op *sendOp) {
	if op.prev == nil {
		l.head = op.next
	} else {
		op.prev.next = op.next
	}
	if op.next == nil {
		l.tail = op.prev
	} else {
		op.next.prev = op.prev
	}
	op.prev = nil
	op.next = nil
	op.linked = false
}

// ServeSend takes one message (10, 310) or batch (320) on the reader of its connection. Retries, and sends whose topic
// must be created first, go to the send executor. Until they are done, later sends of the connection follow them there,
// so that order is kept.
func (svc *Service) ServeSend(cs *sendConn, req *codec.Command) {
	h := &cs.send
	if err := codec.ParseSendHeader(req, h); err != nil {
		svc.refuseSend(cs, req, reject.New(protocol.ResponseSystemError, err.Error()))
		return
	}
	cs.dropClaimedHost(req, h)
	if cs.parking.Load() {
		cs.park(req)
		return
	}

	led := svc.lead.TakesSends()
	topic, no := svc.checkSend(cs, h)
	if no == nil {
		no = svc.tooLargeToStore(int64(len(req.Body)))
	}
	if cs.needsMoreRights(h, topic) {
		cs.park(req)
		return
	}
	if no != nil {
		switch {
		case svc.forward(cs, req, h):
		case !led && svc.lead.TakesSends():
			// This node has become the leader since the check. The executor checks the send again.
			cs.park(req)
		default:
			svc.refuseSend(cs, req, no)
		}
		return
	}
	if topic == nil || strings.HasPrefix(topic.Name, message.RetryPrefix) {
		cs.park(req)
		return
	}

	op, no := svc.prepareSend(cs, req, h, &topic.Config, topic.Stats(svc.Stats), asSent)
	if no != nil {
		svc.refuseSend(cs, req, no)
		return
	}
	// All sends of one read from the connection go to the store together, see SubmitGathered.
	cs.gather(op)
	if op.Batch != nil {
		cs.SubmitGathered() // its items are still in the request
	}
}

// checkSend validates a send, in the same order as Apache, up to the lookup of the topic. It returns a nil topic if
// that does not exist yet.
func (svc *Service) checkSend(cs *sendConn, h *codec.SendHeader) (*metadata.TopicRow, *reject.Error) {
	c := svc.Conf()
	if !svc.lead.TakesSends() {
		return nil, svc.lead.NotLeading()
	}
	// No route leads consumers to what this node would store.
	if conflict := svc.register.Conflict(); conflict != nil {
		return nil, reject.New(protocol.ResponseServiceNotAvailable, reject.NotAvailable+conflict[0].What)
	}
	if no := svc.tooManyToStore(cs.originOf(h)); no != nil {
		return nil, no
	}
	if c.AcceptSendsFrom > 0 && svc.Clock().UnixMilli() < c.AcceptSendsFrom {
		from := time.UnixMilli(c.AcceptSendsFrom).Format("2006-01-02 15:04:05.000")
		return nil, reject.New(protocol.ResponseSystemError, "broker unable to service, until "+from)
	}

	topic := svc.meta.Topics.FindRow(h.Topic)
	readOnly := c.BrokerPermission&protocol.PermWrite == 0
	if readOnly && topic != nil && topic.Config.Order {
		return nil, reject.New(protocol.ResponseNoPermission, fmt.Sprintf(
			"the broker[%s] sending message is forbidden: brokerPermission is %d", c.BrokerIP1, c.BrokerPermission))
	}
	// The name of an existing topic was validated when it was created.
	if topic == nil {
		if err := names.ValidateTopic(string(h.Topic)); err != nil {
			return nil, reject.New(protocol.ResponseInvalidParameter, err.Error())
		}
	}
	var allowed bool
	if topic != nil {
		allowed = names.CanSendTo(topic.Name)
	} else {
		allowed = names.CanSendTo(string(h.Topic))
	}
	if !allowed {
		return nil, reject.New(protocol.ResponseNoPermission,
			fmt.Sprintf("Sending message to topic[%s] is forbidden.", h.Topic))
	}
	return topic, nil
}

// overload returns the refusal for a send while n bytes wait to be stored.
func (svc *Service) overload(n int64) *reject.Error {
	return reject.New(protocol.ResponseSystemBusy, fmt.Sprintf(
		"[OVERLOAD]system busy, start flow control for a while: "+
			"messages of %d bytes wait to be stored, the limit is %d by memoryLimit",
		n, svc.MaxSendBytes))
}

// noTopic returns the refusal for a send whose topic does not exist and must not be created.
func noTopic(name []byte) *reject.Error {
	return reject.New(protocol.ResponseTopicNotExist, fmt.Sprintf(
		"topic[%s] not exist, apply first please! see https://rocketmq.apache.org/docs/bestPractice/06FAQ", name))
}

// prepareSend encodes the record of a message for topic. stats belong to the topic in the client's request.
func (svc *Service) prepareSend(
	cs *sendConn,
	req *codec.Command,
	h *codec.SendHeader,
	topic *protocol.TopicConfig,
	stats *stats.TopicStats,
	mode draftMode,
) (*sendOp, *reject.Error) {
	c := svc.Conf()
	to := topic.TopicName

	queue := h.QueueID
	if mode == toDeadLetters {
		queue = -1 // the client chose a queue of the retry topic
	}
	if queue >= max(topic.WriteQueueNums, topic.ReadQueueNums) {
		return nil, reject.New(protocol.ResponseInvalidParameter, fmt.Sprintf(
			"request queueId[%d] is illegal, Topic=%s has %d queues to write and %d to read",
			queue, to, topic.WriteQueueNums, topic.ReadQueueNums))
	}
	if topic.WriteQueueNums <= 0 && queue < 0 {
		return nil, reject.New(protocol.ResponseInvalidParameter, fmt.Sprintf("topic %s has no queue to write", to))
	}
	if queue < 0 {
		queue = rand.Int32N(topic.WriteQueueNums)
	}

	if len(req.Body) == 0 {
		return nil, reject.New(protocol.ResponseMessageIllegal,
			"the message is illegal: it has no body: send at least one byte")
	}
	if limit := int(c.MaxMessageSize); len(req.Body) > limit {
		return nil, reject.New(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"the message is illegal: its body has %d bytes, the limit is %d (maxMessageSize)", len(req.Body), limit))
	}
	if h.Batch && (len(to) > names.MaxTopicChars || strings.HasPrefix(to, message.RetryPrefix)) {
		return nil, reject.New(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"batch request does not support retry topics and topics of more than %d bytes: %s", names.MaxTopicChars, to))
	}

	op := cs.newOp(req)
	op.from = cs.originOf(h)
	op.stats = stats
	op.draft = msgstore.Draft{
		Message: message.Message{
			Topic:          to,
			QueueID:        queue,
			Flag:           h.Flag,
			SysFlag:        message.SysFlag(h.SysFlag),
			BornTimestamp:  h.BornMillis,
			BornHost:       cs.sender(h),
			StoreHost:      svc.StoreHost,
			ReconsumeTimes: h.ReconsumeTimes,
			Body:           req.Body,
			V2:             len(to) > message.MaxTopicBytesV1,
			CRCSlot:        true,
		},
		Batch: h.Batch,
	}
	op.resp.Compact = h.Batch && req.Language == codec.Go
	no := svc.openCompact(op, req, h)
	items := op.draft.Body
	if no == nil {
		svc.setProperties(op, message.Properties(h.Properties), mode)
		no = svc.encode(op, topic)
	}
	if no == nil {
		no = svc.charge(op, req, h, topic, items)
	}
	if no != nil {
		op.release()
		return nil, no
	}

	// The body belongs to the request, which op outlives.
	op.draft.Body = nil
	if op.Batch == nil || op.compact.stored {
		op.compact.dropItems()
	}
	return op, nil
}

// encode turns the draft of op into records.
func (svc *Service) encode(op *sendOp, topic *protocol.TopicConfig) (no *reject.Error) {
	d := &op.draft
	if err := d.Seen.Illegal; err != nil {
		return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+err.Error())
	}
	if d.SysFlag.Has(message.FlagInnerBatch) {
		return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: it has the system flag of an inner batch, which only brokers set")
	}
	if no := queueByType(d, topic); no != nil {
		return no
	}

	// The answer has the queue that the message is meant for. A transform may move it to a system topic first.
	op.resp.QueueID = d.QueueID
	if no := svc.Transform(d); no != nil {
		return no
	}
	op.resp.RecallHandle = d.RecallHandle
	if d.Half != "" {
		// A half message counts for its own topic only when it is committed.
		op.stats = svc.Stats.Topic([]byte(d.Topic))
	}

	if d.Batch {
		no = svc.encodeBatch(op, topic)
	} else {
		no = encodeMessage(op)
	}
	if no == nil && topic.MessageType() == protocol.TypeLite && svc.AdmitLite != nil {
		no = svc.AdmitLite(topic.TopicName, op.Record)
	}
	return no
}

// encodeMessage makes the record of a single message.
func encodeMessage(op *sendOp) *reject.Error {
	d := &op.draft
	size := recordFrame + len(d.Topic) + len(d.Properties) + len(d.Body)
	var err error
	op.Record, err = message.AppendRecord(op.room(size), &d.Message)
	return notEncoded(err)
}

// notEncoded returns the refusal for an error of the encoder, nil if there is none.
func notEncoded(err error) *reject.Error {
	if err == nil {
		return nil
	}
	code, remark, _ := reject.StoreCode(err)
	return reject.New(code, "the message is illegal: "+remark)
}

// draftMode is a further change to a message on its way into the log.
type draftMode int

const (
	asSent        draftMode = iota // no change
	toDeadLetters                  // a retry that goes to the dead letters: it loses its queue and its delay level
)

// setProperties gives the draft the properties that the client has set and those that a broker adds.
func (svc *Service) setProperties(op *sendOp, sent message.Properties, mode draftMode) {
	d := &op.draft
	d.Seen = msgstore.ScanProps(sent)
	if d.Batch {
		// The header of a batch may have the keys of all its messages, and an id of its own. As in Apache 5, no
		// message gets them.
		op.props = append(op.props[:0], svc.BrokerProps...)
		d.Properties = op.props
		return
	}

	p := svc.appendOwn(op, op.props[:0], sent, &d.Seen)
	if mode == toDeadLetters {
		d.Seen.When.Level = 0
		d.Seen.Illegal = nil
		p = message.AppendPropertiesWithout(p[:0], p, message.PropDelay)
		p = message.AppendProperty(p, message.PropDelay, "-1")
	}
	p = append(p, svc.BrokerProps...)

	op.props = p
	d.Properties = p
	op.resp.TransactionID = p.Get(message.PropUniqKey)
}

// appendOwn appends the properties that a client has set for one message, without those that only a broker sets. A
// message without a unique key gets one.
//
// Properties are encoded as: name 0x01 value 0x02 name 0x01 value 0x02 ...
func (svc *Service) appendOwn(op *sendOp, p, sent message.Properties, seen *msgstore.Props) message.Properties {
	// Most messages have no property that must be dropped, and theirs are copied in one piece.
	if seen.OfBroker {
		p = message.AppendPropertiesWithout(p, sent, names.PropCluster, names.PropRegion, names.PropTrace, names.PropPopCheckPoint)
	} else {
		p = append(p, sent...)
		// Older clients do not terminate the last property.
		if len(p) > 0 && p[len(p)-1] != 2 {
			p = append(p, 2)
		}
	}
	if !seen.Uniq {
		p = append(p, message.PropUniqKey...)
		p = append(p, 1)
		p = svc.uniqKeys.appendKey(p, op.began)
		p = append(p, 2)
	}
	return p
}

// link counts the operations of one client as in flight, and returns their size. It comes before place, in which a
// completion may run.
func (cs *sendConn) link(ops []*sendOp) (bytes int64) {
	read := sendtime.At(ops[0].began)
	cs.Mu.Lock()
	for _, op := range ops {
		bytes += int64(op.Bytes())
		op.times.read = read
		cs.inflight.push(op)
	}
	cs.Mu.Unlock()
	cs.svc.count(ops[0].from, int64(len(ops)), bytes)
	return bytes
}

// place hands operations to the store, and answers those that it does not take. vec are the appends
// of ops. It waits at most osPageCacheBusyTimeOutMills for room, then the answer is SYSTEM_BUSY.
func (cs *sendConn) place(ops []*sendOp, vec []*engine.Append) {
	defer remoting.Fatally()
	svc := cs.svc

	// The store takes a prefix of vec. Only the append after that prefix fails, and the rest is submitted again.
	for n := 0; n < len(vec); {
		k, err := svc.store.SubmitFront(context.Background(), vec[n:])
		if err != nil && errors.Is(err, engine.ErrBusy) {
			// The first attempt does not wait, which saves most sends a timer.
			var more int
			more, err = svc.submitPatiently(vec[n+k:])
			k += more
		}
		placed := sendtime.Now()
		for _, op := range ops[n : n+k] {
			op.times.placed = placed
			if op.state.Or(opPlaced)&opDone != 0 {
				op.release()
			}
		}
		n += k
		if err != nil {
			ops[n].fail(err)
			n++
		}
	}
}

// submitPatiently submits appends and waits for room in the store, PageCacheBusy at most.
func (svc *Service) submitPatiently(vec []*engine.Append) (int, error) {
	for _, a := range vec {
		a.NoWait = false
	}
	ctx, cancel := context.WithTimeout(context.Background(), svc.Conf().PageCacheBusy)
	defer cancel()
	n, err := svc.store.SubmitFront(ctx, vec)
	for _, a := range vec[n:] {
		a.NoWait = true
	}
	return n, err
}

// fail answers an operation that the store has not taken.
func (op *sendOp) fail(err error) {
	op.Err = err
	op.state.Or(opPlaced)
	op.finish(false)
}

// done is the store's completion.
func (op *sendOp) done(*engine.Append) {
	op.finish(true)
}

// finish answers unless the sweep has, and releases op. taken reports whether the record got an offset.
func (op *sendOp) finish(taken bool) {
	cs := op.cs
	svc := cs.svc
	cs.Mu.Lock()
	if op.linked {
		cs.inflight.remove(op)
	}
	expired := op.expired
	cs.Mu.Unlock()

	if op.ticket.Valid() {
		svc.gate.Done(&op.ticket, op.Err == nil, clock())
	}
	left := svc.count(op.from, -1, -int64(op.Bytes()))
	op.count(taken)
	if !taken {
		svc.meta.Quotas.Refund(&op.charge)
	}

	if !expired && !op.oneway {
		op.code = protocol.ResponseSuccess
		op.remark = ""
		// The end of a transaction succeeds once it is stored here, even if other nodes lack it.
		storedEnd := op.end != nil && op.Err != nil && reject.Stored(op.Err)
		if op.Err != nil && !storedEnd {
			no := svc.store.RefusalOf(op.Err, taken)
			op.code = no.Code
			op.remark = no.Remark
			op.resp.Leader = []byte(no.Leader)
			op.resp.LeaderTerm = no.Term
		}
		switch {
		case op.charge.Delays():
			op.respondLater()
		case left == 0:
			cs.Wire.EndNow(op.timedAnswer(cs.Wire.Begin())) // the store has nothing else to do meanwhile
		default:
			cs.Wire.End(op.timedAnswer(cs.Wire.Begin()))
		}
	}

	if op.state.Or(opDone)&opPlaced != 0 {
		op.release()
	}
}

// count adds op to the statistics, or ends the work on its transaction. taken reports whether the record got an offset.
func (op *sendOp) count(taken bool) {
	svc := op.cs.svc
	if op.end != nil {
		op.end.Stored(op.Result, taken, op.Err)
		return
	}
	// A stored half message has begun its transaction, even if no slave has it.
	if op.draft.Half != "" && (op.Err == nil || reject.InLog(op.Err)) {
		svc.Prepared(op.draft.Half)
	}
	if reject.UnlessStored(op.Err) != nil {
		svc.Stats.SendFailed()
		return
	}
	r := &op.Result
	took := time.Since(op.began)
	svc.Stats.Sent(op.stats, int64(r.Count), int64(r.Size), took)
	op.recordTime(took)
}

// lateCode returns the response code of an operation that has waited too long. code and late name what it waits for.
func (op *sendOp) lateCode(code protocol.ResponseCode, late error) protocol.ResponseCode {
	switch {
	case op.cs.svc.lead.MayTruncate():
		return protocol.ResponseServiceNotAvailable
	case op.end != nil && !errors.Is(late, replication.ErrUnconfirmed):
		return protocol.ResponseSuccess // the outcome of the transaction is decided
	}
	return code
}

// expire answers the operations that have waited too long for the store. They may still be stored.
func (cs *sendConn) expire(now time.Time, limit env.SendLimits) {
	cs.Mu.Lock()
	defer cs.Mu.Unlock()
	for op := cs.inflight.head; op != nil; {
		next := op.next
		waited := now.Sub(op.began)
		// The list is in the order of arrival: all that follow have waited less.
		if waited < min(limit.Disk, limit.Replica) {
			return
		}

		// Before opPlaced the operation has no valid position, and its submitter bounds the wait.
		if op.state.Load()&opPlaced != 0 {
			code := protocol.ResponseFlushDiskTimeout
			patience := limit.Disk
			late := cs.svc.store.Late(op.Result.Pos + int64(op.Bytes()))
			if errors.Is(late, replication.ErrReplicaTimeout) {
				code = protocol.ResponseFlushSlaveTimeout
				patience = limit.Replica
			}
			if waited < patience {
				op = next
				continue
			}

			// The store still owns op. Its completion releases it, and does not answer again.
			cs.inflight.remove(op)
			op.expired = true
			if !op.oneway {
				op.code = op.lateCode(code, late)
				op.remark = fmt.Sprintf("%sthe message is stored at %d, but not yet safe after %v: %v",
					reject.UnknownOutcome, op.Result.Pos, patience, late)
				if still := cs.svc.store.Standstill(); still != nil {
					if op.end == nil && cs.svc.lead.Mode().FailsOver() {
						// Another member takes the lead and may lack the message. This code makes clients retry.
						op.code = protocol.ResponseServiceNotAvailable
					}
					op.remark = fmt.Sprintf("%sthe message may be stored at %d: %v",
						reject.UnknownOutcome, op.Result.Pos, still)
				}
				cs.Wire.Write(op.build)
			}
			if cs.svc.lateSends.Due(cs.Peer.String()) {
				cs.svc.Log.Warn("a send took too long: its producer was told that the message may not be safe",
					"peer", cs.Peer, "pos", op.Result.Pos, "waited", now.Sub(op.began))
			}
		}
		op = next
	}
}

// answer encodes the response.
func (op *sendOp) answer(dst []byte) []byte {
	if op.end != nil {
		req := codec.Command{Opaque: op.opaque, Serialize: op.ser}
		var resp codec.Command
		resp.Respond(&req, op.code, op.remark)
		return codec.AppendCommand(dst, &resp)
	}
	r := &op.resp

	r.Region = op.cs.svc.region
	r.TraceOff = op.cs.svc.traceOff
	switch op.code {
	case protocol.ResponseSuccess,
		protocol.ResponseFlushDiskTimeout,
		protocol.ResponseFlushSlaveTimeout,
		protocol.ResponseSlaveNotAvailable:
		// Clients take these codes for a stored message, and read its ids.
		op.setIDs()
		r.QueueOffset = op.Result.QueueOffset
	}
	return codec.AppendSendResponse(dst, op.opaque, op.ser, op.code, op.remark, r)
}

// refuseSend answers a send that does not reach the store.
func (svc *Service) refuseSend(cs *sendConn, req *codec.Command, no *reject.Error) {
	svc.Stats.SendFailed()
	if req.IsOneway() {
		return
	}
	r := codec.SendResponse{
		Region:     svc.region,
		TraceOff:   svc.traceOff,
		Leader:     []byte(no.Leader),
		LeaderTerm: no.Term,
	}
	dst := cs.Wire.Begin()
	dst = codec.AppendSendResponse(dst, req.Opaque, req.Serialize, no.Code, no.Remark, &r)
	cs.Wire.End(dst)
}

// SubmitGathered hands the gathered sends to the store in one call. Called on the reader of the connection.
func (cs *sendConn) SubmitGathered() {
	if len(cs.ops) == 0 {
		return
	}
	cs.submitInTurn(cs.ops, cs.vec)

	clear(cs.ops)
	clear(cs.vec)
	cs.ops = cs.ops[:0]
	cs.vec = cs.vec[:0]
	if cap(cs.ops) > keepGathered {
		cs.ops = nil
		cs.vec = nil
	}
}

// keepGathered is the number of gathered sends for which a connection keeps room.
const keepGathered = 128
