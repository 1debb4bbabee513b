package e2e

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/client"
	"rmq/internal/front/console"
	"rmq/internal/front/overview"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/sim"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication/modes"
	"rmq/test/internal/access"
)

// teams is a cluster with access control. The users red and blue each have a topic with two messages, a trace, and a
// consumer group with a dead letter, all named after them. Red may only publish and consume; blue may do everything with its own.
type teams struct {
	*cluster
	root   *client.Admin
	addr   string
	first  map[string]*client.SendResult // the message that became a dead letter
	logged labtest.Text                  // of the broker and the console
}

func startTeams(t *testing.T) *teams {
	t.Helper()
	keys := access.Keys()
	keys["traceTopicEnable"] = "true"
	keys["recallMessageEnable"] = "true"
	c := &teams{cluster: startClusterWith(t, keys), first: map[string]*client.SendResult{}}
	c.log = slog.New(slog.NewTextHandler(&c.logged, nil))
	c.add("broker-a", modes.None)
	c.addr = c.brokers["broker-a"].Addr
	c.root = c.Client(func(o *client.Options) { o.Credentials = access.Root }).Admin()
	c.routed(overview.TraceTopic)

	for team, actions := range map[string]string{"red": "Pub Sub", "blue": "All"} {
		topic, group := team+"-orders", team+"-billing"
		c.user(team)
		c.allow(team, actions, nil, "Topic:"+team+"-*", "Group:"+team+"-*", "Topic:%DLQ%"+team+"-*")
		c.topic(topic)
		c.first[team] = c.send(&client.Message{Topic: topic, Body: []byte(team + "-body"), Keys: []string{"k"}})
		c.send(&client.Message{Topic: topic, Body: []byte(team + "-next")})
		trace := strings.ReplaceAll(fmt.Sprintf("Pub|1||%s-shop|%s|ID||k", team, topic), "|", "\x01")
		c.send(&client.Message{Topic: overview.TraceTopic, Body: []byte(trace), Keys: []string{"k"}})
		c.join(team, group, topic)
		require.NoError(t, c.root.SetOffset(t.Context(), group, c.first[team].Queue, 1))
		c.sendBack(group, c.first[team], -1)
		c.routed("%DLQ%" + group)
	}
	return c
}

func (c *teams) ask(code codec.RequestCode, header, body any) {
	c.T.Helper()
	require.NoError(c.T, overview.Ask(c.T.Context(), c.root, c.addr, code, header, body, nil))
}

func (c *teams) user(name string) {
	c.T.Helper()
	c.ask(codec.RequestAuthCreateUser, &codec.UserHeader{Username: name}, &codec.UserInfo{Password: name + "-secret"})
}

func (c *teams) allow(user, actions string, from []string, resources ...string) {
	c.T.Helper()
	var p codec.PolicyInfo
	for _, r := range resources {
		p.Entries = append(p.Entries, codec.PolicyEntryInfo{Resource: r, Actions: strings.Fields(actions), SourceIPs: from, Decision: "Allow"})
	}
	c.ask(codec.RequestAuthCreateACL, &codec.ACLHeader{Subject: "User:" + user}, &codec.ACLInfo{Policies: []codec.PolicyInfo{p}})
}

func (c *teams) topic(name string) {
	c.T.Helper()
	require.NoError(c.T, c.root.CreateTopic(c.T.Context(), c.addr, protocol.NewTopicConfig(name, 1), ""))
	c.routed(name)
}

func (c *teams) routed(topic string) {
	c.T.Helper()
	labtest.Eventually(c.T, patience, "the route of "+topic, func() bool {
		_, err := c.root.Route(c.T.Context(), topic)
		return err == nil
	})
}

func (c *teams) send(m *client.Message) *client.SendResult {
	c.T.Helper()
	p, err := c.root.Client().NewProducer(client.ProducerOptions{Group: "P", Timeout: patience})
	require.NoError(c.T, err)
	res, err := p.Send(c.T.Context(), m)
	require.NoError(c.T, err)
	require.NoError(c.T, p.Close(c.T.Context()))
	return res
}

// sendBack fails a message in a group. Level -1 makes it a dead letter.
func (c *teams) sendBack(group string, sent *client.SendResult, level int32) {
	c.T.Helper()
	m, err := c.root.MessageByOffsetID(c.T.Context(), sent.OffsetID)
	require.NoError(c.T, err)
	c.ask(codec.RequestConsumerSendMsgBack, &codec.SendBackHeader{Group: group, Offset: m.CommitLogOffset, DelayLevel: level}, nil)
}

