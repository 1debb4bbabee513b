package broker

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// hugeDebt is a body that takes a quota of 1 KiB a second into debt for longer than a test.
var hugeDebt = strings.Repeat("x", 1<<20)

func (p *peer) setTopic(name, attributes string) {
	p.tb.Helper()
	p.ask(topicRequest(name, "attributes", attributes), nil)
}

func (p *peer) quotaUsage() (all []codec.QuotaUsage) {
	p.ask(request(codec.RequestGetQuotaUsage), &all)
	return all
}

// sendInDebt returns when a send to T is stored at offset. Its response still waits, so the quota rejects further sends.
func (p *peer) sendInDebt(offset int64) {
	p.tb.Helper()
	require.NoError(p.tb, p.conn.Start(sendCall(sendRequest("T", 0, "alone"), make(chan error, 1))))
	require.Len(p.tb, p.pull("G", "T", 0, offset, "*", time.Minute).records, 1)
}

// Proves that a send above its topic's quota is stored at once and its response delayed, that debt rejects further sends
// of every kind meanwhile, to this topic only, and that a change applies at once.
func TestSendQuota(t *testing.T) {
	b, p := startSmall(t)
	p.setTopic("T", "+quota.send.bytes=1KiB")
	began := time.Now()
	delayed := p.ask(sendRequest("T", 0, hugeDebt), nil)
	require.GreaterOrEqual(t, time.Since(began), time.Second)
	require.Equal(t, quota.Amount{Bytes: 1024}, quota.Stated(string(delayed.Remark)))
	p.sendInDebt(1)
	p.send("Other", 0, "free")

	for _, req := range []*codec.Command{
		sendRequest("T", 0, "plain"),
		sendRequest("T", 0, "delayed", "DELAY", "1"),
		sendRequest("%RETRY%G", 0, "as a retry", "RETRY_TOPIC", "T"),
		batchRequest(t, 2, 10, nil),
	} {
		require.Contains(t, p.refused(req, protocol.ResponseFlowControl), "the topic T exceeds its quota of quota.send.bytes=1024")
	}
	usage := p.quotaUsage()
	require.Len(t, usage, 1)
	usage[0].DelayedMillis = 0
	require.Equal(t, codec.QuotaUsage{Owner: "topic", Name: "T", Action: "send", Bytes: 1024, Rejected: 4, Limiting: true}, usage[0])
	require.Regexp(t, `\nrmq_quota_rejected_total{[^}]*name="T"[^}]*} 4`, scraped(b))

	p.setTopic("T", "-quota.send.bytes,+quota.send.messages=1")
	require.NoError(t, p.conn.Start(sendCall(batchRequest(t, 1000, 10, nil), make(chan error, 1))))
	p.refused(sendRequest("T", 0, "a batch counts by its messages"), protocol.ResponseFlowControl)
	p.setTopic("T", "-quota.send.messages")
	p.send("T", 0, "free again")
	require.Empty(t, p.quotaUsage())
}

// Proves that pulls, pops and pops of lite topics get one message at the least, then wait for the quota of their group
// only, and resume when it is removed.
func TestReceiveQuota(t *testing.T) {
	_, m := startChats(t)
	p := m.peer
	m.subscribe("a", "b")
	for _, lite := range []string{"a", "b"} {
		p.say(lite, hugeDebt[:100<<10])
		p.send("T", 0, hugeDebt[:100<<10])
	}
	p.indexed()
	for group, next := range map[string]func(offset int64, poll time.Duration) *codec.Command{
		"pulling": func(offset int64, poll time.Duration) *codec.Command {
			return pullRequest("pulling", "T", 0, offset, "*", poll)
		},
		"popping": func(_ int64, poll time.Duration) *codec.Command {
			return popRequest("popping", "T", time.Hour, poll, "initMode=0")
		},
		m.group: func(_ int64, poll time.Duration) *codec.Command { return m.popRequest(poll) },
	} {
		p.require(p.setGroup(group, "+quota.receive.bytes", "100"), protocol.ResponseSuccess)
		require.Len(t, parseRecords(t, p.ask(next(0, time.Minute), nil).Body), 1, group)
		require.Contains(t, p.refused(next(1, 0), protocol.ResponseFlowControl), "the consumer group "+group+" exceeds its quota")
		over := p.call(next(1, time.Millisecond))
		require.Contains(t, []protocol.ResponseCode{protocol.ResponsePullRetryImmediately, protocol.ResponsePollingTimeout},
			protocol.ResponseCode(over.Code), group)

		done := make(chan error, 1)
		require.NoError(t, p.conn.Start(sendCall(next(1, time.Minute), done)))
		require.Len(t, p.pull("other", "T", 0, 0, "*", 0).records, 2)
		require.Empty(t, done, group)
		p.require(p.setGroup(group, "-quota.receive.bytes", ""), protocol.ResponseSuccess)
		require.NoError(t, <-done, group)
	}
}

