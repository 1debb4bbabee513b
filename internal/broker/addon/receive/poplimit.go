package receive

import (
	"fmt"
	"sync"
	"sync/atomic"

	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/reject"
	"rmq/remoting/protocol"
)

// popLimit has the outcome of [PopState.CountOpen].
type popLimit struct {
	counting sync.Mutex                     // an older count must not replace a newer one
	full     atomic.Pointer[map[string]int] // the groups at the limit, with their unacknowledged messages
	popped   atomic.Int64                   // see notePopped
	open     atomic.Int64                   // of all groups
	warned   run.Seldom
}

// A consumer group may have grantedUnacked messages even while memory is short.
const grantedUnacked = 1024

// mostOpen returns the unacknowledged messages of all groups that fit into their share of memory.
func (s *PopState) mostOpen() int64 {
	return s.svc.Memory.Limit.Of(memory.Unacked) / memory.Delivery.Bytes
}

// notePopped counts again between two periods, if so much was popped that the share could be far exceeded by the next.
func (s *PopState) notePopped(messages int32) {
	if s.limit.popped.Add(int64(messages)) >= s.mostOpen()/16 {
		s.limit.popped.Store(0)
		s.CountOpen()
	}
}

// CountOpen finds the groups that have reached maxUnackedMessagesPerGroup. Each such message takes memory on every node
// until it is acknowledged. The count is periodic so that pops need not add up the queues. A group may therefore pass
// the limit by what it pops before the next count.
func (s *PopState) CountOpen() {
	s.limit.counting.Lock()
	defer s.limit.counting.Unlock()

	limit := s.svc.Conf().MaxUnacked
	full := map[string]int{}
	total := 0
	if limit > 0 && s.svc.lead.Leads() || s.svc.Memory.Limit > 0 {
		for _, q := range s.Table.All() {
			open := q.Open()
			full[q.Group] += open
			total += open
		}
	}
	s.limit.open.Store(int64(total))
	if !s.svc.lead.Leads() {
		clear(full)
	}
	why := "check its consumers, or raise maxUnackedMessagesPerGroup"
	short := !s.svc.Memory.Fits(memory.Topic) || int64(total) >= s.mostOpen()
	if short && (limit == 0 || limit > grantedUnacked) {
		limit = grantedUnacked
		why = "check its consumers, or raise the memory limit"
	}
	for group, open := range full {
		if open < limit || limit == 0 {
			delete(full, group)
			continue
		}
		if s.limit.warned.Due(group) {
			s.svc.Log.Warn("a consumer group gets no new messages until it acknowledges those that it has: "+why,
				"group", group, "unacknowledged", open, "limit", limit)
		}
	}
	s.limit.full.Store(&full)
}

// overLimit returns the refusal for a pop whose group gets no new messages now, else nil. Redeliveries go on.
func (p *popCall) overLimit() *reject.Error {
	full := p.s.limit.full.Load()
	if full == nil || p.wants != toTake {
		return nil
	}
	open, ok := (*full)[p.h.ConsumerGroup]
	if !ok {
		return nil
	}

	if limit := p.s.svc.Conf().MaxUnacked; limit == 0 || open < limit {
		return reject.New(protocol.ResponsePollingFull, fmt.Sprintf(
			"no memory for more than the %d unacknowledged messages of consumer group %s: acknowledge them, or raise the memory limit",
			open, p.h.ConsumerGroup))
	}
	remark := fmt.Sprintf(
		"consumer group %s has %d unacknowledged messages, the limit is %d (maxUnackedMessagesPerGroup): "+
			"acknowledge them to get new ones",
		p.h.ConsumerGroup, open, p.s.svc.Conf().MaxUnacked)
	return reject.New(protocol.ResponsePollingFull, remark)
}
