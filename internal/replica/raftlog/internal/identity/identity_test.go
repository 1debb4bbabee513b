package identity

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/replica/raftlog/internal/raftlogtest"
	"rmq/internal/replica/raftlog/internal/repair"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// idleRaft is a library that does nothing.
type idleRaft struct{}

func (idleRaft) Bootstrap(string, raft.Configuration) error { return nil }
func (idleRaft) Start() error                               { return nil }
func (idleRaft) Stop() error                                { return nil }
func (idleRaft) Describe(*PeerInfo)                         {}

func options(name string) Options {
	return Options{
		FS: vfstest.NewHeap(), Root: "/store/raft", Dir: "/store/raft/rmq/raft", Group: "g", Name: name, BootID: "first",
		Logger: slog.New(slog.DiscardHandler),
	}
}

// startMember returns a first incarnation without raft, and its address. Its log has that many committed documents with one
// content, and one that is not committed. Without screens it greets as older releases do.
func startMember(t *testing.T, name, content string, entries uint64, screens bool) (*Admission, string) {
	a := &Admission{Options: options(name), Raft: idleRaft{}, Waiting: func(string) {}}
	var err error
	a.Log, err = storage.OpenLogStore(t.Context(), storage.Options{Engine: engine.Options{
		FS: a.FS, Dir: a.Root, SegmentBytes: 1 << 20, IndexDisabled: true,
	}})
	require.NoError(t, err)
	for i := range entries {
		require.NoError(t, a.Log.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: []byte(storage.MetaGated + content)}))
	}
	require.NoError(t, a.Log.StoreLog(&raft.Log{Index: entries + 1, Term: 1, Data: []byte(storage.MetaGated + "never committed")}))
	a.Log.Commit(entries)
	a.Self, err = LoadSelf(a.Options)
	require.NoError(t, err)
	a.Screen, err = LoadScreen(a.Options, func() *storage.LogStore { return a.Log }, func() bool { return false })
	require.NoError(t, err)

	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	o := transport.Options{Name: name, Listener: ln, Dial: raftlogtest.Dial, Logger: a.Logger}
	o.Handle = func(_ context.Context, _ transport.Hello, k transport.Kind, body []byte) (any, error) {
		if k == transport.KindPeek {
			return PeerInfo{LastIndex: entries + 1}, nil
		}
		var q repair.HashQuery
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, err
		}
		return repair.Hash(a.Log, q)
	}
	if screens {
		o.Screen = a.Screen
	}
	a.Net = transport.New(o)
	a.Members = NewMembership(a.Options, a.Net, func() {})
	require.NoError(t, a.become(serverid.New(name, 1)))
	a.Net.Start()
	t.Cleanup(func() { require.NoError(t, errors.Join(a.Net.Close(), a.Log.Close())) })
	return a, ln.Addr().String()
}

// Proves which ends of a run give a node amnesia, and that an orderly start and stop does not cure it.
func TestAmnesiaAtStart(t *testing.T) {
	killed := func(*Self) error { return nil }
	for name, c := range map[string]struct {
		flush engine.FlushMode
		end   func(*Self) error
		boot  string
		want  bool
	}{
		"killed":            {engine.AsyncFlush, killed, "first", false},
		"power cut":         {engine.AsyncFlush, killed, "second", true},
		"power cut, synced": {engine.SyncFlush, killed, "second", false},
		"stopped, rebooted": {engine.AsyncFlush, (*Self).Closed, "second", false},
		"failed sync":       {engine.AsyncFlush, (*Self).Distrust, "first", true},
		"corruption":        {engine.SyncFlush, func(s *Self) error { return s.Forget("test") }, "first", true},
	} {
		o := options("n0")
		o.Flush = c.flush
		s, err := LoadSelf(o)
		require.NoError(t, err)
		require.NoError(t, errors.Join(s.Become("n0#1"), c.end(s)))

		o.BootID = c.boot
		for range 2 {
			s, err = LoadSelf(o)
			require.NoError(t, err)
			require.Equal(t, c.want, s.Forgetful(), name)
			require.NoError(t, errors.Join(s.Opened(), s.Closed()))
		}
	}
}

// Proves that a peer which sends no lineage gets advice, whichever side dials.
func TestOlderReleaseIsRejected(t *testing.T) {
	now, nowAddr := startMember(t, "n0", "sound", 9, true)
	old, oldAddr := startMember(t, "n1", "sound", 9, false)
	_, _, err := now.Net.Dial(t.Context(), "n1", oldAddr, transport.LaneControl)
	require.ErrorContains(t, err, "n1 runs a release before 1.0: upgrade all nodes to 1.0 first")
	_, _, err = old.Net.Dial(t.Context(), "n0", nowAddr, transport.LaneControl)
	require.ErrorContains(t, err, "n1 runs a release before 1.0: upgrade all nodes to 1.0 first")
}

// Proves that a member which has lost both the entry and the file of its origin takes it from a peer with the same log.
func TestOriginFromPeer(t *testing.T) {
	a, _ := startMember(t, "n0", "sound", 9, true)
	b, addr := startMember(t, "n1", "sound", 9, true)
	b.Screen.ApplyOrigin(NewOrigin().Encode(), 3)
	require.False(t, a.Screen.AllLackOrigin(t.Context(), a.Net, FirstMembership(map[string]string{"n1": addr}).Servers))
	require.Equal(t, b.Screen.Origin(), a.Screen.Origin())
}

// Proves that a node on its way in keeps its new incarnation when only a follower responds to it.
func TestEnteringKeepsIncarnation(t *testing.T) {
	a, addr := startMember(t, "n0", "sound", 9, true)
	a.Members.Set(FirstMembership(map[string]string{"n0": addr}))
	follower := &PeerInfo{Name: "n1", ID: "n1#1", Leader: "n9#1"}
	follower.SetServers(a.Members.Servers())

	a.Self.setEntering(true)
	_, err := a.remember(PeerInfo{LastIndex: 10}, map[string]*PeerInfo{"n1": follower})
	require.NoError(t, err)
	require.Equal(t, "n0#1", a.Net.Self())
}