// Proves that a stop responds to the requests that wait for a quota.
func TestStopEndsWaitsForQuotas(t *testing.T) {
	b, p := startSmall(t)
	p.send("T", 0, hugeDebt)
	p.send("T", 0, "second")
	p.require(p.setGroup("G", "+quota.receive.bytes", "100"), protocol.ResponseSuccess)
	require.Len(t, p.pull("G", "T", 0, 0, "*", 0).records, 1)
	waiting := p.start(pullRequest("G", "T", 0, 1, "*", time.Minute))
	until(t, "the pull waits", func() bool { return p.quotaUsage()[0].Limiting })
	require.NoError(t, stopBroker(b))
	got := <-waiting
	require.Equal(t, protocol.ResponsePullRetryImmediately, got.code)
	require.EqualValues(t, 1, got.header.NextBeginOffset)
}

// Proves that a user's quota covers all its topics and connections, also through a follower, and that nobody can have a send
// charged to another user.
func TestUserQuota(t *testing.T) {
	keys := []string{
		"authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"r"}`,
		`innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"n"}`,
	}
	h := newHub()
	lead, follow := startMember(t, h, 0, keys...), startMember(t, h, 1, keys...)
	h.electMember(t, lead, 0, follow)
	root := connectAs(t, lead, "root", "r")
	root.ask(withBody(request(codec.RequestAuthCreateUser, "username", "alice"),
		codec.UserInfo{Password: "a", Attributes: "+quota.send.bytes=1KiB"}), nil)
	require.Eventually(t, func() bool { return follow.meta.Users.Table().Attributes("alice") != nil }, eventually, tick)
	var alice codec.UserInfo
	root.ask(request(codec.RequestAuthGetUser, "username", "alice"), &alice)
	require.Equal(t, "+quota.send.bytes=1KiB", alice.Attributes)

	connectAs(t, follow, "alice", "a").send("T", 0, hugeDebt)
	connectAs(t, lead, "alice", "a").sendInDebt(1)
	for i, b := range []*Broker{lead, follow} {
		req := with(sendRequest("T"+strconv.Itoa(i), 0, "x"), codec.ExtForwardedUser, "root")
		require.Contains(t, connectAs(t, b, "alice", "a").refused(req, protocol.ResponseFlowControl), "the user alice")
		connectAs(t, b, "root", "r").ask(with(sendRequest("T", 0, "x"), codec.ExtForwardedUser, "alice"), nil)
	}
	root.ask(withBody(request(codec.RequestAuthUpdateUser, "username", "alice"), codec.UserInfo{Attributes: "-quota.send.bytes"}), nil)
	connectAs(t, follow, "alice", "a").send("T", 0, "free")
}

// Proves that a wrong quota is rejected with its fix, for each kind of owner.
func TestWrongQuotas(t *testing.T) {
	_, p := startSmall(t)
	user := codec.UserInfo{Password: "a", Attributes: "+quota.receive.bytes=much"}
	for says, resp := range map[string]*codec.Command{
		`quota.send.messages: "0" is not a rate`: p.call(topicRequest("T", "attributes", "+quota.send.messages=0")),
		"a topic has no such quota":              p.call(topicRequest("T", "attributes", "+quota.receive.messages=5")),
		"use quota.receive.messages or":          p.setGroup("G", "+quota.recieve.messages", "5"),
		"use bytes a second from 1":              p.call(withBody(request(codec.RequestAuthCreateUser, "username", "alice"), user)),
	} {
		require.NotZero(t, resp.Code, says)
		require.Contains(t, string(resp.Remark), says)
	}
}
