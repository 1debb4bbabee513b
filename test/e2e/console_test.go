package e2e

import (
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/front/console"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/sim"
	"rmq/test/internal/goclient"
)

// visitor reads the console of a cluster as a browser without scripts does.
type visitor struct {
	t    *testing.T
	url  string
	http *http.Client
}

// visit serves a console of a cluster whose brokers are registered.
func (c *cluster) visit() *visitor {
	c.T.Helper()
	c.Topic("Registered", 1)
	return c.console()
}

// console serves one that asks the cluster's name server, until the test ends.
func (c *cluster) console(change ...func(*console.Options)) *visitor {
	c.T.Helper()
	o := console.Options{NameServers: []string{c.NameServer}, Logger: c.log}
	for _, f := range change {
		f(&o)
	}
	con, err := console.New(o)
	require.NoError(c.T, err)
	s := httptest.NewServer(con)
	c.T.Cleanup(func() {
		s.Close()
		require.NoError(c.T, sim.End(con.Close))
	})
	return &visitor{c.T, s.URL, s.Client()}
}

func (v *visitor) read(resp *http.Response, err error) (code int, page string) {
	v.t.Helper()
	require.NoError(v.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	require.NoError(v.t, err)
	return resp.StatusCode, string(b)
}

// page is what a page says, as [said] has it.
func (v *visitor) page(path string) string {
	v.t.Helper()
	code, page := v.read(v.http.Get(v.url + path))
	require.Equal(v.t, http.StatusOK, code, "%s: %s", path, said(page))
	return said(page)
}

var formToken = regexp.MustCompile(`name="token" value="([^"]+)"`)

// press fills a form of a page in and sends it; fields are names and values in turn. It returns what the page says then.
func (v *visitor) press(path, do string, fields ...string) string {
	v.t.Helper()
	_, page := v.read(v.http.Get(v.url + path))
	token := formToken.FindStringSubmatch(page)
	require.NotNil(v.t, token, "%s has no form: %s", path, said(page))
	form := url.Values{"do": {do}, "token": {token[1]}}
	for i := 0; i < len(fields); i += 2 {
		form.Add(fields[i], fields[i+1])
	}
	code, page := v.read(v.http.PostForm(v.url+path, form))
	require.Equal(v.t, http.StatusOK, code, said(page))
	return said(page)
}

var (
	cellEnd = regexp.MustCompile(`</t[dh]>\s*|<t[dh][^>]*>`)
	anyTag  = regexp.MustCompile(`<[^>]*>`)
	blanks  = regexp.MustCompile(`[ \x{202f}]+`)
)

// said is the text of a page: a line each row, with | between its cells.
func said(page string) string {
	_, page, _ = strings.Cut(page, "<main")
	page, _, _ = strings.Cut(page, "</main>")
	page = cellEnd.ReplaceAllString(page, "|")
	page = anyTag.ReplaceAllString("<"+page, "")
	var lines []string
	for line := range strings.Lines(html.UnescapeString(page)) {
		if line = strings.TrimSpace(blanks.ReplaceAllString(line, " ")); line != "" {
			lines = append(lines, regexp.MustCompile(`\|+`).ReplaceAllString(line, "|"))
		}
	}
	return strings.Join(lines, "\n")
}

// Proves that the first page shows each broker as it is, one that does not answer too, and that producers leave a broker and
// come back when it is asked to.
func TestConsoleCluster(t *testing.T) {
	c := startCluster(t, "broker-a", "broker-b")
	v := c.visit()
	page := v.page("/")
	require.Regexp(t, `\|broker-a DefaultCluster\|master async\|`+c.brokers["broker-a"].Addr+`\|0\|0\|–\| ?\d+%\|(not yet|running|ok)[^|]*\|(ok|warning)\|`, page) // the disk of this host may be filling
	require.Regexp(t, `\|broker-b DefaultCluster\|master async\|`+c.brokers["broker-b"].Addr, page)

	writable := func() (names []string) {
		r, err := c.Client().Admin().Route(t.Context(), "Registered")
		require.NoError(t, err)
		for _, q := range r.QueueDatas {
			if q.Perm&2 != 0 {
				names = append(names, q.BrokerName)
			}
		}
		return names
	}
	require.Len(t, writable(), 2)
	require.Contains(t, v.press("/", "wipe", "broker", "broker-a"), "producers leave broker broker-a: ")
	require.Equal(t, []string{"broker-b"}, writable())
	require.Contains(t, v.press("/", "add", "broker", "broker-a"), "producers may send to broker broker-a again: ")
	require.Len(t, writable(), 2)
	require.Contains(t, v.press("/", "add"), "choose a broker")
	require.NotContains(t, v.page("/"), "choose a broker", "a note is shown once")
}

// fill gives the cluster something to look at: a topic whose texts try to be more than text, a group that consumes it, and one
// that is offline by now and has left dead letters.
func (c *cluster) fill() {
	c.T.Helper()
	c.Topic("Orders", 2)
	p := c.Producer()
	var want []string
	for i := range 20 {
		body := fmt.Sprintf("order %d <script>document.title='run'</script>", i)
		want = append(want, body)
		_, err := p.Send(c.T.Context(), &client.Message{
			Topic: "Orders", Body: []byte(body), Tags: "<b>new</b>", Keys: []string{fmt.Sprint("k", i)}, Properties: map[string]string{`"><img src=x>`: "javascript:alert(1)"},
		})
		require.NoError(c.T, err)
	}
	var shop goclient.Inbox
	c.Consumer("Orders", shop.Handle, func(o *client.PushConsumerOptions) { o.Group = "Shop" })
	failing := c.Consumer("Orders", func(context.Context, []*client.MessageExt) error { return errors.New("no") }, func(o *client.PushConsumerOptions) { o.Group, o.MaxReconsumeTimes = "Bank", 1 })
	c.Awaits(&shop, want, false)
	c.queued("%DLQ%Bank", len(want))
	require.NoError(c.T, failing.Close(c.T.Context()))
}

// queued waits until n messages are in the queues of a topic: it takes a moment after they are stored.
func (c *cluster) queued(topic string, n int) {
	c.T.Helper()
	a := c.Client().Admin()
	labtest.Eventually(c.T, patience, fmt.Sprintf("%d messages of %s", n, topic), func() bool {
		s, err := a.TopicStats(c.T.Context(), topic)
		have := 0
		if err == nil {
			for _, o := range s.OffsetTable {
				have += int(o.MaxOffset)
			}
		}
		return have == n
	})
}

// Proves that topics are found, made, filled and deleted, and that the internal ones are shown only when asked for.
func TestConsoleTopics(t *testing.T) {
	c := startCluster(t, "broker-a", "broker-b")
	v := c.visit()
	require.Contains(t, v.press("/topics", "make", "topic", "Orders", "queues", "3", "cluster", "DefaultCluster"), "topic Orders has 3 queues at each of 2 brokers")
	require.Contains(t, v.press("/topics", "make", "topic", "Orders", "queues", "3", "cluster", "DefaultCluster"), "topic Orders is there already")
	require.Contains(t, v.press("/topics", "make", "topic", "<b>", "queues", "3", "cluster", "DefaultCluster"), "is no name of a topic")
	require.Contains(t, v.press("/topics", "make", "topic", "X", "queues", "0"), "1 to 65,536 queues")
	require.Contains(t, v.page("/topic?name=Orders"), "Message typeMIXED")
	require.Contains(t, v.press("/topic?name=Orders", "type", "topic", "Orders", "type", "FIFO"), "topic Orders takes messages of type FIFO")
	require.Contains(t, v.page("/topic?name=Orders"), "Message typeFIFO")
	require.Contains(t, v.press("/topic?name=Orders", "type", "topic", "Orders", "type", "x"), "value is not in set")
	require.Contains(t, v.press("/topics", "make", "topic", "Later", "queues", "1", "cluster", "DefaultCluster", "type", "DELAY"), "topic Later has 1 queues")
	require.Contains(t, v.page("/topic?name=Later"), "Message typeDELAY")
	require.Contains(t, v.press("/topic?name=Orders", "send", "topic", "Orders", "body", "hello", "keys", "a b"), " is stored: ")
	require.Contains(t, v.press("/topic?name=Orders", "send", "topic", "Orders", "body", ""), "give the message a body")
	labtest.Eventually(t, patience, "count", func() bool {
		return strings.Contains(v.page("/topics"), "\n|Orders|0|1|") || strings.Contains(v.page("/topics"), "|1|20")
	})

	require.NotContains(t, v.page("/topics"), "SELF_TEST_TOPIC")
	require.Contains(t, v.page("/topics?all=1"), "SELF_TEST_TOPIC")
	require.Contains(t, v.page("/topics?find=ORD"), "1 to 1 of 1")
	require.Contains(t, v.page("/topics?find=nothing"), "Nothing found")
	code, page := v.read(v.http.Get(v.url + "/topic?name=None"))
	require.Equal(t, http.StatusNotFound, code, said(page))

	require.Contains(t, v.press("/topic?name=Orders", "delete", "topic", "Orders", "again", "orders"), "topic Orders is not deleted")
	require.Contains(t, v.press("/topic?name=Orders", "delete", "topic", "Orders", "again", "Orders"), "topic Orders is deleted")
	require.NotContains(t, v.page("/topics"), "|Orders|")
}

// Proves that a group is shown with its members and its lag in each queue, and goes where it is moved to.
func TestConsoleGroups(t *testing.T) {
	labtest.Long(t)
	c := startCluster(t, "broker-a")
	v := c.visit()
	c.fill()
	page := v.page("/groups")
	require.Regexp(t, `\|Bank\|0\|offline\|`, page)
	require.Regexp(t, `\|Shop\|1\|PUSH, CLUSTERING\|`, page)
	require.Contains(t, v.page("/groups?find=shop"), "1 to 1 of 1")
	page = v.page("/group?name=Shop")
	require.Regexp(t, `\|Orders\|broker-a\|0\|\d+\|\d+\|\d+\|127.0.0.1\|`, page)
	require.Contains(t, page, "Subscriptions: Orders")
	require.Contains(t, v.page("/group?name=Bank"), "No member is online.")

	a := c.Client().Admin()
	offsets := func() (sum int64) {
		s, err := a.ConsumeStats(t.Context(), "Bank", "Orders")
		require.NoError(t, err)
		for _, o := range s.OffsetTable {
			sum += o.ConsumerOffset
		}
		return sum
	}
	require.Contains(t, v.press("/group?name=Bank", "reset", "group", "Bank", "topic", "Orders", "to", "begin"), "consumer group Bank was moved in 2 queues of topic Orders, to the first message")
	require.Zero(t, offsets())
	require.Contains(t, v.page("/group?name=Bank"), "Lag20")
	require.Contains(t, v.press("/group?name=Bank", "reset", "group", "Bank", "topic", "Orders", "to", "end"), "to the end")
	require.EqualValues(t, 20, offsets())
	require.Contains(t, v.press("/group?name=Bank", "reset", "group", "Bank", "topic", "Orders", "to", "time", "time", "2001-01-01T00:00"), "2001-01-01 00:00:00")
	require.Zero(t, offsets())
	require.Contains(t, v.press("/group?name=Bank", "reset", "group", "Bank", "topic", "Orders", "to", "time"), "choose a time")
	require.Contains(t, v.press("/group?name=Bank", "reset", "group", "Bank", "topic", "Orders", "to", "time", "time", "soon"), `"soon" is not a time`)
}

var link = regexp.MustCompile(`<a href="(/message\?[^"]+)"`)

// links are where the messages of a page lead.
func (v *visitor) links(path string) (out []string) {
	v.t.Helper()
	_, page := v.read(v.http.Get(v.url + path))
	for _, l := range link.FindAllStringSubmatch(page, -1) {
		out = append(out, html.UnescapeString(l[1]))
	}
	return out
}

// Proves that messages are found by either id, by key and by time, are shown whole and as text, and can be sent again.
func TestConsoleMessages(t *testing.T) {
	labtest.Long(t)
	c := startCluster(t, "broker-a", "broker-b")
	v := c.visit()
	c.fill()
	require.Contains(t, v.page("/messages"), "Give a topic")
	newest := v.links("/messages?topic=Orders")
	require.Len(t, newest, 20)
	var page string
	labtest.Eventually(t, patience, "the offsets of Shop are committed", func() bool {
		page = v.page(newest[0])
		return strings.Contains(page, "|Shop|consumed or skipped|")
	})
	order := regexp.MustCompile(`order (\d+) <script>document.title='run'</script>`).FindStringSubmatch(page)
	require.NotNil(t, order, page)
	for _, text := range []string{"<b>new</b>", `"><img src=x>`, "javascript:alert(1)", "|Bank|failed: a dead letter since "} {
		require.Contains(t, page, text)
	}
	_, source := v.read(v.http.Get(v.url + newest[0]))
	require.NotContains(t, source, "<script>document")
	require.NotContains(t, source, "<img")

	id := regexp.MustCompile(`Message ([0-9A-F]+)`).FindStringSubmatch(page)[1]
	offsetID := regexp.MustCompile(`Stored as([0-9A-F]+)`).FindStringSubmatch(page)[1]
	for _, query := range []string{"topic=Orders&id=" + id, "id=" + offsetID, "topic=Orders&key=k" + order[1]} {
		found := v.links("/messages?" + query)
		require.Len(t, found, 1, query)
		require.Contains(t, v.page(found[0]), order[0], query)
	}
	require.Contains(t, v.page("/messages?topic=Orders&key=none"), "Nothing found")
	require.Contains(t, v.page("/messages?topic=Orders&id=none"), "Nothing found")
	require.Contains(t, v.page("/messages?key=k1"), "give the topic too")
	require.Len(t, v.links("/messages?topic=Orders&from=2001-01-01T00:00"), 20)
	require.Empty(t, v.links("/messages?topic=Orders&until=2001-01-01T00:00"))
	require.Empty(t, v.links("/messages?topic=Orders&from=2100-01-01T00:00"))
	require.Contains(t, v.page("/messages?topic=Orders&from=x"), `"x" is not a time`)

	at, err := url.Parse(newest[0])
	require.NoError(t, err)
	require.Contains(t, v.press(newest[0], "again", "topic", "Orders", "at", at.Query().Get("at")), "a copy is stored as ")
	var again []string
	labtest.Eventually(t, patience, "the copy is in its queue", func() bool {
		again = v.links("/messages?topic=Orders")
		return len(again) == 21
	})
	require.Contains(t, v.page(again[0]), order[0])
}

// Proves that more messages than a page holds are read page by page, each once.
func TestConsoleMessagesByPage(t *testing.T) {
	labtest.Long(t)
	c := startCluster(t, "broker-a")
	v := c.visit()
	c.Topic("Many", 3)
	goclient.Produce(t, c.Producer(), "Many", 0, 120)
	// The messages of a batch share their time, and these fill more than two pages.
	var batch []*client.Message
	for range 110 {
		batch = append(batch, &client.Message{Topic: "Many", Body: []byte("at once")})
	}
	_, err := c.Producer().SendBatch(context.Background(), batch)
	require.NoError(t, err)
	c.queued("Many", 230)
	require.Len(t, v.links("/messages?topic=Many"), 50)
	for _, first := range []string{"/messages?topic=Many&from=2001-01-01T00:00", "/messages?topic=Many"} {
		seen, pages := v.follow(first)
		require.Len(t, seen, 230, first)
		require.Equal(t, 5, pages, first)
	}
	require.Contains(t, v.page("/messages?topic=Many&from=2001-01-01T00:00"), "The oldest ones first.")

	// 60 of one millisecond, then 60 more.
	for _, m := range batch {
		m.Keys = []string{"k"}
	}
	_, err = c.Producer().SendBatch(t.Context(), batch[:60])
	require.NoError(t, err)
	p := c.Producer()
	for range 60 {
		_, err = p.Send(t.Context(), &client.Message{Topic: "Many", Body: []byte("keyed"), Keys: []string{"k"}})
		require.NoError(t, err)
	}
	labtest.Eventually(t, patience, "all with the key", func() bool {
		seen, pages := v.follow("/messages?topic=Many&key=k")
		return len(seen) == 120 && pages == 3
	})
}

var nextPage = regexp.MustCompile(`rel="next" href="([^"]+)"`)

// follow returns the messages of a list and of the pages after it, and fails if one comes twice.
func (v *visitor) follow(path string) (seen map[string]bool, pages int) {
	v.t.Helper()
	seen = map[string]bool{}
	list, _, _ := strings.Cut(path, "?")
	for ; path != ""; pages++ {
		for _, l := range v.links(path) {
			require.False(v.t, seen[l], "%s is listed twice", l)
			seen[l] = true
		}
		_, page := v.read(v.http.Get(v.url + path))
		path = ""
		if m := nextPage.FindStringSubmatch(page); m != nil {
			path = list + html.UnescapeString(m[1])
		}
	}
	return seen, pages
}

// Proves that dead letters are listed by group, come to their group alone when they are sent again, chosen or all, are marked then and
// go only once unless they are meant to; and that a download has them all.
func TestConsoleDeadLetters(t *testing.T) {
	labtest.Long(t)
	c := startCluster(t, "broker-a")
	v := c.visit()
	require.Contains(t, v.page("/dead"), "Nothing found")
	c.fill()
	require.Contains(t, v.page("/dead"), "|Bank|20|")
	require.NotContains(t, v.page("/dead"), "Shop")
	letters := v.links("/dead?group=Bank")
	require.Len(t, letters, 20)
	var bank, other goclient.Inbox
	for name, box := range map[string]*goclient.Inbox{"Bank": &bank, "Other": &other} {
		c.Consumer("Orders", box.Handle, func(o *client.PushConsumerOptions) { o.Group, o.From = name, client.FromLast })
	}
	labtest.Eventually(t, patience, "members", func() bool { return strings.Contains(v.page("/groups"), "|Bank|1|") })
	labtest.Eventually(t, patience, "the topic", func() bool { return len(other.Bodies()) == 20 })

	fields := []string{"group", "Bank"}
	var want []string
	for _, l := range letters[:2] {
		at, err := url.Parse(l)
		require.NoError(t, err)
		fields = append(fields, "at", at.Query().Get("at"))
		want = append(want, regexp.MustCompile(`order \d+ <script>document.title='run'</script>`).FindString(v.page(l)))
	}
	require.Contains(t, v.press("/dead?group=Bank", "again", fields...), "messages sent to consumer group Bank again: 2")
	c.Awaits(&bank, want, false)
	require.Len(t, other.Bodies(), 20)
	require.Contains(t, v.press("/dead?group=Bank", "again", "group", "Bank"), "choose messages")

	marks := func(path string) int {
		_, source := v.read(v.http.Get(v.url + path))
		return strings.Count(source, `class="done-mark"`)
	}
	labtest.Eventually(t, patience, "marks", func() bool { return marks("/dead?group=Bank") == 2 })
	require.Contains(t, v.press("/dead?group=Bank", "again", fields...), "messages sent to consumer group Bank again: 0; left out, as they were sent again before: 2")
	require.Contains(t, v.press("/dead?group=Bank", "all", "group", "Bank", "until", "2001-01-01T00:00"), "messages sent to consumer group Bank again: 0")
	require.Contains(t, v.press("/dead?group=Bank", "all", "group", "Bank", "from", "2001-01-01T00:00"), "messages sent to consumer group Bank again: 18; left out, as they were sent again before: 2")
	labtest.Eventually(t, patience, "all of them", func() bool { return len(bank.Bodies()) == 20 })
	require.Contains(t, v.press("/dead?group=Bank", "again", append(fields, "repeat", "1")...), "messages sent to consumer group Bank again: 2")
	labtest.Eventually(t, patience, "two of them once more", func() bool { return len(bank.Bodies()) == 22 })
	require.Contains(t, v.press(letters[0], "again", fields[:2]...), "no message id", "a form without a message")

	code, export := v.read(v.http.Get(v.url + "/dead/export?group=Bank"))
	require.Equal(t, http.StatusOK, code)
	require.Equal(t, 20, strings.Count(export, "\n"))
	require.Contains(t, export, `"topic":"Orders","givenUp":"20`)
	require.Contains(t, export, "<script>document.title='run'</script>\"}\n")
	_, export = v.read(v.http.Get(v.url + "/dead/export?group=Bank&until=2001-01-01T00:00"))
	require.Empty(t, export)
}

// Proves that the configuration of each node is shown with where its values are from, and that a live key changes.
func TestConsoleConfig(t *testing.T) {
	labtest.Long(t)
	c := startCluster(t, "broker-a")
	v := c.visit()
	addr := c.brokers["broker-a"].Addr
	page := v.page("/config")
	require.Contains(t, page, "|brokerName|broker-a|flag --brokerName|")
	require.Contains(t, page, "|flushDiskType|SYNC_FLUSH|default|")
	require.Contains(t, v.page("/config?find=broker-a"), "|brokerName|")
	require.NotContains(t, v.page("/config?find=broker-a"), "|brokerRole|")
	require.Contains(t, v.page("/config?node="+c.NameServer), "|kvConfigPath|")
	code, page := v.read(v.http.Get(v.url + "/config?node=127.0.0.1:1"))
	require.Equal(t, http.StatusOK, code)
	require.Contains(t, said(page), "127.0.0.1:1 is neither a broker nor a name server of this cluster")

	require.Contains(t, v.press("/config", "set", "node", addr, "key", "autoCreateTopicEnable", "value", "false"), addr+" took autoCreateTopicEnable=false, and says: changed until the broker stops")
	require.Regexp(t, `\|autoCreateTopicEnable\|false\|request of 127.0.0.1:\d+\|`, v.page("/config"))
	require.Contains(t, v.press("/config", "set", "node", addr, "key", "listenPort", "value", "1"), "listenPort needs a restart")
	require.Contains(t, v.press("/config", "set", "node", "127.0.0.1:1", "key", "a", "value", "1"), "neither a broker nor")
	require.Contains(t, v.press("/config", "set", "node", c.NameServer, "key", "orderMessageEnable", "value", "true"), "holds at all name servers")
}
