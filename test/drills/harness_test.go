//go:build drills

package drills

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/client"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The hosts of a drill.
const (
	hostA = "127.0.0.1"
	hostB = "127.0.0.2"
	hostC = "127.0.0.3"
)

// rounds is how often a fault is repeated.
func rounds(t testing.TB) int { return labtest.Rounds(t, 3) }

// ports are those of a deployment; they are the same on every host.
type ports struct {
	namesrv, broker, http, raft int
}

// portsEach is how many ports a deployment has for one broker on every host; more brokers have the next ones.
const portsEach = 12

// leases has the first port of each range that tests have had, and whether one has it now. Without it, a test would
// sooner or later get the ports of a node that another test has stopped.
var leases = struct {
	sync.Mutex
	taken map[int]bool
}{taken: map[int]bool{}}

// lease takes a range of ports. It returns 0 if the next free ports overlap another range.
func lease(t testing.TB) int {
	const size = 3 * portsEach
	leases.Lock()
	defer leases.Unlock()
	for first, taken := range leases.taken {
		if !taken {
			leases.taken[first] = true
			return first
		}
	}
	first, err := cluster.FreePorts(t.Context(), size, hostA, hostB, hostC)
	require.NoError(t, err)
	for other := range leases.taken {
		if first < other+size && other < first+size {
			return 0
		}
	}
	leases.taken[first] = true
	return first
}

// freePorts finds ports for up to three brokers on every host, until the test ends.
func freePorts(t testing.TB) ports {
	t.Helper()
	var first int
	labtest.Eventually(t, 10*time.Minute, "ports are free", func() bool {
		first = lease(t)
		return first != 0
	})
	t.Cleanup(func() {
		leases.Lock()
		defer leases.Unlock()
		leases.taken[first] = false
	})
	return ports{namesrv: first, broker: first + 4, http: first + 8, raft: first + 10}
}

func at(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// top is a path in the repository.
func top(t testing.TB, path string) string {
	t.Helper()
	abs, err := filepath.Abs(filepath.Join("..", "..", path))
	require.NoError(t, err)
	require.FileExists(t, abs, "run `make build`")
	return abs
}

// programs are what `make build` and `make build-faults` have built.
var programs = cluster.Programs{Dir: "../../bin", FaultsDir: "../../bin/faults"}

// node is a node whose processes end with the test.
type node struct {
	*cluster.Node
	host     string
	port     int
	rebooted bool // it is to start as after a power cut, once
}

func (n *node) addr() string { return n.Addr }

// start starts the node, with more flags than its own.
func (n *node) start(t testing.TB, more ...string) {
	t.Helper()
	n.launch(t, more...)
	n.awaitBoot(t)
}

// startTogether starts brokers that wait for each other.
func startTogether(t testing.TB, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		n.launch(t)
	}
	for _, n := range nodes {
		n.awaitBoot(t)
	}
}

// launch starts the node and does not wait. Its output is shown if the test fails.
func (n *node) launch(t testing.TB, more ...string) {
	t.Helper()
	env := n.Env
	if n.rebooted {
		n.Env, n.rebooted = append(slices.Clone(env), "RMQ_FAULT_REBOOTED=1"), false
	}
	err := n.Launch(t.Context(), more...)
	n.Env = env
	require.NoError(t, err)
	p := n.Process
	t.Cleanup(func() {
		x, _ := t.(*trial)
		show := x == nil || !x.kept || p.Running()
		terminate(t, p)
		if show && t.Failed() {
			text := p.Output()
			t.Logf("%s %s %s:\n%s", p.Name, n.Addr, strings.Join(n.Args, " "), text[max(0, len(text)-6000):])
		}
	})
}

// terminate asks a process to end and waits for it. Its exit code is not judged here.
func terminate(t testing.TB, p *cluster.Process) {
	t.Helper()
	if err := p.Stop(40 * time.Second); errors.Is(err, cluster.ErrKilled) {
		t.Error(err)
	}
}

func (n *node) terminate(t testing.TB) {
	t.Helper()
	terminate(t, n.Process)
}

