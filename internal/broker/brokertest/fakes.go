// Package brokertest has the fakes that the tests of several packages of the broker share.
package brokertest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/conf"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Clock is a clock that a test moves.
type Clock struct{ now atomic.Int64 }

// NewClock returns a clock that stands still.
func NewClock() *Clock {
	c := &Clock{}
	c.now.Store(time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC).UnixNano())
	return c
}

// Now returns the clock's time.
func (c *Clock) Now() time.Time { return time.Unix(0, c.now.Load()) }

// Advance moves the clock.
func (c *Clock) Advance(d time.Duration) { c.now.Add(int64(d)) }

// Settings are the settings of a broker.conf with these lines.
func Settings(t testing.TB, cfg string) *atomic.Pointer[conf.Settings] {
	t.Helper()
	s, _, err := conf.LoadConfig(conf.LoadOptions{
		File: "broker.conf", Text: []byte("brokerName=broker-a\nbrokerIP1=127.0.0.1\nstorePathRootDir=/store\n" + cfg),
		Getenv: func(string) string { return "" },
	})
	require.NoError(t, err)
	p := &atomic.Pointer[conf.Settings]{}
	p.Store(s)
	return p
}

// Conn is a client connection that remembers what it was sent and answers what it was told to.
type Conn struct {
	Addr   netip.AddrPort
	Answer func(ctx context.Context, req *codec.Command) (*codec.Command, error)

	mu     sync.Mutex
	sent   []*codec.Command
	once   sync.Once
	closed chan struct{}
}

// NewConn returns the connection of a client at a port.
func NewConn(port uint16) *Conn {
	return &Conn{Addr: netip.AddrPortFrom(netip.MustParseAddr("10.0.0.1"), port), closed: make(chan struct{})}
}

// RemoteAddr returns the client's address.
func (c *Conn) RemoteAddr() netip.AddrPort { return c.Addr }

// Oneway records a request.
func (c *Conn) Oneway(req *codec.Command) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent = append(c.sent, req.Clone())
	return nil
}

// Call returns the result of Answer.
func (c *Conn) Call(ctx context.Context, req *codec.Command) (*codec.Command, error) {
	if c.Answer == nil {
		return nil, errors.New("no answer")
	}
	return c.Answer(ctx, req)
}

// Close closes the channel of Done.
func (c *Conn) Close() error { c.once.Do(func() { close(c.closed) }); return nil }

// Done is closed by Close.
func (c *Conn) Done() <-chan struct{} { return c.closed }

// TakeSent returns and forgets what was sent.
func (c *Conn) TakeSent() []*codec.Command {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := c.sent
	c.sent = nil
	return out
}

// Spawn starts f under an owner that the test waits for.
func Spawn(t *testing.T, f func()) {
	t.Helper()
	g := run.New(context.Background(), t.Name())
	g.Go("test", func(context.Context) error { f(); return nil })
	t.Cleanup(func() { require.NoError(t, g.Wait()) })
}

// QueuesOf returns queues of the topic T.
func QueuesOf(ids ...int32) (out []protocol.MessageQueue) {
	for _, id := range ids {
		out = append(out, protocol.MessageQueue{Topic: "T", BrokerName: "broker-a", QueueID: id})
	}
	return out
}

// MetaLog keeps documents in memory.
type MetaLog struct {
	mu    sync.Mutex
	Docs  map[string][]byte
	Saves int
	Err   error
}

// Load passes the document of a name to parse, if there is one.
func (m *MetaLog) Load(name string, parse func(b []byte) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if b := m.Docs[name]; b != nil {
		return parse(b)
	}
	return nil
}

// Save keeps a document, or fails with Err.
func (m *MetaLog) Save(name string, b []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Err != nil {
		return m.Err
	}
	m.Saves++
	m.Docs[name] = b
	return nil
}

// ManyTopics returns the configurations of n topics.
func ManyTopics(n int) (all []*protocol.TopicConfig) {
	for i := range n {
		all = append(all, protocol.NewTopicConfig(fmt.Sprint("other", i), 4))
	}
	return all
}
