package broker

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/txn/transaction"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/withheld"
	"rmq/message"
	"rmq/remoting/protocol"
)

const noRight = protocol.ResponseNoPermission

// startProtected starts a broker with the topics A and B, and returns its super user.
func startProtected(t *testing.T) *peer {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), protected...)})
	root := connectAs(t, b, "root", "r")
	root.ask(topicRequest("A"), nil)
	root.ask(topicRequest("B"), nil)
	return root
}

// putPolicies allows a user Pub and Sub on resources, and denies them on those that begin with a minus.
func (p *peer) putPolicies(user string, resources ...string) {
	var policy codec.PolicyInfo
	for _, r := range resources {
		e := codec.PolicyEntryInfo{Resource: r, Actions: []string{"Pub", "Sub"}, Decision: "Allow"}
		if name, denied := strings.CutPrefix(r, "-"); denied {
			e.Resource = name
			e.Decision = "Deny"
		}
		policy.Entries = append(policy.Entries, e)
	}
	acl := codec.ACLInfo{Policies: []codec.PolicyInfo{policy}}
	p.ask(withBody(request(codec.RequestAuthCreateACL, "subject", "User:"+user), acl), nil)
}

// newUser creates a user with policies as for putPolicies, and connects it.
func (p *peer) newUser(t *testing.T, name string, resources ...string) *peer {
	p.ask(withBody(request(codec.RequestAuthCreateUser, "username", name), `{"password":"p"}`), nil)
	p.putPolicies(name, resources...)
	return connectSideAs(t, p.b, name, "p", &consumerSide{})
}

// aboutSent returns a request that names a sent message by its position.
func aboutSent(t *testing.T, sent *codec.Command, code codec.RequestCode, fields ...string) *codec.Command {
	id, err := message.ParseID(sent.GetString("msgId"))
	require.NoError(t, err)
	return request(code, append(fields, "offset", strconv.FormatInt(id.Pos, 10))...)
}

// bodiesOf returns the bodies of the messages in the response to req.
func (p *peer) bodiesOf(req *codec.Command) []string {
	return pulled{records: parseRecords(p.tb, p.call(req).Body)}.bodies()
}

// Proves that a waiting message is shown to those who may read its topic, without a right to the system topic or the group
// of tools, and to nobody else, whatever their right to those.
func TestWaitingMessagesKeepTheirRights(t *testing.T) {
	root := startProtected(t)
	team := root.newUser(t, "team", "Topic:B", "Group:G*", "Topic:%DLQ%G", "-Topic:*")
	wide := root.newUser(t, "wide", "*", "-Topic:B")
	for _, c := range []struct {
		place string
		queue int
		send  *codec.Command
	}{
		{message.TopicTimer, 0, sendRequest("B", 0, "b", "KEYS", "k", message.PropTimerDelaySec, "600")},
		{message.TopicSchedule, 17, sendRequest("B", 0, "b", "KEYS", "k", message.PropDelay, "18")},
		{names.TopicTransHalf, 0, half("B", "b", "KEYS", "k")},
		{"%RETRY%G", 0, sendRequest("%RETRY%G", 0, "b", "KEYS", "k", names.PropRetryTopic, "B")},
		{"%RETRY%G_B", 0, sendRequest("%RETRY%G_B", 0, "b", "KEYS", "k")},
		{"%DLQ%G", 0, sendRequest("%DLQ%G", 0, "b", "KEYS", "k", names.PropRetryTopic, "B")},
	} {
		wide.refused(c.send.Clone(), noRight)
		sent := team.call(c.send)
		team.require(sent, protocol.ResponseSuccess)
		root.dispatched()
		for _, look := range []*codec.Command{
			pullRequest(names.ToolsGroup, c.place, c.queue, 0, "*", 0),
			aboutSent(t, sent, codec.RequestViewMessageByID),
			request(codec.RequestQueryMessage, "topic", c.place, "key", "k", "maxNum", "9", "beginTimestamp", "0", "endTimestamp", "9999999999999"),
		} {
			require.Empty(t, wide.bodiesOf(look.Clone()), "%s by %d", c.place, look.Code)
			require.Equal(t, []string{"b"}, team.bodiesOf(look), "%s by %d", c.place, look.Code)
		}
		require.Empty(t, wide.bodiesOf(pullRequest("W", c.place, c.queue, 0, "*", 0)), c.place)
		require.Empty(t, wide.bodiesOf(popRequest("Popping", c.place, time.Minute, 0, "initMode=0")), c.place)
		wide.refused(aboutSent(t, sent, codec.RequestConsumerSendMsgBack, "group", "W", "delayLevel", "1"), noRight)
	}

	wide.refused(pullRequest("W", names.TopicTransOp, 0, 0, "*", 0), noRight)
	wide.refused(pullRequest(transaction.Group, names.TopicTransHalf, 0, 0, "*", 0), noRight)
	wide.refused(sendRequest(names.ReviveTopicPrefix+"DefaultCluster", 0, "x"), noRight)
	root.call(topicRequest(message.TopicTables))
	wide.refused(pullRequest("W", message.TopicTables, 0, 0, "*", 0), protocol.ResponseTopicNotExist)

	root.putPolicies("team", "-Group:"+names.ToolsGroup)
	team.refused(pullRequest(names.ToolsGroup, "B", 0, 0, "*", 0), noRight)
}

