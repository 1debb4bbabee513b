// Package raftlogtest has what the tests of raftlog and of its parts share.
package raftlogtest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/message"
)

var testHost = netip.MustParseAddrPort("10.0.0.1:10911")

// Record returns one message.
func Record(topic string, queue int32, body []byte) []byte {
	rec, err := message.AppendRecord(nil, &message.Message{
		Topic: topic, QueueID: queue, BornTimestamp: 1_700_000_000_000, BornHost: testHost, StoreHost: testHost, Body: body,
	})
	if err != nil {
		panic(err)
	}
	return rec
}

// StallLog makes syncs of segments wait; they keep the name under which they were prepared.
func StallLog(f *vfstest.Faulty, g *vfstest.Gate) {
	for _, dir := range []string{"commitlog", "rmq/prepared"} {
		f.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/" + dir + "/*", Stall: g})
	}
}

// Memory is a log in memory behind the transport: entries travel as their data.
type Memory struct{ *raft.InmemStore }

// NewMemory returns an empty log.
func NewMemory() Memory { return Memory{raft.NewInmemStore()} }

// StoreLogs keeps copies: what comes off the wire lies in a buffer that is used again.
func (m Memory) StoreLogs(logs []*raft.Log) error {
	var own []*raft.Log
	for _, l := range logs {
		c := *l
		c.Data = bytes.Clone(l.Data)
		own = append(own, &c)
	}
	return m.InmemStore.StoreLogs(own)
}

// Frame implements the log of package transport.
func (m Memory) Frame(index, term uint64) (*engine.RawResult, error) {
	var l raft.Log
	if err := m.GetLog(index, &l); err != nil || l.Term != term {
		return nil, raft.ErrLogNotFound
	}
	return &engine.RawResult{Bytes: l.Data}, nil
}

// DurableIndex implements the log of package transport.
func (m Memory) DurableIndex() uint64 {
	last, _ := m.LastIndex()
	return last
}

// WaitDurable implements the log of package transport.
func (Memory) WaitDurable(context.Context, uint64) error { return nil }

// Positions implements the log of package transport.
func (Memory) Positions() (int64, int64) { return 0, 0 }

// Applied is a state machine that remembers what it was given.
type Applied struct {
	mu    sync.Mutex
	datas []string
}

// Apply implements [raft.FSM].
func (a *Applied) Apply(l *raft.Log) any {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.datas = append(a.datas, string(l.Data))
	return nil
}

// List returns the data of all entries so far.
func (a *Applied) List() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]string(nil), a.datas...)
}

// Snapshot implements [raft.FSM].
func (*Applied) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none") }

// Restore implements [raft.FSM].
func (*Applied) Restore(io.ReadCloser) error { return nil }

// Dial connects over TCP.
func Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}
