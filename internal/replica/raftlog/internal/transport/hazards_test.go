package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	lab "rmq/internal/lab/cluster"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/raftlogtest"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/status"
)

// end is a network of one node of a test.
func end(t *testing.T, name string, log Log, g *gate.Set) (*Network, string) {
	t.Helper()
	return endAt(t, "127.0.0.1:0", name, log, g)
}

func endAt(t *testing.T, addr, name string, log Log, g *gate.Set) (*Network, string) {
	t.Helper()
	ln, err := net.Listen("tcp", addr)
	require.NoError(t, err)
	n := New(Options{
		Group: "g", Name: name, Addr: ln.Addr().String(), Log: log, Listener: ln, Dial: raftlogtest.Dial, Logger: slog.New(slog.DiscardHandler),
		Handle:  func(context.Context, Hello, Kind, []byte) (any, error) { return nil, ErrNotReady },
		Settle:  func() error { return nil },
		Gap:     func() bool { return false },
		MayLead: func(_, _ uint64) error { return nil },
		Lost:    func(raft.ServerID) {}, Met: func() {}, Gates: g, Hops: &status.HopTimers{},
	})
	n.SetID(serverid.New(name, 1))
	n.Start()
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n, ln.Addr().String()
}

// follower is an instance of the library that follows, over the log m.
func follower(t *testing.T, n *Network, m raftlogtest.Memory, fsm raft.FSM, leader string) *raft.Raft {
	t.Helper()
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(n.Self())
	conf.HeartbeatTimeout, conf.ElectionTimeout = patience, patience
	conf.Logger = hclog.NewNullLogger()
	stable, snaps := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	tr := n.Attach()
	r, err := raft.NewRaft(conf, fsm, m, stable, snaps, tr)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, tr.Close())
		require.NoError(t, r.Shutdown().Error())
	})
	return r
}

// Hazard H1: proves that a follower which is told of a commit beyond what the request verifies does not
// apply the stale entries that it holds there, that either of the two clamps is enough, and that without
// both it applies them.
func TestUnverifiedSuffix(t *testing.T) {
	t.Parallel()
	for _, off := range []gate.Gate{0, gate.ClampSend, gate.ClampReceive, gate.ClampSend | gate.ClampReceive} {
		t.Run(fmt.Sprint(off), func(t *testing.T) {
			g := &gate.Set{}
			g.SwitchOff(off)
			stale := raftlogtest.NewMemory()
			for i := uint64(1); i <= 20; i++ {
				require.NoError(t, stale.StoreLog(&raft.Log{Index: i, Term: 1, Data: []byte(fmt.Sprint("old ", i))}))
			}
			real := raftlogtest.NewMemory()
			for i := uint64(1); i <= 20; i++ {
				require.NoError(t, real.StoreLog(&raft.Log{Index: i, Term: 1 + i/11, Data: []byte(fmt.Sprint("new ", i))}))
			}
			fsm := &raftlogtest.Applied{}
			leader, _ := end(t, "n0", real, g)
			f, addr := end(t, "n1", stale, g)
			follower(t, f, stale, fsm, "n0")
			tr := leader.Attach()
			var resp raft.AppendEntriesResponse
			send := func(q *raft.AppendEntriesRequest) {
				q.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
				q.Term = 2
				require.NoError(t, tr.AppendEntries("n1#1", raft.ServerAddress(addr), q, &resp))
				require.True(t, resp.Success)
			}
			send(&raft.AppendEntriesRequest{PrevLogEntry: 10, PrevLogTerm: 1, LeaderCommitIndex: 15})
			want := 10
			if off == gate.ClampSend|gate.ClampReceive {
				want = 15 // five of them are not what the leader has committed
			}
			require.Eventually(t, func() bool { return len(fsm.List()) >= want }, patience, time.Millisecond)
			require.Len(t, fsm.List(), want)
			if want == 10 {
				q := &raft.AppendEntriesRequest{PrevLogEntry: 10, PrevLogTerm: 1, LeaderCommitIndex: 15}
				for i := uint64(11); i <= 15; i++ {
					var l raft.Log
					require.NoError(t, real.GetLog(i, &l))
					q.Entries = append(q.Entries, &l)
				}
				send(q)
				require.Eventually(t, func() bool { return len(fsm.List()) == 15 }, patience, time.Millisecond)
				require.Equal(t, "new 15", fsm.List()[14])
			}
			require.NoError(t, tr.Close())
		})
	}
}

