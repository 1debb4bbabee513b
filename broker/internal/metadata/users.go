package metadata

import (
	"log/slog"
	"sync"

	"rmq/auth"
	"rmq/broker/internal/conf"
	"rmq/broker/internal/names"
	"rmq/broker/internal/reject"
	"rmq/broker/internal/tables"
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
