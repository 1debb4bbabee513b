package receive

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"rmq/internal/broker/addon/receive/lite"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/disk/evidence"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// liteScan bounds the lite topics that one pop examines without finding a message. It then yields its worker.
const liteScan = 4096

// liteReplayPoll is the time between two checks by a pop that waits for the index to be read after a start.
const liteReplayPoll = 20 * time.Millisecond

// liteCall is a request for messages of lite topics that has not been answered yet. It implements [job] and
// [lite.Waiter]. Each lite topic is popped in order: a group has at most one batch of it under way.
type liteCall struct {
	popCall
	reader  lite.Reader
	oneEach bool         // take at most one message of each lite topic
	timeout *time.Timer  // ends the wait
	later   []*pop.Queue // have messages that this answer cannot take
}

// popLite answers 200070.
func (svc *Service) popLite(c *remoting.Conn, req *codec.Command) *codec.Command {
	var h codec.PopLiteHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		return reject.New(protocol.ResponseSystemError, err.Error()).Answer(req)
	}

	// A lite pop is an ordered pop of the parent topic.
	call := &liteCall{oneEach: h.OneEach}
	call.popCall = popCall{
		s:      svc.Pops,
		lite:   call,
		conn:   c,
		req:    req,
		began:  time.Now(),
		number: arrivals.Add(1),
		h: codec.PopMessageHeader{
			ConsumerGroup: h.ConsumerGroup,
			Topic:         h.Topic,
			QueueID:       -1,
			MaxMsgNums:    h.MaxMsgNum,
			Order:         true,
			InvisibleTime: h.InvisibleTime,
			PollTime:      h.PollTime,
			BornTime:      h.BornTime,
			AttemptID:     h.AttemptID,
			MaxBytes:      h.MaxBytes,
		},
	}
	if h.Hold {
		call.h.Hold = h.ClientID
		call.oneQueue = !h.OneEach
	}

	group, err := svc.liteGroup(h.ConsumerGroup, h.Topic, h.ClientID)
	if err != nil {
		return reject.Of(err).Answer(req)
	}
	if no := call.check(); no != nil {
		return no.Answer(req)
	}

	call.reader = lite.Reader{
		Binding:  lite.Binding{Group: h.ConsumerGroup, Topic: h.Topic},
		Client:   h.ClientID,
		Wildcard: codec.LiteWildcard(group),
	}
	call.repeat()
	call.Run()
	return nil
}

// repeat makes the messages ready again that were given out under the same attempt id. The client has lost that answer.
func (p *liteCall) repeat() {
	lites := p.s.svc.Lites
	if p.h.AttemptID == "" || !lites.subs.MayRepeat(p.reader, p.h.AttemptID) {
		return
	}
	for _, q := range p.s.Table.All() {
		if q.IsLite() && q.Group == p.reader.Group && q.Topic == p.reader.Topic {
			q.Repeated(p.h.Hold, p.h.AttemptID, p.number, p.s.Now().UnixMilli())
			lites.offer(q)
		}
	}
}

// Run implements job: it looks for messages, and answers or waits.
func (p *liteCall) Run() {
	svc := p.s.svc
	if p.timeout != nil {
		p.timeout.Stop()
	}
	defer svc.Lites.subs.Pass(p.reader) // this call may have been woken for more news than it takes
	select {
	case <-p.conn.Done(): // the client could not receive any message
		p.refund()
		return
	default:
	}

	p.term = svc.lead.Term()
	x := svc.Lites.Index(p.reader.Topic)
	switch {
	case !svc.lead.Writes():
		// A new leader must read the positions and subscriptions first.
		p.refuseWith(reject.Of(lead.ErrNotWriting))
		return
	case x == nil || svc.Lites.stopping.Load():
		p.refuseWith(reject.New(protocol.ResponsePollingTimeout, "the topic is gone, or the broker is shutting down"))
		return
	case x.Replays() && p.poll.Left() > 0:
		// The index is still being read after a start. Try again soon, without occupying a worker.
		time.AfterFunc(liteReplayPoll, p.Wake)
		return
	case x.Replays():
		p.refuseWith(reject.New(protocol.ResponsePollingTimeout, "the broker still reads its lite topics after a start"))
		return
	}

	if no := svc.meta.Barred(p.h.ConsumerGroup, p.h.Topic); no != nil {
		p.refuseWith(no)
		return
	}
	if svc.Lites.subs.Attend(p.reader, p.conn) {
		svc.Lites.announceAll(x, p.reader.Binding)
	}
	// An inbox shows its news only to the call that takes them, so every call waits for the quota.
	if !p.reserve(func() bool { return true }, p.Wake) {
		return
	}
	reading := svc.store.AwaitRead(p.conn)
	defer reading.End()
	if !p.fitInto(&reading) {
		return
	}
	p.reset()
	err := p.takeNews(x)
	p.settle()
	reading.Shrink(int64(p.body.bytes))
	for _, q := range p.later {
		svc.Lites.offer(q)
	}
	p.later = nil

	// Messages that were taken are delivered even if a later lite topic has failed.
	switch {
	case p.count > 0:
		if p.save(&reading, false) {
			p.answer()
		}
	case p.beyond > 0:
		p.answerBeyond()
	case p.full != nil:
		p.refuseWith(p.full)
	case err != nil:
		p.refuseWith(reject.New(protocol.ResponseSystemError, "store getMessage failed: "+err.Error()))
	default:
		p.wait()
	}
}

