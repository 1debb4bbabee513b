package pull

import (
	"sync"

	"rmq/internal/broker/core/reject"
	"rmq/message"
)

// maxDeadRetries bounds the memory of deadRetries. A group commits its offset long before so many more have come.
const maxDeadRetries = 1 << 16

// deadRetries has the positions of the retries that have become dead letters for lack of a right. Reads pass those. It is only
// in memory: a group that reads one again after a restart gets a second dead letter.
type deadRetries struct {
	storing sync.Mutex // so that two readers do not both store one

	mu           sync.Mutex
	newer, older map[int64]bool
}

func (d *deadRetries) has(pos int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.newer[pos] || d.older[pos]
}

func (d *deadRetries) add(pos int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.newer == nil || len(d.newer) == maxDeadRetries/2 {
		d.older = d.newer
		d.newer = map[int64]bool{}
	}
	d.newer[pos] = true
}

// forget is for a change of the leader, which may truncate the dead letters.
func (d *deadRetries) forget() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.newer = nil
	d.older = nil
}

// GiveUp makes dead letters of the retries that the read has found, so that the next read passes them. It waits for the log.
// After a failure it returns false, and Refusal has the cause.
func (s *Screen) GiveUp(p *PullParams) bool {
	svc := p.cs.svc
	group := p.Group.GroupName
	svc.deadRetries.storing.Lock()
	defer svc.deadRetries.storing.Unlock()
	for _, pos := range s.retries {
		if err := svc.giveUp(group, pos); err != nil {
			svc.PullTrouble.Log(svc.Log, "dead letter", "group", group, "pos", pos, "err", err)
			s.Refusal = reject.New(s.Refusal.Code, s.Refusal.Remark+"; it cannot become a dead letter now: "+err.Error())
			return false
		}
	}
	if svc.logged.Due(group) {
		svc.Log.Warn("retries become dead letters for lack of a right: grant it, and run mqadmin resendDeadLetters",
			"group", group, "peer", p.cs.Peer, "why", s.why)
	}
	return true
}

func (svc *Service) giveUp(group string, pos int64) error {
	if svc.deadRetries.has(pos) {
		return nil
	}
	err := svc.meta.Lookup(pos, func(m *message.Record) error { return svc.meta.StoreDeadLetter(group, m, m.ReconsumeTimes) })
	if err == nil {
		svc.deadRetries.add(pos)
	}
	return err
}