// Hazard H3: proves that a pipeline whose follower refuses one append fails every later send at once, and
// that one which only notes the refusal blocks its sender for good once the library has stopped to read
// answers.
func TestPipelineFailsForward(t *testing.T) {
	t.Parallel()
	for _, off := range []gate.Gate{0, gate.FailForward} {
		t.Run(fmt.Sprint(off), func(t *testing.T) {
			g := &gate.Set{}
			g.SwitchOff(off)
			log := raftlogtest.NewMemory()
			leader, _ := end(t, "n0", log, g)
			f, addr := end(t, "n1", log, g)
			refusing := f.Attach()
			workers := run.New(context.Background(), "test")
			var calls atomic.Int64
			workers.Go("refuse", func(ctx context.Context) error {
				for {
					select {
					case rpc := <-refusing.Consumer():
						calls.Add(1)
						rpc.Respond(&raft.AppendEntriesResponse{Term: 1, LastLog: 9}, nil)
					case <-ctx.Done():
						return nil
					}
				}
			})
			tr := leader.Attach()
			p, err := tr.AppendEntriesPipeline("n1#1", raft.ServerAddress(addr))
			require.NoError(t, err)
			send := func() error {
				_, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 10, PrevLogTerm: 1}, new(raft.AppendEntriesResponse))
				return err
			}
			require.NoError(t, send())
			require.False(t, (<-p.Consumer()).Response().Success) // the library reads no further
			failed := make(chan error, 1)
			workers.Go("send", func(context.Context) error {
				for {
					if err := send(); err != nil {
						failed <- err
						return nil //nolint:nilerr // it is what the test waits for
					}
				}
			})
			if off == 0 {
				require.Error(t, <-failed)
			} else {
				require.Eventually(t, func() bool { return calls.Load() >= pipelineDepth }, patience, time.Millisecond)
				select {
				case err := <-failed:
					t.Fatalf("it has not blocked: %v", err)
				case <-time.After(200 * time.Millisecond):
				}
			}
			require.NoError(t, p.Close())
			require.NoError(t, tr.Close())
			workers.Cancel()
			require.NoError(t, workers.Wait())
			require.NoError(t, refusing.Close())
		})
	}
}

// Proves that an append to a peer that is away waits for it and is then sent: each that fails at once would make the library
// wait twice as long, up to ten seconds, after the peer is back. The end of the instance ends the wait.
func TestAppendWaitsForPeer(t *testing.T) {
	t.Parallel()
	log, g := raftlogtest.NewMemory(), &gate.Set{}
	leader, _ := end(t, "n0", log, g)
	port, err := lab.FreePorts(t.Context(), 1)
	require.NoError(t, err)
	addr := fmt.Sprint("127.0.0.1:", port)
	tr := leader.Attach()
	workers := run.New(context.Background(), "test")
	answer := make(chan error, 1)
	send := func(id raft.ServerID, addr string) {
		workers.Go("append", func(context.Context) error {
			var resp raft.AppendEntriesResponse
			answer <- tr.AppendEntries(id, raft.ServerAddress(addr), &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 10, PrevLogTerm: 1}, &resp)
			return nil
		})
	}
	send("n1#1", addr)
	back, _ := endAt(t, addr, "n1", log, g)
	follower := back.Attach()
	workers.Go("take", func(ctx context.Context) error {
		select {
		case rpc := <-follower.Consumer():
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
		case <-ctx.Done():
		}
		return nil
	})
	require.NoError(t, <-answer)
	require.NoError(t, follower.Close())
	send("n2#1", "127.0.0.1:1") // no process listens there
	require.NoError(t, tr.Close())
	require.Error(t, <-answer)
	workers.Cancel()
	require.NoError(t, workers.Wait())
}

// Proves that a node asks for votes under the identity that it has, and not under the one that it had when it first
// reached the other node.
func TestVotesUnderNewIdentity(t *testing.T) {
	t.Parallel()
	log := raftlogtest.NewMemory()
	candidate, _ := end(t, "n0", log, nil)
	voter, addr := end(t, "n1", log, nil)
	tr, asked := candidate.Attach(), voter.Attach()
	workers := run.New(context.Background(), "test")
	from := make(chan string, 4)
	workers.Go("vote", func(ctx context.Context) error {
		for {
			select {
			case rpc := <-asked.Consumer():
				from <- string(rpc.Command.(*raft.RequestVoteRequest).ID)
				rpc.Respond(&raft.RequestVoteResponse{}, nil)
			case <-ctx.Done():
				return nil
			}
		}
	})
	for _, id := range []string{"n0#1", "n0#2"} {
		candidate.SetID(id)
		require.NoError(t, tr.RequestVote("n1#1", raft.ServerAddress(addr), &raft.RequestVoteRequest{Term: 1}, new(raft.RequestVoteResponse)))
		require.Equal(t, id, <-from)
	}
	workers.Cancel()
	require.NoError(t, workers.Wait())
	require.NoError(t, tr.Close())
	require.NoError(t, asked.Close())
}

