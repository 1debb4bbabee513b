package broker

import (
	"context"
	"errors"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/watermark"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/pull"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// fifth is a replicated log for tests: a mode that no package has. Acks wait for acked; it leads when
// the hub says so; what the leader saves the hub gives to the others.
type fifth struct {
	*engine.Store
	hub    *hub
	id     string
	events replication.Events
	acked  *watermark.Mark
	waits  atomic.Bool // a message has come
	gap    atomic.Bool // a majority has lost power, and MayLack has not reported it
	group  *run.Group

	mu sync.Mutex
	st replication.Status
}

// hub is what fifths share. It copies the log of the one that leads to the others.
type hub struct {
	// electing keeps appends out of an election. The hub truncates nothing, so an old leader must not get ahead of the new one.
	electing sync.RWMutex

	mu     sync.Mutex
	nodes  []*fifth
	leader *fifth
	docs   map[string][]byte
	fail   error // of the broker's own appends and documents
	mode   replication.Mode
	hold   bool // acks wait for fifth.acked
}

func newHub() *hub { return &hub{mode: replication.Raft, docs: map[string][]byte{}} }

// copyLog brings the log of a node up to that of the leader.
func (h *hub) copyLog(f *fifth) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.leader != nil && h.leader != f && f.Written() < h.leader.Written() {
		r, err := h.leader.ReadRaw(f.Written(), 1<<20, engine.UptoWritten)
		if err != nil {
			return err
		}
		err = f.WriteRaw(context.Background(), f.Written(), r.Bytes)
		r.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// failSaves has the leader store nothing of its own. nil ends that.
func (h *hub) failSaves(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fail = err
}

// open is for Options.Open.
func (h *hub) open(id string) func(context.Context, engine.Options, replication.Events) (msgstore.Backend, error) {
	return func(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error) {
		f := &fifth{hub: h, id: id, events: events, acked: &watermark.Mark{}}
		o.AckMarks = append(o.AckMarks, f.acked)
		s, err := engine.Open(ctx, o)
		if err != nil {
			return nil, err
		}
		f.Store = s
		if !h.hold {
			f.acked.Advance(1 << 60)
		}
		f.st = replication.Status{Mode: h.mode, Role: replication.ReadOnly, ID: id, Why: "an election runs"}
		f.group = run.New(context.Background(), "copy the log")
		f.group.Go("copy", func(ctx context.Context) error {
			for range run.Ticks(ctx, time.Millisecond) {
				if err := h.copyLog(f); err != nil {
					return err
				}
			}
			return nil
		})
		h.mu.Lock()
		h.nodes = append(h.nodes, f)
		for name, doc := range h.docs {
			events.Meta(name, doc)
		}
		h.mu.Unlock()
		events.Role(f.Status())
		return f, nil
	}
}

// elect makes one node lead, in a new epoch. "" makes none.
func (h *hub) elect(id, client string) {
	h.electing.Lock()
	defer h.electing.Unlock()
	h.mu.Lock()
	for h.leader != nil && h.leader.Written() < h.leader.Appended() {
		runtime.Gosched()
	}
	next := h.leader
	for _, f := range h.nodes {
		if f.id == id {
			next = f
		}
	}
	h.mu.Unlock()
	if next != nil {
		// Under sync flush a record is visible only once it is synced.
		if err := errors.Join(h.copyLog(next), next.Flush(context.Background())); err != nil {
			panic(err)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leader = next
	for _, f := range h.nodes {
		f.mu.Lock()
		f.st.Epoch++
		f.st.Leader, f.st.Client, f.st.Why = id, client, ""
		switch {
		case id == "":
			f.st.Role, f.st.Why = replication.ReadOnly, "an election runs"
		case f.id == id:
			f.st.Role = replication.Leader
			f.st.Peers = make([]replication.Peer, len(h.nodes)-1)
		default:
			f.st.Role = replication.Follower
		}
		f.mu.Unlock()
		f.events.Role(f.Status())
	}
}

func (f *fifth) Status() replication.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.st
}

func (f *fifth) refusal() error {
	st := f.Status()
	if st.Role == replication.Leader {
		return nil
	}
	return &replication.NotLeaderError{Leader: st.Client, Epoch: st.Epoch, Why: st.Why}
}

func (f *fifth) SubmitFront(ctx context.Context, as []*engine.Append) (int, error) {
	f.hub.electing.RLock()
	defer f.hub.electing.RUnlock()
	if err := f.refusal(); err != nil {
		return 0, err
	}
	f.hub.mu.Lock()
	fail := f.hub.fail
	f.hub.mu.Unlock()
	if fail != nil && as[0].Own {
		return 0, fail
	}
	n, err := f.Store.SubmitFront(ctx, as)
	if n > 0 && as[0].Own && !f.waits.Load() {
		last := &as[n-1].Result
		f.acked.Advance(last.Pos + int64(last.Size)) // hold is for messages
	}
	if !as[0].Own {
		f.waits.Store(true)
	}
	return n, err
}

func (f *fifth) Append(ctx context.Context, rec []byte) (engine.Result, error) {
	if err := f.refusal(); err != nil {
		return engine.Result{}, err
	}
	return f.Store.Append(ctx, rec)
}

func (f *fifth) SaveMeta(_ context.Context, name string, doc []byte) error {
	if err := f.refusal(); err != nil {
		return err
	}
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	if f.hub.fail != nil {
		return f.hub.fail
	}
	f.hub.docs[name] = doc
	for _, other := range f.hub.nodes {
		if other != f {
			other.events.Meta(name, doc)
		}
	}
	return nil
}

func (f *fifth) Close() error {
	f.group.Cancel()
	err := f.group.Wait()
	f.hub.mu.Lock()
	f.hub.nodes = slices.DeleteFunc(f.hub.nodes, func(o *fifth) bool { return o == f })
	if f.hub.leader == f {
		f.hub.leader = nil
	}
	f.hub.mu.Unlock()
	return errors.Join(err, f.Store.Close())
}

func (f *fifth) MayLack() bool { return f.gap.Swap(false) }

func (*fifth) Late(int64) error { return replication.ErrReplicaTimeout }

func (f *fifth) Handover(context.Context) error {
	f.hub.mu.Lock()
	i := slices.IndexFunc(f.hub.nodes, func(o *fifth) bool { return o != f })
	f.hub.mu.Unlock()
	if i < 0 {
		return errors.New("no other node is there")
	}
	f.hub.elect(f.hub.nodes[i].id, "127.0.0.1:1")
	return nil
}

// startFifth runs a broker of a group over a fifth log.
func startFifth(t *testing.T, h *hub, id string, more ...string) (*Broker, *fifth) {
	t.Helper()
	b := startBroker(t, Options{Settings: settings(t, path.Join(t.TempDir(), id), more...), Open: h.open(id)})
	return b, b.store.Backend.(*fifth)
}

// formerLeader starts node 1, which stores the bodies in queue 0 of topic T while it leads, and then follows node 2.
func formerLeader(t *testing.T, h *hub, bodies []string, more ...string) (*Broker, *peer) {
	t.Helper()
	b, _ := startFifth(t, h, "1", more...)
	h.elect("1", "127.0.0.1:1")
	awaitRole(t, b, true)
	p := connect(t, b)
	for _, body := range bodies {
		p.send("T", 0, body)
	}
	p.dispatched()
	h.elect("2", "127.0.0.1:4711")
	awaitRole(t, b, false)
	return b, p
}

func awaitRole(t *testing.T, b *Broker, leads bool) {
	t.Helper()
	require.Eventually(t, func() bool { return b.lead.Leads() == leads }, eventually, time.Millisecond)
}

// Proves that a broker answers a send when the log says so and not before, and tells why it is late.
func TestFifthModeAcksLate(t *testing.T) {
	h := newHub()
	h.hold = true
	b, f := startFifth(t, h, "1", "slaveTimeout=200", "syncFlushTimeout=100")
	h.elect("1", "127.0.0.1:1")
	awaitRole(t, b, true)
	p := connect(t, b)
	resp := p.call(sendRequest("T", 0, "late"))
	remark := p.require(resp, protocol.ResponseFlushSlaveTimeout)
	require.True(t, strings.HasPrefix(remark, reject.UnknownOutcome), remark)
	require.Contains(t, remark, replication.ErrReplicaTimeout.Error())
	var sent codec.SendResponse
	require.NoError(t, codec.ParseSendResponse(resp, &sent))
	require.NotEmpty(t, sent.MsgID)

	f.acked.Advance(1 << 60)
	p.ask(configUpdate("slaveTimeout=20000\nsyncFlushTimeout=20000"), nil)
	p.send("T", 0, "in time")
}

// Proves that a node that does not lead refuses what only a leader does, says who leads, and serves the rest.
func TestFifthModeLosesLeadership(t *testing.T) {
	t.Parallel()
	h := newHub()
	b, f := startFifth(t, h, "1")
	p := connect(t, b)
	resp := p.call(sendRequest("T", 0, "early"))
	require.Equal(t, "service not available now: an election runs", p.require(resp, protocol.ResponseServiceNotAvailable))

	h.elect("1", "127.0.0.1:1")
	awaitRole(t, b, true)
	require.True(t, b.IsMaster())
	p.send("T", 0, "one")
	p.dispatched()

	h.elect("2", "127.0.0.1:4711")
	awaitRole(t, b, false)
	require.False(t, b.IsMaster())
	epoch := strconv.FormatInt(f.Status().Epoch, 10)
	for _, req := range []*codec.Command{
		sendRequest("T", 0, "two"), sendRequest("unknown", 0, "two"), topicRequest("U"), request(codec.RequestDeleteTopicInBroker, "topic", "T"),
		sendBackRequest(&message.Record{}, "g", 0),
	} {
		resp := p.call(req)
		remark := p.require(resp, protocol.ResponseServiceNotAvailable)
		require.NotContains(t, remark, reject.UnknownOutcome)
		require.Contains(t, remark, "127.0.0.1:4711")
		require.Equal(t, "127.0.0.1:4711", resp.GetString("leaderAddr"))
		require.Equal(t, epoch, resp.GetString("leaderTerm"))
	}
	require.Nil(t, b.meta.Topics.Get("unknown"))
	got := p.pull("g", "T", 0, 0, "*", 0)
	require.Equal(t, []string{"one"}, got.bodies())
	// There is nothing more here: the client goes back to the leader.
	require.Equal(t, protocol.ResponsePullRetryImmediately, p.pull("g", "T", 0, 1, "*", time.Minute).code)
	require.EqualValues(t, 1, p.offset(codec.RequestGetMaxOffset, "topic", "T", "queueId", "0"))
	b.clients.Offsets.Commit([]byte("g"), []byte("T"), 0, 1)
	require.Equal(t, []clients.LocalOffset{{Group: "g", Topic: "T", Offset: 1, At: b.clients.Offsets.Locals()[0].At}}, b.clients.Offsets.Locals())
}

// Proves that a former leader holds the pulls of clients that still take it for the leader: they would ask again without a
// pause.
func TestFormerLeaderHoldsPulls(t *testing.T) {
	t.Parallel()
	_, p := formerLeader(t, newHub(), []string{"one"})
	for _, offset := range []int64{1, 4000} { // at the end of its copy, and beyond it
		began := time.Now()
		got := p.pull("G", "T", 0, offset, "*", 15*time.Second)
		require.Equal(t, protocol.ResponsePullRetryImmediately, got.code)
		require.Zero(t, got.header.SuggestBrokerID)
		require.GreaterOrEqual(t, time.Since(began), pull.ToLeaderHold)
	}
	require.Equal(t, protocol.ResponsePullRetryImmediately, p.pull("G", "T", 0, 1, "*", 0).code, "it may not wait")
}

// Proves that a node that does not lead leaves the offsets of groups alone, whatever its copy lacks: consumers go to the
// leader, or wait until there is one.
func TestFollowerKeepsOffsets(t *testing.T) {
	t.Parallel()
	h := newHub()
	b, p := formerLeader(t, h, []string{"one", "two"})
	for _, c := range []struct{ queue, offset int }{{0, 4000}, {1, 4000}, {0, -1}} { // ahead of the copy, in a queue that is not there yet, before its start
		got := p.pull("G", "T", c.queue, int64(c.offset), "*", time.Minute)
		require.Equal(t, protocol.ResponsePullRetryImmediately, got.code, c)
		require.EqualValues(t, c.offset, got.header.NextBeginOffset, c)
		require.Zero(t, got.header.SuggestBrokerID, c)
	}

	h.elect("", "") // there is no leader
	require.Eventually(t, func() bool { return !b.lead.Follows() }, eventually, time.Millisecond)
	got := p.pull("G", "T", 0, 4000, "*", 50*time.Millisecond)
	require.Equal(t, protocol.ResponsePullNotFound, got.code)
	require.EqualValues(t, 4000, got.header.NextBeginOffset)
	waits := p.start(pullRequest("G", "T", 0, -1, "*", time.Minute))
	p.conn.Flush()
	p.held(1)
	h.elect("2", "127.0.0.1:4711")
	require.Equal(t, protocol.ResponsePullRetryImmediately, (<-waits).code)

	h.elect("1", "127.0.0.1:1")
	awaitRole(t, b, true)
	got = p.pull("G", "T", 0, 4000, "*", 0)
	require.Equal(t, protocol.ResponsePullOffsetMoved, got.code, "a leader knows")
	require.EqualValues(t, 2, got.header.NextBeginOffset)
}

// Proves that offsetCheckInSlave makes a node that does not lead correct offsets by its own copy.
func TestOffsetCheckInSlave(t *testing.T) {
	_, p := formerLeader(t, newHub(), []string{"one"}, "offsetCheckInSlave=true")
	got := p.pull("G", "T", 0, 4000, "*", 0)
	require.Equal(t, protocol.ResponsePullOffsetMoved, got.code)
	require.EqualValues(t, 1, got.header.NextBeginOffset)
}

// Proves that what waits for its ack when a node stops to lead is answered so that clients try again, though the broker has
// not heard of it yet.
func TestFifthModeGivesUpAppends(t *testing.T) {
	h := newHub()
	h.hold = true
	b, f := startFifth(t, h, "1")
	h.elect("1", "127.0.0.1:1")
	awaitRole(t, b, true)
	p := connect(t, b)
	answers := make(chan *codec.Command, 1)
	p.require(p.call(topicRequest("T")), protocol.ResponseSuccess)
	require.NoError(t, p.conn.Start(&remoting.Call{Request: sendRequest("T", 0, "given up"), Timeout: time.Minute, Done: func(c *remoting.Call) {
		if c.Err == nil {
			answers <- c.Response.Clone()
		}
	}}))
	// The end of the log would not do: the broker also writes its tables there.
	require.Eventually(t, f.waits.Load, eventually, time.Millisecond)
	f.mu.Lock()
	f.st.Role, f.st.Leader, f.st.Client = replication.Follower, "2", "127.0.0.1:2"
	f.mu.Unlock()
	f.Abandon(engine.ErrIndeterminate)
	resp := <-answers
	remark := p.require(resp, protocol.ResponseServiceNotAvailable)
	require.True(t, strings.HasPrefix(remark, reject.UnknownOutcome), remark)
	require.Equal(t, "127.0.0.1:2", resp.GetString("leaderAddr"))
}

// Proves that what a leader saves is in force on the other nodes, that a save that no node takes is an error for
// its caller and in force nowhere once another node leads, and that a node which begins to lead has it all and does not
// send it again.
func TestFifthModeReplicatesTables(t *testing.T) {
	h := newHub()
	a, _ := startFifth(t, h, "1")
	b, _ := startFifth(t, h, "2")
	h.elect("1", "127.0.0.1:1")
	awaitRole(t, a, true)
	p := connect(t, a)
	p.require(p.call(topicRequest("T")), protocol.ResponseSuccess)
	require.NoError(t, a.meta.Groups.Put(protocol.NewSubscriptionGroupConfig("g")))
	a.clients.Offsets.Commit([]byte("g"), []byte("T"), 1, 42)
	require.NoError(t, a.clients.Offsets.Save())
	require.Eventually(t, func() bool {
		offset, _ := b.clients.Offsets.Query([]byte("g"), []byte("T"), 1)
		return b.meta.Topics.Get("T") != nil && b.meta.Groups.Get("g") != nil && offset == 42
	}, eventually, time.Millisecond)

	h.failSaves(&replication.NotLeaderError{Leader: "127.0.0.1:2", Epoch: 7})
	resp := p.call(topicRequest("U"))
	p.require(resp, protocol.ResponseServiceNotAvailable)
	require.Equal(t, "127.0.0.1:2", resp.GetString("leaderAddr"))
	p.require(p.call(topicRequest("U")), protocol.ResponseServiceNotAvailable) // it is here by now, and nowhere else
	for range 2 {                                                              // it is not here any more the second time
		p.require(p.call(request(codec.RequestDeleteTopicInBroker, "topic", "U")), protocol.ResponseServiceNotAvailable)
		p.require(p.call(request(codec.RequestDeleteSubscriptionGroup, "groupName", "nobody")), protocol.ResponseServiceNotAvailable)
	}
	h.elect("2", "127.0.0.1:2") // from here on a saves nothing more
	h.failSaves(nil)
	written := func() (records []int64) {
		for queue := range int32(2) {
			_, high, _ := b.store.QueueRange(tablelog.Topic, queue)
			records = append(records, high)
		}
		return records
	}
	before := written()
	awaitRole(t, a, false)
	awaitRole(t, b, true)
	require.Equal(t, b.lead.Role().Epoch, b.meta.Topics.DataVersion().StateVersion)
	require.Eventually(t, func() bool { return a.meta.Topics.Get("U") == nil }, eventually, time.Millisecond, "it was refused")
	require.NoError(t, b.saveTables())
	require.Equal(t, before, written(), "what the log has is not written again")
	p = connect(t, b)
	p.require(p.call(request(codec.RequestDeleteTopicInBroker, "topic", "T")), protocol.ResponseSuccess)
	require.Eventually(t, func() bool {
		return a.meta.Topics.Get("T") == nil && a.meta.Topics.Get("U") == nil && len(a.clients.Offsets.Offsets("g", "T")) == 0
	}, eventually, time.Millisecond)
}

// Proves that name servers hear of a role as soon as it changes, with the epoch.
func TestFifthModeRegisters(t *testing.T) {
	n := startNamesrv(t, "")
	h := newHub()
	b, _ := startFifth(t, h, "1", "namesrvAddr="+n.addr, "dLegerSelfId=n3")
	registered := func() (int64, int64) {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.header.BrokerID, n.version.StateVersion
	}
	is := func(id int64) func() bool {
		return func() bool {
			got, epoch := registered()
			return got == id && epoch == b.lead.Role().Epoch
		}
	}
	require.Eventually(t, is(4), eventually, time.Millisecond)
	h.elect("1", "127.0.0.1:1")
	require.Eventually(t, is(0), eventually, time.Millisecond)
	h.elect("2", "127.0.0.1:2")
	require.Eventually(t, is(4), eventually, time.Millisecond)
}

// Proves that a broker which stops makes another one lead first.
func TestFifthModeHandsOver(t *testing.T) {
	h := newHub()
	a, fa := startFifth(t, h, "1")
	b, _ := startFifth(t, h, "2")
	h.elect("1", "127.0.0.1:1")
	awaitRole(t, a, true)
	require.NoError(t, stopBroker(a))
	require.Equal(t, "2", fa.Status().Leader)
	awaitRole(t, b, true)
}