// join makes a member of a group that consumes nothing by itself.
func (c *teams) join(user, group, topic string) *client.Admin {
	c.T.Helper()
	a := c.Client(func(o *client.Options) {
		o.Credentials = auth.Credentials{AccessKey: user, SecretKey: user + "-secret"}
	}).Admin()
	beat := &codec.HeartbeatData{ClientID: user + "-client", ConsumerDataSet: []codec.ConsumerData{{
		GroupName:           group,
		ConsumeType:         codec.ConsumePassively,
		MessageModel:        "CLUSTERING",
		SubscriptionDataSet: []protocol.SubscriptionData{{Topic: topic, SubString: "*"}},
	}}}
	require.NoError(c.T, overview.Ask(c.T.Context(), a, c.addr, codec.RequestHeartBeat, nil, beat, nil))
	c.routed("%RETRY%" + group)
	return a
}

func withSecret(o *console.Options) { o.Credentials = access.Node }

// as returns a visitor who logs in as scripts do.
func (v *visitor) as(name string) *visitor {
	return &visitor{v.t, strings.Replace(v.url, "//", "//"+name+":"+name+"-secret@", 1), v.http}
}

func (v *visitor) status(path string) int {
	v.t.Helper()
	code, _ := v.read(v.http.Get(v.url + path))
	return code
}

// pagesOf returns the pages on which a team finds its things, each with a text that shows it.
func pagesOf(team string) map[string]string {
	all := map[string]string{}
	for path, want := range map[string]string{
		"/topics?all=1":                           "@-orders",
		"/topic?name=@-orders":                    "@-billing",
		"/groups":                                 "@-billing",
		"/group?name=@-billing":                   "@-orders",
		"/clients":                                "@-client",
		"/messages?topic=@-orders":                "@-body",
		"/messages?topic=@-orders&key=k":          "@-body",
		"/message?topic=@-orders&at=broker-a/0/0": "@-body",
		"/trace?find=k":                           "@-shop",
		"/dead":                                   "@-billing",
		"/dead?group=@-billing":                   "@-body",
	} {
		all[strings.ReplaceAll(path, "@", team)] = strings.ReplaceAll(want, "@", team)
	}
	return all
}

// Proves that a team sees and changes its own things and no others, without a right to the cluster, and only until its rights end.
func TestConsoleTeams(t *testing.T) {
	labtest.Long(t)
	c := startTeams(t)
	v := c.console(withSecret)
	red, blue := v.as("red"), v.as("blue")
	require.Equal(t, http.StatusUnauthorized, v.status("/topics"))

	// Blue's group also reads red's topic, by an operator's doing.
	require.NoError(t, c.root.SetOffset(t.Context(), "blue-billing", c.first["red"].Queue, 0))
	for team, other := range map[string]string{"red": "blue", "blue": "red"} {
		paths := pagesOf(team)
		paths["/dead/export?group="+team+"-billing"] = team + "-body"
		paths["/messages?id="+c.first[team].OffsetID] = team + "-body"
		for path, want := range paths {
			_, page := v.read(v.http.Get(v.as(team).url + path))
			require.Contains(t, page, want, path)
			require.NotContains(t, page, other+"-", path)
			require.NotContains(t, page, "access denied", path)
			_, page = v.read(v.http.Get(v.as(other).url + path))
			require.NotContains(t, page, want, path)
		}
	}
	require.NotContains(t, red.page("/topics?all=1"), "TBW102")
	require.NotContains(t, red.page("/dead?group=blue-billing"), "has no dead letters")
	require.Equal(t, http.StatusForbidden, red.status("/users"))
	require.NotContains(t, red.page("/config?node="+c.NameServer), "kvConfigPath")
	require.Contains(t, red.press("/", "wipe", "broker", "broker-a"), "needs Update on the cluster")
	require.NotContains(t, red.page("/topic?name=red-orders"), "Delete the topic")
	require.Contains(t, red.press("/topic?name=red-orders", "delete", "topic", "red-orders", "again", "red-orders"), "access denied")
	require.Contains(t, red.press("/topic?name=red-orders", "send", "topic", "blue-orders", "body", "x"), "access denied")
	require.Contains(t, red.press("/topic?name=red-orders", "send", "topic", "red-orders", "body", "x"), "is stored")
	require.Contains(t, red.press("/dead?group=red-billing", "all", "group", "red-billing"), "again: 1")
	require.Contains(t, blue.press("/topics", "make", "topic", "blue-new", "queues", "1", "cluster", "DefaultCluster"), "has 1 queues")
	require.Contains(t, blue.press("/topic?name=blue-orders", "delete", "topic", "blue-orders", "again", "blue-orders"), "is deleted")
	require.Contains(t, c.logged.String(), "request=DELETE_TOPIC_IN_BROKER user=blue")

	_, page := v.read(v.http.Get(red.url + "/topics"))
	code, _ := v.read(v.http.PostForm(blue.url+"/topics", url.Values{"do": {"make"}, "token": {formToken.FindStringSubmatch(page)[1]}}))
	require.Equal(t, http.StatusForbidden, code, "the token of another login")

	c.ask(codec.RequestAuthDeleteACL, &codec.ACLHeader{Subject: "User:red", Resource: "Topic:red-*"}, nil)
	require.NotContains(t, red.page("/topics"), "red-orders")
	c.ask(codec.RequestAuthDeleteUser, &codec.UserHeader{Username: "red"}, nil)
	require.Equal(t, http.StatusUnauthorized, red.status("/topics"))
	require.Contains(t, c.logged.String(), `msg="console login failed" user=red`)
	require.NotContains(t, c.logged.String(), "-secret")
}

