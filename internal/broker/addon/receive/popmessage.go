package receive

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/background"
	"rmq/internal/base/memory"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/longpoll"
	"rmq/internal/broker/core/pull"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/disk/evidence"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Limits of one pop.
const (
	maxPop      = 32
	maxPopBytes = 4 << 20
	maxPopID    = 1024 // bytes of the ids that are kept with a delivery
	popScan     = 4096 // entries of a queue that one pop scans for messages that match its filter
)

// maxInvisibleMillis is 34 years. Longer invisible times are cut to it, so that a due time cannot overflow.
const maxInvisibleMillis = 1 << 40

// popWish is the kind of request that a popCall serves.
type popWish int

const (
	toTake  popWish = iota // POP_MESSAGE
	toLook                 // PEEK_MESSAGE: the messages are read but not taken
	toAwait                // NOTIFICATION: whether there is one
)

// popCall is a request for messages, from its arrival to its answer. It implements [job].
type popCall struct {
	s      *PopState
	conn   *remoting.Conn
	cs     *popConn
	req    *codec.Command
	term   *lead.Term // in which the current attempt has begun
	h      codec.PopMessageHeader
	filter pull.PullParams // topic, group and subscription
	screen pull.Screen     // of the queue that is being read
	tags   []string        // the wanted tags, see accepts
	began  time.Time
	number uint64 // see [arrivals]
	poll   longpoll.Poll
	ids    []int32 // the queues, in the order in which they are read
	ranked bool    // that is the order of priority
	wants  popWish
	cold   bool // the next run is on the executor that may wait for the bucket or for memory
	// oneQueue is set for an ordered push consumer. It works through a response message by message, and retries in place, so
	// one that fails would hold up the other queues of its response.
	oneQueue bool
	hold     longpoll.Hold[*popCall]
	lite     *liteCall // of which this is a part, if any

	user  string       // whose quota applies
	grant quota.Grant  // from reserve until settle or a rejection
	most  quota.Amount // that this run takes

	// The result of one run, see reset.
	begun   bool          // the group was new to a queue
	full    *reject.Error // the group gets no new messages
	denied  *reject.Error // a queue has stopped at a message to which the user has no right
	queues  []*pop.Queue  // the queues that messages were taken from
	given   []delivery    // the messages that were taken
	alone   bool          // the answer has a message that no other may accompany
	beyond  int           // bytes of the next batch, if it does not fit into the answer
	body    popBody
	count   int32    // messages in body
	starts  []string // the parts of StartOffsetInfo
	offsets []string // the parts of MsgOffsetInfo
	counts  []string // the parts of OrderCountInfo
	popTime int64    // in Unix milliseconds; receipts carry it
	rest    int64    // messages left in the queues that were read
}

// popMessage answers 200050.
func (svc *Service) popMessage(c *remoting.Conn, req *codec.Command) *codec.Command {
	var h codec.PopMessageHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		return reject.New(protocol.ResponseSystemError, err.Error()).Answer(req)
	}
	return svc.servePop(&popCall{
		conn: c,
		req:  req,
		h:    h,
	})
}

// servePop checks a call and runs it. It returns only a refusal of the check: run sends every other answer itself.
func (svc *Service) servePop(call *popCall) *codec.Command {
	call.s = svc.Pops
	call.began = time.Now()
	call.number = arrivals.Add(1)
	if !svc.lead.Settled() && call.relay() {
		return nil
	}
	if no := call.check(); no != nil {
		return no.Answer(call.req)
	}
	if call.h.PollTime <= 0 {
		svc.mux.AwaitDispatch() // it is not held, so the dispatcher cannot wake it
	}
	call.Run()
	return nil
}

// peekMessage answers 200052: the messages that a pop would get now.
func (svc *Service) peekMessage(c *remoting.Conn, req *codec.Command) *codec.Command {
	var h codec.PeekMessageHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		return reject.New(protocol.ResponseSystemError, err.Error()).Answer(req)
	}
	asPop := codec.PopMessageHeader{
		ConsumerGroup: h.ConsumerGroup,
		Topic:         h.Topic,
		QueueID:       h.QueueID,
		MaxMsgNums:    h.MaxMsgNums,
	}
	return svc.servePop(&popCall{
		conn:  c,
		req:   req,
		wants: toLook,
		h:     asPop,
	})
}

