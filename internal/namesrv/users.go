package namesrv

import (
	"fmt"
	"log/slog"
	"path"
	"sync"

	"rmq/internal/base/vfs"
	"rmq/internal/disk/bakfile"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

// users has the users of this name server, which are separate from those of brokers. It implements [acl.Users].
// Safe for concurrent use.
type users struct {
	fs    vfs.FS
	file  string         // beside the key-value pairs
	conf  func() *Config // returns the current configuration
	guard acl.Guard

	mu    sync.Mutex // held while the file is written
	table *acl.Table
}

// loadUsers reads users.json, which is in the directory of kvConfigPath, and puts the rules in force.
func loadUsers(fsys vfs.FS, conf func() *Config, log *slog.Logger) (*users, error) {
	u := &users{
		fs:    fsys,
		conf:  conf,
		table: &acl.Table{},
		file:  path.Join(path.Dir(conf().KVConfigPath), "users.json"),
	}
	_, err := bakfile.Load(fsys, u.file, func(text []byte) error {
		t, err := acl.ParseTable(text)
		if err == nil {
			u.table = t
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("load users: %w", err)
	}

	// If the table has no super user, the user from the configuration becomes one.
	old := u.table
	addFirst := func(t *acl.Table) (*acl.Table, error) {
		return conf().WithFirstUser(t), nil
	}
	if err := u.Change(addFirst); err != nil {
		return nil, err
	}
	if u.table != old {
		log.Warn(acl.MadeFirst)
	}

	u.enforce()
	if u.Required() && !u.table.HasSuper() {
		log.Warn(acl.NoSuper)
	}
	return u, nil
}

// enforce gives the guard the rules of the current table and configuration.
func (u *users) enforce() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.guard.Set(u.conf().Rules("", u.table))
}

func (u *users) Table() *acl.Table {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.table
}

func (u *users) Required() bool {
	return u.guard.Rules() != nil
}

func (u *users) Change(f func(t *acl.Table) (*acl.Table, error)) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	next, err := f(u.table)
	if err != nil || next == u.table {
		return err
	}
	if err := bakfile.SaveSecret(u.fs, u.file, next.Encode()); err != nil {
		return err
	}
	u.table = next
	u.guard.Set(u.conf().Rules("", next))
	return nil
}

// answerUsers serves a request about users or policies: a query on the connection's reader, a change on the writer.
func (n *NameServer) answerUsers(_ *remoting.Conn, req *codec.Command) *codec.Command {
	server := acl.Server{Nodes: &n.settings.Load().Get().NodeConfig}
	resp, err := server.Answer(req, n.users)
	if err != nil {
		return n.done(req, err)
	}
	return resp
}

// checkACL answers CHECK_ACL.
func (n *NameServer) checkACL(_ *remoting.Conn, req *codec.Command) *codec.Command {
	return n.users.guard.Explain(req)
}
