package broker

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

// replicaSet is a pair or a raft group on real files and sockets, whose nodes can be restarted with other keys.
type replicaSet struct {
	t     *testing.T
	raft  bool
	dirs  []string
	keys  [][]string // later ones count
	nodes []*Broker  // nil: it is stopped
}

func secretKey(key, secret string) string {
	if secret == "" {
		return key + "="
	}
	return fmt.Sprintf(`%s={"accessKey":"node","secretKey":%q}`, key, secret)
}

// secrets returns the keys of a node with a secret, and perhaps a former one.
func secrets(now, former string) []string {
	return []string{secretKey("innerClientAuthenticationCredentials", now), secretKey("formerNodeCredentials", former)}
}

// startReplicaSet starts nodes that have the secret s0 and the super user root.
func startReplicaSet(t *testing.T, topology string, more ...string) *replicaSet {
	s := &replicaSet{t: t, raft: topology == "raft"}
	for _, keys := range nodesOf(t, topology) {
		s.dirs = append(s.dirs, t.TempDir())
		port := []string{"listenPort=" + strconv.Itoa(ports(t))}
		s.keys = append(s.keys, slices.Concat(port, keys, secrets("s0", ""), []string{protected[2], "preferredLeaderId="}, more))
	}
	s.nodes = make([]*Broker, len(s.keys))
	t.Cleanup(s.stopAll)
	for i := range s.nodes {
		s.start(i)
	}
	s.settle()
	return s
}

func eachReplicaSet(t *testing.T, test func(t *testing.T, s *replicaSet), more ...string) {
	for _, topology := range []string{"pair", "raft"} {
		t.Run(topology, func(t *testing.T) {
			t.Parallel()
			test(t, startReplicaSet(t, topology, more...))
		})
	}
}

func (s *replicaSet) start(i int, more ...string) *Broker {
	s.t.Helper()
	s.keys[i] = append(s.keys[i], more...)
	s.nodes[i] = startBroker(s.t, Options{Settings: settings(s.t, s.dirs[i], s.keys[i]...)})
	return s.nodes[i]
}

func (s *replicaSet) stop(i int) {
	if s.nodes[i] != nil {
		require.NoError(s.t, stopBroker(s.nodes[i]))
		s.nodes[i] = nil
	}
}

func (s *replicaSet) stopAll() {
	for i := range slices.Backward(s.nodes) {
		s.stop(i)
	}
}

func (s *replicaSet) restart(i int, more ...string) *Broker {
	s.stop(i)
	return s.start(i, more...)
}

func (s *replicaSet) replaceDisk(i int) *Broker {
	s.stop(i)
	require.NoError(s.t, os.RemoveAll(s.dirs[i]))
	return s.start(i)
}

func (s *replicaSet) leader() (i int) {
	until(s.t, "a node leads", func() bool {
		i = slices.IndexFunc(s.nodes, func(b *Broker) bool { return b != nil && b.lead.Writes() })
		return i >= 0
	})
	return i
}

func (s *replicaSet) follower() int {
	return (s.leader() + 1) % len(s.nodes)
}

func (s *replicaSet) root() *peer {
	return connectAs(s.t, s.nodes[s.leader()], "root", "r")
}

// settle waits until the running nodes are ready, and have what the leader has now.
func (s *replicaSet) settle() {
	s.t.Helper()
	lead := s.nodes[s.leader()]
	end := lead.store.Max()
	require.EventuallyWithT(s.t, func(c *assert.CollectT) {
		for i, b := range s.nodes {
			if b == nil {
				continue
			}
			require.Empty(c, b.Ready(), "node %d", i)
			require.NotContains(c, strings.Join(b.Notes(), " "), "formerNodeCredentials")
			require.GreaterOrEqual(c, b.store.Dispatched(), end)
			require.True(c, bytes.Equal(lead.meta.Users.Encode(), b.meta.Users.Encode()), "users of node %d", i)
		}
	}, eventually, 5*time.Millisecond)
}

// rotate changes the node secret as the manual says.
func (s *replicaSet) rotate(old, next string) {
	for _, keys := range [][]string{secrets(old, next), secrets(next, old), secrets(next, "")} {
		for i := range s.nodes {
			s.restart(i, keys...)
			s.settle()
		}
	}
}

// changeLeader makes node i lead.
func (s *replicaSet) changeLeader(i int) {
	if s.raft {
		until(s.t, "the lead is handed over", func() bool {
			at := s.leader()
			_ = s.nodes[at].lead.Can.Group.Transfer(s.t.Context(), fmt.Sprint("n", i))
			return at == i
		})
	} else if old := s.leader(); old != i {
		s.stop(old)
		connectAs(s.t, s.nodes[i], "root", "r").ask(request(codec.RequestPromoteReplica, "acceptLoss", "true"), nil)
		s.keys[i] = append(s.keys[i], "brokerRole=SYNC_MASTER", "brokerId=0", "haMasterAddress=")
		s.start(old, "brokerRole=SLAVE", fmt.Sprint("brokerId=", 1+s.nodes[i].env.Conf().BrokerID), fmt.Sprint("haMasterAddress=127.0.0.1:", s.nodes[i].env.Conf().HAListenPort))
	}
	s.settle()
}
