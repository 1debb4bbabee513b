package clients

import (
	"time"
)

// The lock of an ordered queue ends soon after its owner's connection, because the owner has probably died. But a
// client may also lose its connection and go on, and then no other client may get the queue. Stock clients pull again
// after 3 s and commit the offset of each queue every 5 s. Neither request has the client's id. The next request for
// the lock has it, after 20 s at most, and so has the next heartbeat, after 30 s.
const (
	LostPatience = 7 * time.Second  // without any sign of the owner
	signPatience = 30 * time.Second // after a pull or a commit
)

// lose starts the countdown on the locks of clients that have no connection left in a group. It acts on the leader
// only: clients get their locks there, so their connections to other nodes do not matter.
func (m *RebalanceLockManager) lose(gone []formerMember) {
	if !m.leads() {
		return
	}
	for _, c := range gone {
		m.eachOf(c.group, c.clientID, func(l *queueLock) {
			l.freeAt = m.clock().Add(LostPatience)
		})
	}
}

// found stops the countdown on the locks of a client that is back.
func (m *RebalanceLockManager) found(group, clientID string) {
	if m.SomeLost.Load() {
		m.eachOf(group, clientID, func(l *queueLock) {
			l.freeAt = time.Time{}
		})
	}
}

// eachOf applies change to each lock of a client.
func (m *RebalanceLockManager) eachOf(group, clientID string, change func(l *queueLock)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for q, l := range m.groups[group] {
		if l.owner == clientID {
			change(&l)
			m.groups[group][q] = l
			m.SomeLost.Store(true) // FreeLost clears it if no countdown is running
		}
	}
}

// Used extends the countdown on a queue's lock after a pull or a commit. Only the owner consumes the queue, so it is
// still alive.
func (m *RebalanceLockManager) Used(group, topic string, queue int32) {
	if !m.SomeLost.Load() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for q, l := range m.groups[group] {
		sameQueue := q.QueueID == queue && q.Topic == topic
		if sameQueue && !l.freeAt.IsZero() {
			l.freeAt = m.clock().Add(signPatience)
			m.groups[group][q] = l
		}
	}
}

// FreeLost frees the queues whose owners have not come back, and returns their groups.
func (m *RebalanceLockManager) FreeLost() (groups []string) {
	if !m.SomeLost.Load() || !m.leads() {
		return nil
	}

	now := m.clock()
	m.mu.Lock()
	defer m.mu.Unlock()

	// SomeLost must stay set as long as any countdown is left.
	left := false
	for group, locks := range m.groups {
		freed := false
		for q, l := range locks {
			switch {
			case l.freeAt.IsZero():
				// No countdown is running.
			case now.Before(l.freeAt):
				left = true
			default:
				m.log.Info("a queue is free again: the connection of its owner has ended",
					"group", group, "queue", q, "client", l.owner)
				delete(locks, q)
				m.saver.Changed()
				freed = true
			}
		}
		if freed {
			groups = append(groups, group)
		}
	}
	m.SomeLost.Store(left)
	return groups
}

// notify makes the members of a group rebalance.
func (m *ConsumerManager) notify(group string) {
	var members []*ClientChannel
	m.mu.Lock()
	g := m.Find(group)
	if g != nil && m.notifies(group) {
		members = m.toNotify(g)
	}
	m.mu.Unlock()
	notifyMembers(group, members)
}

// formerMember is a client that has left a group without unregistering.
type formerMember struct {
	group    string
	clientID string
}

// appendGone appends the client of a connection that is about to leave a group, unless the client is also a member
// through another connection. Called with mu held.
func (m *ConsumerManager) appendGone(dst []formerMember, conn clientConn, group string) []formerMember {
	g := m.Find(group)
	if g == nil || g.channels[conn] == nil {
		return dst
	}

	id := g.channels[conn].ClientID
	for other, ch := range g.channels {
		if other != conn && ch.ClientID == id {
			return dst
		}
	}
	return append(dst, formerMember{group, id})
}