// announceAll announces every lite topic that has messages for a wildcard group.
func (s *liteTopics) announceAll(x *lite.Index, b lite.Binding) {
	x.Each(func(id lite.ID, last int64) {
		next, _ := s.svc.Pops.Table.Position(liteKey(b, id))
		if last >= next {
			s.subs.Announce(b, id)
		}
	})
}

// takeNews takes messages of the lite topics in the client's inbox, until the answer is full.
func (p *liteCall) takeNews(x *lite.Index) error {
	svc := p.s.svc
	for range liteScan {
		if p.filled() {
			return nil
		}
		id, ok := svc.Lites.subs.Take(p.reader)
		if !ok {
			return nil
		}
		if err := p.take(x, id); err != nil {
			svc.pull.PullTrouble.Log(svc.Log, "pop of a lite topic",
				"topic", p.h.Topic, "group", p.h.ConsumerGroup, "err", err)
			return err // the sweep offers it again
		}
	}
	return nil
}

// take takes messages of one lite topic: those that come again, or else new ones.
func (p *liteCall) take(x *lite.Index, id lite.ID) error {
	s := p.s
	s.svc.Lites.moving.RLock()
	defer s.svc.Lites.moving.RUnlock()

	// A first request examines all lite topics of its client. Most have nothing new, and are left resting.
	k := liteKey(p.reader.Binding, id)
	if s.Table.Find(k) == nil && !s.svc.Lites.hasNew(x, k) {
		return nil
	}

	q := s.Table.Enter(k)
	defer q.Turn.Unlock()
	now := s.Now()
	s.advance(q, now)
	if q.Blocked() {
		return nil // the last acknowledgement offers it
	}

	room := p.room()
	if p.oneEach {
		room = 1
	}
	t := p.newTake(q, now)
	records, left, err := p.again(q, &t, room)
	// To keep the order, read new messages only when no earlier one is waiting to come again.
	noneAgain := !left && len(records) == 0
	if err == nil && noneAgain && p.full == nil {
		records, err = p.fresh(x, q, &t, room)
	}

	if len(records) == 0 {
		q.MoveTo(t.Next)
		switch {
		case left && p.count > 0:
			// The message needs another answer. Offering it now would make this call take the news again.
			p.later = append(p.later, q)
		case err == nil && p.full == nil:
			// The messages were given up or are gone, but others may follow them.
			s.svc.Lites.offer(q)
		}
		return err
	}
	if !p.hasRoomFor(records) {
		p.later = append(p.later, q)
		return err
	}
	p.popTime = t.Now
	p.add(x, q, &t, records)
	return err
}

// hasNew reports whether a lite topic has a message that the group has not acknowledged.
func (s *liteTopics) hasNew(x *lite.Index, k pop.Key) bool {
	next, _ := s.svc.Pops.Table.Position(k)
	last, ok := x.Last(k.Lite)
	return ok && last.Offset >= next
}

// fresh reads up to n messages that the group was never given.
func (p *liteCall) fresh(
	x *lite.Index,
	q *pop.Queue,
	t *pop.Take,
	n int,
) (records [][]byte, err error) {
	all, err := x.Read(q.Lite, t.Next, n)
	if err != nil {
		return nil, err
	}
	size := p.body.bytes
	for _, m := range all {
		rec, err := p.s.record(q.Topic, q.ID, m.Offset)
		if err != nil {
			return records, err
		}

		// The index of a new leader may not have noticed yet that its log was cut.
		_, high, _ := p.s.svc.store.QueueRange(q.Topic, q.ID)
		replaced := rec != nil && lite.IDOf(LiteTopicOf(rec)) != q.Lite
		if m.Offset >= high || replaced {
			return records, fmt.Errorf("message %d of %s is not the one that the index of lite topics has",
				m.Offset, q.Topic)
		}

		if len(records) > 0 && size+len(rec) > p.mostBytes() {
			break
		}
		t.Next = m.Offset + 1
		if rec == nil {
			p.s.svc.store.Missed(evidence.MoveOffset, q.Group, q.Topic, q.ID, m.Offset, 1)
			continue
		}
		t.Offsets = append(t.Offsets, m.Offset)
		records = append(records, rec)
		size += len(rec)
		if size >= p.mostBytes() {
			break
		}
	}
	return records, nil
}

// LiteTopicOf returns the name of a record's lite topic, nil if it has none. The result aliases rec.
func LiteTopicOf(rec []byte) []byte {
	return parsed(rec).Properties.Get(message.PropLiteTopic)
}