// notification answers 200054: whether there is a message to pop, as soon as there is one.
func (svc *Service) notification(c *remoting.Conn, req *codec.Command) *codec.Command {
	var h codec.NotificationHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		return reject.New(protocol.ResponseSystemError, err.Error()).Answer(req)
	}
	asPop := codec.PopMessageHeader{
		ConsumerGroup:  h.ConsumerGroup,
		Topic:          h.Topic,
		QueueID:        h.QueueID,
		MaxMsgNums:     1,
		PollTime:       h.PollTime,
		BornTime:       h.BornTime,
		ExpressionType: h.ExpressionType,
		Expression:     h.Expression,
		Order:          h.Order,
	}
	return svc.servePop(&popCall{
		conn:  c,
		req:   req,
		wants: toAwait,
		h:     asPop,
	})
}

// notify answers a notification.
func (p *popCall) notify(h codec.NotificationResponse) {
	resp := codec.NewResponse(p.req, protocol.ResponseSuccess, "")
	codec.EncodeExt(resp, h)
	p.conn.Reply(p.req, resp)
}

// check validates a pop, in the same order as Apache, and sets its deadline and filter.
func (p *popCall) check() *reject.Error {
	svc := p.s.svc
	h := &p.h
	if h.BornTime <= 0 {
		h.BornTime = p.began.UnixMilli()
	}
	// The clocks of clients differ, so the wait counts from now, not from the time in the request.
	guard := &svc.meta.Users.Guard
	p.poll = longpoll.New(p.conn, guard, guard.Rules(), p.began.Add(longpoll.Time(h.PollTime)))

	if no := p.s.svc.lead.NotReady(); no != nil {
		return no
	}
	if h.MaxMsgNums > maxPop || h.MaxMsgNums < 1 {
		remark := fmt.Sprintf("maxMsgNums is %d, use 1 to %d", h.MaxMsgNums, maxPop)
		return reject.New(protocol.ResponseInvalidParameter, remark)
	}
	if n := max(len(h.Hold), len(h.AttemptID)); n > maxPopID {
		remark := fmt.Sprintf("the id of the client or of its attempt has %d bytes, use %d at most", n, maxPopID)
		return reject.New(protocol.ResponseInvalidParameter, remark)
	}
	p.req.Body = nil // a pop has none, and may wait for minutes
	p.cs = svc.Conns.Of(rpc.StateOf(p.conn))
	p.user = rpc.StateOf(p.conn).UserOf(p.req)
	p.filter = svc.pull.ParamsFor(rpc.StateOf(p.conn))
	p.filter.Caller = svc.meta.Caller(p.conn, p.req)
	c := svc.Conf()
	if c.BrokerPermission&protocol.PermRead == 0 {
		remark := fmt.Sprintf("the broker[%s] pulling message is forbidden", c.BrokerIP1)
		return reject.New(protocol.ResponseNoPermission, remark)
	}
	if no, _ := svc.pull.CheckConsumer(&p.filter, []byte(h.ConsumerGroup), []byte(h.Topic)); no != nil {
		return no
	}
	if h.OrderOfGroup && p.filter.Group.ConsumeMessageOrderly {
		h.Order = true
	}
	p.oneQueue = h.Order && h.Hold != ""
	if h.QueueID >= p.filter.Topic.ReadQueueNums {
		remark := fmt.Sprintf("queueId[%d] is illegal, topic:[%s] topicConfig.readQueueNums:[%d]",
			h.QueueID, h.Topic, p.filter.Topic.ReadQueueNums)
		return reject.New(protocol.ResponseInvalidParameter, remark)
	}

	if p.wants == toTake {
		if err := svc.clients.Admit(h.ConsumerGroup, p.filter.Topic, true); err != nil {
			return reject.Of(err)
		}
	}

	// The filter has only the hashes of the tags. accepts needs the tags themselves.
	allTags := h.Expression == "" || h.Expression == "*"
	if pull.IsTag(h.ExpressionType) && !allTags {
		for tag := range strings.SplitSeq(h.Expression, "||") {
			p.tags = append(p.tags, strings.TrimSpace(tag))
		}
	}
	return svc.pull.FilterOfRequest(&p.filter, &codec.PullHeader{
		ExpressionType: []byte(h.ExpressionType),
		Subscription:   []byte(h.Expression),
	})
}

