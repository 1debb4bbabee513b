package receive

import (
	"fmt"
	"sync"
	"sync/atomic"

	"rmq/broker/internal/reject"
	"rmq/internal/run"
	"rmq/remoting/protocol"
)

// popLimit has the outcome of [PopState.CountOpen].
type popLimit struct {
	counting sync.Mutex                     // an older count must not replace a newer one
	full     atomic.Pointer[map[string]int] // the groups at the limit, with their unacknowledged messages
	warned   run.Seldom
}

// CountOpen finds the groups that have reached maxUnackedMessagesPerGroup. Each such message takes memory on every node
// until it is acknowledged. The count is periodic so that pops need not add up the queues. A group may therefore pass
// the limit by what it pops before the next count.
func (s *PopState) CountOpen() {
	s.limit.counting.Lock()
	defer s.limit.counting.Unlock()

	limit := s.svc.Conf().MaxUnacked
	full := map[string]int{}
	if limit > 0 && s.svc.Leads() {
		for _, q := range s.Table.All() {
			full[q.Group] += q.Open()
		}
	}
	for group, open := range full {
		if open < limit {
			delete(full, group)
			continue
		}
		if s.limit.warned.Due(group) {
			s.svc.Log.Warn("a consumer group gets no new messages until it acknowledges those that it has: "+
				"check its consumers, or raise maxUnackedMessagesPerGroup",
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

	remark := fmt.Sprintf(
		"consumer group %s has %d unacknowledged messages, the limit is %d (maxUnackedMessagesPerGroup): "+
			"acknowledge them to get new ones",
		p.h.ConsumerGroup, open, p.s.svc.Conf().MaxUnacked)
	return reject.New(protocol.ResponsePollingFull, remark)
}
