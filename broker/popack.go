package broker

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"rmq/broker/pop"
	"rmq/engine"
	"rmq/remoting/protocol"
)

// errTaken answers a receipt for a message that the client no longer has.
var errTaken = answerf(protocol.ResponseNoMessage,
	"the message was given out again since, or is not known to the group: this receipt does not count any more")

// receipt returns the time at which a message was delivered, in ms, from its extraInfo.
func receipt(extraInfo string) (taken int64, err error) {
	// extraInfo has eight fields or more, separated by blanks. The second is the time.
	fields := strings.Split(extraInfo, " ")
	complete := len(fields) >= 8
	if complete {
		taken, err = strconv.ParseInt(fields[1], 10, 64)
	}
	if !complete || err != nil {
		return 0, answerf(protocol.ResponseMessageIllegal,
			"extraInfo is %.100q, use that of the message (POP_CK)", extraInfo)
	}
	return taken, nil
}

// delivery is the message that a request is about.
type delivery struct {
	q      *pop.Queue
	offset int64
	taken  int64 // the time of the delivery, in Unix milliseconds
}

// delivered finds the message that h refers to.
func (p *processors) delivered(h *protocol.AckMessageHeader) (d delivery, err error) {
	if no := p.pops.notReady(); no != nil {
		return d, answerf(protocol.ResponseServiceNotAvailable, "%s", no.remark)
	}
	if d.taken, err = receipt(h.ExtraInfo); err != nil {
		return d, err
	}
	if h.LiteTopic != "" {
		return p.lites.delivered(h, d.taken)
	}

	d.offset = h.Offset
	key := pop.Key{
		Group: h.ConsumerGroup,
		Topic: h.Topic,
		ID:    h.QueueID,
	}
	d.q = p.pops.table.Find(key)
	if d.q == nil {
		return d, errTaken
	}
	return d, nil
}

// errNotWriting is the answer of a node that does not lead, or that still reads the tables of its predecessor.
var errNotWriting = answerf(protocol.ResponseServiceNotAvailable, notAvailable+"this node does not lead, ask again")

// save blocks until all changes so far are in the log.
func (s *PopState) save() error {
	return s.b.saveState(&s.saver)
}

// saveState saves a table of consumers. During a change of leader its error makes clients retry, which is safe for
// their requests.
func (b *Broker) saveState(s *saver) error {
	err := s.save()
	switch {
	case !b.tables.writing.Load(): // another node leads by now, and may lack the changes
		return errNotWriting
	case err == nil || stored(err):
		return nil
	case errors.Is(err, engine.ErrIndeterminate), errors.Is(err, engine.ErrBusy):
		return answerf(protocol.ResponseServiceNotAvailable, "service not available now: ask again, %v", err)
	}
	return err
}

// ackMessage answers 200051: it acknowledges one message.
func (p *processors) ackMessage(_ *exchange, h *protocol.AckMessageHeader) error {
	d, err := p.delivered(h)
	switch {
	case h.DeadLetter && errors.Is(err, errTaken):
		return nil // see toDeadLetters
	case err != nil:
		return err
	case h.DeadLetter:
		if err := p.pops.toDeadLetters(d); err != nil {
			return err
		}
	case !d.q.Ack(d.offset, d.taken):
		return errTaken
	}

	if err := p.pops.save(); err != nil {
		return err
	}
	p.pops.progress(d.q)
	return nil
}

// batchAck answers 200151: it acknowledges messages of several pops.
func (p *processors) batchAck(x *exchange, _ *noHeader) error {
	var b protocol.BatchAckBody
	if err := protocol.DecodeBody(x.req.Body, &b); err != nil {
		return fmt.Errorf("messages to acknowledge: %w", err)
	}
	if no := p.pops.notReady(); no != nil {
		return answerf(protocol.ResponseServiceNotAvailable, "%s", no.remark)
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
		q := p.pops.table.Find(key)
		bits, err := base64.StdEncoding.DecodeString(a.BitSet)
		if err != nil {
			return remarkf("the messages of topic %s are %.80q, use Base64 of a bit set: %v", a.Topic, a.BitSet, err)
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
		}
	}

	// One save covers the batch. The valid receipts count even if the answer reports others as outdated.
	if err := p.pops.save(); err != nil {
		return err
	}
	for _, q := range queues {
		p.pops.progress(q)
	}
	if done < all || all == 0 {
		return answerf(protocol.ResponseNoMessage,
			"%d of %d messages were acknowledged: the others were given out again since, or are not known to the group",
			done, all)
	}
	return nil
}

// pollingInfo answers 200055.
func (p *processors) pollingInfo(x *exchange, h *protocol.PollingInfoHeader) error {
	waiting := p.popHolds.waiting(h.Topic, h.ConsumerGroup, h.QueueID)
	return x.ext(protocol.PollingInfoResponse{PollingNum: waiting})
}

// changeInvisibleTime answers 200053: it sets a new time for the redelivery of a message.
func (p *processors) changeInvisibleTime(x *exchange, h *protocol.ChangeInvisibleTimeHeader) error {
	d, err := p.delivered(&protocol.AckMessageHeader{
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
	due := p.clock().UnixMilli() + min(max(h.InvisibleTime, 0), maxInvisibleMillis)
	failed := held && !h.Suspend
	if failed && times >= p.pops.lastDelivery(h.ConsumerGroup) {
		// The message has failed for the last time, so it need not wait for its move to the dead letters.
		due = p.clock().UnixMilli()
	}
	if !ok || !d.q.Change(d.offset, d.taken, due, h.Suspend) {
		return errTaken
	}

	if err := p.pops.save(); err != nil {
		return err
	}
	if d.q.IsLite() {
		p.lites.offerAt(d.q, due)
	}
	return x.ext(protocol.ChangeInvisibleTimeResponse{
		PopTime:       d.taken,
		InvisibleTime: due - d.taken,
	})
}
