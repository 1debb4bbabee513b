//go:build interop

package wire

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/certs/certtest"
	"rmq/remoting/protocol"
)

// The programs in the folder five use the official clients of RocketMQ 5, one for each language. They read lines such as
// "send topic=T body=B", and answer each with "ok" or with "error" and the reason. A message that a consumer gets is a line
// "got group=G body=B attempt=1 message=NAME"; "ack message=NAME" acknowledges it. Listeners fail for bodies that begin with "bad".
// Their clients decide what is printed in those lines: this side knows what should be there.

// fields are those of a line.
type fields map[string]string

func parseFields(line string) fields {
	f := fields{}
	for word := range strings.FieldsSeq(line) {
		name, value, _ := strings.Cut(word, "=")
		f[name] = value
	}
	return f
}

// program is one that runs.
type program struct {
	t       *testing.T
	in      io.Writer
	answers chan string

	mu  sync.Mutex
	got map[string][]fields // by group
}

// languages are the commands that run the programs.
func languages(t *testing.T) map[string]*exec.Cmd {
	t.Helper()
	dir, err := filepath.Abs("five")
	require.NoError(t, err)
	in := func(name string) string { return filepath.Join(dir, "target", name) }
	java := exec.Command("java", "-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Duser.home="+t.TempDir(), "-cp", in("java")+"/*", filepath.Join(dir, "Client.java"))
	python := exec.Command("python3", filepath.Join(dir, "client.py"))
	python.Env = append(os.Environ(), "HOME="+t.TempDir(), "PYTHONPATH="+in("python"), "PYTHONDONTWRITEBYTECODE=1")
	node := exec.Command("node", filepath.Join(dir, "client.js"))
	node.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(in("node"), "node_modules"))
	return map[string]*exec.Cmd{"java": java, "python": python, "node": node, "rust": exec.Command(filepath.Join(in("rust"), "client"))}
}

// lacks are features that clients do not have.
var lacks = map[string][]string{
	"python": {"takeover"}, // Java plays it
	"node":   {"takeover"},
	"rust":   {"sessions", "takeover", "push", "changed", "recalled", "priorities"}, // its program receives in a loop instead
}

// converse starts a program with the arguments of it.
func converse(t *testing.T, name string, cmd *exec.Cmd, args ...string) *program {
	t.Helper()
	p := &program{t: t, answers: make(chan string, 1), got: map[string][]fields{}}
	cmd.Args = append(cmd.Args, args...)
	child, in, err := cluster.Converse(t.TempDir(), name, cmd, p.hear)
	require.NoError(t, err)
	p.in = in
	t.Cleanup(func() {
		_ = in.Close() // it ends then
		if err := child.AwaitEnd(20 * time.Second); err != nil {
			child.Kill()
			t.Logf("%s did not end by itself: %v", name, err)
		}
		if t.Failed() {
			t.Logf("%s:\n%s", name, child.LastLines())
		}
	})
	p.await("its start")
	return p
}

func (p *program) hear(line string) bool {
	what, rest, _ := strings.Cut(line, " ")
	switch what {
	case "got":
		f := parseFields(rest)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.got[f["group"]] = append(p.got[f["group"]], f)
	case "ok", "error":
		p.answers <- line
	default:
		return false
	}
	return true
}

func (p *program) await(what string) string {
	p.t.Helper()
	select {
	case line := <-p.answers:
		return line
	case <-time.After(2 * time.Minute):
		require.Fail(p.t, "no answer to "+what)
		return ""
	}
}

// try does what a line says, and returns why that has failed.
func (p *program) try(format string, args ...any) (fields, error) {
	p.t.Helper()
	line := fmt.Sprintf(format, args...)
	_, err := io.WriteString(p.in, line+"\n")
	require.NoError(p.t, err)
	outcome, rest, _ := strings.Cut(p.await(line), " ")
	if outcome == "error" {
		return nil, fmt.Errorf("%s: %s", line, rest)
	}
	return parseFields(rest), nil
}

func (p *program) do(format string, args ...any) fields {
	p.t.Helper()
	f, err := p.try(format, args...)
	require.NoError(p.t, err)
	return f
}

// messages are those that consumers of a group have got so far.
func (p *program) messages(group string) []fields {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]fields(nil), p.got[group]...)
}

func (p *program) bodies(group string) (all []string) {
	for _, m := range p.messages(group) {
		all = append(all, m["body"])
	}
	return all
}