// Run implements job: it looks for messages, and answers or waits.
func (p *popCall) Run() {
	select {
	case <-p.conn.Done(): // the answer could not be sent
		p.refund()
		return
	default:
	}
	svc := p.s.svc
	onCold := p.cold
	p.cold = false
	// The leader may have changed while the call was held.
	p.term = svc.lead.Term()
	svc.popping.Add(1)
	defer svc.popping.Add(-1)
	if !svc.lead.Settled() && p.relay() {
		return
	}
	if no := p.s.svc.lead.NotReady(); no != nil {
		p.refuseWith(no)
		return
	}
	if no := svc.meta.Barred(p.h.ConsumerGroup, p.h.Topic); no != nil {
		p.refuseWith(no)
		return
	}

	if p.wants == toTake {
		p.beginGroup()
	}
	p.listQueues()
	if p.wants == toAwait {
		if p.more() {
			p.notify(codec.NotificationResponse{HasMsg: true})
			return
		}
		svc.PopHolds.hold(p)
		return
	}

	if !onCold && p.readsCold() {
		p.cold = true
		svc.mux.Executors[rpc.FamilyCold].Offer(p)
		return
	}

	p.repeat()
	if !p.reserve(p.more, func() { svc.PopHolds.run(p) }) {
		return
	}
	reading, ok := p.takeMemory(onCold)
	if !ok {
		return
	}
	defer reading.End()
	p.reset()
	var failure error
	for _, id := range p.ids {
		count := p.count
		rest := p.rest
		if err := p.takeScreened(id); err != nil {
			failure = err
			svc.pull.PullTrouble.Log(svc.Log, "pop",
				"topic", p.h.Topic, "queue", id, "group", p.h.ConsumerGroup, "err", err)
		}
		// A read from the bucket may be short. Lower priorities must not fill the response then.
		if short := p.count > count && p.rest > rest; p.filled() || p.ranked && short {
			break
		}
	}

	p.settle()
	reading.Shrink(int64(p.body.bytes))
	if p.wants == toTake && p.count > 0 && p.filled() {
		svc.PopHolds.passOn(p)
	}

	// Save the start of a new group even without messages. The next leader would otherwise skip those that arrive until it
	// takes over.
	newGroup := p.begun && p.wants == toTake
	if (p.count > 0 || newGroup) && !p.save(&reading, onCold) {
		return
	}
	if p.count == 0 {
		p.endEmpty(failure)
		return
	}
	for _, q := range p.queues {
		p.s.progress(q)
	}
	if len(p.body.reads) > 0 {
		defer background.Yield() // the consumer is behind
	} else if p.rest == 0 {
		background.Foreground(time.Now())
	}
	p.answer()
}

// beginGroup fixes the start of a new group in all queues, and saves it before any delivery.
func (p *popCall) beginGroup() {
	choice := clients.AtEnd
	if p.h.InitMode == 0 {
		choice = clients.AtFirst
	}
	if c := p.s.svc.clients; c.BeginPops(p.h.ConsumerGroup, p.h.Topic, choice) {
		_ = c.Offsets.Saver.Save() // the save of the deliveries meets the same fault
	}
}

// endEmpty ends a run without messages. After a failed read the call does not wait: its timeout would say that there are none.
func (p *popCall) endEmpty(failure error) {
	if failure != nil {
		p.refuseWith(reject.New(protocol.ResponseSystemError, "store getMessage failed: "+failure.Error()))
		return
	}
	if p.denied != nil {
		p.refuseWith(p.denied)
		return
	}
	p.s.svc.PopHolds.hold(p)
}

// readsCold reports whether the group may be so far behind in a queue that it reads from the bucket.
func (p *popCall) readsCold() bool {
	svc := p.s.svc
	return svc.store.Tier != nil && slices.ContainsFunc(p.ids, func(id int32) bool {
		offset, _, _ := svc.store.Backend.QueueRange(p.h.Topic, id)
		if q := p.s.Table.Find(p.key(id)); q != nil {
			offset = max(offset, q.Low())
		}
		return svc.store.Cold(p.h.Topic, id, offset)
	})
}