// exit waits for the process to end by itself and gives its code.
func (n *node) exit(t testing.TB, patience time.Duration) int {
	t.Helper()
	select {
	case <-n.Done():
	case <-time.After(patience):
		n.Kill()
		t.Fatalf("%s has not ended after %v:\n%s", n.Name, patience, n.Output())
	}
	return n.ExitCode()
}

// awaitBoot returns when the process says that it is up.
func (n *node) awaitBoot(t testing.TB) {
	t.Helper()
	require.True(t, n.boots(t), "%s ended:\n%s", n.Name, n.Output())
}

// boots waits until the process is up or has ended, and says which.
func (n *node) boots(t testing.TB) bool {
	t.Helper()
	err := n.Await(t.Context(), 30*time.Second, func() error {
		if strings.Contains(n.Output(), "boot success") {
			return nil
		}
		return errors.New("it is not up")
	})
	require.True(t, err == nil || !n.Running(), "%v:\n%s", err, n.Output())
	return err == nil
}

// deployment is a cluster on this machine.
type deployment struct {
	ports    ports
	namesrvs []*node
	brokers  []*node
}

// newCluster lays out name servers on the first hosts, and a broker for each configuration file on the
// first hosts too. Nothing is started. flags are given to every broker.
func newCluster(t testing.TB, namesrvs int, configs []string, flags ...string) *deployment {
	t.Helper()
	c := &deployment{ports: freePorts(t)}
	hosts := []string{hostA, hostB, hostC}
	for _, host := range hosts[:namesrvs] {
		dir := t.TempDir()
		c.namesrvs = append(c.namesrvs, &node{host: host, port: c.ports.namesrv, Node: programs.Node("mqnamesrv", dir, at(host, c.ports.namesrv),
			"--listen-port="+strconv.Itoa(c.ports.namesrv), "--bind-address="+host,
			"--kv-config-path="+dir+"/kvConfig.json", "--config-store-path="+dir+"/namesrv.properties",
		)})
	}
	for i, file := range configs {
		c.add(t, hosts[i], 0, file, flags...)
	}
	return c
}

// readMuch lets a pull return more than it does by default.
var readMuch = []string{
	"--max-transfer-count-on-message-in-memory=4096", "--max-transfer-bytes-on-message-in-memory=1048576",
	"--max-transfer-count-on-message-in-disk=4096", "--max-transfer-bytes-on-message-in-disk=1048576",
}

// add lays out one more broker. Those of one host have ports that are so far apart.
func (c *deployment) add(t testing.TB, host string, apart int, file string, flags ...string) *node {
	t.Helper()
	dir := t.TempDir()
	port, http := c.ports.broker+apart, c.ports.http+apart
	n := &node{host: host, port: port, Node: programs.Node("mqbroker", dir, at(host, port), append([]string{
		"-c", top(t, file), "--bind-address=" + host, "--brokerIP1=" + host, "--listen-port=" + strconv.Itoa(port),
		"--store-path-root-dir=" + dir + "/store", "--http-port=" + strconv.Itoa(http), "--http-address=" + host,
		"--mapped-file-size-commit-log=67108864", "--disk-max-used-space-ratio=95",
	}, readMuch...)...)}
	n.Store, n.HTTP = dir+"/store", at(host, http)
	if len(c.namesrvs) > 0 {
		n.Args = append(n.Args, "-n", c.nameServers())
	}
	n.Args = append(n.Args, flags...)
	c.brokers = append(c.brokers, n)
	return n
}

// nameServers are the addresses of all name servers.
func (c *deployment) nameServers() string {
	var addrs []string
	for _, n := range c.namesrvs {
		addrs = append(addrs, n.addr())
	}
	return strings.Join(addrs, ";")
}

// start starts everything, and waits until every name server lists every broker.
func (c *deployment) start(t testing.TB) {
	t.Helper()
	for _, n := range c.namesrvs {
		n.start(t)
	}
	startTogether(t, c.brokers...)
	want := slices.Sorted(slices.Values(addrsOf(c.brokers)))
	for _, ns := range c.namesrvs {
		cl := connect(t, ns.addr())
		labtest.Eventually(t, time.Minute, ns.addr()+" lists every broker", func() bool { return slices.Equal(listed(t, cl), want) })
	}
}

