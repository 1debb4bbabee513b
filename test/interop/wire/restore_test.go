//go:build interop

package wire

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/seaweed"
	"rmq/remoting/protocol"
)

// TestRestoreFromSeaweedFS proves that a raft group which loses all its disks under load comes back from a real S3 server:
// unmodified Java clients of both protocols go on from their old offsets and retry old messages, and nothing is missing
// that was acknowledged before the time that the broker last reported as restorable.
func TestRestoreFromSeaweedFS(t *testing.T) {
	beside(t)
	weed, err := seaweed.Program(filepath.Join(filepath.Dir(bin(t, "mqadmin")), "peers"))
	if err != nil {
		t.Skip(err)
	}
	s3, err := seaweed.Start(t.Context(), weed, t.TempDir())
	require.NoError(t, err)
	t.Cleanup(s3.Kill)
	keys := append(seaweed.Keys(s3.URL), "tieredStoreGroupCommitTimeout=2000", "messageDelayLevel=1s 1s 1s 1s 1s 1s")
	g := newLedgerGroup(t, rmq, keys...)
	lead := g.nodes[g.leader(t)]
	makeTopic(t, g.c, lead, "Load", 4, "Auditors")
	makeTopic(t, g.c, lead, "Orders", 1, "Remoting")
	makeTopic(t, g.c, lead, "Orders", 1, "Grpc")

	// Both groups have consumed the first of three messages. Listeners fail for the second.
	five := func() *program {
		return converse(t, "java", languages(t)["java"], "127.0.0.1:"+strconv.Itoa(g.nodes[g.leader(t)].grpc()), "Orders")
	}
	p := five()
	p.do("simple group=Grpc topic=Orders")
	p.do("send topic=Orders body=consumed key=consumed")
	p.do("ack message=%s group=Grpc", p.receive("Grpc", 30)["message"])
	p.do("close group=Grpc")
	require.Equal(t, map[string]int{"consumed": 1}, javaKeys(t, client54, g.ns, "Orders", "Remoting", 1))
	// Java's consumer may shut down between its listener and the commit.
	orders := client.MessageQueue{Topic: "Orders", BrokerName: "broker-a"}
	require.NoError(t, g.c.CommitOffset(t.Context(), "Remoting", orders, 1))
	p.do("send topic=Orders body=bad key=bad")
	p.do("send topic=Orders body=good key=good")

	writer := startWriter(t, client54, g.ns, "Load", "w")
	var restorable time.Time
	since := time.Now().Add(2 * time.Second) // offsets are saved once a second
	labtest.Eventually(t, 2*time.Minute, "a head has a part of the load", func() bool {
		asked := time.Now()
		info, err := g.c.Admin().RuntimeInfo(t.Context(), g.nodes[g.leader(t)].addr())
		require.NoError(t, err)
		loss, err := strconv.ParseInt(info["tierLossMillis"], 10, 64)
		require.NoError(t, err)
		restorable = asked.Add(-time.Duration(loss) * time.Millisecond)
		early := 0
		writer.each("ACK", func(s said) bool { early++; return s.at.Before(restorable) })
		return early > 100 && restorable.After(since) && loss > 1000
	})
	for _, n := range g.nodes {
		n.kill()
		n.store = t.TempDir()
	}
	writer.Kill()

	first := g.nodes[0]
	conf := brokerConf(t, g.ns, first.store, first.port, append(keys, "mappedFileSizeCommitLog="+strconv.FormatInt(first.segment, 10),
		"maxMessageSize=32768", "enableDLegerCommitLog=true", "dLegerGroup=broker-a", "dLegerPeers="+g.peers, "dLegerSelfId=n0")...)
	began := time.Now()
	for _, command := range []string{"restore", "verify"} {
		out, err := exec.CommandContext(t.Context(), bin(t, "mqadmin"), "store", command, "-c", conf).CombinedOutput()
		require.NoError(t, err, "%s", out)
		t.Logf("%s", out)
	}
	for i := range g.nodes {
		g.start(t, i)
	}
	labtest.Eventually(t, time.Minute, "the group takes changes", func() bool {
		return g.c.Admin().CreateGroup(t.Context(), g.nodes[g.leader(t)].addr(), protocol.NewSubscriptionGroupConfig("Late")) == nil
	})
	t.Logf("restored, verified and ready after %v", time.Since(began).Round(time.Millisecond))

	retrier := startFlowWith(t, client49, []string{"-Dfail=bad"}, "flow.Read", g.ns, "Orders", "Remoting", "100000")
	p = five()
	p.do("push group=Grpc topic=Orders")
	labtest.Eventually(t, 2*time.Minute, "both clients have retried", func() bool {
		return retrier.keys()["bad"] > 1 && retrier.keys()["good"] > 0 && strings.Count(strings.Join(p.bodies("Grpc"), " "), "bad") > 1
	})
	require.Zero(t, retrier.keys()["consumed"])
	require.NotContains(t, p.bodies("Grpc"), "consumed")
	require.Contains(t, p.bodies("Grpc"), "good")

	stored := int64(0)
	for id := range 4 {
		end, err := g.c.MaxOffset(t.Context(), client.MessageQueue{Topic: "Load", BrokerName: "broker-a", QueueID: int32(id)})
		require.NoError(t, err)
		stored += end
	}
	got := javaKeys(t, client54, g.ns, "Load", "Auditors", int(stored))
	missing := 0
	writer.each("ACK", func(s said) bool {
		if got[s.fields[3]] == 0 {
			missing++
			require.False(t, s.at.Before(restorable), "%s was acknowledged %v before the restorable time", s.fields[3], restorable.Sub(s.at))
		}
		return true
	})
	t.Logf("%d messages are back, and %d missing, all within the reported loss", len(got), missing)
}
