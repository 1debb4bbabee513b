package broker

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

func adminAt(t *testing.T, nameServer string) *client.Admin {
	c, err := client.New(client.Options{NameServers: nameServer})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c.Admin()
}

// awaitRoutes waits until the routes have a master, and exactly the running nodes of s.
func (s *replicaSet) awaitRoutes(a *client.Admin) {
	var want []string
	for _, b := range s.nodes {
		if b != nil {
			want = append(want, b.Config().ClientAddr())
		}
	}
	slices.Sort(want)
	until(s.t, "the routes have these nodes", func() bool {
		info, err := a.Cluster(s.t.Context())
		if err != nil {
			return false
		}
		addrs := info.BrokerAddrTable["broker-a"].BrokerAddrs
		return addrs[0] != "" && slices.Equal(want, slices.Sorted(maps.Values(addrs)))
	})
}

// Proves that no node of a second log with a higher epoch gets the name, also not while the first changes its leader; that
// health lists them all; and that they wait while the first is down, also over their own restart, until an operator forgets it.
func TestNameBelongsToOneLog(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for _, modes := range [][2]string{{"raft", "raft"}, {"raft", "pair"}, {"pair", "raft"}, {"pair", "pair"}} {
		t.Run(modes[0]+" and "+modes[1], func(t *testing.T) {
			t.Parallel()
			nameServer := startWitness(t)
			a := adminAt(t, nameServer)
			first := startReplicaSet(t, modes[0], "namesrvAddr="+nameServer)
			first.awaitRoutes(a)
			second := startReplicaSet(t, modes[1])
			second.changeLeader(second.follower())
			for _, b := range second.nodes {
				connectAs(t, b, "root", "r").change("namesrvAddr=" + nameServer)
				awaitKind(t, b, health.NameConflict)
			}
			until(t, "health names the conflict", func() bool {
				conflicts := slices.DeleteFunc(overview.Health(t.Context(), a, "").Nodes, func(n health.Node) bool {
					return len(n.Conditions) == 0 || n.Conditions[0].Kind != health.NameConflict
				})
				return len(conflicts) == len(second.nodes)
			})

			old := first.leader()
			first.stop(old)
			until(t, "the other nodes keep the name", func() bool {
				conflict := second.nodes[second.leader()].register.Conflict()
				require.NotEmpty(t, conflict)
				return slices.ContainsFunc(first.nodes, func(b *Broker) bool {
					return b != nil && strings.Contains(conflict[0].What, b.Config().ClientAddr())
				})
			})
			first.start(old)
			first.awaitRoutes(a)
			first.stopAll()
			for i := range second.nodes {
				second.restart(i, "namesrvAddr="+nameServer)
			}
			for _, b := range second.nodes {
				until(t, "it keeps the name free", func() bool {
					conflict := b.register.Conflict()
					return conflict != nil && strings.Contains(conflict[0].What, "health --forget")
				})
			}
			labtest.Never(t, 7*time.Second, "the name is taken in a restart", func() bool {
				return slices.ContainsFunc(second.nodes, func(b *Broker) bool { return b.register.Conflict() == nil })
			})
			waiting := connectAs(t, second.nodes[second.leader()], "root", "r")
			require.Contains(t, waiting.refused(sendRequest("T", 0, "x"), protocol.ResponseServiceNotAvailable), "is kept for")
			for i := range first.nodes {
				first.start(i)
			}
			first.awaitRoutes(a)

			first.stopAll()
			for _, b := range second.nodes {
				p := connectAs(t, b, "root", "r")
				// Once its leader has the name, a follower has no rival left to forget.
				until(t, "it forgets", func() bool {
					return b.register.Conflict() == nil || p.call(request(codec.RequestForgetBroker, "broker", "broker-a")).Err() == nil
				})
			}
			second.awaitRoutes(a)
		})
	}
}

// Proves that a copy of a lone master follows it, where the files of both nodes are equal, also without a name server.
func TestCopyOfLoneMaster(t *testing.T) {
	t.Parallel()
	s := failoverPair(t, "brokerId=-1", "brokerRole=SLAVE")
	s.start(0)
	s.start(1)
	s.awaitTicket()
	master, other := s.leader(), s.follower()
	s.stop(other)
	awaitKind(t, s.nodes[master], health.OneCopy)
	s.stop(master)
	s.dirs[other] = t.TempDir()
	require.NoError(t, os.CopyFS(s.dirs[other], os.DirFS(s.dirs[master])))
	nameServer := s.start(master).Config().NamesrvAddr[0]
	s.awaitRoutes(adminAt(t, nameServer))

	s.start(other, "namesrvAddr=")
	until(t, "it follows", func() bool { return s.nodes[other].Replication().Client == s.nodes[master].Config().ClientAddr() })
	connect(t, s.nodes[master]).send("T", 0, "x")
}

// Proves that a slave keeps the name for its log while its master returns empty, which follows it after a promotion.
func TestEmptiedMasterGetsNoName(t *testing.T) {
	t.Parallel()
	nameServer := startWitness(t)
	a := adminAt(t, nameServer)
	s := startReplicaSet(t, "pair", "namesrvAddr="+nameServer)
	s.awaitRoutes(a)
	require.False(t, s.replaceDisk(0).IsMaster())
	connectAs(t, s.nodes[1], "root", "r").ask(request(codec.RequestPromoteReplica, "acceptLoss", "true"), nil)
	s.settle()
	s.awaitRoutes(a)
}