// add records that messages are given out, and appends them to the answer with properties that name their lite topic.
func (p *liteCall) add(x *lite.Index, q *pop.Queue, t *pop.Take, records [][]byte) {
	// The numbers are for information only. A lite topic that has just expired has none.
	numbers, _ := x.Read(q.Lite, t.Offsets[0], maxPop)
	queue := "%LMQ%$" + q.Topic + "$" + string(LiteTopicOf(records[0]))
	for i, before := range q.Take(t) {
		if before < 0 {
			continue
		}
		for len(numbers) > 1 && numbers[0].Offset < t.Offsets[i] {
			numbers = numbers[1:]
		}
		if len(numbers) > 0 && numbers[0].Offset < t.Offsets[i] {
			// Dead letters that were sent again may be far apart.
			numbers, _ = x.Read(q.Lite, t.Offsets[i], maxPop)
		}
		number := "0"
		if len(numbers) > 0 {
			number = strconv.FormatInt(numbers[0].Number, 10)
		}

		more := message.AppendProperty(message.Properties(nil), message.PropLiteQueue, queue)
		more = message.AppendProperty(more, message.PropLiteOffset, number)
		room := make([]byte, 0, len(records[i])+len(more))
		p.body.add(message.AppendRecordWith(room, records[i], more))
		p.given = append(p.given, delivery{q, t.Offsets[i], t.Now})
		p.counts = append(p.counts, strconv.Itoa(int(before)))
		p.count++
	}
	p.queues = append(p.queues, q)
}

// answer sends the messages that were taken, and records the attempt in case the client repeats it.
func (p *liteCall) answer() {
	p.s.svc.Lites.subs.Gave(p.reader, p.h.AttemptID)
	p.send(codec.PopLiteResponse{
		PopTime:        p.popTime,
		InvisibleTime:  p.h.InvisibleTime,
		ReviveQid:      codec.ReviveQueueOrdered,
		OrderCountInfo: strings.Join(p.counts, ";"),
	})
}

// wait holds the call until there is news, or until it times out.
func (p *liteCall) wait() {
	subs := p.s.svc.Lites.subs
	holds := p.s.svc.PopHolds
	end := func(no *reject.Error) {
		holds.leave(&p.popCall)
		p.refuseWith(no)
	}
	left := p.poll.Left()
	if left <= 0 {
		end(pollingOver)
		return
	}
	if !holds.enter(&p.popCall) {
		end(pollingFull)
		return
	}

	// The timer is set first, because another goroutine may run the call as soon as it waits.
	timeout := time.AfterFunc(left, func() {
		if subs.Leave(p.reader, p) {
			end(pollingOver)
		}
	})
	p.timeout = timeout
	waits, full := subs.Wait(p.reader, p)
	switch {
	case full:
		timeout.Stop()
		end(pollingFull)
	case !waits:
		p.Wake()
	case p.poll.Over(time.Now()) && p.leaveInbox():
		// The timer fired, or the connection ended, before the call had begun to wait.
		end(pollingOver)
	}
}

// Wake implements [lite.Waiter].
func (p *liteCall) Wake() {
	p.s.svc.PopHolds.leave(&p.popCall)
	p.s.svc.mux.Executors[rpc.FamilyPull].Offer(p)
}

// leaveInbox ends the wait for news, and reports whether none have woken the call.
func (p *liteCall) leaveInbox() bool {
	left := p.s.svc.Lites.subs.Leave(p.reader, p)
	if left {
		p.timeout.Stop()
	}
	return left
}

// delivered finds the message of a lite topic that h names.
func (s *liteTopics) delivered(h *codec.AckMessageHeader, taken int64) (delivery, error) {
	x := s.Index(h.Topic)
	if x == nil {
		return delivery{}, errTaken
	}

	id := lite.IDOf(h.LiteTopic)
	d := delivery{offset: h.Offset, taken: taken}
	if !h.InParent {
		// After a start or a change of leader, the index may not have reached the message yet.
		last, known := x.Last(id)
		behind := !known || last.Number < h.Offset || x.Replays()
		if behind && s.catchUp(x) != nil {
			return d, reject.Errorf(protocol.ResponseServiceNotAvailable,
				reject.NotAvailable+"the index of lite topics is behind, ask again")
		}
		m, ok, err := x.Seek(id, h.Offset)
		if err != nil {
			return d, err
		}
		if !ok || m.Number != h.Offset {
			return d, errTaken
		}
		d.offset = m.Offset
	}

	k := liteKey(lite.Binding{Group: h.ConsumerGroup, Topic: h.Topic}, id)
	if _, begun := s.svc.Pops.Table.Position(k); !begun {
		return d, errTaken
	}
	// Use Enter, because the queue is resting if this message was acknowledged before.
	d.q = s.svc.Pops.Table.Enter(k)
	d.q.Turn.Unlock()
	return d, nil
}
