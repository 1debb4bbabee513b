package e2e

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/test/internal/goclient"
)

// front is a reverse proxy before a console. It stays while the console is replaced, as by a restart.
type front struct {
	url  string
	back atomic.Pointer[url.URL]
	far  atomic.Bool // its browsers count as those of another host
}

func startFront(t *testing.T, v *visitor) *front {
	f := &front{}
	f.serve(t, v.url)
	s := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(f.back.Load())
			if f.far.Load() {
				r.SetXForwarded()
			}
		},
		ErrorLog: log.New(io.Discard, "", 0),
	})
	t.Cleanup(s.Close)
	f.url = s.URL
	return f
}

func (f *front) serve(t *testing.T, address string) {
	to, err := url.Parse(address)
	require.NoError(t, err)
	f.back.Store(to)
}

// lose makes the proxy find no server.
func (f *front) lose(t *testing.T) {
	gone := httptest.NewServer(nil)
	gone.Close()
	f.serve(t, gone.URL)
}

func (b *browser) value(field string) any {
	b.t.Helper()
	return b.eval(fmt.Sprintf("document.querySelector('details[open] [name=%q]').value", field))
}

func (b *browser) click(selector string) string {
	b.t.Helper()
	b.loaded(func() { b.eval(fmt.Sprintf("document.querySelector(%q).click()", selector)) })
	return b.text()
}

// notice reads the page again as its script does, and returns the notice above it.
func (b *browser) notice() any {
	b.t.Helper()
	return b.eval("refresh().then(() => document.getElementById('old').checkVisibility() ? document.getElementById('old').innerText : '')")
}