// filled reports whether the answer takes no more messages.
func (p *popCall) filled() bool {
	return p.oneQueue && p.count > 0 || p.room() <= 0 || p.body.bytes >= p.mostBytes() || p.alone || p.beyond > 0
}

// hasRoomFor reports whether records fit into the answer. Only a single message may exceed maxPopBytes.
func (p *popCall) hasRoomFor(records [][]byte) bool {
	size := sizeOf(records)
	limited := p.h.MaxBytes > 0 || p.count > 0
	if limited && p.body.bytes+size > cmp.Or(int(p.h.MaxBytes), maxPopBytes) {
		p.beyond = size
		return false
	}
	return true
}

// sizeOf returns the bytes of all records.
func sizeOf(records [][]byte) (size int) {
	for _, rec := range records {
		size += len(rec)
	}
	return size
}

// answerBeyond responds that the next batch is larger than MaxBytes.
func (p *popCall) answerBeyond() {
	resp := codec.NewResponse(p.req, protocol.ResponsePullRetryImmediately, "the next batch is larger than maxBytes")
	resp.AddInt(codec.ExtBatchBytes, int64(p.beyond))
	p.conn.Reply(p.req, resp)
}

// save waits until the deliveries of the call are in the log. If that fails, it takes them back.
func (p *popCall) save(reading *memory.Reading, onCold bool) bool {
	p.s.notePopped(p.count)
	if !onCold && (reading.Counted() || p.body.bytes <= rpc.AsideBytes) {
		defer p.s.svc.mux.StepAside(rpc.FamilyPull).Return()
	}
	err := p.s.svc.saveState(&p.s.Saver, p.term)
	if err != nil {
		p.takeBack(reject.Of(err))
	}
	return err == nil
}

// takeBack rejects a call that has taken messages. They are due at once, and have not used up a delivery.
func (p *popCall) takeBack(no *reject.Error) {
	p.body.release()
	// If this node no longer leads, the next leader makes them due, see takeOver.
	if p.wants == toTake && p.s.svc.lead.NotReady() == nil {
		now := p.s.Now().UnixMilli()
		for _, d := range p.given {
			if !d.q.Change(d.offset, d.taken, now, true) {
				d.q.Discount(d.offset) // the save has outlasted the invisible time
			}
		}
		for _, q := range p.queues {
			if q.IsLite() {
				p.s.svc.Lites.offer(q)
			}
		}
	}
	p.refuseWith(no)
}

// reset clears the result of the previous run, and takes the time for this one.
func (p *popCall) reset() {
	p.begun = false
	p.full = p.overLimit()
	p.denied = nil
	p.queues = nil
	p.given = nil
	p.alone = false
	p.beyond = 0
	p.body.release()
	p.count = 0
	p.rest = 0
	p.starts = nil
	p.offsets = nil
	p.counts = nil
	p.popTime = p.s.svc.receiptTime(p.s.svc.Clock().UnixMilli())
}

// arrivals numbers the pops in the order in which they arrive. Their times may be equal.
var arrivals atomic.Uint64

// repeat makes the messages ready again that the client was given under the same attempt id, in all queues. The client
// has not received that answer.
func (p *popCall) repeat() {
	if p.h.AttemptID == "" {
		return
	}
	for _, id := range p.ids {
		if q := p.s.Table.Find(p.key(id)); q != nil {
			q.Repeated(p.h.Hold, p.h.AttemptID, p.number, p.s.Now().UnixMilli())
		}
	}
}

// key identifies the state of the call's group in one queue of its topic.
func (p *popCall) key(id int32) pop.Key {
	return pop.Key{
		Group: p.h.ConsumerGroup,
		Topic: p.h.Topic,
		ID:    id,
	}
}

// listQueues chooses the order in which the queues are read. It begins at a random one, so that none is always last.
func (p *popCall) listQueues() {
	// The last run has no sweep after it.
	p.ids = p.candidates(slices.Grow(p.ids[:0], usualQueues), p.poll.Over(time.Now()))
	slices.Reverse(p.ids)
	if p.ranked = p.h.QueueID < 0 && p.byPriority(); !p.ranked && len(p.ids) > 1 {
		// Reversing both parts of a reversed list rotates it.
		cut := rand.IntN(len(p.ids))
		slices.Reverse(p.ids[:cut])
		slices.Reverse(p.ids[cut:])
	}
}

