package e2e

import (
	"context"
	"errors"
	"html"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/front/console"
	"rmq/internal/lab/labtest"
	"rmq/test/internal/access"
)

// Proves that the trace of a message, found by its id and by its key, shows the producer, the broker, and each attempt of each group with
// its result; and that a page says so where nobody traces.
func TestConsoleTraces(t *testing.T) {
	c := startCluster(t, "broker-a")
	v := c.visit()
	require.Contains(t, v.page("/trace"), "No client has written traces to this topic.")
	require.Contains(t, v.page("/trace?find=x"), "No client has written traces to this topic.")
	c.Topic("Traced", 1)
	p, err := c.Client().NewProducer(client.ProducerOptions{Group: "Tracing", Trace: true, Timeout: patience})
	require.NoError(t, err)
	sent, err := p.Send(t.Context(), &client.Message{Topic: "Traced", Body: []byte("x"), Keys: []string{"<b>key"}})
	require.NoError(t, err)
	done := make(chan struct{})
	consumer := c.Consumer("Traced", func(_ context.Context, msgs []*client.MessageExt) error {
		if msgs[0].ReconsumeTimes == 0 {
			return errors.New("no")
		}
		close(done)
		return nil
	}, func(o *client.PushConsumerOptions) { o.Group, o.Trace = "Watching", true })
	<-done
	require.NoError(t, consumer.Close(t.Context()))
	require.NoError(t, p.Close(t.Context()))

	tree := regexp.MustCompile(`(?s)Producer Tracing\|succeeded\|.*\|127.0.0.1\|.*stored at ` + c.brokers["broker-a"].Addr + `\|` + sent.OffsetID +
		`.*Consumer group Watching.*\|first attempt\|failed\|.*\|retry 1\|succeeded\|`)
	for _, find := range []string{sent.ID, "<b>key"} {
		labtest.Eventually(t, patience, "the whole trace of "+find, func() bool { return tree.MatchString(v.page("/trace?find=" + url.QueryEscape(find))) })
	}
	require.Contains(t, v.page("/trace?find=other"), "Nothing found.")
}

// Proves that producers and consumers are listed with their connections and found by each part of them, and that a consumer says what it
// is doing, with its stacks when it is asked for them.
func TestConsoleClients(t *testing.T) {
	labtest.Long(t)
	c := startCluster(t, "broker-a", "broker-b")
	v := c.visit()
	c.fill()
	labtest.Eventually(t, patience, "the producer and the consumer", func() bool {
		page := v.page("/clients")
		return strings.Contains(page, "|Shop|Consumer|") && strings.Contains(page, "|Producer|")
	})
	require.NotContains(t, v.page("/clients?kind=producer"), "|Consumer|")
	require.NotContains(t, v.page("/clients?kind=consumer"), "|Producer|")
	require.Contains(t, v.page("/clients?find=shop+127"), "1 to 1 of 1")
	require.Contains(t, v.page("/clients?find=nobody"), "Nothing found")

	_, source := v.read(v.http.Get(v.url + "/clients?find=shop"))
	found := regexp.MustCompile(`href="(/client\?[^"]+)"`).FindStringSubmatch(source)
	require.NotNil(t, found)
	path := html.UnescapeString(found[1])
	page := v.page(path)
	require.Regexp(t, `\|Orders\|broker-a\|0\|\d+\|0\|20.*\|20.*\|ok\|`, page, "its queues")
	require.Regexp(t, `\|Orders\|[\d.]+\|0\|0\|[\d.]+ ms\|`, page, "its speed")
	require.NotContains(t, page, "goroutine")
	require.Contains(t, v.page(path+"&stacks=1"), "goroutine")
	code, _ := v.read(v.http.Get(v.url + "/client?group=Shop&id=none"))
	require.NotEqual(t, http.StatusOK, code)
}

