//go:build interop

package wire

import (
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

// TestLiteSoak proves that unmodified Java clients make, use and drop sessions while one node of a raft group after the other is killed:
// every message arrives at its own consumer and in order, and the brokers do not grow. `make suite NAME=lite-soak` runs it.
func TestLiteSoak(t *testing.T) {
	length := time.Duration(labtest.Rounds(t, 60)) * time.Minute
	const (
		seed       = 1
		killPeriod = 30 * time.Second
	)
	rnd := rand.New(rand.NewPCG(seed, seed))
	g := newLedgerGroup(t, rmq, "mappedFileSizeCommitLog=268435456", "mappedFileSizeConsumeQueue=6000000", "maxHashSlotNum=500000", "maxIndexNum=2000000")
	leader := g.nodes[g.leader(t)].addr()
	require.NoError(t, g.c.Admin().CreateTopic(t.Context(), leader, protocol.NewTopicConfig("Chats", 1), "+message.type=LITE,+lite.topic.expiration=1"))
	var endpoints []string
	for _, n := range g.nodes {
		endpoints = append(endpoints, "127.0.0.1:"+strconv.Itoa(n.grpc()))
	}
	java := exec.Command("java", "-Xmx512m", "-XX:+UseSerialGC", "-Duser.home="+t.TempDir(), "-Drocketmq.log.level=OFF",
		"-cp", filepath.Join("five", "target", "java", "*"), filepath.Join("five", "Agents.java"))
	p := converse(t, "agents", java, strings.Join(endpoints, ";"), "Chats", "1000", "2") // sessions a second, and messages of each

	// Node 0 is never killed, so that a leak has time to show. Whichever node leads, it follows the same log.
	var memory []int64
	kills, leaders := 0, 0
	began := time.Now()
	for time.Since(began) < length {
		require.NoError(t, cluster.Pause(t.Context(), killPeriod))
		lead := g.leader(t)
		info, err := g.c.Admin().RuntimeInfo(t.Context(), g.nodes[0].addr())
		require.NoError(t, err)
		var node harness.Counters
		node.AddProcess(g.nodes[0].node.PID())
		memory = append(memory, *node.RSSAnonBytes>>20)
		t.Logf("%4.0f s: %v; node 0 has %d MiB, %s lite topics, %s subscriptions; node %d leads",
			time.Since(began).Seconds(), p.do("state"), memory[len(memory)-1], info["liteTopics"], info["liteSubscriptions"], lead)
		if lead == 0 { // it hands its lead over, so that leaders keep dying
			require.NoError(t, g.c.Admin().TransferLeader(t.Context(), g.nodes[0].addr(), "n"+strconv.Itoa(1+rnd.IntN(2))))
			continue
		}
		victim := lead
		if rnd.IntN(4) == 0 {
			victim = 3 - lead
		} else {
			leaders++
		}
		kills++
		g.nodes[victim].kill()
		require.NoError(t, cluster.Pause(t.Context(), 3*time.Second))
		g.start(t, victim)
	}
	state := p.do("stop")
	took := time.Since(began)
	defer func() { t.Logf("at the end: %v", state) }()
	labtest.Eventually(t, 3*time.Minute, "every session has got its messages", func() bool {
		state = p.do("state")
		return state["done"] == state["made"]
	})
	made, err := strconv.ParseFloat(state["made"], 64)
	require.NoError(t, err)
	t.Logf("seed %d: %.0f sessions a second for %v; %d kills, %d of leaders", seed, made/took.Seconds(), took.Round(time.Second), kills, leaders)
	require.Equal(t, "0", state["early"], "messages overtook others of their session")
	require.Equal(t, "0", state["foreign"], "messages came to another consumer")

	// The first third fills the expiration, and caches.
	if third := len(memory) / 3; third >= 4 {
		second, last := slices.Max(memory[third:2*third]), slices.Max(memory[2*third:])
		t.Logf("node 0 had at most %d MiB in the second third, %d MiB in the last", second, last)
		require.Less(t, last, second+second/4)
	}
}