// byPriority reports whether this pop takes the highest priority first: each priority has the queue of its number.
func (p *popCall) byPriority() bool {
	return p.filter.Topic.MessageType() == protocol.TypePriority &&
		!p.h.Order &&
		rand.Int64N(100) < codec.PriorityFactor(p.filter.Group)
}

// takeScreened is take past the retries to which the user has no right. They become dead letters outside the queue's lock.
func (p *popCall) takeScreened(id int32) error {
	before := p.count
	p.screen = pull.Screen{Pops: true}
	err := p.take(id)
	for err == nil && p.count == before && p.wants == toTake && p.screen.HasRetries() && p.screen.GiveUp(&p.filter) {
		p.screen = pull.Screen{Pops: true}
		err = p.take(id)
	}
	p.denied = cmp.Or(p.denied, p.screen.Refusal)
	return err
}

// take takes messages of one queue: redeliveries first, then new ones.
func (p *popCall) take(id int32) error {
	s := p.s
	if s.isPulled(p.h.ConsumerGroup, p.h.Topic, id) {
		return nil
	}
	if p.wants == toLook && s.Table.Find(p.key(id)) == nil {
		// A peek must not fix where the group begins, so it works on a throwaway table.
		s = &PopState{
			svc:   s.svc,
			Table: pop.New(func() {}),
		}
	}
	fromFirst := p.h.InitMode == 0
	q, made := s.queue(p.h.ConsumerGroup, p.h.Topic, id, fromFirst)
	p.begun = p.begun || made

	// Hold Turn across the reads, so that no message is delivered twice.
	q.Turn.Lock()
	defer q.Turn.Unlock()
	if p.wants == toTake {
		s.catchUp(q)
		if p.finished(q) {
			return nil
		}
	}
	now := s.Now()
	s.advance(q, now)
	if p.h.Order && q.Blocked() {
		return nil
	}

	t := p.newTake(q, now)
	records, left, err := p.again(q, &t, p.room())
	read := &engine.ReadResult{}
	defer func(before int32) {
		if p.count > before && read.Borrowed() {
			p.body.reads = append(p.body.reads, read)
		} else {
			read.Release()
		}
	}(p.count)
	// An ordered queue brings no new message until those that come again have ended.
	waits := p.h.Order && len(records) > 0
	if err == nil && !left && !waits {
		records, err = p.fresh(q, &t, read, records)
	}

	// The messages that were read before an error still go out.
	switch {
	case p.wants == toLook:
		before := make([]int32, len(records))
		p.add(q, &t, records, before)
		return err
	case len(records) == 0:
		// Do not scan the messages again that the filter has skipped.
		q.MoveTo(t.Next)
		return err
	case !p.hasRoomFor(records):
		return err
	}
	p.popTime = t.Now
	before := q.Take(&t)
	p.add(q, &t, records, before)
	return err
}

// newTake returns an empty take from q for this call.
func (p *popCall) newTake(q *pop.Queue, now time.Time) pop.Take {
	p.s.svc.History.Need()
	t := pop.Take{
		Next:    q.Next(),
		Now:     p.popTime,
		Due:     now.UnixMilli() + min(p.h.InvisibleTime, maxInvisibleMillis),
		Holder:  p.h.Hold,
		Attempt: p.h.AttemptID,
		Request: p.number,
	}
	if p.h.Hold != "" {
		t.Due = now.Add(popHold).UnixMilli()
	}
	return t
}