// receive asks a simple consumer until a message has come that it did not have before.
func (p *program) receive(group string, invisible int) fields {
	p.t.Helper()
	had := len(p.messages(group))
	labtest.Eventually(p.t, time.Minute, "a message for "+group, func() bool {
		p.do("receive group=%s invisible=%d", group, invisible)
		return len(p.messages(group)) > had
	})
	return p.messages(group)[had]
}

// server5 is a cluster for clients of RocketMQ 5.
type server5 struct {
	namesrv   string
	endpoints string
	admin     *client.Admin
	broker    string
	kill      func()
	restart   func(t *testing.T) // after kill -9
	lacks     []string           // features
	prefix    string             // of topics and groups
}

// apacheServer5 starts the name server of Apache, and its broker and proxy in one process.
func apacheServer5(t *testing.T) *server5 {
	t.Helper()
	ns := proxy55.namesrv(t)
	port, grpc, dir := ports(t, 4)+2, ports(t, 2), home(t)
	conf := brokerConf(t, ns.addr, t.TempDir(), port, "useEpollNativeSelector=false", "brokerRole=ASYNC_MASTER", "timerWheelEnable=true")
	proxy := write(t, "proxy.json", fmt.Sprintf(`{"rocketMQClusterName":"DefaultCluster","namesrvAddr":%q,"localServeAddr":"127.0.0.1","grpcServerPort":%d,"remotingListenPort":%d}`, ns.addr, grpc, grpc+1))
	s := &server5{
		namesrv: ns.addr, endpoints: "127.0.0.1:" + strconv.Itoa(grpc), admin: newClient(t, ns.addr).Admin(), broker: "127.0.0.1:" + strconv.Itoa(port),
		lacks: []string{"batches", "sessions", "takeover", // it has lite topics only where proxy and broker are apart
			"restart"}, // it takes minutes to start
	}
	jvm := []string{"-Drocketmq.home.dir=" + dir, "-XX:MaxDirectMemorySize=512m", "--add-opens", "java.base/java.lang=ALL-UNNAMED", "--add-opens", "java.base/java.util=ALL-UNNAMED"}
	cmd := proxy55.java(t, "512m", jvm, "org.apache.rocketmq.proxy.ProxyStartup", "-pm", "local", "-n", ns.addr, "-bc", conf, "-pc", proxy)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+dir)
	p := start(t, "apache-proxy", cmd)
	p.awaitPort(t, s.endpoints, 5*time.Minute)
	awaitRoute(t, ns.addr, s.broker)
	return s
}

// ourServer5 starts our programs, the broker with more lines of configuration.
func ourServer5(t *testing.T, more ...string) *server5 {
	t.Helper()
	return ourBroker5(t, ourNamesrv(t), more...)
}

// ourBroker5 starts one more broker for a name server.
func ourBroker5(t *testing.T, ns *node, more ...string) *server5 {
	t.Helper()
	port, grpc := ports(t, 4)+2, ports(t, 1)
	conf := brokerConf(t, ns.addr, t.TempDir(), port, append(more, "grpcServerPort="+strconv.Itoa(grpc))...)
	node := ourBrokerAt(t, port, conf)
	s := &server5{namesrv: ns.addr, endpoints: "127.0.0.1:" + strconv.Itoa(grpc), admin: newClient(t, ns.addr).Admin(), broker: node.addr}
	node.awaitPort(t, s.endpoints, 20*time.Second)
	s.kill = func() { node.Kill() }
	s.restart = func(t *testing.T) {
		t.Helper()
		s.kill()
		node = ourBrokerAt(t, port, conf)
	}
	return s
}

// topic makes a topic for messages of a type.
func (s *server5) topic(t *testing.T, name, kind string) {
	t.Helper()
	require.NoError(t, s.admin.CreateTopic(t.Context(), s.broker, protocol.NewTopicConfig(s.prefix+name, 4), "+message.type="+kind))
}

// group makes a group whose messages are dead letters after so many retries.
func (s *server5) group(t *testing.T, name string, retries int32, ordered bool) {
	t.Helper()
	g := protocol.NewSubscriptionGroupConfig(s.prefix + name)
	g.RetryMaxTimes, g.ConsumeMessageOrderly = retries, ordered
	require.NoError(t, s.admin.CreateGroup(t.Context(), s.broker, g))
}