// Proves that operators of the password file and users log in side by side, that policies judge the browser's address, and who gets profiles.
func TestConsoleLogins(t *testing.T) {
	c := startTeams(t)
	file := filepath.Join(t.TempDir(), "passwords")
	require.NoError(t, os.WriteFile(file, []byte("olga:olga-secret\n"), 0o600))
	olga := c.console(withSecret, func(o *console.Options) { o.PasswordFile = file }).as("olga")
	require.Contains(t, olga.press("/topic?name=red-orders", "type", "topic", "red-orders", "type", "FIFO"), "takes messages")
	require.Regexp(t, `request=UPDATE_AND_CREATE_TOPIC .*consoleLogin=olga`, c.logged.String())
	require.Contains(t, c.logged.String(), "do=type user=olga")

	con, err := console.New(console.Options{NameServers: []string{c.NameServer}, PasswordFile: file, Credentials: access.Node, UsersNeedTLS: true})
	require.NoError(t, err)
	get := func(h http.Handler, address, user, from string) int {
		r := httptest.NewRequest(http.MethodGet, address, nil)
		r.RemoteAddr = from + ":5"
		r.SetBasicAuth(user, user+"-secret")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code
	}
	c.allow("red", "Sub", []string{"192.0.2.0/24", "127.0.0.1"}, "Topic:red-*")
	page := "://localhost/message?at=" + c.first["red"].OffsetID
	require.Equal(t, http.StatusOK, get(con, "https"+page, "red", "192.0.2.1"))
	require.Equal(t, http.StatusForbidden, get(con, "https"+page, "red", "198.51.100.1"))
	require.Equal(t, http.StatusUnauthorized, get(con, "http"+page, "red", "192.0.2.1"))
	require.Equal(t, http.StatusOK, get(con, "http"+page, "olga", "192.0.2.2"))

	profiles := con.Guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for user, want := range map[string]int{"olga": 200, "root": 200, "blue": 403, "nobody": 401} {
		require.Equal(t, want, get(profiles, "/debug/pprof/", user, "127.0.0.1"), user)
	}
}

// Proves that a broker's console, first opened while the name server is down, demands a login and shows the fault. Its details
// need a right to the cluster.
func TestConsoleLoginWithoutNameServer(t *testing.T) {
	c := startTeams(t)
	ns := sim.StartNameServer(t, nil)
	v := c.console(withSecret, func(o *console.Options) {
		o.NameServers = []string{ns.Addr}
		o.Broker = c.addr
		o.UsersRequired = func() bool { return true }
	})
	require.NoError(t, ns.Stop())

	require.Equal(t, http.StatusUnauthorized, v.status("/"))
	require.Regexp(t, `(?s)Critical.*What to do`, v.as("root").page("/"))
	page := v.as("red").page("/")
	require.Contains(t, page, "Critical")
	require.NotContains(t, page, "What to do")
}