// Proves in Chromium that a form names its target, checks its fields in the page's language, keeps its input, is sent once,
// stores text as typed, and asks before it skips messages.
func TestConsoleFormsInBrowser(t *testing.T) {
	labtest.Needs(t, labtest.Tool(labtest.Chromium()))
	b := startBrowser(t)
	c := startCluster(t, "broker-a")
	v := c.visit()
	c.Topic("Typed", 8)
	topic := v.url + "/topic?name=Typed"
	b.open(topic)
	b.awaitLoad() // the page comes again in the zone of the browser
	require.Less(t, strings.Index(b.text(), "Send a message"), strings.Index(b.text(), "Queues"))

	const typed = "\nline 1\nline 2 "
	b.eval(fmt.Sprintf(`{
		const form = document.querySelector('[value=send]').form;
		form.body.value = %q;
		const body = new URLSearchParams(new FormData(form, form.querySelector('button')));
		body.set('body', form.body.value.replaceAll('\n', '\r\n')); // as the button sends it
		Promise.all([1, 2, 3].map(() => fetch('', {method: 'POST', body})));
	}`, typed))
	c.queued("Typed", 1)
	require.Contains(t, b.press("send", nil), "is stored", "a fourth time")
	require.Regexp(t, `In/s\s+0\.1`, b.text())
	b.click(".done a")
	require.Len(t, v.links("/messages?topic=Typed"), 1)
	b.click("td.id a")
	require.Contains(t, b.text(), fmt.Sprintf("Body, %d bytes", len(typed)))
	require.Equal(t, typed, b.eval("document.querySelector('pre').textContent"))
	id := b.eval("document.querySelector('h1 code').innerText")
	require.Contains(t, v.page(fmt.Sprint("/messages?id=", id)), "give the topic too")
	second := strings.Replace(regexp.MustCompile(`Stored\s+(\S+ [\d:]+)`).FindStringSubmatch(b.text())[1], " ", "T", 1)
	b.open(v.url + "/messages?topic=Typed&from=" + second + "&until=" + second)
	require.Contains(t, b.text(), id)

	b.open(topic)
	got := b.press("change", map[string]string{"quota.send.messages": "0", "quota.send.bytes": "1MiB"})
	require.Contains(t, got, `Quota in messages/s cannot be "0": give a whole number from 1, or leave it empty`)
	require.Equal(t, "1MiB", b.value("quota.send.bytes"))
	got = b.press("change", map[string]string{"quota.send.messages": "", "perm": "4"})
	require.Contains(t, got, "is changed: Permission: only consume\nQuota in bytes/s: 1MiB")
	require.Contains(t, b.press("send", map[string]string{"body": typed, "tags": "a"}), "the permission of topic Typed does not allow sending")
	require.Equal(t, typed, b.value("body"))
	require.Equal(t, "a", b.value("tags"))
	b.press("change", map[string]string{"perm": "2"})
	labtest.Eventually(t, patience, "the route", func() bool { return strings.Contains(v.page("/messages?topic=Typed"), "does not allow consuming") })
	require.NotContains(t, v.page("/messages?topic=Typed"), "Nothing found")

	b.click("a.language")
	for _, wrong := range []string{"soon", "100000"} {
		got = b.press("change", map[string]string{"reserve.time": wrong})
		require.Contains(t, got, "不能为 \""+wrong)
		require.NotContains(t, got, "reserve.time")
	}
	b.open(v.url + "/config")
	require.Contains(t, b.press("set", map[string]string{"key": "nonsense", "value": "1"}), `没有配置项 "nonsense"`)
	require.Equal(t, "nonsense", b.value("key"))
	require.Contains(t, b.click("a.language"), "Change a live key of broker broker-a at ")
	require.Regexp(t, `\|autoCreateTopicEnable\|.*\|yes\|`, v.page("/config"))
	require.Regexp(t, `\|listenPort\|.*\|–\|`, v.page("/config"))
	require.Contains(t, v.page("/config?node="+c.NameServer), "Change it at all name servers")

	// A group that hangs on its first message.
	c.Topic("Stuck", 1)
	goclient.Produce(t, c.Producer(), "Stuck", 0, 6)
	c.Consumer("Stuck", func(ctx context.Context, _ []*client.MessageExt) error {
		select {
		case <-ctx.Done():
		case <-t.Context().Done():
		}
		return nil
	}, func(o *client.PushConsumerOptions) { o.Group = "Hangs" })
	labtest.Eventually(t, patience, "its lag", func() bool {
		_, page := v.read(v.http.Get(v.url + "/group?name=Hangs"))
		return strings.Contains(said(page), "Lag6")
	})
	b.open(v.url + "/group?name=Hangs")
	require.Contains(t, b.press("reset", map[string]string{"to": "end"}), "It skips 6 messages, and gets 0 again.")
	require.Contains(t, b.click(".question a"), "Lag\n6", "cancelled")
	b.press("reset", map[string]string{"to": "end"})
	require.Contains(t, b.confirm(), "was moved in 1 queues")
	labtest.Eventually(t, patience, "the state", func() bool {
		return strings.Contains(v.page(v.links("/messages?topic=Stuck")[0]), "|Hangs|consumed or skipped|")
	})
	b.open(v.url + v.links("/messages?topic=Stuck")[0])
	require.Contains(t, b.text(), "Hangs\tconsumed or skipped")

	require.NoError(t, c.Client().Admin().CreateGroup(t.Context(), c.brokers["broker-a"].Addr, protocol.NewSubscriptionGroupConfig("fresh")))
	b.open(v.url + "/groups")
	require.NotContains(t, b.text(), "TOOLS_CONSUMER")
	require.NotContains(t, b.click(`a[href="/group?name=fresh"]`), "Not found")
	b.clean(v.url)
	b.open(v.url + "/group?name=none")
	require.Equal(t, "there is no consumer group none", strings.TrimSpace(b.text()))
}