// Proves that a user with the right to one of its group's two topics neither gets nor skips the retries that a member with both will get.
func TestRetriesOfTwoTopics(t *testing.T) {
	root := startProtected(t)
	one := root.newUser(t, "one", "Topic:A", "Group:G")
	both := root.newUser(t, "both", "Topic:A", "Topic:B", "Group:G")
	const retries = "%RETRY%G"
	for _, body := range []string{"A0", "B1", "A2"} {
		both.send(retries, 0, body, names.PropRetryTopic, body[:1])
	}
	root.dispatched()

	require.Equal(t, []string{"A0"}, one.bodiesOf(popRequest("G", retries, time.Hour, 0)))
	one.refused(popRequest("G", retries, time.Hour, time.Minute), noRight)
	rest := both.pop(popRequest("G", retries, time.Hour, 0))
	require.Len(t, rest, 2)
	require.Equal(t, protocol.ResponseSuccess, both.hide("G", retries, rest[0], 0))
	one.refused(popRequest("G", retries, time.Hour, time.Minute), noRight)
	require.Equal(t, []string{"B1"}, both.bodiesOf(popRequest("G", retries, time.Hour, 0)))

	both.beat("of-both", "G", "B")
	require.Equal(t, []string{"A0"}, one.pull("G", retries, 0, 0, "*", 0).bodies())
	require.Equal(t, "1", one.call(pullRequest("G", retries, 0, 0, "*", 0)).GetString("nextBeginOffset"))
	require.Contains(t, one.refused(pullRequest("G", retries, 0, 1, "*", time.Minute), noRight), "Topic:B")
	require.Equal(t, []string{"A0", "A2"}, one.pull(names.ToolsGroup, retries, 0, 0, "*", 0).bodies())
}

// Proves that the right to a group is not enough to give its consumers a message, or to end their subscription.
func TestGroupRightOpensNoTopic(t *testing.T) {
	root := startProtected(t)
	team := root.newUser(t, "team", "Topic:B", "Group:G")
	shop := root.newUser(t, "shop", "Topic:A", "Group:*", "Topic:%DLQ%S")
	team.send("%RETRY%G", 0, "b", names.PropRetryTopic, "B")
	sent := shop.send("A", 0, "a", names.PropRetryTopic, "B")
	root.dispatched()
	shop.refused(sendRequest("%RETRY%G", 0, "without a topic"), noRight)

	team.beat("of-team", "G", "B")
	team.send("%RETRY%G", 0, "without a topic")
	shop.refused(sendRequest("%RETRY%G", 0, "without a topic"), noRight)
	shop.refused(sendRequest("%RETRY%G", 0, "a", names.PropRetryTopic, "A"), noRight)
	shop.refused(aboutSent(t, sent, codec.RequestConsumerSendMsgBack, "group", "G", "delayLevel", "1"), noRight)
	shop.refused(request(codec.RequestConsumeMessageDirectly, "consumerGroup", "G", "msgId", sent.GetString("msgId")), noRight)

	shop.ask(aboutSent(t, sent, codec.RequestConsumerSendMsgBack, "group", "S", "delayLevel", "-1"), nil)
	require.Equal(t, []string{"a"}, shop.pull("S", "%DLQ%S", 0, 0, "*", 0).bodies(), "it belongs to A, whatever it has claimed")

	shop.beat("of-shop", "G", "A")
	require.NotNil(t, root.b.clients.Consumers.Subscription("G", "B"))
}

