package receive

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"rmq/engine"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tables"
	"rmq/internal/replica/ha"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// errTaken answers a receipt for a message that the client no longer has.
var errTaken = reject.Errorf(protocol.ResponseNoMessage,
	"the message was redelivered since, or is unknown to the consumer group: this receipt is no longer valid")

// Receipt returns the time at which a message was delivered, in ms, from its extraInfo.
func Receipt(extraInfo string) (taken int64, err error) {
	// extraInfo has eight fields or more, separated by blanks. The second is the time.
	fields := strings.Split(extraInfo, " ")
	complete := len(fields) >= 8
	if complete {
		taken, err = strconv.ParseInt(fields[1], 10, 64)
	}
	if !complete || err != nil {
		return 0, reject.Errorf(protocol.ResponseMessageIllegal,
			"extraInfo is %.100q, use that of the message (POP_CK)", extraInfo)
	}
	return taken, nil
}

// ReceiptStep is the time between two receipts of one master, in ms.
const ReceiptStep = 4

// receiptTime returns the last time up to ms that this master may put into a receipt. A master that was replaced unseen has other
// messages at the same offsets. If the two shared a receipt, its acknowledgement would end either message.
func (svc *Service) receiptTime(ms int64) int64 {
	masters := svc.lead.Role().Epoch / ha.PromotionStep
	return ms - (ms-masters)%ReceiptStep
}

// delivery is the message that a request is about.
type delivery struct {
	q      *pop.Queue
	offset int64
	taken  int64 // the time of the delivery, in Unix milliseconds
}

// delivered finds the message that h refers to.
func (svc *Service) delivered(h *codec.AckMessageHeader) (d delivery, err error) {
	if no := svc.lead.NotReady(); no != nil {
		return d, reject.Errorf(protocol.ResponseServiceNotAvailable, "%s", no.Remark)
	}
	if d.taken, err = Receipt(h.ExtraInfo); err != nil {
		return d, err
	}
	if h.LiteTopic != "" {
		return svc.Lites.delivered(h, d.taken)
	}

	d.offset = h.Offset
	key := pop.Key{
		Group: h.ConsumerGroup,
		Topic: h.Topic,
		ID:    h.QueueID,
	}
	d.q = svc.Pops.Table.Find(key)
	if d.q == nil {
		return d, errTaken
	}
	return d, nil
}

// save blocks until all changes so far are in the log.
func (s *PopState) save() error {
	return s.svc.saveState(&s.Saver, s.svc.lead.Term())
}

// saveAck is save for a job of [rpc.FamilyAck], which has begun in term.
func (s *PopState) saveAck(term *lead.Term) error {
	defer s.svc.mux.StepAside(rpc.FamilyAck).Return()
	return s.svc.saveState(&s.Saver, term)
}

// saveState saves a table of consumers. term is that from before the caller's changes. During a change of leader the error
// makes clients retry, which is safe for their requests.
func (svc *Service) saveState(s *tables.Saver, term *lead.Term) error {
	err := s.Save()
	switch {
	case !svc.lead.WritesIn(term):
		return lead.ErrNotWriting
	case err == nil || reject.Stored(err):
		return nil
	case errors.Is(err, engine.ErrIndeterminate), errors.Is(err, engine.ErrBusy), reject.InLog(err):
		return reject.Errorf(protocol.ResponseServiceNotAvailable, "service not available now: ask again, %v", err)
	}
	return err
}

// ackMessage answers 200051: it acknowledges one message.
func (svc *Service) ackMessage(_ *rpc.Exchange, h *codec.AckMessageHeader) error {
	term := svc.lead.Term()
	d, err := svc.delivered(h)
	switch {
	case h.DeadLetter && errors.Is(err, errTaken):
		return nil // see toDeadLetters
	case err != nil:
		return err
	case h.DeadLetter:
		aside := svc.mux.StepAside(rpc.FamilyAck)
		err := svc.Pops.toDeadLetters(d)
		if aside.Return(); err != nil {
			return err
		}
	case !d.q.Ack(d.offset, d.taken):
		return errTaken
	}

	svc.PopHolds.offer(d.q, true)
	if err := svc.Pops.saveAck(term); err != nil {
		return err
	}
	svc.Pops.progress(d.q)
	return nil
}

