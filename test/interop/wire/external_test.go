//go:build interop && linux

package wire

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/client"
	"rmq/internal/lab/labtest"
)

// Ports of the name server, and the first ones of the gateway.
const (
	mainPort          = 9876
	externalPort      = 9877
	gatewayNameServer = 19876
	gatewayBrokers    = 20911
)

// twoNetworks is a raft group with clients in its own network, and in another one behind a forwarder.
type twoNetworks struct {
	*ledgerGroup
	owner    *testing.T // of the servers
	server   *process   // the name server
	far      *outside
	external string // the name server as the outside has it
}

// Proves, with unmodified Java clients and their default intervals, that one raft group serves two networks.
func TestTwoNetworks(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: clients wait for their next look at the routes")
	}
	if !inOwnNetwork(t) {
		return
	}
	n := &twoNetworks{owner: t, far: newOutside(t), external: at(gatewayNameServer)}
	n.startNameServer()
	n.ledgerGroup = newLedgerGroupAt(t, rmq, "127.0.0.1:"+strconv.Itoa(mainPort), nodeKey)
	var err error
	n.c, err = client.New(client.Options{NameServers: n.ns, Credentials: auth.Credentials{AccessKey: "node", SecretKey: "node-secret"}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.c.Close(context.Background())) })

	require.True(t, t.Run("KeysAddedUnderLoad", n.addKeys))
	t.Run("Features", n.features)
	t.Run("Tools", n.tools)
	t.Run("SharedGroup", n.sharedGroup)
}

func (n *twoNetworks) startNameServer(more ...string) {
	t := n.owner
	dir := t.TempDir()
	conf := write(t, "namesrv.properties", append(more, nodeKey, "listenPort="+strconv.Itoa(mainPort), "kvConfigPath="+dir+"/kvConfig.json")...)
	cmd := exec.Command(bin(t, "mqnamesrv"), "-c", conf)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+dir)
	n.server = start(t, "mqnamesrv", cmd)
	n.server.awaitPort(t, "127.0.0.1:"+strconv.Itoa(mainPort), time.Minute)
}

// goesOn waits until each flow has printed 100 more lines of a word.
func goesOn(t *testing.T, word, what string, flows ...*flow) {
	t.Helper()
	now := time.Now()
	for _, f := range flows {
		labtest.Eventually(t, 3*time.Minute, what, func() bool { return f.since(word, now) >= 100 })
	}
}

// received returns how often the readers together have got each key.
func received(readers ...*flow) map[string]int {
	all := map[string]int{}
	for _, r := range readers {
		for key, times := range r.keys() {
			all[key] += times
		}
	}
	return all
}

// missNothing ends a writer, and waits until the readers have each message that it has stored. It returns the numbers of
// failed sends, and of messages that came more than once.
func missNothing(t *testing.T, w *flow, readers ...*flow) (failed, repeated int) {
	t.Helper()
	acked, failed := w.end(t)
	require.NotEmpty(t, acked)
	require.Eventually(t, func() bool {
		got := received(readers...)
		repeated = 0
		for key, status := range acked {
			if status == "SEND_OK" && got[key] == 0 {
				return false
			}
			if got[key] > 1 {
				repeated++
			}
		}
		return true
	}, 3*time.Minute, 200*time.Millisecond, "an acknowledged message is missing")
	t.Logf("%d acknowledged, %d failed, 0 missing, %d repeated %q", len(acked), failed, repeated, flood{w}.failures())
	return failed, repeated
}

// addKeys opens a running cluster to the outside, node by node. Clients inside notice nothing.
func (n *twoNetworks) addKeys(t *testing.T) {
	makeTopic(t, n.c, n.nodes[n.leader(t)], "Before", 4, "BeforeReaders")
	w := startWriter(t, client49, n.ns, "Before", "m")
	r := startReader(t, client54, n.ns, "Before", "BeforeReaders")
	goesOn(t, "GOT", "messages flow", r)

	n.server.stop(t)
	n.startNameServer("externalListenPort=" + strconv.Itoa(externalPort))
	n.far.forward(t, gatewayNameServer, "127.0.0.1:"+strconv.Itoa(externalPort))
	for i, node := range n.nodes {
		// Until a node has its key, the outside gets its internal address.
		listed := func(addr string) {
			require.Eventually(t, func() bool {
				out, _ := n.far.admin("topicRoute", "-t", "Before", "-n", n.external)
				return strings.Contains(out, addr)
			}, time.Minute, 100*time.Millisecond, addr)
		}
		listed(node.addr())
		n.far.forward(t, gatewayBrokers+i, node.addr())
		require.NoError(t, n.c.Admin().UpdateBrokerConfig(t.Context(), node.addr(), map[string]string{"externalAddress": at(gatewayBrokers + i)}))
		listed(at(gatewayBrokers + i))
		goesOn(t, "GOT", "messages flow", r)
	}
	failed, repeated := missNothing(t, w, r)
	require.Zero(t, failed)
	require.Zero(t, repeated)
	require.Contains(t, n.server.Output(), "broker has no external address")
}

