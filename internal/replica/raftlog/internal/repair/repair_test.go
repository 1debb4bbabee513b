package repair

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/replica/raftlog/internal/raftlogtest"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// member is a log and a network, without raft.
type member struct {
	Replicas
	raft.Server
}

// startMember returns a member whose log has that many committed documents with one content.
func startMember(t *testing.T, name, content string, entries uint64) *member {
	o := storage.Options{Engine: engine.Options{
		FS: vfstest.NewHeap(), Dir: "/store/raft", SegmentBytes: 1 << 20, IndexDisabled: true,
	}}
	log, err := storage.OpenLogStore(t.Context(), o)
	require.NoError(t, err)
	for i := range entries {
		require.NoError(t, log.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: []byte(storage.MetaGated + content)}))
	}
	require.NoError(t, log.Close()) // so that reads come from the files
	log, err = storage.OpenLogStore(t.Context(), o)
	require.NoError(t, err)
	log.Commit(entries)

	handle := func(_ context.Context, _ transport.Hello, _ transport.Kind, body []byte) (any, error) {
		var q HashQuery
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, err
		}
		return Hash(log, q)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	m := &member{Server: raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(ln.Addr().String())}}
	m.Store = log.Engine().Options()
	m.Log = func() *storage.LogStore { return log }
	m.Net = transport.New(transport.Options{
		Name: name, Listener: ln, Dial: raftlogtest.Dial, Logger: slog.New(slog.DiscardHandler),
		ReadLog: m.ReadLog, Handle: handle, Met: func() {}, Lost: func(raft.ServerID) {},
	})
	m.Net.Start()
	t.Cleanup(func() { require.NoError(t, errors.Join(m.Net.Close(), log.Close())) })
	return m
}

// Proves that a replica supplies the bytes of its log, and none for a range after its end.
func TestReplica(t *testing.T) {
	a, b := startMember(t, "a", "x", 1), startMember(t, "b", "theirs", 1)
	r := a.Of(map[string]string{"b": string(b.Address)})[0]
	got, err := r.ReadAt(t.Context(), 0, 100)
	require.NoError(t, err)
	require.Contains(t, string(got), "theirs")

	got, err = r.ReadAt(t.Context(), 5000, 100)
	require.NoError(t, err)
	require.Empty(t, got)
}

// Proves that equal logs pass an audit, and that a difference fails it and the next start.
func TestAudit(t *testing.T) {
	a := startMember(t, "a", "x", agreeEntries)
	auditor := NewAuditor(a.Log(), a.Net, "/store")
	audit := func(m *member) (err error) {
		require.Eventually(t, func() bool {
			err = auditor.Audit([]raft.Server{m.Server})
			return auditor.Agreed(m.ID) == agreeEntries
		}, time.Minute, time.Millisecond)
		return err
	}
	b := startMember(t, "b", "x", agreeEntries)
	require.NoError(t, audit(b))
	require.NoError(t, RefuseDiffering(a.Store.FS, "/store"))
	c := startMember(t, "c", "y", agreeEntries)
	require.ErrorContains(t, audit(c), "differ between")
	require.ErrorContains(t, RefuseDiffering(a.Store.FS, "/store"), "differ between")

	// The leader serves until Audit returns, so a difference must not wait for further members.
	auditor = NewAuditor(a.Log(), a.Net, "/store")
	require.ErrorContains(t, auditor.Audit([]raft.Server{c.Server, b.Server}), "differ between")
	require.Zero(t, auditor.Agreed(b.ID))
}