// again reads up to n messages that are due for redelivery. Those that have failed too often go to the dead letters.
// left reports that the answer takes no new messages: more are ready, which they must not overtake.
func (p *popCall) again(
	q *pop.Queue,
	t *pop.Take,
	n int,
) (records [][]byte, left bool, err error) {
	last := p.s.lastDelivery(q.Group)
	size := p.body.bytes
	ready := q.Ready(n + 1)
	for _, m := range ready {
		if len(records) == n || size >= p.mostBytes() {
			return records, true, nil
		}
		rec, err := p.redelivery(q, m, last)
		if err != nil {
			return records, true, err
		}
		if rec == nil {
			continue
		}
		if p.withholds(rec) {
			if p.screen.Refusal != nil {
				return records, true, nil //nolint:nilerr // the caller reads it from the screen
			}
			if p.wants == toTake {
				q.Drop(m.Offset)
			}
			continue
		}
		if len(records) > 0 && size+len(rec) > p.mostBytes() {
			return records, true, nil
		}

		// A consumer fails a whole answer if it cannot decode one message, or crashes on it. So a message that has
		// failed repeatedly gets its last delivery alone, and does not become a dead letter for its neighbour's fault.
		alone := m.Times > 1 && m.Times == last-1 && p.wants == toTake
		if alone && int(p.count)+len(records) > 0 {
			return records, true, nil
		}

		// Receipts differ by their time alone, so each delivery needs a later one. The clock of the previous leader may
		// have been ahead. An answer has only one time, which cannot change once messages carry it.
		if m.Taken >= t.Now && p.count > 0 {
			return records, true, nil
		}
		if m.Taken >= t.Now {
			t.Now = p.s.svc.receiptTime(m.Taken + ReceiptStep)
		}

		message.SetReconsumeTimes(rec, parsed(rec).ReconsumeTimes+m.Times)
		t.Offsets = append(t.Offsets, m.Offset)
		records = append(records, rec)
		size += len(rec)
		if alone {
			p.alone = true
			return records, true, nil
		}
	}
	return records, len(ready) > n, nil
}

// withholds reports whether the user has no right to a message that was delivered before, maybe to another user.
func (p *popCall) withholds(rec []byte) bool {
	if !p.filter.Screened() {
		return false
	}
	m := parsed(rec)
	return !p.screen.Admits(&p.filter, &m)
}

// redelivery reads a message that is ready. It returns nil for one that this call leaves out: it has ended, or cannot
// be read now. An ordered queue has to wait for the latter, and gets the error.
func (p *popCall) redelivery(q *pop.Queue, m pop.Again, last int32) ([]byte, error) {
	if m.Times >= last {
		if p.wants == toTake {
			p.s.giveUp(q, m)
		}
		return nil, nil
	}

	rec, err := p.s.record(q.Topic, q.ID, m.Offset)
	switch {
	case p.wants == toLook, err != nil && p.h.Order:
		return rec, err
	case err != nil:
		p.s.setAside(q, m.Offset, err)
	case rec == nil:
		p.s.svc.store.Missed(evidence.DropWaiting, q.Group, q.Topic, q.ID, m.Offset, 1)
		q.Drop(m.Offset)
	}
	return rec, nil
}

// fresh appends messages that the group was never given. They are borrowed from r if that is borrowed.
func (p *popCall) fresh(
	q *pop.Queue,
	t *pop.Take,
	r *engine.ReadResult,
	records [][]byte,
) ([][]byte, error) {
	room := p.room() - len(records)
	if room <= 0 || p.full != nil {
		return records, nil //nolint:nilerr // p.full becomes the response only if the pop finds nothing else
	}

	query := engine.ReadQuery{
		Topic:    q.Topic,
		QueueID:  q.ID,
		Offset:   t.Next,
		MaxCount: room,
		MaxBytes: p.mostBytes() - p.body.bytes,
		Borrow:   true,
	}
	if p.filter.Codes != nil || p.filter.Selector != nil || p.filter.Screened() || p.s.svc.meta.Deletions.MayCover(q.Topic) {
		query.MaxScan = popScan
		query.Match = p.filter.Wants
		query.Accept = p.accepts
	}
	if p.filter.Screened() {
		query.Match = nil // the user's tags must not move the group past the messages of others
	}
	err := p.s.svc.store.Read(r, &query)
	p.screen.End(r)
	// The records that were read before an error are still delivered.
	if err != nil && r.Count() == 0 {
		return records, err
	}
	switch r.Status {
	case engine.ReadNoQueue, engine.ReadNoMessage:
		return records, nil
	case engine.ReadOffsetTooSmall, engine.ReadRemoving:
		if p.wants == toTake {
			p.s.svc.store.Missed(evidence.MoveOffset, q.Group, q.Topic, q.ID, t.Next, r.NextOffset-t.Next)
		}
	}

	if len(records) > 0 && p.body.bytes+sizeOf(records)+r.Bytes > p.mostBytes() {
		return records, nil // the next pop gets them
	}

	offsets := t.Offsets
	err = r.Use(func() {
		r.Each(func(rec []byte) { offsets = append(offsets, parsed(rec).QueueOffset) })
	})
	if err != nil {
		return records, err
	}
	t.Offsets = offsets
	t.Next = r.NextOffset
	p.rest += max(r.MaxOffset-r.NextOffset, 0)
	return appendRecords(records, r), nil
}