// features has clients outside send, keep order, retry, have a transaction checked, and pop.
func (n *twoNetworks) features(t *testing.T) {
	signed := []string{"-DaccessKey=node", "-DsecretKey=node-secret"} // the suite creates its topics
	for _, l := range []line{client49, client54} {
		t.Run(string(l), func(t *testing.T) {
			n.far.do(t, func() {
				suiteWith(t, l, signed, n.external, "concurrently", "orderly", "retriesThenDeadLetter", "checks")
			})
		})
	}

	leader := n.nodes[n.leader(t)]
	makeTopic(t, n.c, leader, "Popped", 4, "Poppers")
	secret := write(t, "node.yml", "{accessKey: node, secretKey: node-secret}")
	out, err := n.far.admin("setConsumeMode", "-c", "DefaultCluster", "-t", "Popped", "-g", "Poppers", "-m", "POP", "-q", "-1",
		"-n", n.external, "--credentials", secret)
	require.NoError(t, err, out)
	n.far.do(t, func() {
		pops := startFlowWith(t, client54, []string{"-Dassigned"}, "mixed.Main", n.external, "Poppers", "Popped")
		startWriter(t, client54, n.external, "Popped", "m")
		goesOn(t, "GOT", "messages are popped", pops)
	})
}

// tools has both mqadmins read from outside, and change nothing without the node secret.
func (n *twoNetworks) tools(t *testing.T) {
	t.Setenv("ROCKETMQ_HOME", home(t))
	n.far.do(t, func() {
		for _, l := range []line{client49, client54} {
			require.Regexp(t, `Before +broker-a +3 +[1-9]`, l.admin(t, n.external, "consumerProgress", "-g", "BeforeReaders"))
		}
		require.Contains(t, client54.admin(t, n.external, "updateTopic", "-c", "DefaultCluster", "-t", "Stranger"), "through a forwarder")
	})
	_, err := n.c.Admin().Route(t.Context(), "Stranger")
	require.ErrorIs(t, err, client.ErrNoRoute)
	out, err := n.far.admin("wipeWritePerm", "-b", "broker-a", "-n", n.external)
	require.Error(t, err)
	require.Contains(t, out, "externalListenPort takes no")

	m, err := n.c.Admin().MessageAt(t.Context(), client.MessageQueue{Topic: "Before", BrokerName: "broker-a"}, 0)
	require.NoError(t, err)
	out, err = n.far.admin("queryMsgById", "-i", m.OffsetID(), "--body-format", "UTF-8", "-n", n.external)
	require.NoError(t, err, out)
	require.Contains(t, out, string(m.Body))
}

// sharedGroup has one consumer group with a member on each side, through the loss of the leader and then of the forwarder.
func (n *twoNetworks) sharedGroup(t *testing.T) {
	makeTopic(t, n.c, n.nodes[n.leader(t)], "Shared", 4, "BothSides")
	writers := func(phase string) (in, out *flow) {
		in = startWriter(t, client54, n.ns, "Shared", phase+"-in")
		n.far.do(t, func() { out = startWriter(t, client49, n.external, "Shared", phase+"-out") })
		goesOn(t, "ACK", "both producers send", in, out)
		return in, out
	}
	near := startReader(t, client49, n.ns, "Shared", "BothSides")
	var far *flow
	n.far.do(t, func() { far = startReader(t, client54, n.external, "Shared", "BothSides") })

	// A rebalance repeats messages, so those that are counted are sent after it.
	warm := startWriter(t, client54, n.ns, "Shared", "warm")
	labtest.Eventually(t, 3*time.Minute, "the members have divided the queues", func() bool {
		recently := time.Now().Add(-time.Second)
		queues := func(f *flow) int {
			seen := map[string]bool{}
			f.each("GOT", func(s said) bool {
				if s.at.After(recently) {
					seen[s.fields[2]] = true
				}
				return true
			})
			return len(seen)
		}
		return queues(near) == 2 && queues(far) == 2
	})
	warm.end(t)
	in, out := writers("calm")
	goesOn(t, "GOT", "both members receive", near, far)
	for _, w := range []*flow{in, out} {
		failed, repeated := missNothing(t, w, near, far)
		require.Zero(t, failed)
		require.Zero(t, repeated)
	}

	in, out = writers("kill")
	killed := time.Now()
	n.nodes[n.leader(t)].kill()
	n.leader(t)
	goesOn(t, "ACK", "both producers resume", in, out)
	goesOn(t, "GOT", "both members resume", near, far)
	for name, f := range map[string]*flow{"inside": near, "outside": far} {
		t.Log("after the kill the consumer", name, "paused for", f.silence("GOT", killed, time.Now()))
	}
	missNothing(t, in, near, far)
	missNothing(t, out, near, far)

	in = startWriter(t, client54, n.ns, "Shared", "cut")
	goesOn(t, "ACK", "the producer inside sends", in)
	leader := n.leader(t)
	n.far.cut(t)
	goesOn(t, "ACK", "the producer inside goes on", in)
	failed, _ := missNothing(t, in, near, far) // the member inside takes all queues
	require.Zero(t, failed)
	require.Equal(t, leader, n.leader(t))
}