// flaky is a log that refuses to store now and then.
type flaky struct {
	raftlogtest.Memory
	calls, every atomic.Int64
}

func (f *flaky) StoreLogs(logs []*raft.Log) error {
	if every := f.every.Load(); every > 0 && f.calls.Add(1)%every == 0 {
		return errors.New("injected")
	}
	return f.Memory.StoreLogs(logs)
}

// Hazard H3, end to end: proves that a follower whose store fails every 50th time has everything once the
// faults stop.
func TestFlakyFollower(t *testing.T) {
	t.Parallel()
	g := &gate.Set{}
	stores := []*flaky{{Memory: raftlogtest.NewMemory()}, {Memory: raftlogtest.NewMemory()}, {Memory: raftlogtest.NewMemory()}}
	var conf raft.Configuration
	var nets []*Network
	for i, s := range stores {
		n, addr := end(t, fmt.Sprint("n", i), s, g)
		nets = append(nets, n)
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(n.Self()), Address: raft.ServerAddress(addr)})
	}
	var rafts []*raft.Raft
	var ends []*Transport
	for i, s := range stores {
		c := raft.DefaultConfig()
		c.LocalID = conf.Servers[i].ID
		c.CommitTimeout, c.Logger = 5*time.Millisecond, hclog.NewNullLogger()
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = patience, patience, patience
		stable, snaps := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		require.NoError(t, raft.BootstrapCluster(c, s, stable, snaps, nil, conf))
		tr := nets[i].Attach()
		r, err := raft.NewRaft(c, &raftlogtest.Applied{}, s, stable, snaps, tr)
		require.NoError(t, err)
		rafts, ends = append(rafts, r), append(ends, tr)
		t.Cleanup(func() {
			require.NoError(t, tr.Close())
			require.NoError(t, r.Shutdown().Error())
		})
	}
	require.NoError(t, ends[0].Campaign(t.Context()))
	require.Eventually(t, func() bool { return rafts[0].State() == raft.Leader }, patience, time.Millisecond)
	stores[1].every.Store(50)
	var last raft.ApplyFuture
	for i := range 5000 {
		last = rafts[0].Apply([]byte(fmt.Sprint("entry ", i)), 0)
	}
	require.NoError(t, last.Error())
	stores[1].every.Store(0)
	require.Eventually(t, func() bool {
		return rafts[1].LastIndex() == rafts[0].LastIndex() && rafts[1].AppliedIndex() == rafts[0].AppliedIndex()
	}, patience, time.Millisecond)
}

// Proves that strangers, nodes of other groups and nodes with other constants are refused with a line that
// names node, difference and fix.
func TestForeignPeers(t *testing.T) {
	t.Parallel()
	n, addr := end(t, "n0", raftlogtest.NewMemory(), nil)
	n.SetID("n0#2")
	ok := Hello{Lane: LaneControl, Group: "g", From: "n1#1", Name: "n1", Addr: "127.0.0.1:1", To: "n0#2"}
	for want, change := range map[string]func(*Hello){
		"":                        func(*Hello) {},
		`"other"`:                 func(h *Hello) { h.Group = "other" },
		"mappedFileSizeCommitLog": func(h *Hello) { h.SegmentBytes = 4096 },
		"log format 7":            func(h *Hello) { h.Format = 7 },
		"own dLegerSelfId":        func(h *Hello) { h.Name = "n0" },
		"calls n0#1":              func(h *Hello) { h.To = "n0#1" },
	} {
		h := ok
		change(&h)
		conn, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		_, err = n.greet(conn, h)
		if want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, want)
		}
		require.NoError(t, conn.Close())
	}
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	_, err = conn.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
	require.NoError(t, err)
	b, err := io.ReadAll(conn)
	require.Empty(t, b)
	_ = err // a reset is as good as an end
	require.NoError(t, conn.Close())

	n.SetID("")
	conn, err = net.Dial("tcp", addr)
	require.NoError(t, err)
	_, err = n.greet(conn, ok)
	var refused *RefusedError
	require.ErrorAs(t, err, &refused)
	require.True(t, refused.early, "it will pass")
	require.ErrorContains(t, err, "has no identity yet")
	require.NoError(t, conn.Close())
}

// FuzzParseAppend proves that no bytes make the decoder panic, and that what it accepts is what would be
// sent.
func FuzzParseAppend(f *testing.F) {
	q := appendRequest{term: 3, prev: 7, prevTerm: 2, commit: 5, entries: []raft.Log{
		{Index: 8, Term: 3, Type: raft.LogCommand, Data: []byte("frame")},
		{Index: 9, Term: 3, Type: raft.LogNoop},
	}}
	f.Add(append(q.appendHead(nil), "frame"...))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		q, err := parseAppend(b)
		if err != nil {
			require.ErrorIs(t, err, ErrWire)
			return
		}
		out := q.appendHead(nil)
		for _, e := range q.entries {
			out = append(out, e.Data...)
		}
		require.True(t, bytes.Equal(b, out))
	})
}

