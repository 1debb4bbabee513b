package ha

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/replication"
)

// guarded is a node whose users a test sets, and which takes every peer for one at the host in from.
type guarded struct {
	*node
	users atomic.Value // string
	from  atomic.Value // string
}

func newGuarded(t *testing.T, id string, m *guarded) *guarded {
	g := &guarded{}
	g.users.Store("")
	g.from.Store("203.0.113.1")
	g.node = newNode(t, id, func(o *Options) {
		o.Users = func(context.Context) (string, error) { return g.users.Load().(string), nil }
		o.Secure = func(_ context.Context, conn net.Conn) (net.Conn, error) {
			return &labtest.ConnFrom{Conn: conn, Host: g.from.Load().(string)}, nil
		}
		if m != nil {
			o.Slave, o.Master = true, m.s.Addr()
		}
	})
	return g
}

// keepsOut requires that a slave is told why it gets nothing, and stops it.
func keepsOut(t *testing.T, s *guarded) {
	t.Helper()
	had := s.open().s.Written()
	eventually(t, func() bool { return containsLog(s.node, "haStockPeers") }, "the slave is rejected")
	require.Equal(t, had, s.s.Written())
	s.close()
}

// follows requires that a slave at a host gets the log, and stops it.
func follows(t *testing.T, m, s *guarded, host string) {
	t.Helper()
	m.from.Store(host)
	require.NoError(t, newSender(1).send(m.node, 3))
	caughtUp(t, m.node, s.open())
	s.close()
	// A slave that is still connected when the first user comes is admitted for good.
	eventually(t, func() bool {
		m.s.mu.Lock()
		defer m.s.mu.Unlock()
		return len(m.s.conns) == 0
	}, "the master drops the connection")
}

// Proves that a master with users and without keys gives its log to the slaves that it has had, and to no other node.
func TestUsersKeepStrangersOut(t *testing.T) {
	m := newGuarded(t, "a:0", nil)
	m.open()
	slave := newGuarded(t, "a:1", m)
	follows(t, m, slave, "203.0.113.1")
	follows(t, m, newGuarded(t, "a:7", m), "203.0.113.7")

	m.users.Store("digest")
	keepsOut(t, newGuarded(t, "a:7", m)) // its host attached before there were users, but this is an empty store
	keepsOut(t, newGuarded(t, "a:1", m))

	// The slave was down when the first user came, or runs an earlier release. Its copy of the log admits it once.
	follows(t, m, slave, "203.0.113.1")
	m.from.Store("203.0.113.7")
	keepsOut(t, slave)

	// With the passwords it may move, and from its host it may come with a new disk, also after a restart of the master.
	slave.users.Store("digest")
	follows(t, m, slave, "203.0.113.2")
	m.close()
	m.open()
	eventually(t, func() bool { return m.s.Role() == replication.Leader }, "the master leads")
	follows(t, m, newGuarded(t, "a:1", m), "203.0.113.2")

	// An operator may name a new host.
	m.close()
	m.o.StockPeers = []string{"203.0.113.9"}
	m.open()
	eventually(t, func() bool { return m.s.Role() == replication.Leader }, "the master leads")
	follows(t, m, newGuarded(t, "a:9", m), "203.0.113.9")
}

// Proves that a slave which is attached when the first user is made stays known, and that a promotion still turns the master into a slave.
func TestUsersComeLater(t *testing.T) {
	m := newGuarded(t, "a:0", nil)
	m.open()
	s := newGuarded(t, "a:1", m)
	require.NoError(t, newSender(1).send(m.node, 3))
	caughtUp(t, m.node, s.open())
	m.users.Store("digest")
	s.users.Store("digest")
	eventually(t, func() bool { return containsLog(m.node, "passwords of all users") }, "the master warns")

	_, err := s.promoteUnseen()
	require.NoError(t, err)
	require.NoError(t, newSender(2).send(s.node, 3))
	caughtUp(t, s.node, m.node)
}
