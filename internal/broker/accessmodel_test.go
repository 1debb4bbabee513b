package broker

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/names"
	"rmq/internal/disk/objectstore/s3test"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// plainUser is a row of the plain table against which the nodes are checked.
type plainUser struct {
	password string
	exists   bool
	disabled bool
	policies map[string]plainPolicy // by resource: one name, or all of a type
}

type plainPolicy struct {
	actions []string
	allow   bool
}

func (u *plainUser) may(action, resource string) bool {
	kind, _, _ := strings.Cut(resource, ":")
	for _, r := range []string{resource, kind + ":*"} {
		if p := u.policies[r]; slices.Contains(p.actions, action) {
			return p.allow && u.exists && !u.disabled
		}
	}
	return false
}

// waiting is a message in one of the places where it can be.
type waiting struct {
	message.Record
	team  string
	needs []string // the resources to which a reader needs Sub
}

// accessModel has two teams. Team a has the topic a, the consumer group a and the user a.
type accessModel struct {
	*replicaSet
	rng      *rand.Rand
	users    map[string]*plainUser
	messages []waiting
	secret   int
	inBucket bool
	outcomes map[string][2]int // by way: how often it was denied, and allowed
}

var modelTeams = []string{"a", "b"}

// Proves that after any grants, revocations, rotations, restarts and changes of leader, every way to a message at every node
// agrees with a plain table.
func TestAccessModel(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	seed := labtest.Seed(t)
	for i, topology := range []string{"pair", "raft"} {
		t.Run(topology, func(t *testing.T) {
			t.Parallel()
			keys := slices.Concat(smallDisk, s3test.Start(t).Keys(), protected, []string{"messageDelayLevel=1s 1h", "transactionTimeOut=3600000", "fileReservedSize=0"})
			// Each upload adds a manifest to the log. At the pace of smallDisk, that work would grow with the time of the test.
			keys = append(keys, "tieredStoreGroupCommitTimeout=1000", "cleanResourceInterval=200", "flushConsumerOffsetInterval=1000")
			m := &accessModel{
				replicaSet: startReplicaSet(t, topology, keys...),
				rng:        rand.New(rand.NewPCG(seed, uint64(i))),
				users:      map[string]*plainUser{"stranger": {}},
				outcomes:   map[string][2]int{},
			}
			for _, team := range modelTeams {
				m.found(team)
			}
			m.checkAll()

			faults := []func(){m.rotateSecret, m.restartOne, m.replaceOne, m.moveLead, m.moveLead, m.changeBehindOne, m.changeBehindOne, m.toBucket}
			for _, f := range m.rng.Perm(len(faults)) {
				for range 3 {
					m.changeRights()
					m.checkAll()
				}
				faults[f]()
				m.checkAll()
			}
			for way, n := range m.outcomes {
				require.NotContains(t, n, 0, "%s was denied and allowed", way)
			}
			t.Log(m.outcomes)
		})
	}
}

// found creates a team, with a message in each place.
func (m *accessModel) found(team string) {
	root := m.root()
	topic, group, dead := "Topic:"+team, "Group:"+team, "Topic:%DLQ%"+team
	m.create(team)
	for _, resource := range []string{topic, group, dead} {
		m.grant(team, resource, plainPolicy{[]string{"Pub", "Sub"}, true})
	}
	stored := func(req *codec.Command) message.Record {
		id, err := message.ParseID(root.ask(req, nil).GetString("msgId"))
		require.NoError(m.t, err)
		root.dispatched()
		return parseRecords(m.t, root.ask(request(codec.RequestViewMessageByID, "offset", fmt.Sprint(id.Pos)), nil).Body)[0]
	}
	add := func(r message.Record, needs ...string) {
		m.messages = append(m.messages, waiting{r, team, append(needs, topic)})
	}
	send := func(kind string, props ...string) message.Record {
		return stored(sendRequest(team, 0, kind+" of "+team, append(props, "KEYS", "k")...))
	}

	add(send("plain"))
	add(send("timed", "TIMER_DELAY_SEC", "3600"))
	add(stored(half(team, "half of "+team, "KEYS", "k")))
	delayed := send("delayed", "DELAY", "2")
	add(delayed)
	root.ask(sendBackRequest(new(send("waiting retry")), team, 2), nil)
	add(root.await(string(delayed.Topic), int(delayed.QueueID), delayed.QueueOffset+1), group)
	root.ask(sendBackRequest(new(send("retry")), team, 1), nil)
	add(root.await("%RETRY%"+team, 0, 0), group)
	root.ask(sendBackRequest(new(send("dead letter")), team, -1), nil)
	add(root.await("%DLQ%"+team, 0, 0), dead)
}