// Proves that the bytes of a request stay as they are while the library may read them, also after the transport has closed.
func TestRequestOutlivesTransport(t *testing.T) {
	t.Parallel()
	log := raftlogtest.NewMemory()
	const entries = 40
	for i := range uint64(entries) {
		require.NoError(t, log.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: bytes.Repeat([]byte{byte('a' + i%26)}, 5000)}))
	}
	g := &gate.Set{}
	leader, _ := end(t, "n0", log, g)
	f, addr := end(t, "n1", raftlogtest.NewMemory(), g)
	from := leader.Attach()
	defer func() { require.NoError(t, from.Close()) }()
	for i := uint64(1); i < entries; i += 2 {
		var held [2][]byte
		for k := range uint64(2) {
			var l raft.Log
			require.NoError(t, log.GetLog(i+k, &l))
			to := f.Attach()
			answered := make(chan error, 1)
			go func() {
				q := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: 1, PrevLogEntry: i + k - 1, PrevLogTerm: 1, Entries: []*raft.Log{&l}}
				answered <- from.AppendEntries("n1#1", raft.ServerAddress(addr), q, &raft.AppendEntriesResponse{})
			}()
			rpc := <-to.Consumer()
			held[k] = rpc.Command.(*raft.AppendEntriesRequest).Entries[0].Data
			require.NoError(t, to.Close())
			require.Error(t, <-answered)
		}
		for k, b := range held {
			require.Equal(t, bytes.Repeat([]byte{byte('a' + (int(i)-1+k)%26)}, 5000), b)
		}
	}
}

// Hazard H16: proves that a vote is not given again to another member that has taken the candidate's address.
func TestVoteIsNotForAddress(t *testing.T) {
	log := raftlogtest.NewMemory()
	voter, _ := end(t, "n0", log, nil)
	follower(t, voter, log, &raftlogtest.Applied{}, "")
	for _, from := range []string{"n1#1", "n2#1", "n1#1"} {
		b, err := voter.handle(t.Context(), KindVote, []byte(`{"Term":2}`), Hello{From: from, Addr: "host:1", To: "n0#1"})
		require.NoError(t, err)
		require.Contains(t, string(b), fmt.Sprint(`"Granted":`, from == "n1#1"))
	}
}

// Proves that a member and its copy do not both get the vote of one term, and that after a move the old process gets none
// over a connection that it has kept.
func TestVoteIsNotForCopy(t *testing.T) {
	log := raftlogtest.NewMemory()
	voter, _ := end(t, "n0", log, nil)
	follower(t, voter, log, &raftlogtest.Applied{}, "")
	var listed atomic.Value
	voter.o.Listed = func(string) (string, uint64) { return fmt.Sprint(listed.Load()), 1 }
	voter.o.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	call := func(addr string) Hello {
		listed.Store(addr)
		h := Hello{Name: "n1", From: "n1#1", Addr: addr, To: "n0#1"}
		why, _ := voter.misplaced(&h)
		require.Empty(t, why)
		return h
	}
	granted := func(h Hello, term int) bool {
		b, _ := voter.handle(t.Context(), KindVote, fmt.Appendf(nil, `{"Term":%d}`, term), h)
		return strings.Contains(string(b), `"Granted":true`)
	}

	old := call("old:1")
	require.True(t, granted(old, 2))
	moved := call("new:1")
	assert.False(t, granted(moved, 2), "a second vote in one term")
	assert.False(t, granted(old, 3), "a vote for a process that was replaced")
	require.True(t, granted(moved, 3))
}

// Proves that empty appends, which the library repeats during a transfer, reach the follower and so meet its back pressure.
func TestOneEmptyAppendIsDropped(t *testing.T) {
	log := raftlogtest.NewMemory()
	leader, _ := end(t, "n0", log, nil)
	_, addr := end(t, "n1", log, nil)
	p, err := leader.Attach().AppendEntriesPipeline("n1#1", raft.ServerAddress(addr))
	require.NoError(t, err)
	defer p.Close()
	l, ok := p.(*pipeline)
	require.True(t, ok)
	l.sentAt = time.Now().Add(time.Hour)
	for sent := range uint64(2) {
		_, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, new(raft.AppendEntriesResponse))
		require.NoError(t, err)
		require.Equal(t, sent, l.nextID)
	}
}
