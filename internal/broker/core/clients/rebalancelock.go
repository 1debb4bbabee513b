package clients

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// lockMaxLive is the time after which the lock of a silent owner ends
// (rocketmq.broker.rebalance.lockMaxLiveTime).
const lockMaxLive = 60 * time.Second

// RebalanceLockManager gives each queue of a group to one client at a time, for consumption in order
// (org.apache.rocketmq.broker.client.rebalance.RebalanceLockManager). It saves the owner of each queue for the next
// leader, because clients rely on a lock for 30 s without renewing it. Safe for concurrent use.
type RebalanceLockManager struct {
	clock func() time.Time
	leads func() bool
	log   *slog.Logger
	saver tables.Saver // saves the owners, but not the times

	mu       sync.Mutex
	groups   map[string]map[protocol.MessageQueue]queueLock
	SomeLost atomic.Bool // the countdown may be running on some lock, see lostlocks.go
}

// queueLock is the lock of one group on one queue.
type queueLock struct {
	owner  string    // client id
	seen   time.Time // the time of the last renewal
	saved  bool      // the next leader will have the owner
	freeAt time.Time // when the lock ends unless the owner reconnects; zero while it is connected
}

func newRebalanceLockManager(o *metadata.ManagerOptions) *RebalanceLockManager {
	m := &RebalanceLockManager{
		clock:  o.Clock,
		leads:  o.Leads,
		log:    o.Logger,
		groups: map[string]map[protocol.MessageQueue]queueLock{},
	}
	m.saver = tables.Saver{
		Log:    o.Meta,
		Name:   locksName,
		Encode: m.encode,
	}
	return m
}

// locksName is the document with the owners of queues.
const locksName = "queueLocks"

// locksFile is queueLocks.json.
type locksFile struct {
	FormatVersion int                      `json:"formatVersion"`
	Locks         map[string][]lockedQueue `json:"locks"` // by group
}

// lockedQueue is a queue and its owner, as they are saved.
type lockedQueue struct {
	Queue    protocol.MessageQueue `json:"queue"`
	ClientID string                `json:"clientId"`
}

// locksFormat is the formatVersion that this release writes. A document with another one is ignored.
const locksFormat = 1

func (m *RebalanceLockManager) encode() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := locksFile{
		FormatVersion: locksFormat,
		Locks:         map[string][]lockedQueue{},
	}
	for group, locks := range m.groups {
		for q, l := range locks {
			locked := lockedQueue{Queue: q, ClientID: l.owner}
			f.Locks[group] = append(f.Locks[group], locked)
		}
	}
	return codec.EncodeBody(f)
}

// load reads the owners. Without the document, or with one that cannot be read, every queue is free.
func (m *RebalanceLockManager) load() {
	if err := m.saver.Log.Load(locksName, m.read); err != nil {
		m.log.Warn("the queue locks before the restart cannot be read: "+
			"for half a minute two clients may consume one ordered queue",
			"err", err)
	}
}

// adopt replaces the owners with those that another node has saved.
func (m *RebalanceLockManager) adopt(doc []byte) error {
	if m.leads() {
		return nil
	}
	return m.read(doc)
}

// read replaces all locks with those in a document. They count as renewed now.
func (m *RebalanceLockManager) read(doc []byte) error {
	var f locksFile
	if err := codec.DecodeBody(doc, &f); err != nil {
		return err
	}
	if f.FormatVersion != locksFormat {
		return nil // of another version of this program
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.groups)
	for group, locks := range f.Locks {
		m.groups[group] = map[protocol.MessageQueue]queueLock{}
		for _, l := range locks {
			m.groups[group][l.Queue] = queueLock{
				owner: l.ClientID,
				seen:  m.clock(),
				saved: true,
			}
		}
	}
	return nil
}