// TestClientsOf5 proves that the official clients of RocketMQ 5, which speak gRPC, do everything with our broker, whatever their language.
// RMQ_CELLS names languages and features to run.
func TestClientsOf5(t *testing.T) {
	beside(t)
	for name, cmd := range languages(t) {
		t.Run(name, func(t *testing.T) {
			if _, err := os.Stat(filepath.Join("five", "target", name)); err != nil {
				t.Skip("`make interop` has not fetched this client")
			}
			beside(t)
			playAll5(t, ourServer5(t), name, cmd)
		})
	}
}

// TestClientsOf5InNamespace proves that clients with a namespace consume, acknowledge and answer checks, with the prefix on their topics
// and without it, as after a move from Apache. The broker has a certificate of its own, which Java's default of TLS meets.
func TestClientsOf5InNamespace(t *testing.T) {
	beside(t)
	cert, key := certtest.NewCA(t).Issue(t, "node", time.Hour)
	for _, c := range []struct{ language, prefix string }{{"java", "shop%"}, {"python", "shop%"}, {"java", ""}, {"python", ""}} {
		if short() && (c.language == "java") == (c.prefix == "") {
			continue
		}
		t.Run(c.language+"/"+c.prefix, func(t *testing.T) {
			if _, err := os.Stat(filepath.Join("five", "target", c.language)); err != nil {
				t.Skip("`make interop` has not fetched this client")
			}
			s := ourServer5(t, "tls.server.certPath="+cert, "tls.server.keyPath="+key)
			s.prefix = c.prefix
			for _, f := range features5 {
				if !slices.Contains([]string{"normal", "ordered", "transactions"}, f.name) {
					s.lacks = append(s.lacks, f.name)
				}
			}
			cmd := languages(t)[c.language]
			cmd.Env = append(cmd.Environ(), "NAMESPACE=shop")
			playAll5(t, s, c.language, cmd)
		})
	}
}

// TestApacheProxy proves the suite itself: it passes against the proxy of Apache.
func TestApacheProxy(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: it proves the suite, not our programs")
	}
	playAll5(t, apacheServer5(t), "java", languages(t)["java"])
}

// playAll5 plays all features with a client.
func playAll5(t *testing.T, s *server5, name string, cmd *exec.Cmd) {
	t.Helper()
	s.topic(t, "Halves", "TRANSACTION")
	p := converse(t, name, cmd, s.endpoints, "Halves")
	for _, f := range features5 {
		if only := os.Getenv("RMQ_CELLS"); only != "" && !strings.Contains(only, f.name) || slices.Contains(append(s.lacks, lacks[name]...), f.name) {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			p.t = t
			defer func() { p.t = t }()
			f.play(t, s, p)
		})
	}
}

var features5 = []struct {
	name string
	play func(t *testing.T, s *server5, p *program)
}{
	{"normal", normal5},
	{"batches", batches5},
	{"invisible", invisible5},
	{"changed", changed5},
	{"ordered", ordered5},
	{"priorities", priorities5},
	{"sessions", sessions5},
	{"takeover", takeover5},
	{"delayed", delayed5},
	{"recalled", recalled5},
	{"transactions", transactions5},
	{"deadLetters", deadLetters5},
	{"refused", refused5},
	{"restart", restart5},
}

// Proves that a message has its fields, that tags choose, and that an acknowledged message does not come again.
func normal5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Normal", "NORMAL")
	s.group(t, "Tagged", 16, false)
	p.do("simple group=Tagged topic=Normal tag=a||b")
	p.do("send topic=Normal body=other tag=c")
	p.do("send topic=Normal body=wanted tag=b key=k1 property=x")
	m := p.receive("Tagged", 10)
	require.Equal(t, []string{"wanted", "b", "k1", "x", "1"}, []string{m["body"], m["tag"], m["key"], m["property"], m["attempt"]})
	p.do("ack message=%s group=Tagged", m["message"])
	p.do("close group=Tagged")
}

// Proves that a message comes again after its invisible time and no earlier, that each delivery is counted, and that the receipt of an earlier
// one is refused.
func invisible5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Hidden", "NORMAL")
	s.group(t, "Hides", 16, false)
	p.do("simple group=Hides topic=Hidden")
	p.do("send topic=Hidden body=x")
	began := time.Now()
	first := p.receive("Hides", 10)
	second := p.receive("Hides", 30)
	require.GreaterOrEqual(t, time.Since(began), 10*time.Second)
	require.Equal(t, "2", second["attempt"])
	_, err := p.try("ack message=%s group=Hides", first["message"])
	require.Error(t, err)
	require.Regexp(t, "(?i)receipt", err.Error())
	p.do("ack message=%s group=Hides", second["message"])
	p.do("close group=Hides")
}