func (m *accessModel) create(name string) {
	m.users[name] = &plainUser{password: fmt.Sprint(m.rng.Int()), exists: true, policies: map[string]plainPolicy{}}
	m.root().ask(withBody(request(codec.RequestAuthCreateUser, "username", name), codec.UserInfo{Password: m.users[name].password}), nil)
}

func (m *accessModel) grant(name, resource string, p plainPolicy) {
	m.t.Log("policy of", name, resource, p)
	e := codec.PolicyEntryInfo{Resource: resource, Actions: p.actions, Decision: map[bool]string{true: "Allow", false: "Deny"}[p.allow]}
	acl := codec.ACLInfo{Policies: []codec.PolicyInfo{{Entries: []codec.PolicyEntryInfo{e}}}}
	m.root().ask(withBody(request(codec.RequestAuthUpdateACL, "subject", "User:"+name), acl), nil)
	m.users[name].policies[resource] = p
}

func oneOf[T any](rng *rand.Rand, all ...T) T { return all[rng.IntN(len(all))] }

func (m *accessModel) changeRights() {
	name := oneOf(m.rng, modelTeams...)
	u := m.users[name]
	update := func(change codec.UserInfo) {
		m.t.Log("update", name, change)
		m.root().ask(withBody(request(codec.RequestAuthUpdateUser, "username", name), change), nil)
	}
	switch n := m.rng.IntN(20); {
	case !u.exists:
		m.create(name)
		m.grant(name, "Group:*", plainPolicy{[]string{"Pub", "Sub"}, true})
	case u.disabled, n == 0:
		u.disabled = !u.disabled
		update(codec.UserInfo{UserStatus: map[bool]string{true: codec.UserDisabled, false: codec.UserEnabled}[u.disabled]})
	case n == 1:
		m.t.Log("delete", name)
		u.exists = false
		m.root().ask(request(codec.RequestAuthDeleteUser, "username", name), nil)
	case n == 2:
		m.users[name+" before"] = &plainUser{password: u.password}
		u.password += "x"
		update(codec.UserInfo{Password: u.password})
	case n < 7 && len(u.policies) > 0:
		resource := oneOf(m.rng, slices.Sorted(maps.Keys(u.policies))...)
		m.t.Log("revoke", name, resource)
		delete(u.policies, resource)
		m.root().ask(request(codec.RequestAuthDeleteACL, "subject", "User:"+name, "resource", resource), nil)
	default:
		resource := oneOf(m.rng, "Topic:a", "Topic:b", "Topic:*", "Group:a", "Group:b", "Group:*", "Topic:%DLQ%a", "Topic:%DLQ%b")
		actions := oneOf(m.rng, []string{"Sub"}, []string{"Pub", "Sub"})
		if strings.HasPrefix(resource, "Topic:") && m.rng.IntN(4) == 0 {
			actions = []string{"Pub"}
		}
		m.grant(name, resource, plainPolicy{actions, m.rng.IntN(4) > 0})
	}
}

func (m *accessModel) rotateSecret() {
	m.t.Log("rotate the node secret")
	m.secret++
	m.rotate(fmt.Sprint("s", m.secret-1), fmt.Sprint("s", m.secret))
	m.replaceOne()
}

func (m *accessModel) restartOne() {
	m.t.Log("restart")
	m.restart(m.rng.IntN(len(m.nodes)))
}

func (m *accessModel) replaceOne() {
	m.t.Log("replace a disk")
	m.replaceDisk(m.follower())
}

func (m *accessModel) moveLead() {
	m.t.Log("change the leader")
	m.changeLeader(m.follower())
}

// changeBehindOne changes rights while a node is down, and checks that node before it has had time to catch up.
func (m *accessModel) changeBehindOne() {
	i := m.follower()
	m.t.Log("stop", i)
	m.stop(i)
	for range 4 {
		m.changeRights()
	}
	m.check(m.start(i), false)
}

func (m *accessModel) toBucket() {
	m.t.Log("move the messages to the bucket")
	for i := range m.nodes {
		m.restart(i, "fileReservedSize=1")
		m.settle()
	}
	m.inBucket = true
	m.root().evict()
}

func (m *accessModel) checkAll() {
	m.settle()
	for _, b := range m.nodes {
		m.check(b, true)
	}
}