// Proves that a consumer leaves its group with any right that its heartbeat needs, and that others stay.
func TestRevokedMembersLeave(t *testing.T) {
	root := startProtected(t)
	for _, name := range []string{"deleted", "password", "topic", "group", "stays"} {
		root.newUser(t, name, "Topic:A", "Group:G").beat(name, "G", "A")
	}
	root.ask(request(codec.RequestAuthDeleteUser, "username", "deleted"), nil)
	root.ask(withBody(request(codec.RequestAuthUpdateUser, "username", "password"), `{"password":"new"}`), nil)
	root.putPolicies("topic", "-Topic:A")
	root.putPolicies("group", "-Group:G")
	root.putPolicies("stays", "-Topic:B")

	root.b.clients.RemoveRevoked()
	members := root.b.clients.Consumers
	require.Eventually(t, func() bool { return len(members.ClientIDs("G")) <= 1 }, eventually, time.Millisecond)
	require.Equal(t, []string{"stays"}, members.ClientIDs("G"))
}

// Proves that a user cannot name the born host, and that Deny on the template keeps its sends from creating topics.
func TestSendsOfUsers(t *testing.T) {
	root := startProtected(t)
	shop := root.newUser(t, "shop", "Topic:A*")
	shop.ask(with(sendRequest("A1", 0, "x"), codec.ExtForwardedFor, "192.0.2.7:5"), nil)
	born := message.Host(root.pull("G", "A1", 0, 0, "*", 0).records[0].BornHost)
	require.True(t, born.Addr().IsLoopback(), born)
	shop.refused(sendRequest(names.TopicAutoCreate, 0, "x"), noRight)

	root.putPolicies("shop", "-Topic:"+names.TopicAutoCreate)
	shop.refused(sendRequest("A2", 0, "x"), noRight)
	require.Nil(t, root.b.meta.Topics.Get("A2"))
	shop.send("A1", 0, "x")
}

// Proves that a bare topic name in a retry belongs to the group's namespace, and that this opens no message from outside.
func TestRetriesInNamespace(t *testing.T) {
	root := startProtected(t)
	root.ask(topicRequest("ns%A"), nil)
	shop := root.newUser(t, "shop", "Topic:ns%*", "Group:ns%*", "Topic:%DLQ%ns%*")
	outside := root.newUser(t, "outside", "Topic:A", "Topic:B", "Group:*", "Topic:%DLQ%*")
	giveUp := func(body, topic string, more ...string) *codec.Command {
		return with(sendRequest("%RETRY%ns%G", 0, body, append(more, names.PropRetryTopic, topic)...), "j", "99") // reconsumeTimes
	}
	shop.ask(giveUp("inside", "A"), nil)
	shop.ask(giveUp("resent", "A", message.PropWait, "false"), nil)
	shop.ask(giveUp("of another broker", "C"), nil)
	shop.refused(giveUp("x", "B"), noRight)
	shop.refused(giveUp("x", "other%A"), noRight)
	outside.refused(giveUp("x", "A"), noRight)
	outside.ask(giveUp("B outside", "B"), nil)
	sent := outside.send("A", 0, "A outside")
	outside.ask(aboutSent(t, sent, codec.RequestConsumerSendMsgBack, "group", "ns%G", "delayLevel", "-1"), nil)

	const dead = "%DLQ%ns%G"
	earlier := msgstore.Draft{Message: message.Message{Topic: dead, Body: []byte("of an earlier release")}}
	earlier.BornHost, earlier.StoreHost = root.b.env.StoreHost, root.b.env.StoreHost
	earlier.Replace(names.PropRetryTopic, "A")
	require.Nil(t, root.b.store.StoreInternal(&earlier))
	root.dispatched()
	require.Equal(t, []string{"inside", "resent", "of another broker", "of an earlier release"},
		shop.pull(names.ToolsGroup, dead, 0, 0, "*", 0).bodies())
	require.Equal(t, []string{"B outside", "A outside"}, outside.pull(names.ToolsGroup, dead, 0, 0, "*", 0).bodies())
}

