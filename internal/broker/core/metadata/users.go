package metadata

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/acl"
)

// UserManager is the table of users and their rights (org.apache.rocketmq.auth). A change applies from the next request
// of every connection. Safe for concurrent use.
type UserManager struct {
	conf  func() *conf.Config
	log   *slog.Logger
	Guard acl.Guard

	own        acl.Guard                  // Guard without a suspension
	suspension atomic.Pointer[suspension] // changes under mu

	mu    sync.Mutex
	table *acl.Table
	saver tables.Saver
}

func newUserManager(o *ManagerOptions) *UserManager {
	m := &UserManager{
		conf:  o.Conf,
		log:   o.Logger,
		table: &acl.Table{},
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
	return nil
}

// addFirst creates the first user of the configuration if there is no super user. Called with mu held.
func (m *UserManager) addFirst() {
	if m.unusable() != nil {
		return // there may be one
	}
	if next := m.conf().WithFirstUser(m.table); next != m.table {
		m.table = next
		m.saver.Changed()
		m.log.Warn(acl.MadeFirst)
	}
}

// lead is called when this node begins to lead. Its table comes from earlier leaders, whose configuration may have had
// no first user.
func (m *UserManager) lead() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addFirst()
	m.enforce()
	if m.Required() && !m.table.HasSuper() && m.unusable() == nil {
		m.log.Warn(acl.NoSuper)
	}
}

// unusable returns why the table here is not that of the log, or nil.
func (m *UserManager) unusable() error {
	if log, ok := m.saver.Log.(*tables.Log); ok {
		return log.Unusable(names.UsersName)
	}
	return nil
}

// read replaces the table during load. It takes no lock, and does not put the table in force.
func (m *UserManager) read(doc []byte) error {
	t, err := acl.ParseTable(doc)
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
	t, err := acl.ParseTable(doc)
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
	rules := m.renewOwn()
	if m.suspension.Load() != nil {
		c := m.conf()
		rules = &acl.Rules{Authorize: true, Cluster: c.BrokerClusterName, Table: &acl.Table{}}
		rules.Nodes, _ = c.Keys() // the review has checked them
	}
	m.Guard.Set(rules)
}

// Table returns the current table.
func (m *UserManager) Table() *acl.Table {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table
}

// Required implements [acl.Users].
func (m *UserManager) Required() bool {
	return m.own.Rules() != nil
}

// Change implements [acl.Users]. It replaces the table with the result of f, and returns when that is durable.
func (m *UserManager) Change(f func(t *acl.Table) (*acl.Table, error)) error {
	if err := m.unusable(); err != nil {
		return err
	}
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
