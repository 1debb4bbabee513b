package broker

import (
	"fmt"
	"path"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/brokertest"
	"rmq/internal/broker/core/produce"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// startMember runs a member of a group of three over a fifth log.
func startMember(t *testing.T, h *hub, id int, more ...string) *Broker {
	t.Helper()
	return startMemberAt(t, h, id, nil, more...)
}

// startMemberAt is startMember with a clock.
func startMemberAt(t *testing.T, h *hub, id int, clock func() time.Time, more ...string) *Broker {
	t.Helper()
	name := "n" + strconv.Itoa(id)
	keys := append([]string{
		"enableDLegerCommitLog=true", "dLegerGroup=broker-a", "dLegerPeers=n0-127.0.0.1:1;n1-127.0.0.1:2;n2-127.0.0.1:3", "dLegerSelfId=" + name,
	}, more...)
	return startBroker(t, Options{Settings: settings(t, path.Join(t.TempDir(), name), keys...), Open: h.open(name), Clock: clock})
}

// elect makes one of some members lead, and waits until all know.
func (h *hub) electMember(t *testing.T, b *Broker, id int, others ...*Broker) {
	t.Helper()
	h.elect("n"+strconv.Itoa(id), b.env.Advertised())
	awaitRole(t, b, true)
	for _, o := range others {
		awaitRole(t, o, false)
	}
}

// Proves that a follower has the leader store what is sent to it, in every form, and that the answer is the leader's.
func TestFollowerForwardsSends(t *testing.T) {
	h := newHub()
	lead, follow := startMember(t, h, 0), startMember(t, h, 1)
	h.electMember(t, lead, 0, follow)
	l, f := connect(t, lead), connect(t, follow)
	l.send("T", 0, "first")

	sent := func(ser protocol.Serialize, req *codec.Command) {
		t.Helper()
		req.Serialize = ser
		resp := f.call(req)
		f.require(resp, protocol.ResponseSuccess)
		require.Equal(t, ser, resp.Serialize)
		id, err := message.ParseID(resp.GetString("msgId")[:32])
		require.NoError(t, err)
		require.Equal(t, lead.env.StoreHost, id.Host)
		require.Equal(t, "DefaultRegion", resp.GetString("MSG_REGION"))
		require.Equal(t, lead.env.Advertised(), resp.GetString(codec.ExtLeaderAddr))
		l.dispatched()
		offset, err := strconv.ParseInt(resp.GetString("queueOffset"), 10, 64)
		require.NoError(t, err)
		got := l.pull("G", "T", 0, offset, "*", 0)
		require.Equal(t, id.Pos, got.records[0].PhysicalOffset)
		require.Equal(t, f.conn.LocalAddr(), message.Host(got.records[0].BornHost), "who sent it, not who passed it on")
	}
	sent(protocol.JSON, sendRequest("T", 0, "letters"))
	sent(protocol.Binary, sendRequest("T", 0, "binary"))
	long := codec.AppendSendRequest(nil, codec.RequestSendMessage, 1, 0, protocol.JSON, &codec.SendHeader{
		ProducerGroup: []byte("PG"), Topic: []byte("T"), DefaultTopic: []byte("TBW102"), DefaultTopicQueueNums: 4, Properties: []byte("KEYS\x01k\x02"),
	}, 0)
	var req codec.Command
	require.NoError(t, codec.ParseCommand(long[4:], &req))
	req.Body = []byte("names")
	sent(protocol.JSON, &req)

	// A topic that is not there yet is made by the leader.
	f.send("New", 3, "x")
	require.NotNil(t, lead.meta.Topics.Get("New"))

	// One whose client has gone.
	_, end, _ := lead.store.QueueRange("T", 0)
	require.NoError(t, f.conn.Oneway(sendRequest("T", 0, "oneway")))
	require.Eventually(t, func() bool {
		_, high, _ := lead.store.QueueRange("T", 0)
		return high > end
	}, eventually, time.Millisecond)

	// What is refused is refused by the leader, in the same words. So are transactions.
	for _, no := range []*codec.Command{
		sendRequest("T", 9, "no such queue"), sendRequest("T", 0, ""), sendRequest("T", 0, "half", "TRAN_MSG", "true"),
		with(sendRequest("T", 0, "half"), "f", "4"), request(codec.RequestEndTransaction, "commitLogOffset", "0"),
	} {
		want, got := l.call(no.Clone()), f.call(no.Clone())
		require.NotZero(t, want.Code)
		require.Equal(t, want.Code, got.Code)
		require.Equal(t, string(want.Remark), string(got.Remark))
	}

	// Nothing is passed on twice.
	resp := f.call(with(sendRequest("T", 0, "ring"), codec.ExtForwardedFor, "10.0.0.1:1"))
	f.require(resp, protocol.ResponseServiceNotAvailable)
	require.Equal(t, lead.env.Advertised(), resp.GetString(codec.ExtLeaderAddr))

	require.Regexp(t, `\nrmq_sends_forwarded_total{[^}]*} [1-9]`, scraped(follow))

	// Off by one key, while it runs.
	require.EqualValues(t, 0, follow.produce.Sending.Load())
	off := request(codec.RequestUpdateBrokerConfig)
	off.Body = []byte("writeForwardingEnable=false\n")
	f.require(f.call(off), protocol.ResponseSuccess)
	f.require(f.call(sendRequest("T", 0, "off")), protocol.ResponseServiceNotAvailable)
	require.Nil(t, follow.meta.Topics.Get("Unknown"))
}

// Proves that a message which a consumer gives back, and the question who is in its group, go from a follower to the leader.
func TestFollowerAsksLeader(t *testing.T) {
	h := newHub()
	lead, follow := startMember(t, h, 0), startMember(t, h, 1)
	h.electMember(t, lead, 0, follow)
	l, f := connect(t, lead), connect(t, follow)
	l.send("T", 0, "bad")
	l.dispatched()
	beat := codec.HeartbeatData{ClientID: "c1", ConsumerDataSet: []codec.ConsumerData{{GroupName: "g"}}}
	l.require(l.call(withBody(request(codec.RequestHeartBeat), beat)), protocol.ResponseSuccess)
	rec := l.pull("g", "T", 0, 0, "*", 0).records[0]
	f.require(f.call(sendBackRequest(&rec, "g", 1)), protocol.ResponseSuccess)
	require.NotNil(t, lead.meta.Topics.Get("%RETRY%g"))
	resp := f.call(request(codec.RequestGetConsumerListByGroup, "consumerGroup", "g"))
	f.require(resp, protocol.ResponseSuccess)
	require.Contains(t, string(resp.Body), "c1")

	// What tools ask of every broker in a route they get once.
	l.send("T", 0, "x", "KEYS", "k")
	find := request(codec.RequestQueryMessage, "topic", "T", "key", "k", "maxNum", "32", "beginTimestamp", "0", "endTimestamp", strconv.FormatInt(time.Now().Add(time.Hour).UnixMilli(), 10))
	l.dispatched()
	l.require(l.call(find.Clone()), protocol.ResponseSuccess)
	follow.lead.InRoutes.Store(true)
	f.require(f.call(find.Clone()), protocol.ResponseQueryNotFound)
	resp = f.call(request(codec.RequestQueryConsumeTimeSpan, "topic", "T", "group", "g"))
	f.require(resp, protocol.ResponseSuccess)
	require.JSONEq(t, `{"consumeTimeSpanSet":[]}`, string(resp.Body))
}

// Proves that a master which has stepped down holds sends until its successor leads.
func TestForwardsWaitForSuccessor(t *testing.T) {
	h := newHub()
	former, next := startMember(t, h, 0), startMember(t, h, 1)
	h.electMember(t, former, 0, next)
	steppedDown := former.Replication()
	steppedDown.Role = replication.Follower
	steppedDown.Client = next.env.Advertised()
	former.lead.Report(steppedDown)
	until(t, "it has stepped down", func() bool { return !former.lead.Leads() })

	p := connect(t, former)
	response := make(chan *codec.Command, 1)
	brokertest.Spawn(t, func() { response <- p.call(sendRequest("T", 0, "between")) })
	until(t, "the send waits, or has failed", func() bool {
		f := former.produce.Forwarder
		f.Mu.Lock()
		defer f.Mu.Unlock()
		return !f.Since.IsZero() || len(response) > 0
	})
	h.electMember(t, next, 1, former)
	p.require(<-response, protocol.ResponseSuccess)
}

// Proves that sends wait for a group that is about to elect a leader, in the order of their connection, wherever it is then; and
// that they are refused, in a way that clients take for another try, when none comes.
func TestForwardsWaitForLeader(t *testing.T) {
	for _, elected := range []string{"this node", "another one"} {
		t.Run(elected, func(t *testing.T) {
			h := newHub()
			a, b := startMember(t, h, 0), startMember(t, h, 1)
			h.electMember(t, a, 0, b)
			p := connect(t, b)
			p.send("T", 0, "0")
			require.False(t, b.produce.Forwarder.Patient(time.Now().Add(-time.Hour)) && b.produce.Forwarder.Patient(time.Now()), "one that waited long ago")
			h.elect("", "")
			// The role is not applied yet. A time in the future keeps the deadline away on a slow machine.
			require.True(t, b.produce.Forwarder.Patient(time.Now().Add(eventually)), "the wait begins anew")
			awaitRole(t, a, false)

			const n = 200
			var wg sync.WaitGroup
			wg.Add(n)
			codes := make([]protocol.ResponseCode, n)
			for i := range n {
				call := &remoting.Call{Request: sendRequest("T", 0, strconv.Itoa(i+1)), Timeout: eventually, Done: func(c *remoting.Call) {
					codes[i] = -1
					if c.Err == nil {
						codes[i] = protocol.ResponseCode(c.Response.Code)
					}
					wg.Done()
				}}
				require.NoError(t, p.conn.Start(call))
				if i == n/2 {
					require.Eventually(t, func() bool { return b.produce.Forwarder.Parked.Load() == 1 }, eventually, time.Millisecond)
					if elected == "this node" {
						h.elect("n1", b.env.Advertised())
					} else {
						h.elect("n0", a.env.Advertised())
					}
				}
			}
			wg.Wait()
			for i, code := range codes {
				require.Equal(t, protocol.ResponseSuccess, code, "message %d", i+1)
			}
			lead := a
			if elected == "this node" {
				lead = b
			}
			l := connect(t, lead)
			l.dispatched()
			var got []string
			for {
				more := l.pull("g", "T", 0, int64(len(got)), "*", 0).bodies()
				if len(more) == 0 {
					break
				}
				got = append(got, more...)
			}
			for i, body := range got {
				require.Equal(t, fmt.Sprint(i), body)
			}
			require.Len(t, got, n+1)
		})
	}
	t.Run("in a moment", func(t *testing.T) { // the others know the new leader before it has begun to lead
		h := newHub()
		b := startMember(t, h, 0)
		h.nodes[0].events.Role(replication.Status{Mode: replication.Raft, Role: replication.ReadOnly, ID: "n0", Leader: "n0", Client: b.env.Advertised(), Why: "just elected"})
		answer := make(chan *remoting.Call, 1)
		require.NoError(t, connect(t, b).conn.Start(&remoting.Call{
			Request: with(sendRequest("T", 0, "x"), codec.ExtForwardedFor, "10.0.0.1:1"), Timeout: eventually,
			Done: func(c *remoting.Call) { answer <- c },
		}))
		require.Eventually(t, func() bool { return b.produce.Forwarder.Parked.Load() == 1 }, eventually, time.Millisecond)
		h.elect("n0", b.env.Advertised())
		c := <-answer
		require.NoError(t, c.Err)
		require.Zero(t, c.Response.Code, "%s", c.Response.Remark)
	})
	t.Run("no leader", func(t *testing.T) {
		b := startMember(t, newHub(), 0)
		b.produce.Forwarder.Since = time.Now().Add(-rpc.LeaderWait)
		p := connect(t, b)
		for range 2 {
			require.Equal(t, "service not available now: an election runs", p.require(p.call(sendRequest("T", 0, "x")), protocol.ResponseServiceNotAvailable))
		}
		require.NoError(t, stopBroker(b), "nothing waits any more")
	})
}

// Proves that a send which waits for a leader is dropped if its client hangs up, and that a one-way send is not.
func TestNoForwardForClosedConnection(t *testing.T) {
	h := newHub()
	a, b := startMember(t, h, 0), startMember(t, h, 1)
	h.electMember(t, a, 0, b)
	connect(t, b).send("T", 0, "first")
	h.elect("", "")
	awaitRole(t, a, false)
	require.Eventually(t, func() bool { return b.produce.Forwarder.Link.Load() == nil }, eventually, time.Millisecond)

	p := connect(t, b)
	require.NoError(t, p.conn.Start(&remoting.Call{Request: sendRequest("T", 0, "abandoned"), Done: func(*remoting.Call) {}}))
	require.NoError(t, p.conn.Oneway(sendRequest("T", 0, "one-way")))
	require.Eventually(t, func() bool { return b.produce.SendBytes.Load() == int64(len("one-way")) }, eventually, time.Millisecond)
	var served *remoting.Conn
	b.mux.EachConn(func(c *rpc.Conn) {
		if c.Peer == p.conn.LocalAddr() {
			served = c.Wire
		}
	})
	require.NoError(t, p.conn.Close())
	<-served.Done()

	h.electMember(t, a, 0, b)
	l := connect(t, a)
	require.Equal(t, []string{"one-way"}, l.pull("g", "T", 0, 1, "*", eventually).bodies())
}

// Proves that a leader that has lost its majority rejects a send at once, while a follower waits for the election.
func TestDeposedLeaderHoldsNoSend(t *testing.T) {
	h := newHub()
	a, b := startMember(t, h, 0), startMember(t, h, 1)
	h.electMember(t, a, 0, b)
	h.elect("", "")
	began := time.Now()
	until(t, "it does not wait", func() bool { return !a.produce.Forwarder.Patient(began) })
	require.True(t, b.produce.Forwarder.Patient(began))
	until(t, "it has applied its role", func() bool { return !a.Leads() })
	p := connect(t, a)
	p.require(p.call(sendRequest("T", 0, "x")), protocol.ResponseServiceNotAvailable)
}

// Proves that a leader which says nothing any more, with sends of a follower, leaves their outcome open as soon as another one
// leads, and that the next ones go there.
func TestForwardsLeaveSilentLeader(t *testing.T) {
	h := newHub()
	h.hold = true // nothing is acked
	a, b, c := startMember(t, h, 0), startMember(t, h, 1), startMember(t, h, 2)
	h.electMember(t, a, 0, b, c)
	p := connect(t, b)
	done := make(chan *codec.Command, 1)
	call := &remoting.Call{Request: sendRequest("T", 0, "open"), Timeout: eventually, Done: func(c *remoting.Call) {
		if c.Err == nil {
			done <- c.Response.Clone()
		}
	}}
	require.NoError(t, p.conn.Start(call))
	require.Eventually(t, func() bool { return a.produce.Sending.Load() == 1 }, eventually, time.Millisecond)
	c.store.Backend.(*fifth).acked.Advance(1 << 60)
	h.electMember(t, c, 2, b)
	p.send("T", 0, "next")
	require.Contains(t, p.require(<-done, protocol.ResponseServiceNotAvailable), reject.UnknownOutcome)
	require.EqualValues(t, 0, b.produce.Sending.Load())
	a.store.Backend.(*fifth).acked.Advance(1 << 60)
}

// Proves that name servers send producers to a follower only if it reaches the leader where clients do, and that an election
// changes nothing.
func TestFollowerForwardsOnlyIfItReachesLeader(t *testing.T) {
	t.Parallel()
	ns, h := startNamesrv(t, ""), newHub()
	lead, follow := startMember(t, h, 0), startMember(t, h, 1, "namesrvAddr="+ns.addr)
	registered := func(way bool) {
		t.Helper()
		require.Eventually(t, func() bool {
			ns.mu.Lock()
			defer ns.mu.Unlock()
			said := ns.header.WriteForwarding
			return said != nil && *said == way && ns.version.StateVersion == h.nodes[1].Status().Epoch
		}, eventually, time.Millisecond)
	}
	const nowhere = "127.0.0.1:1" // no process listens there
	h.elect("n0", nowhere)
	registered(false)
	h.electMember(t, lead, 0, follow)
	registered(true)
	h.elect("", "")
	registered(true)
	h.elect("n0", nowhere)
	registered(true)

	follow.produce.Forwarder.Mu.Lock()
	follow.produce.Forwarder.Reached = time.Now().Add(-produce.ReachGrace)
	follow.produce.Forwarder.Mu.Unlock()
	registered(false)
	h.electMember(t, follow, 1, lead)
	registered(true)
}

// Proves that producers are sent to a group of one member under its own name alone, until it has a second one.
func TestLoneMemberIsNoWay(t *testing.T) {
	h := newHub()
	b := startMember(t, h, 0)
	h.electMember(t, b, 0)
	b.produce.Forwarder.Look(t.Context())
	require.False(t, b.produce.Forwarder.Way())
	h.electMember(t, b, 0, startMember(t, h, 1))
	b.produce.Forwarder.Look(t.Context())
	require.True(t, b.produce.Forwarder.Way())
}

// Proves that a member of a group sends heartbeats to name servers that send producers to it, and to no others.
func TestForwardersSendHeartbeats(t *testing.T) {
	t.Parallel()
	ours, apache := startNamesrv(t, ""), startNamesrv(t, "")
	yes := true
	ours.master.WriteForwarding = &yes
	h := newHub()
	b := startMember(t, h, 0, "namesrvAddr="+ours.addr+";"+apache.addr)
	h.electMember(t, b, 0)
	apache.await("TBW102")
	beats := func(n *fakeNamesrv) int {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.beats
	}
	require.Eventually(t, func() bool { return beats(ours) >= 2 }, eventually, time.Millisecond)
	require.Zero(t, beats(apache))
}