// Proves that a consumer can change the invisible time of a message.
func changed5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Changed", "NORMAL")
	s.group(t, "Changes", 16, false)
	p.do("simple group=Changes topic=Changed")
	p.do("send topic=Changed body=x")
	began := time.Now()
	first := p.receive("Changes", 60)
	p.do("hide message=%s group=Changes invisible=1", first["message"])
	second := p.receive("Changes", 10)
	require.Less(t, time.Since(began), 60*time.Second)
	require.Equal(t, "2", second["attempt"])
	p.do("ack message=%s group=Changes", second["message"])
	p.do("close group=Changes")
}

// Proves that messages of a message group come in order, also when one of them fails until it is a dead letter.
func ordered5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Ordered", "FIFO")
	s.group(t, "Orders", 1, true)
	var want, again []string
	for i := range 12 {
		body := strconv.Itoa(i)
		if i == 5 {
			body = "bad5"
			again = append(again, body)
		}
		want = append(want, body)
		p.do("send topic=Ordered body=%s order=one", body)
	}
	p.do("push group=Orders topic=Ordered")
	labtest.Eventually(t, time.Minute, "all ordered messages", func() bool { return len(p.messages("Orders")) >= len(want)+len(again) })
	require.Equal(t, append(append(append([]string(nil), want[:5]...), again...), want[5:]...), p.bodies("Orders"))
	s.awaitDeadLetter(t, "Orders")
}

// Proves that of the messages that wait, those with a higher priority come first, and that consumers see the priority.
func priorities5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Urgent", "PRIORITY")
	s.group(t, "Hurries", 16, false)
	p.do("simple group=Hurries topic=Urgent")
	sent := []string{"1", "3", "2", "1", "3", "2"} // Node takes 0 for no priority
	for _, priority := range sent {
		p.do("send topic=Urgent body=%s priority=%s", priority, priority)
	}
	s.awaitStored(t, "Urgent", len(sent))
	for len(p.messages("Hurries")) < len(sent) {
		p.receive("Hurries", 60)
	}
	require.Equal(t, []string{"3", "3", "2", "2", "1", "1"}, p.bodies("Hurries"))
	for _, m := range p.messages("Hurries") {
		require.Equal(t, m["body"], m["priority"])
		p.do("ack message=%s group=Hurries", m["message"])
	}
	p.do("close group=Hurries")
}

// awaitStored returns when the queues of a topic have so many messages.
func (s *server5) awaitStored(t *testing.T, topic string, n int) {
	t.Helper()
	labtest.Eventually(t, 3*time.Minute, "the queues have all messages", func() bool {
		stats, err := s.admin.TopicStatsAt(t.Context(), s.broker, topic)
		require.NoError(t, err)
		have := 0
		for _, q := range stats.OffsetTable {
			have += int(q.MaxOffset)
		}
		return have >= n
	})
}

// awaitDeadLetter returns when a group has one.
func (s *server5) awaitDeadLetter(t *testing.T, group string) {
	t.Helper()
	labtest.Eventually(t, time.Minute, "a dead letter of "+group, func() bool {
		n, err := s.admin.Client().MaxOffset(t.Context(), client.MessageQueue{Topic: "%DLQ%" + s.prefix + group, BrokerName: "broker-a"})
		return err == nil && n == 1
	})
}

// Proves that a message arrives at its time, not earlier.
func delayed5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Later", "DELAY")
	s.group(t, "Waits", 16, false)
	p.do("push group=Waits topic=Later")
	due := time.Now().Add(2 * time.Second)
	p.do("send topic=Later body=x delay=2000")
	labtest.Eventually(t, time.Minute, "the delayed message", func() bool { return len(p.messages("Waits")) == 1 })
	require.False(t, time.Now().Before(due))
}

// Proves that a delayed message that was taken back does not arrive.
func recalled5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Recalled", "DELAY")
	s.group(t, "Recalls", 16, false)
	p.do("push group=Recalls topic=Recalled")
	handle := p.do("send topic=Recalled body=back delay=4000")["recall"]
	p.do("recall topic=Recalled handle=%s", handle)
	p.do("send topic=Recalled body=last delay=6000")
	labtest.Eventually(t, time.Minute, "the last message", func() bool { return len(p.messages("Recalls")) > 0 })
	require.Equal(t, []string{"last"}, p.bodies("Recalls"))
}