// Proves that each retry which its group may no longer read becomes one dead letter, and blocks neither the later retries nor a
// reader of the dead letters.
func TestRetriesWithoutRight(t *testing.T) {
	const retries, dead, old = "%RETRY%G", "%DLQ%G", 40
	for way, consume := range map[string]func(p *peer, group, topic string) []string{
		"pull": func(p *peer, group, topic string) []string {
			first := p.call(pullRequest(group, topic, 0, 0, "*", 0))
			if len(first.Body) > 0 {
				return parsePulled(t, first).bodies()
			}
			p.require(first, protocol.ResponsePullRetryImmediately)
			return p.pull(group, topic, 0, 0, "*", 0).bodies() // as after a lost response
		},
		"pop": func(p *peer, group, topic string) []string {
			return p.bodiesOf(popRequest(group, topic, time.Hour, 0, "initMode=0"))
		},
	} {
		root := startProtected(t)
		app := root.newUser(t, "app", "Topic:A", "Topic:B", "Group:*", "Topic:"+dead)
		for range old {
			app.send(retries, 0, "old", names.PropRetryTopic, "A")
		}
		root.dispatched()
		if way == "pop" {
			taken := app.pop(popRequest("G", retries, time.Hour, 0, "maxMsgNums=1"))
			require.Equal(t, protocol.ResponseSuccess, app.hide("G", retries, taken[0], 0))
		}
		root.putPolicies("app", "-Topic:A")
		app.beat("of-app", "G", "B")
		app.send(retries, 0, "new", names.PropRetryTopic, "B")
		root.dispatched()
		require.Equal(t, []string{"new"}, consume(app, "G", retries), way)

		require.Equal(t, strconv.Itoa(old), app.send(dead, 0, "dead", names.PropRetryTopic, "B").GetString("queueOffset"), way)
		root.dispatched()
		require.Equal(t, []string{"dead"}, consume(app, "Reader", dead), way)
		require.Equal(t, []int64{old - 1}, withheld.Offsets(app.call(pullRequest(names.ToolsGroup, dead, 0, old-1, "*", 0)).Remark))
		root.putPolicies("app", "Topic:A")
		require.Equal(t, []string{"old", "dead"}, app.pull("Reader", dead, 0, old-1, "*", 0).bodies(), way)
	}
}

// Proves that a follower, which cannot store the dead letter, sends the group to the leader.
func TestRetryWithoutRightAtFollower(t *testing.T) {
	eachReplicaSet(t, func(t *testing.T, s *replicaSet) {
		root := s.root()
		root.newUser(t, "app", "Group:G")
		root.send("%RETRY%G", 0, "old", names.PropRetryTopic, "A")
		s.settle()
		p := connectAs(t, s.nodes[s.follower()], "app", "p")
		until(t, "the follower has the topic", func() bool { return p.b.meta.Topics.Get("%RETRY%G") != nil })
		resp := p.call(pullRequest("G", "%RETRY%G", 0, 0, "*", time.Minute))
		p.require(resp, protocol.ResponsePullRetryImmediately)
		require.Equal(t, "0 0", resp.GetString("nextBeginOffset")+" "+resp.GetString("suggestWhichBrokerId"))
	}, protected...)
}
