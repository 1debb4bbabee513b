package metadata

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"rmq/auth"
	"rmq/broker/internal/conf"
	"rmq/broker/internal/names"
	"rmq/broker/internal/reject"
	"rmq/broker/internal/rpc"
	"rmq/broker/internal/tables"
	"rmq/message"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// UserManager is the table of users and their rights (org.apache.rocketmq.auth). A change applies from the next request
// of every connection. Safe for concurrent use.
type UserManager struct {
	conf  func() *conf.Config
	log   *slog.Logger
	Guard auth.Guard

	mu    sync.Mutex
	table *auth.Table
	saver tables.Saver
}

func newUserManager(o *ManagerOptions) *UserManager {
	m := &UserManager{
		conf:  o.Conf,
		log:   o.Logger,
		table: &auth.Table{},
	}
	m.saver = tables.Saver{
		Log:    o.Meta,
		Name:   names.UsersName,
		Encode: m.Encode,
	}
	return m
}

// load reads the table and adds the first user of the configuration.
func (m *UserManager) load() error {
	err := m.saver.Log.Load(names.UsersName, m.read)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addFirst()
	m.enforce()
	if m.Guard.Rules() != nil && !m.table.HasSuper() {
		m.log.Warn(auth.NoSuper)
	}
	return nil
}

// addFirst creates the first user of the configuration if there is no super user. Called with mu held.
func (m *UserManager) addFirst() {
	if next := m.conf().WithFirstUser(m.table); next != m.table {
		m.table = next
		m.saver.Changed()
		m.log.Warn(auth.MadeFirst)
	}
}

// lead is called when this node begins to lead. Its table comes from earlier leaders, whose configuration may have had
// no first user.
func (m *UserManager) lead() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addFirst()
	m.enforce()
}

// read replaces the table during load. It takes no lock, and does not put the table in force.
func (m *UserManager) read(doc []byte) error {
	t, err := auth.ParseTable(doc)
	if err == nil {
		m.table = t
	}
	return err
}

// Encode returns the whole table, with its passwords.
func (m *UserManager) Encode() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table.Encode()
}

// Adopt replaces the table with that of another node. An unreadable one changes nothing.
func (m *UserManager) Adopt(doc []byte) error {
	t, err := auth.ParseTable(doc)
	if err != nil {
		return err
	}
	m.saver.Adopt(&m.mu, func() {
		m.table = t
		m.enforce()
	})
	return nil
}

// Reconfigure is called when the configuration has changed.
func (m *UserManager) Reconfigure() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.enforce()
}

// enforce puts table and configuration in force. Called with mu held.
func (m *UserManager) enforce() {
	c := m.conf()
	m.Guard.Set(c.Rules(c.BrokerClusterName, m.table))
}

// Table returns the current table.
func (m *UserManager) Table() *auth.Table {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table
}

// Required implements [auth.Users].
func (m *UserManager) Required() bool {
	return m.Guard.Rules() != nil
}

// Change implements [auth.Users]. It replaces the table with the result of f, and returns when that is durable.
func (m *UserManager) Change(f func(t *auth.Table) (*auth.Table, error)) error {
	m.mu.Lock()
	next, err := f(m.table)
	if err == nil && next != m.table {
		m.table = next
		m.saver.Changed()
		m.enforce()
	}
	m.mu.Unlock()
	if err != nil {
		return err
	}
	return reject.UnlessStored(m.saver.Save())
}

// CopyWait is the time for which a follower waits for a message that its leader has just acknowledged.
const CopyWait = 500 * time.Millisecond

// Allows returns nil if the sender of a request may do one of the actions with the topic of the message at pos in the
// log. The topic in such a request proves nothing: it may be another one, or missing.
func (svc *Service) Allows(c *remoting.Conn, req *protocol.Command, pos int64, oneOf auth.Actions) error {
	if svc.Users.Guard.Unlimited(req) {
		return nil
	}
	if !svc.Leads() {
		ctx, cancel := context.WithTimeout(context.Background(), CopyWait)
		_ = svc.Store.WaitDispatchedPos(ctx, pos+1) // lookup fails if the message has not come
		cancel()
	}

	r, err := svc.Lookup(pos)
	defer r.Release()
	if errors.Is(err, ErrDeleted) {
		return nil // no request can read or store it
	}
	if err != nil {
		return NoMessageAt(pos, err)
	}

	var no *auth.Refusal
	r.Each(func(rec []byte) {
		var m message.Record
		if err = message.ParseRecord(rec, &m); err != nil {
			return
		}

		// The message of a transaction waits in a system topic, but the rights of its real topic apply.
		topic := m.Topic
		real := m.Properties.Get(message.PropRealTopic)
		inTransaction := string(topic) == names.TopicTransHalf || string(topic) == names.TopicTransMaxTime
		if inTransaction && len(real) > 0 {
			topic = real
		}
		no = svc.Users.Guard.Allowed(req, rpc.StateOf(c).Source(svc.Conf()), topic, oneOf)
	})
	if no != nil {
		return reject.Errorf(protocol.ResponseNoPermission, "%s", no.Remark)
	}
	return err
}
