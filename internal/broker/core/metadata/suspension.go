package metadata

import (
	"time"

	"rmq/internal/wire/acl"
)

// suspension is a time in which a node serves no clients, because it does not know who may enter.
type suspension struct {
	why   error
	since time.Time
	ended chan struct{}
}

// briefSuspension is the time for which requests wait for a suspension to end. Most end within a round trip to the
// leader. Stock clients give up at 3 s.
const briefSuspension = 2 * time.Second

// Suspend makes the guard reject all users, which also ends their long polls. nil ends that.
func (svc *Service) Suspend(why error) {
	m := svc.Users
	m.mu.Lock()
	defer m.mu.Unlock()
	switch s := m.suspension.Load(); {
	case why != nil && s != nil:
		m.suspension.Store(&suspension{why: why, since: s.since, ended: s.ended})
	case why != nil:
		m.suspension.Store(&suspension{why: why, since: time.Now(), ended: make(chan struct{})})
		m.enforce()
	case s != nil:
		// The guard first: while it rejects all users, Suspended must say why.
		m.Guard.Set(m.renewOwn())
		m.suspension.Store(nil)
		close(s.ended)
	}
}

// Suspended returns why this node serves no clients, or nil. It waits a moment for the end of a new suspension.
func (m *UserManager) Suspended() error {
	s := m.suspension.Load()
	if s == nil {
		return nil
	}
	select {
	case <-s.ended:
		return nil
	case <-time.After(briefSuspension - time.Since(s.since)):
		return s.why
	}
}

// renewOwn makes and returns the rules without a suspension. Called with mu held.
func (m *UserManager) renewOwn() *acl.Rules {
	c := m.conf()
	rules := c.Rules(c.BrokerClusterName, m.table)
	m.own.Set(rules)
	return rules
}

// OwnGuard returns the guard that this node has without a suspension.
func (svc *Service) OwnGuard() *acl.Guard {
	return &svc.Users.own
}