// takeOver is called when this node begins to lead. The owners of queues must renew their locks here within patience.
func (m *RebalanceLockManager) takeOver(patience time.Duration) {
	// Date the last renewal so that each lock expires after patience.
	seen := m.clock().Add(patience - lockMaxLive)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, locks := range m.groups {
		for q, l := range locks {
			l.seen = seen
			l.freeAt = time.Time{}
			locks[q] = l
		}
	}
}

// save saves the owners. A client gets its locks only afterwards.
func (m *RebalanceLockManager) save() error {
	err := m.saver.Save()
	if err != nil {
		m.log.Log(context.Background(), reject.SavingLevel(err),
			"locks of queues are not saved everywhere; it will be tried again", "err", err)
	}
	return err
}

// confirm is called for queues that [RebalanceLockManager.TryLockBatch] has locked, after a save that ended with err.
// It returns the queues whose owner is saved, for the answer to the client. It frees the others, because the next
// leader would not have their owner.
func (m *RebalanceLockManager) confirm(
	group string,
	held []protocol.MessageQueue,
	clientID string,
	err error,
) []protocol.MessageQueue {
	m.mu.Lock()
	defer m.mu.Unlock()

	// A node that does not lead saves only for itself. On a full disk consumers must go on, or the disk stays full.
	goodEnough := err == nil || reject.Stored(err) || engine.IsFull(err)
	saved := goodEnough && m.leads()
	locks := m.groups[group]
	return slices.DeleteFunc(held, func(q protocol.MessageQueue) bool {
		l, locked := locks[q]
		if !locked || l.owner != clientID {
			return true // freed by another request of the client
		}
		l.saved = l.saved || saved
		if l.saved {
			locks[q] = l
			return false
		}
		m.saver.Changed()
		delete(locks, q)
		return true
	})
}

// TryLockBatch locks queues for a client, renews those that it holds, and returns those that it holds now. A node that
// does not lead only renews, because the leader may have given the other queues away.
func (m *RebalanceLockManager) TryLockBatch(
	group string,
	queues []protocol.MessageQueue,
	clientID string,
) []protocol.MessageQueue {
	now := m.clock()
	held := make([]protocol.MessageQueue, 0, len(queues))
	m.mu.Lock()
	defer m.mu.Unlock()

	locks := m.groups[group]
	if locks == nil {
		locks = map[protocol.MessageQueue]queueLock{}
		m.groups[group] = locks
	}
	for _, q := range queues {
		l, locked := locks[q]
		if l.owner != clientID || !locked {
			// The queue gets a new owner, which counts as unsaved until confirm.
			taken := locked && now.Sub(l.seen) <= lockMaxLive
			if taken || !m.leads() {
				continue
			}
			m.saver.Changed()
			l = queueLock{owner: clientID}
		}
		l.seen = now
		l.freeAt = time.Time{}
		locks[q] = l
		held = append(held, q)
	}
	return held
}

// UnlockBatch frees those of the queues that the client holds.
func (m *RebalanceLockManager) UnlockBatch(group string, queues []protocol.MessageQueue, clientID string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	locks := m.groups[group]
	for _, q := range queues {
		if locks[q].owner == clientID {
			m.saver.Changed()
			delete(locks, q)
		}
	}
	if len(locks) == 0 {
		delete(m.groups, group)
	}
}

// HasUnexpired reports whether any queue of the group is locked.
func (m *RebalanceLockManager) HasUnexpired(group string) bool {
	now := m.clock()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.groups[group] {
		if now.Sub(l.seen) <= lockMaxLive {
			return true
		}
	}
	return false
}

// expire removes expired locks. It does nothing on a node that does not lead, because clients do not renew them there.
func (m *RebalanceLockManager) expire() {
	if !m.leads() {
		return
	}
	now := m.clock()
	m.mu.Lock()
	defer m.mu.Unlock()
	for group, locks := range m.groups {
		for q, l := range locks {
			if now.Sub(l.seen) > lockMaxLive {
				m.saver.Changed()
				delete(locks, q)
			}
		}
		if len(locks) == 0 {
			delete(m.groups, group)
		}
	}
}
