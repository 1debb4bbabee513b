//go:build drills

package scaling

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/replication/modes"
)

// run times a command that must succeed. Its arguments go in place of the verbs of line, which names the row.
func (w *world) run(does work, line string, args ...any) {
	w.time("mqadmin "+strings.ReplaceAll(line, "%s", "…"), does, func() {
		out, err := programs.Admin(w.ctx, strings.Fields(fmt.Sprintf(line, args...))...)
		require.NoError(w.b, err, out)
	})
}

// migration takes the stopped broker's store to other clusters.
func (w *world) migration() {
	group := must(cluster.New(w.ctx, programs, w.b.TempDir(), cluster.Spec{Flush: "sync", Repl: modes.Raft}))
	defer group.Kill()
	store := w.node.Store
	w.run(all, "store convert %s -c %s", store, group.Nodes[0].Args[1])

	w.cluster = w.start(cluster.Spec{}) // its costs count from now on
	defer w.cluster.Kill()
	w.node = w.cluster.Nodes[0]
	w.client = w.connect()
	// It sends one message at a time, so the orders would take minutes.
	const topic = "chats"
	must(programs.Admin(w.ctx, "updateTopic", "-c", "DefaultCluster", "-t", topic, "-a", "+message.type=LITE", "-n", w.cluster.NameServer))
	w.run(all, "store replay %s --all --yes -t %s -n %s", store, topic, w.cluster.NameServer)
}

// follower returns a node that does not lead, once it has the whole log.
func (w *world) follower() *cluster.Node {
	require.NoError(w.b, w.cluster.AwaitInSync(w.ctx))
	w.node = must(w.cluster.Leader(w.ctx))
	if w.node == w.cluster.Nodes[0] {
		return w.cluster.Nodes[1]
	}
	return w.cluster.Nodes[0]
}

// The next leader reads all tables, so a change of leader has all the work.
func (w *world) raftCommands() {
	defer w.cluster.Kill()
	next := w.follower()
	w.run(one, "raftStatus -c DefaultCluster -n %s", w.cluster.NameServer)
	w.run(all, "transferLeader -b %s -p %s", w.node.Addr, next.ID)

	member := w.follower()
	w.run(one, "raftPeer remove -b %s -p %s", w.node.Addr, member.ID)
	w.run(one, "raftPeer add -b %s -p %s -l %s", w.node.Addr, member.ID, member.Peer)
}

func (w *world) pairCommands() {
	defer w.cluster.Kill()
	slave := w.follower()
	w.run(one, "getSyncStateSet -b broker-a -n %s", w.cluster.NameServer)
	w.run(all, "electMaster -b %s -n %s", slave.Addr, w.cluster.NameServer)
	w.run(all, "promote -b %s -n %s", w.follower().Addr, w.cluster.NameServer)

	w.follower()
	other := w.start(cluster.Spec{})
	defer other.Kill()
	for _, addr := range []string{w.node.Addr, other.Broker()} {
		must(programs.Admin(w.ctx, "importAcl", "-b", addr, "-f", w.accounts()))
	}
	w.run(all, "copyAcl -f %s -t %s", w.node.Addr, other.Broker())
}

func bucketKeys(dir string) []string {
	return []string{"tieredStoreFilePath=" + dir, "tieredStoreFileReservedTime=8760", "tieredStoreGroupCommitTimeout=1000"}
}

func (w *world) bucketCommands() {
	uploaded := regexp.MustCompile(`(?m)^rmq_tier_loss_bytes\S* 0$`)
	require.Eventually(w.b, func() bool { return uploaded.Match(must(w.node.Page(w.ctx, "/metrics"))) }, time.Minute, 100*time.Millisecond)
	// It finds that nothing is lost, and exits with 1.
	w.admin(call{one, "bucket renew B"}, "bucket", "renew", "-b", w.node.Addr)
	require.NoError(w.b, w.cluster.Stop())

	empty := must(cluster.New(w.ctx, programs, w.b.TempDir(), w.cluster.Spec))
	defer empty.Kill()
	w.run(all, "store restore -c %s", empty.Nodes[0].Args[1])
}