// check tries every way at one node. One that has not settled may fail to serve, but must not allow more than the table.
func (m *accessModel) check(b *Broker, settled bool) {
	for who, u := range m.users {
		name, _, _ := strings.Cut(strings.TrimPrefix(who, "stranger"), " ")
		p := connectAs(m.t, b, name, u.password)
		try := func(way string, req *codec.Command, want bool, worked func(resp *codec.Command) bool) {
			resp := p.call(req.Clone())
			// A busy machine can cause an election, which is no verdict on rights.
			for end := time.Now().Add(eventually); want && settled && !worked(resp) && time.Now().Before(end); resp = p.call(req.Clone()) {
				require.NotEqual(m.t, int32(protocol.ResponseNoPermission), resp.Code, "%s by %s %v: %s", way, who, u, resp.Remark)
				m.settle()
			}
			if got := worked(resp); settled || got {
				require.Equal(m.t, want, got, "%s by %s %v at %s: %d %s", way, who, u, b.env.Conf().NodeName(), resp.Code, resp.Remark)
			}
			n := m.outcomes[way]
			n[map[bool]int{true: 1}[want]]++
			m.outcomes[way] = n
		}
		for _, w := range m.messages {
			m.tryReads(b, u, &w, try)
			if string(w.Topic) == w.team && settled && (m.raft || b.lead.Leads()) {
				tryWrites(u, &w, try)
			}
		}
		_ = p.conn.Close()
	}
}

type attempt func(way string, req *codec.Command, want bool, worked func(resp *codec.Command) bool)

func (m *accessModel) tryReads(b *Broker, u *plainUser, w *waiting, try attempt) {
	place := string(w.Topic)
	kind, _, _ := strings.Cut(string(w.Body), " of ")
	may := !slices.ContainsFunc(w.needs, func(r string) bool { return !u.may("Sub", r) })
	gives := func(resp *codec.Command) bool { return bytes.Contains(resp.Body, w.Body) }
	pull := func(group string) *codec.Command {
		return pullRequest(group, place, int(w.QueueID), w.QueueOffset, "*", 0)
	}

	try("view "+kind, request(codec.RequestViewMessageByID, "offset", fmt.Sprint(w.PhysicalOffset)), may, gives)
	try("browse "+kind, pull(names.ToolsGroup), may, gives)
	if !m.inBucket { // which has no index
		try("search "+kind, request(codec.RequestQueryMessage, "topic", place, "key", "k", "maxNum", "32",
			"beginTimestamp", "0", "endTimestamp", fmt.Sprint(w.StoreTimestamp+1000)), may, gives)
	}
	consumed := strings.HasSuffix(place, w.team) // not a topic that all teams share
	for _, group := range modelTeams {
		member := may && u.may("Sub", "Group:"+group)
		if member && (!consumed || group != w.team) {
			continue // allowed or not, it gives nothing that the user may not read
		}
		try("pull", pull(group), member, gives)
		lite := pull(group)
		lite.Code = int32(codec.RequestLitePullMessage)
		try("lite pull", lite, member, gives)
		// A pop that works takes the message, so only its admission is compared.
		passes := func(resp *codec.Command) bool { return resp.Code != int32(protocol.ResponseNoPermission) }
		if !member {
			passes = gives
		}
		if !member || b.lead.Leads() && place == w.team {
			try("peek", request(codec.RequestPeekMessage, "consumerGroup", group, "topic", place, "queueId", "-1", "maxMsgNums", "32"), member, passes)
			try("pop", popRequest(group, place, time.Hour, 0, fmt.Sprint("initMode=", map[bool]int{true: 1}[member])), member, passes)
		}
	}
}

func tryWrites(u *plainUser, w *waiting, try attempt) {
	stored := func(resp *codec.Command) bool { return resp.Err() == nil }
	topic := "Topic:" + w.team
	try("send", sendRequest(w.team, 1, "x"), u.may("Pub", topic), stored)
	try("send timed", sendRequest(w.team, 1, "x", "TIMER_DELAY_SEC", "3600"), u.may("Pub", topic), stored)
	for _, group := range modelTeams {
		consumes := u.may("Sub", topic) && u.may("Sub", "Group:"+group)
		try("send back", sendBackRequest(&w.Record, group, 2), consumes, stored)
		if produces := u.may("Pub", topic); consumes || !produces {
			try("send retry", sendRequest("%RETRY%"+group, 0, "x", "RETRY_TOPIC", w.team, "DELAY", "2"), consumes, stored)
		}
	}
}