// Proves that committed messages arrive and others do not, also when the broker has to ask.
func transactions5(t *testing.T, s *server5, p *program) {
	s.group(t, "Ends", 16, false)
	p.do("push group=Ends topic=Halves")
	p.do("transact topic=Halves body=rolledBack end=rollback")
	p.do("transact topic=Halves body=done end=commit")
	p.do("transact topic=Halves body=forgotten end=none")
	p.do("transact topic=Halves body=commitLater end=none")
	labtest.Eventually(t, time.Minute, "both messages", func() bool { return len(p.messages("Ends")) >= 2 })
	require.ElementsMatch(t, []string{"done", "commitLater"}, p.bodies("Ends"))
}

// Proves that a message that fails comes again, and is a dead letter in the end.
func deadLetters5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Failing", "NORMAL")
	s.group(t, "Fails", 2, false)
	p.do("push group=Fails topic=Failing")
	p.do("send topic=Failing body=bad")
	p.do("send topic=Failing body=good")
	s.awaitDeadLetter(t, "Fails")
	attempts := map[string]int{}
	for _, m := range p.messages("Fails") {
		attempts[m["body"]]++
	}
	require.Equal(t, map[string]int{"bad": 3, "good": 1}, attempts)
	s.group(t, "Looks", 16, false)
	p.do("simple group=Looks topic=%%DLQ%%Fails")
	m := p.receive("Looks", 10)
	require.Equal(t, "bad", m["body"])
	p.do("ack message=%s group=Looks", m["message"])
	p.do("close group=Looks")
}

// Proves that a program sees why a message was refused.
func refused5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Only", "FIFO")
	_, err := p.try("send topic=Only body=x")
	require.ErrorContains(t, err, "type")
}

// Proves that consumers and producers go on after kill -9 of the broker, and that no message is missing.
func restart5(t *testing.T, s *server5, p *program) {
	s.topic(t, "Restarted", "NORMAL")
	s.group(t, "Goes", 16, false)
	p.do("push group=Goes topic=Restarted")
	const n = 40
	for i := range n {
		if i == n/2 {
			s.restart(t)
		}
		labtest.Eventually(t, time.Minute, "a send after the restart", func() bool {
			_, err := p.try("send topic=Restarted body=%d", i)
			return err == nil
		})
	}
	seen := map[string]int{}
	labtest.Eventually(t, 90*time.Second, "all messages", func() bool {
		clear(seen)
		for _, body := range p.bodies("Goes") {
			seen[body]++
		}
		return len(seen) == n
	})
	t.Logf("%d messages came %d times", n, len(p.messages("Goes")))
}

// TestClientsOf5LeaderKills proves that unmodified clients of RocketMQ 5 live through one kill of a leader after the other: the consumer gets
// every message whose producer was told that it is stored, and what both have waited for is in the log of the test.
func TestClientsOf5LeaderKills(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: test/explore kills leaders under groups that pop")
	}
	for name, cmd := range languages(t) {
		t.Run(name, func(t *testing.T) {
			if slices.Contains(lacks[name], "push") {
				t.Skip("this client has no push consumer")
			}
			g := newLedgerGroup(t, rmq)
			lead := g.leader(t)
			makeTopic(t, g.c, g.nodes[lead], "Kills", 4, "Follows")
			var endpoints []string
			for _, n := range g.nodes {
				endpoints = append(endpoints, "127.0.0.1:"+strconv.Itoa(n.grpc()))
			}
			if name == "node" { // it cannot use more than one
				endpoints = endpoints[:1]
			}
			p := converse(t, name, cmd, strings.Join(endpoints, ";"), "Kills")
			p.do("push group=Follows topic=Kills")
			const rounds, each = 5, 100
			var longest time.Duration
			for i := range rounds * each {
				if i%each == each/2 {
					lead = g.leader(t)
					g.nodes[lead].kill()
					if len(endpoints) == 1 {
						g.start(t, lead)
					}
				}
				began := time.Now()
				labtest.Eventually(t, time.Minute, "a message is sent", func() bool {
					_, err := p.try("send topic=Kills body=%d", i)
					return err == nil
				})
				longest = max(longest, time.Since(began))
				if i%each == each-1 && len(endpoints) > 1 {
					g.start(t, lead)
				}
			}
			seen := map[string]int{}
			labtest.Eventually(t, 2*time.Minute, "all messages", func() bool {
				clear(seen)
				for _, body := range p.bodies("Follows") {
					seen[body]++
				}
				return len(seen) == rounds*each
			})
			t.Logf("%d messages came %d times; the longest send took %v", len(seen), len(p.bodies("Follows")), longest)
		})
	}
}