// parsed returns the fields of a record. They alias rec.
func parsed(rec []byte) (m message.Record) {
	_ = message.ParseRecord(rec, &m) // the store has checked it
	return m
}

// accepts reports whether a record matches the client's filter. It compares the tag itself, because different tags may
// have the same hash.
func (p *popCall) accepts(rec []byte) bool {
	var m message.Record
	switch {
	case message.ParseRecord(rec, &m) != nil:
		return !p.filter.Screened() // the consumer that gets it reports the damage
	case p.s.svc.meta.Deletions.Covers(&m), !p.screen.Admits(&p.filter, &m):
		return false
	case p.filter.Selector != nil:
		return p.filter.Selector.Match(m.Properties.Get)
	case p.filter.Codes == nil:
		return true
	}
	return slices.Contains(p.tags, string(m.Properties.Get(message.PropTags)))
}

// add puts messages into the answer. before has the number of earlier deliveries of each, below 0 for one to leave out.
func (p *popCall) add(q *pop.Queue, t *pop.Take, records [][]byte, before []int32) {
	var offsets []string
	for i, rec := range records {
		if before[i] < 0 {
			continue
		}
		offset := strconv.FormatInt(t.Offsets[i], 10)
		offsets = append(offsets, offset)
		p.body.add(rec)
		p.given = append(p.given, delivery{q, t.Offsets[i], t.Now})
		if before[i] > 0 {
			count := fmt.Sprintf("0 qo%d%%%s %d", q.ID, offset, before[i])
			p.counts = append(p.counts, count)
		}
	}
	if len(offsets) == 0 {
		return
	}

	p.count += int32(len(offsets))
	p.queues = append(p.queues, q)
	queue := "0 " + strconv.Itoa(int(q.ID)) + " "
	p.starts = append(p.starts, queue+offsets[0])
	p.offsets = append(p.offsets, queue+strings.Join(offsets, ","))
	p.counts = append(p.counts, queue+"0")
}

// answer sends the messages that the run has found. There must be at least one.
func (p *popCall) answer() {
	h := codec.PopMessageResponse{
		PopTime:         p.popTime,
		InvisibleTime:   p.h.InvisibleTime,
		RestNum:         p.rest,
		StartOffsetInfo: strings.Join(p.starts, ";"),
		MsgOffsetInfo:   strings.Join(p.offsets, ";"),
	}
	if p.h.Order {
		h.ReviveQid = codec.ReviveQueueOrdered
		h.OrderCountInfo = strings.Join(p.counts, ";")
	}
	p.send(h)
}

// send answers with the messages under a header.
func (p *popCall) send(h any) {
	resp := codec.NewResponse(p.req, protocol.ResponseSuccess, "FOUND")
	codec.EncodeExt(resp, h)

	svc := p.s.svc
	stats := svc.Stats.Group([]byte(p.h.ConsumerGroup), []byte(p.h.Topic))
	svc.Stats.Pulled(stats, p.queues[0].ID, int64(p.count), int64(p.body.bytes), time.Since(p.began))
	if p.h.Hold != "" && p.wants == toTake {
		p.s.note(p)
	}
	if err := p.body.reply(p.conn, p.req, resp); err != nil {
		p.takeBack(reject.New(protocol.ResponseSystemBusy, err.Error()))
	}
	p.body.release()
}

// Refuse implements job: the client may ask again.
func (p *popCall) Refuse(cause string) {
	p.refuseWith(reject.New(protocol.ResponseSystemBusy, cause))
}

// refuseWith answers without messages. A notification reports a timeout or a full broker as a success.
func (p *popCall) refuseWith(no *reject.Error) {
	p.refund()
	full := no.Code == protocol.ResponsePollingFull
	waitEnded := full || no.Code == protocol.ResponsePollingTimeout
	if p.wants == toAwait && waitEnded {
		p.notify(codec.NotificationResponse{PollingFull: full})
		return
	}
	rpc.Reply(p.conn, p.req, no)
}