// connect makes a client of the cluster, which asks for routes every 500 ms.
func (c *deployment) connect(t testing.TB) *client.Client { return connect(t, c.nameServers()) }

func connect(t testing.TB, nameServers string) *client.Client {
	t.Helper()
	cl, err := client.New(client.Options{NameServers: nameServers, RouteInterval: 500 * time.Millisecond, HeartbeatInterval: time.Second})
	require.NoError(t, err)
	t.Cleanup(func() { closeClient(t, cl) })
	return cl
}

// closeClient closes a client, if that has not been done.
func closeClient(t testing.TB, cl *client.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 20*time.Second)
	defer cancel()
	if err := cl.Close(ctx); err != nil && !t.Failed() {
		t.Errorf("close the client: %v", err)
	}
}

const brokerA = "broker-a" // the name in conf/single and conf/2m-noslave

// createTopic makes a topic at a broker.
func createTopic(t testing.TB, cl *client.Client, n *node, topic string, queues int32) {
	t.Helper()
	require.NoError(t, tryCreateTopic(t, cl, n, topic, queues))
}

func tryCreateTopic(t testing.TB, cl *client.Client, n *node, topic string, queues int32) error {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // a busy disk takes its time for the table
	defer cancel()
	return cl.Admin().CreateTopic(ctx, n.addr(), protocol.NewTopicConfig(topic, queues), "")
}

// listed are the addresses of the brokers that one name server lists, sorted.
func listed(t testing.TB, cl *client.Client) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	info, err := cl.Admin().Cluster(ctx)
	if err != nil {
		return nil
	}
	var addrs []string
	for _, b := range info.BrokerAddrTable {
		addrs = slices.AppendSeq(addrs, maps.Values(b.BrokerAddrs))
	}
	slices.Sort(addrs)
	return addrs
}

// awaitBrokers waits until the list of brokers of a name server is this one, which has to be at once, and returns how
// long that took.
func (c *deployment) awaitBrokers(t testing.TB, ns *node, brokers ...*node) time.Duration {
	t.Helper()
	cl := connect(t, ns.addr())
	want := slices.Sorted(slices.Values(addrsOf(brokers)))
	began := time.Now()
	var got []string
	for ; time.Since(began) < atOnce; time.Sleep(5 * time.Millisecond) {
		if got = listed(t, cl); slices.Equal(got, want) {
			return time.Since(began)
		}
	}
	t.Fatalf("name server %s lists the brokers %v after %v, not %v", ns.addr(), got, atOnce, want)
	return 0
}

// page reads an HTTP page of a node.
func (n *node) page(t testing.TB, path string) (int, string) {
	t.Helper()
	hc := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	resp, err := hc.Get("http://" + n.HTTP + path)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

// usage is what a process holds.
type usage struct {
	goroutines, descriptors int
	anonBytes               int64 // RssAnon
	liveBytes               int64 // of the heap, after a collection
}

var (
	goroutineTotal = regexp.MustCompile(`goroutine profile: total (\d+)`)
	heapLive       = regexp.MustCompile(`# HeapAlloc = (\d+)`)
)

func (n *node) usage(t testing.TB) usage {
	t.Helper()
	number := func(path string, pattern *regexp.Regexp) int64 {
		_, text := n.page(t, path)
		m := pattern.FindStringSubmatch(text)
		require.NotNil(t, m, "%.200s", text)
		v, err := strconv.ParseInt(m[1], 10, 64)
		require.NoError(t, err)
		return v
	}
	goroutines := number("/debug/pprof/goroutine?debug=1", goroutineTotal)
	live := number("/debug/pprof/heap?debug=1&gc=1", heapLive)
	fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID()))
	require.NoError(t, err)
	return usage{int(goroutines), len(fds), n.anonBytes(t), live}
}

// anonBytes is RssAnon of the process.
func (n *node) anonBytes(t testing.TB) int64 {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	require.NoError(t, err)
	for line := range bytes.Lines(status) {
		if f := strings.Fields(string(line)); len(f) == 3 && f[0] == "RssAnon:" {
			kib, err := strconv.ParseInt(f[1], 10, 64)
			require.NoError(t, err)
			return kib << 10
		}
	}
	t.Fatal("no RssAnon in /proc")
	return 0
}