// batchAck answers 200151: it acknowledges messages of several pops.
func (svc *Service) batchAck(x *rpc.Exchange, _ *rpc.NoHeader) error {
	term := svc.lead.Term()
	var b codec.BatchAckBody
	if err := codec.DecodeBody(x.Req.Body, &b); err != nil {
		return fmt.Errorf("messages to acknowledge: %w", err)
	}
	if no := svc.lead.NotReady(); no != nil {
		return reject.Errorf(protocol.ResponseServiceNotAvailable, "%s", no.Remark)
	}

	var queues []*pop.Queue
	var done, all int
	for i := range b.Acks {
		a := &b.Acks[i]
		key := pop.Key{
			Group: a.ConsumerGroup,
			Topic: a.Topic,
			ID:    a.QueueID,
		}
		q := svc.Pops.Table.Find(key)
		bits, err := base64.StdEncoding.DecodeString(a.BitSet)
		if err != nil {
			return reject.Invalidf("the messages of topic %s are %.80q, use Base64 of a bit set: %v", a.Topic, a.BitSet, err)
		}

		// Bit n, counted from the lowest bit of the first byte, selects the message at StartOffset + n.
		for bit := range len(bits) * 8 {
			if bits[bit/8]>>(bit%8)&1 == 0 {
				continue
			}
			all++
			if q != nil && q.Ack(a.StartOffset+int64(bit), a.PopTime) {
				done++
			}
		}
		if q != nil {
			queues = append(queues, q)
			svc.PopHolds.offer(q, true)
		}
	}

	// One save covers the batch. The valid receipts count even if the answer reports others as outdated.
	if err := svc.Pops.saveAck(term); err != nil {
		return err
	}
	for _, q := range queues {
		svc.Pops.progress(q)
	}
	if done < all || all == 0 {
		return reject.Errorf(protocol.ResponseNoMessage,
			"%d of %d messages were acknowledged: the others were redelivered since, or are unknown to the consumer group",
			done, all)
	}
	return nil
}

// pollingInfo answers 200055.
func (svc *Service) pollingInfo(x *rpc.Exchange, h *codec.PollingInfoHeader) error {
	waiting := svc.PopHolds.Waiting(h.Topic, h.ConsumerGroup, h.QueueID)
	return x.Ext(codec.PollingInfoResponse{PollingNum: waiting})
}

// changeInvisibleTime answers 200053: it sets a new time for the redelivery of a message.
func (svc *Service) changeInvisibleTime(x *rpc.Exchange, h *codec.ChangeInvisibleTimeHeader) error {
	term := svc.lead.Term()
	d, err := svc.delivered(&codec.AckMessageHeader{
		ConsumerGroup: h.ConsumerGroup,
		Topic:         h.Topic,
		QueueID:       h.QueueID,
		ExtraInfo:     h.ExtraInfo,
		Offset:        h.Offset,
		LiteTopic:     h.LiteTopic,
		InParent:      h.InParent,
	})
	if err != nil {
		return err
	}

	times, held, ok := d.q.Held(d.offset, d.taken)
	now, offset := svc.History.Steady()
	due := now.UnixMilli() + min(max(h.InvisibleTime, 0), maxInvisibleMillis)
	failed := held && !h.Suspend
	if failed && times >= svc.Pops.lastDelivery(h.ConsumerGroup) {
		// The message has failed for the last time, so it need not wait for its move to the dead letters.
		due = now.UnixMilli()
	}
	if !ok || !d.q.Change(d.offset, d.taken, due, h.Suspend) {
		return errTaken
	}

	if due <= now.UnixMilli() {
		svc.PopHolds.offer(d.q, false)
	}
	if err := svc.Pops.saveAck(term); err != nil {
		return err
	}
	if d.q.IsLite() {
		svc.Lites.offerAt(d.q, due)
	}
	return x.Ext(codec.ChangeInvisibleTimeResponse{
		PopTime:       d.taken,
		InvisibleTime: due + offset - d.taken,
	})
}