// Proves in Chromium, behind a proxy, that each page notices that its server is gone, and that a form which was filled in before
// is sent after the server is back.
func TestConsoleOutlivesItsServer(t *testing.T) {
	labtest.Needs(t, labtest.Tool(labtest.Chromium()))
	b := startBrowser(t)
	c := startCluster(t, "broker-a")
	v := c.visit()
	f := startFront(t, v)
	b.open(f.url + "/groups")
	b.awaitLoad() // the page comes again in the zone of the browser
	for _, path := range []string{"/", "/messages", "/trace", "/users", "/config"} {
		b.open(f.url + path)
		f.lose(t)
		require.Contains(t, b.notice(), "The server does not respond.", path)
		require.NotContains(t, b.text(), "All is well")
		f.serve(t, v.url)
		require.Empty(t, b.notice(), path)
	}

	b.open(f.url + "/topics")
	b.eval("window.before = document.querySelector('tbody a'); before.focus()")
	require.Empty(t, b.notice())
	require.Equal(t, true, b.eval("document.activeElement !== before && document.activeElement.href === before.href"))

	b.open(f.url + "/topic?name=Registered")
	f.serve(t, c.console().url)
	require.Empty(t, b.notice())
	require.Contains(t, b.press("send", map[string]string{"body": "after a refresh"}), "is stored")

	b.eval("window.fetch = () => new Promise(() => {})") // no refresh comes in between
	f.serve(t, c.console().url)
	require.Contains(t, b.press("send", map[string]string{"body": "at once"}), "send the form again")
	require.Contains(t, b.press("send", nil), "is stored")
	c.queued("Registered", 2)

	// Without its broker the page has no form, and keeps the input all the same.
	require.NoError(t, c.brokers["broker-a"].Stop())
	require.Contains(t, b.press("send", map[string]string{"body": "without a broker"}), "Send the form again")
	require.NoError(t, c.brokers["broker-a"].Launch(t.Context()))
	c.AwaitRoute("Registered")
	require.Contains(t, b.click("main button"), "is stored")
	c.queued("Registered", 3)
}

// Proves in Chromium, as from another host, that a login is offered only what it may do, that pages claim nothing about what
// it may not see, and that neither a new password nor a restart of the server loses its work.
func TestConsoleLoginsInBrowser(t *testing.T) {
	labtest.Needs(t, labtest.Tool(labtest.Chromium()))
	b := startBrowser(t)
	c := startTeams(t)
	c.ask(codec.RequestAuthCreateUser, &codec.UserHeader{Username: "boss"}, &codec.UserInfo{Password: "old", UserType: "Super"})
	c.ask(codec.RequestAuthCreateUser, &codec.UserHeader{Username: "guest"}, &codec.UserInfo{Password: "guest"})
	f := startFront(t, c.console(withSecret))
	f.far.Store(true)
	f.url = strings.Replace(f.url, "127.0.0.1", "console.test", 1)
	b.open(f.url + "/user?cluster=DefaultCluster&name=boss")
	b.awaitLoad() // the page comes again in the zone of the browser
	b.press("login", map[string]string{"user": "boss", "password": "old"})
	require.Contains(t, b.press("change", map[string]string{"password": "new"}), "user boss was changed")
	b.open(f.url + "/user?cluster=DefaultCluster&name=guest")
	b.eval("document.querySelector('[name=action][value=Pub]').click()")
	require.Contains(t, b.press("allow", map[string]string{"resource": "Topic:red-orders"}), "has a policy for Topic:red-orders")
	b.press("logout", nil)

	b.open(f.url + "/topics")
	guest := map[string]string{"user": "guest", "password": "guest"}
	require.NotContains(t, b.press("login", guest), "Create a topic")
	require.Contains(t, b.click("tbody a"), "None that this login may see.")
	b.eval("document.querySelector('textarea').value = 'a long text'")
	b.loaded(func() { f.serve(t, c.console(withSecret).url) })
	b.press("login", guest)
	require.Equal(t, "a long text", b.value("body"))
	require.Contains(t, b.press("send", nil), "is stored")
	require.Empty(t, b.eval("document.querySelector('textarea').value"))

	b.eval("window.fetch = () => new Promise(() => {})") // no refresh comes in between
	f.serve(t, c.console(withSecret).url)
	require.Contains(t, b.press("send", map[string]string{"body": "at once"}), "Log in")
	b.press("login", guest)
	require.Equal(t, "at once", b.value("body"))
}