// Proves that users and their policies are made, changed and deleted at every broker, that no page has a password, and that a name with
// markup stays text.
func TestConsoleUsers(t *testing.T) {
	labtest.Long(t)
	c := startCluster(t, "broker-a", "broker-b")
	v := c.visit()
	require.Contains(t, v.page("/users"), "Access control is off")
	require.Contains(t, v.press("/users", "create", "cluster", "DefaultCluster", "user", "alice", "password", "hidden-1"), "user alice was created")
	require.Contains(t, v.press("/users", "create", "cluster", "DefaultCluster", "user", "alice", "password", "hidden-2"), "there is a user")
	require.Contains(t, v.press("/users", "create", "cluster", "DefaultCluster", "user", "bob"), "give the user a name and a password")
	const path = "/user?cluster=DefaultCluster&name=alice"
	alice := []string{"cluster", "DefaultCluster", "user", "alice"}
	with := func(more ...string) []string { return append(alice[:4:4], more...) }
	require.Contains(t, v.press(path, "allow", with("kind", "Topic", "resource", "orders*", "action", "Pub", "action", "Sub", "decision", "Allow", "from", "10.0.0.0/8, ::1")...), "user alice has a policy for Topic:orders*")
	require.Contains(t, v.page(path), "|Topic:orders*|Allow|Pub, Sub|10.0.0.0/8, ::1|")
	require.Contains(t, v.press(path, "allow", with("kind", "Topic", "resource", "orders*", "action", "Pub", "decision", "Deny")...), "|Topic:orders*|Deny|Pub|all|")
	require.Contains(t, v.press(path, "allow", with("kind", "Topic", "resource", "orders*", "decision", "Deny")...), "at least one action")
	require.Contains(t, v.press(path, "allow", with("kind", "Topic", "resource", "<b>*x", "action", "Pub", "decision", "Deny")...), "<b>*x")
	require.Contains(t, v.press(path, "forget", with()...), "choose a policy")
	require.Contains(t, v.press(path, "forget", with("resource", "Topic:orders*")...), "This user has no policies.")
	require.Contains(t, v.press(path, "change", with("type", "Super", "status", "disable", "password", "hidden-3")...), "KindSuperStatedisabled")
	for _, page := range []string{"/users", path} {
		_, source := v.read(v.http.Get(v.url + page))
		require.Contains(t, source, "alice")
		require.NotContains(t, source, "hidden-")
	}
	require.Contains(t, v.press(path, "delete", with()...), "user alice was deleted")
	require.NotContains(t, v.page("/users"), "|alice|")
	code, page := v.read(v.http.Get(v.url + path))
	require.Equal(t, http.StatusNotFound, code)
	require.Contains(t, said(page), "user alice: not found")
}

// Proves that a console without consolePasswordFile names that key on every page of a cluster which requires users.
func TestConsoleNamesPasswordFile(t *testing.T) {
	c := startClusterWith(t, access.Keys(), "broker-a")
	v := c.console()
	for _, path := range []string{"/", "/topics", "/clients", "/users"} {
		_, page := v.read(v.http.Get(v.url + path))
		require.Contains(t, said(page), "name a consolePasswordFile in the configuration of this server", path)
	}
}

// Proves that who signs in to the console of a cluster with access control may make users there, super users too.
func TestConsoleSignedIn(t *testing.T) {
	c := startClusterWith(t, access.Keys(), "broker-a")
	file := filepath.Join(t.TempDir(), "passwords")
	require.NoError(t, os.WriteFile(file, []byte("ann:secret\n"), 0o600))
	v := c.console(func(o *console.Options) { o.PasswordFile, o.Credentials = file, access.Node })
	v.url = strings.Replace(v.url, "http://", "http://ann:secret@", 1)
	labtest.Eventually(t, patience, "the broker is registered", func() bool {
		_, page := v.read(v.http.Get(v.url))
		return strings.Contains(said(page), "|broker-a ")
	})
	require.NotContains(t, v.page("/users"), "Access control is off")
	require.Contains(t, v.press("/users", "create", "cluster", "DefaultCluster", "user", "chief", "password", "hidden", "type", "Super"), "user chief was created")
	require.Contains(t, v.page("/users"), "|chief|Super|enabled|")
}
