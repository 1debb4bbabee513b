package e2e

import (
	"html"
	"net/url"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves in Chromium that each page of the console opens in both languages, wide, on a phone and in the dark, without a fault of a script,
// a request to elsewhere or anything wider than the window; that times are those of the browser's zone; and that one action of each page
// is done in the cluster. RMQ_PICTURES=DIR keeps pictures.
func TestConsoleInBrowser(t *testing.T) {
	labtest.Needs(t, labtest.Tool(labtest.Chromium()))
	b := startBrowser(t)
	c, grpc := startWithGRPC(t, "broker-a", "broker-b")
	v := c.visit()
	c.fill()
	c.fillQuotas()
	c.fillPops(grpc)
	a := c.Client().Admin()
	message := v.links("/messages?topic=Orders")[0]
	_, group := v.read(v.http.Get(v.url + "/group?name=Shop"))
	member := html.UnescapeString(regexp.MustCompile(`/client\?[^"]+`).FindString(group))
	_, err := codec.Invoke(t.Context(), a, c.brokers["broker-a"].Addr, codec.RequestAuthCreateUser, &codec.UserHeader{Username: "alice"}, []byte(`{"password":"secret"}`))
	require.NoError(t, err)

	b.do("Emulation.setTimezoneOverride", map[string]any{"timezoneId": "Asia/Shanghai"})
	b.open(v.url)
	b.awaitLoad() // the page comes again in the zone of the browser
	require.Contains(t, b.eval("document.querySelector('footer').innerText"), "Asia/Shanghai, UTC+08:00")
	for _, p := range []struct{ name, path, want string }{
		// These come first, because their clients send no heartbeats.
		{"pop-group", "/group?name=Workers", "In flight"},
		{"lite-parent", "/topic?name=Chats", "session-59"},
		{"lite-topic", "/lite?topic=Chats&name=session-1", "Agents"},
		{"lite-group", "/group?name=Agents", "session-1"},
		{"lite-client", "/client?group=Agents&id=agent-1", "session-2"},
		{"cluster", "/", "broker-b"},
		{"topics", "/topics", "Orders"},
		{"topic", "/topic?name=Orders", "Last message"},
		{"groups", "/groups", "Shop"},
		{"group", "/group?name=Shop", "Subscriptions: Orders"},
		{"limited-group", "/group?name=Billing", "Limited by a quota"},
		{"messages", "/messages?topic=Orders", "<script>"},
		{"message", message, "<script>document.title='run'</script>"},
		{"dead", "/dead", "Bank"},
		{"letters", "/dead?group=Bank", "Send the chosen ones again"},
		{"clients", "/clients", "Shop"},
		{"client", member, "Orders"},
		{"trace", "/trace?find=k1", "No client has written traces"},
		{"users", "/users", "alice"},
		{"user", "/user?cluster=DefaultCluster&name=alice", "This user has no policies."},
		{"config", "/config", "brokerClusterName"},
	} {
		b.open(v.url + p.path)
		require.Contains(t, b.text(), p.want, p.name)
		require.Equal(t, "en", b.eval("document.documentElement.lang"))
		b.looks(p.name)
		b.loaded(func() { b.eval("document.querySelector('a.language').click()") })
		require.Equal(t, "zh-CN", b.eval("document.documentElement.lang"))
		b.looks(p.name + "-zh")
		b.loaded(func() { b.eval("document.querySelector('a.language').click()") })
		require.NotEqual(t, "run", b.eval("document.title"), "what users have stored was run")
	}

	b.look(1280, false)
	b.open(v.url + "/")
	require.Contains(t, b.press("wipe", map[string]string{"broker": "broker-a"}), "producers leave broker broker-a")
	route, err := a.Route(t.Context(), "Orders")
	require.NoError(t, err)
	for _, q := range route.QueueDatas {
		require.Equal(t, q.BrokerName == "broker-b", q.Perm&protocol.PermWrite != 0, q.BrokerName)
	}
	b.press("add", map[string]string{"broker": "broker-a"})

	b.loaded(func() { b.key("2") }) // the keyboard leads to the topics, and into their search
	b.key("/")
	require.Equal(t, "find", b.eval("document.activeElement.name"))
	require.Contains(t, b.press("make", map[string]string{"topic": "Made", "queues": "3"}), "topic Made has 3 queues")
	b.open(v.url + "/topic?name=Made")
	require.Contains(t, b.press("send", map[string]string{"body": "from a browser"}), "is stored")
	require.Len(t, v.links("/messages?topic=Made"), 1)

	b.open(v.url + "/group?name=Bank")
	require.Contains(t, b.press("reset", map[string]string{"to": "begin"}), "It skips 0 messages, and gets 20 again.")
	b.looks("question")
	require.Contains(t, b.confirm(), "was moved in 4 queues of topic Orders, to the first message")
	stats, err := a.ConsumeStats(t.Context(), "Bank", "Orders")
	require.NoError(t, err)
	for q, o := range stats.OffsetTable {
		require.Zero(t, o.ConsumerOffset, q)
	}

	b.open(v.url + message)
	require.Contains(t, b.press("again", nil), "Send a copy to all")
	require.Contains(t, b.confirm(), "a copy is stored as ")
	require.Len(t, v.links("/messages?topic=Orders"), 21)

	letter, err := url.Parse(v.links("/dead?group=Bank")[0])
	require.NoError(t, err)
	b.open(v.url + "/dead?group=Bank")
	b.eval(`document.querySelector('input[value="` + letter.Query().Get("at") + `"]').click()`)
	require.Contains(t, b.press("again", nil), "messages sent to consumer group Bank again: 1")

	b.open(v.url + "/config")
	require.Contains(t, b.press("set", map[string]string{"key": "autoCreateTopicEnable", "value": "false"}), "took autoCreateTopicEnable=false")
	config, err := a.BrokerConfig(t.Context(), c.brokers["broker-a"].Addr)
	require.NoError(t, err)
	require.Equal(t, "false", config["autoCreateTopicEnable"])

	require.NoError(t, c.brokers["broker-b"].Stop())
	b.open(v.url + "/")
	require.Contains(t, b.text(), "broker-b")
	b.looks("cluster-fault")
	b.clean(v.url)
}

// Proves in Chromium that two teams log in one after the other, and that each sees and changes only its own; that an open page looks
// old while the cluster does not respond; and that it ends with its user's rights.
func TestConsoleTeamsInBrowser(t *testing.T) {
	labtest.Needs(t, labtest.Tool(labtest.Chromium()))
	b := startBrowser(t)
	c := startTeams(t)
	v := c.console(withSecret)
	logIn := func(user, password string) string {
		return b.press("login", map[string]string{"user": user, "password": password})
	}
	b.open(v.url + "/topics")
	b.awaitLoad() // the page comes again in the zone of the browser
	require.Contains(t, logIn("red", "guess"), "unknown user or wrong password")
	b.looks("login")

	for _, team := range [][2]string{{"red", "blue"}, {"blue", "red"}} {
		own, other := team[0], team[1]
		b.open(v.url + "/topics")
		require.Contains(t, logIn(own, own+"-secret"), own+"-orders")
		for path, want := range pagesOf(own) {
			b.open(v.url + path)
			require.Contains(t, b.text(), want, path)
			require.NotContains(t, b.text(), other+"-", path)
		}
		for path, hidden := range pagesOf(other) {
			b.open(v.url + path)
			require.NotContains(t, b.text(), hidden, path)
		}
		require.Contains(t, b.press("logout", nil), "Log in")
	}

	logIn("blue", "blue-secret")
	b.looks("team-cluster")
	b.open(v.url + "/trace?find=k")
	b.looks("team-trace")
	b.open(v.url + "/topic?name=blue-orders")
	require.Contains(t, b.press("change", map[string]string{"reserve.time": "5"}), "of them are older than 5 h")
	require.Contains(t, b.confirm(), "is changed: Retention in hours: 5\n")
	b.open(v.url + "/group?name=blue-billing")
	require.Contains(t, b.press("change", map[string]string{"consumeEnable": "false"}), "consuming is switched off")
	b.eval("document.querySelector('details').open = true")
	b.looks("team-group")

	const isOld = "refresh().then(() => !document.getElementById('old').hidden)"
	require.Equal(t, false, b.eval(isOld))
	require.NoError(t, c.brokers["broker-a"].Stop())
	require.Equal(t, true, b.eval(isOld))
	b.eval("document.querySelector('footer').id = 'kept'")
	require.Equal(t, "kept", b.eval("refresh().then(() => document.querySelector('footer').id)"), "the time of the page")
	b.looks("old")
	require.NoError(t, c.brokers["broker-a"].Launch(t.Context()))
	c.routed("%RETRY%blue-billing")
	require.Equal(t, false, b.eval(isOld))

	b.loaded(func() {
		c.ask(codec.RequestAuthUpdateUser, &codec.UserHeader{Username: "blue"}, &codec.UserInfo{UserStatus: "disable"})
	})
	require.Contains(t, b.text(), "Log in")
	require.NotContains(t, b.text(), "blue-")
}

// misfits lists the names and addresses in tables and headings that break, and a table that has to be scrolled.
const misfits = `{
	const main = document.querySelector('main');
	const found = main.scrollWidth > main.clientWidth ? ['main has ' + main.scrollWidth + ' px'] : [];
	for (const texts = document.createTreeWalker(main, NodeFilter.SHOW_TEXT); texts.nextNode();) {
		const node = texts.currentNode;
		if (!node.parentElement.closest('td, th, h1, h2') || node.parentElement.closest('.text')) continue;
		for (const word of node.data.matchAll(/[!-~]+/g)) {
			const range = new Range();
			range.setStart(node, word.index);
			range.setEnd(node, word.index + word[0].length);
			if (word[0].length <= 32 && range.getClientRects().length > 1) found.push(word[0]);
		}
	}
	found;
}`

// looks takes pictures of the page as different people see it, and fails where something is wider than the window or breaks.
func (b *browser) looks(name string) {
	b.t.Helper()
	for _, look := range []struct {
		name  string
		width int
		dark  bool
	}{{"wide", 1280, false}, {"phone", 390, false}, {"dark", 1280, true}} {
		b.look(look.width, look.dark)
		require.LessOrEqual(b.t, b.eval("document.documentElement.scrollWidth"), float64(look.width), "%s is wider than the window of a %s", name, look.name)
		require.Empty(b.t, b.eval(misfits), "%s, %s", name, look.name)
		b.picture(name + "-" + look.name)
	}
}