// Proves in Chromium that the console of a follower changes a raft group, outlasts the loss of the leader, and notices its own end.
func TestConsoleOfRaftGroupInBrowser(t *testing.T) {
	labtest.Needs(t, labtest.Tool(labtest.Chromium()))
	group := startRaftPrograms(t)
	leader, err := group.Leader(t.Context())
	require.NoError(t, err)
	follower := group.Nodes[(slices.Index(group.Nodes, leader)+1)%len(group.Nodes)]
	at := "http://" + follower.HTTP
	b := startBrowser(t)
	b.open(at)
	b.awaitLoad() // the page comes again in the zone of the browser
	shows := func(path, want string) {
		labtest.Eventually(t, patience, want, func() bool {
			b.open(at + path)
			return strings.Contains(b.text(), want)
		})
	}
	shows("/", "leader raft")
	b.open(at + "/topics")
	require.Contains(t, b.press("make", map[string]string{"topic": "Orders"}), "topic Orders has 8 queues")
	shows("/topic?name=Orders", "Send a message")
	require.Contains(t, b.press("send", map[string]string{"body": "before"}), "is stored")

	leader.Kill()
	_, err = group.LeaderBeside(t.Context(), leader)
	require.NoError(t, err)
	shows("/", "leader raft")
	require.NotContains(t, b.text(), "All is well")
	shows("/topic?name=Orders", "Settings")
	require.Contains(t, b.press("send", map[string]string{"body": "after"}), "is stored")
	shows("/messages?topic=Orders", "after")
	require.Contains(t, b.text(), "before")

	follower.Kill()
	require.Contains(t, b.notice(), "The server does not respond.")
}

// Proves in Chromium that lists have pages and name their order, and that pages name what they cannot show.
func TestConsoleListsInBrowser(t *testing.T) {
	labtest.Needs(t, labtest.Tool(labtest.Chromium()))
	b := startBrowser(t)
	c := startCluster(t, "broker-a")
	v := c.visit()
	c.fill()
	c.Topic("Keyed", 2)
	p := c.Producer()
	for range 60 {
		_, err := p.Send(t.Context(), &client.Message{Topic: "Keyed", Body: []byte("x"), Keys: []string{"k"}})
		require.NoError(t, err)
	}
	c.queued("Keyed", 60)
	b.open(v.url + "/topics")
	b.awaitLoad() // the page comes again in the zone of the browser
	shown := func(path string) string {
		b.open(v.url + path)
		return b.text()
	}
	column := func(selector string) (all []string) {
		for _, cell := range b.eval(fmt.Sprintf("[...document.querySelectorAll(%q)].map((e) => e.innerText)", selector)).([]any) {
			all = append(all, fmt.Sprint(cell))
		}
		return all
	}

	for _, path := range []string{"/messages?topic=Keyed", "/messages?topic=Keyed&key=k"} {
		require.Contains(t, shown(path), "There are more.", path)
		require.Len(t, column("td.id"), 50, path)
		require.NotContains(t, b.click("a[rel=next]"), "There are more.", path)
		require.Len(t, column("td.id"), 10, path)
	}
	require.Contains(t, shown("/messages?id="+column("td.id")[0]), "give the topic too")

	require.Contains(t, shown("/dead?group=Bank&from=2001-01-01T00:00"), "The oldest ones first.")
	require.Len(t, column("tbody time"), 20)
	require.True(t, slices.IsSorted(column("tbody time")))

	shown("/topic?name=Keyed")
	b.press("change", map[string]string{"perm": "2"})
	labtest.Eventually(t, patience, "the route", func() bool {
		return strings.Contains(shown("/messages?topic=Keyed"), "does not allow consuming")
	})
	require.NotContains(t, b.text(), "Nothing found")

	require.Regexp(t, `autoCreateTopicEnable\t.*\tyes`, shown("/config"))
	b.eval(fmt.Sprintf("document.querySelector('select[name=node]').value = %q", c.NameServer))
	require.Contains(t, b.text(), "Change a live key of broker broker-a at ", "Show was not pressed")
}
