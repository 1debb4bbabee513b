package broker

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/namesrv"
	"rmq/internal/server/certs/certtest"
	"rmq/internal/server/health"
	"rmq/internal/server/witness"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// startWitness runs a name server with the node secret of a replicaSet, and returns its address.
func startWitness(t *testing.T, keys ...string) string {
	port := strconv.Itoa(ports(t))
	var text []byte
	for _, kv := range slices.Concat([]string{"bindAddress=127.0.0.1", "listenPort=" + port}, secrets("s0", ""), keys) {
		text = fmt.Appendln(text, kv)
	}
	home := t.TempDir()
	s, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Text: text, Getenv: func(string) string { return home }})
	require.NoError(t, err)
	n, err := namesrv.Start(t.Context(), namesrv.Options{Settings: s})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Shutdown(context.Background())) })
	return "127.0.0.1:" + port
}

// failoverPair returns two stopped nodes whose files differ only in their ports.
func failoverPair(t *testing.T, more ...string) *replicaSet {
	s := &replicaSet{t: t, nodes: make([]*Broker, 2)}
	common := []string{"enableControllerMode=true", "namesrvAddr=" + startWitness(t), protected[2]}
	for range s.nodes {
		s.dirs = append(s.dirs, t.TempDir())
		s.keys = append(s.keys, slices.Concat(common, []string{"listenPort=" + strconv.Itoa(ports(t))}, secrets("s0", ""), more))
	}
	t.Cleanup(s.stopAll)
	return s
}

func (s *replicaSet) awaitTicket() {
	until(s.t, "both nodes hold a ticket", func() bool {
		return s.nodes[0].lead.Failover().Witness != "" && s.nodes[1].lead.Failover().Witness != ""
	})
	s.settle()
}

func awaitKind(t *testing.T, b *Broker, kind health.Kind) {
	until(t, string(kind), func() bool {
		return slices.ContainsFunc(b.conditions(), func(c health.Condition) bool { return c.Kind == kind })
	})
}

// Proves that two nodes with the same keys found a pair, switch over and continue alone, and report each state.
func TestFailoverPair(t *testing.T) {
	for name, keys := range map[string][]string{
		"Apache's example": {"brokerId=-1", "brokerRole=SLAVE", "controllerAddr=127.0.0.1:9878", "allAckInSyncStateSet=true"},
		"two masters":      {"brokerId=0", "authenticationEnabled=true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := failoverPair(t, keys...)
			awaitUnready(t, s.start(0), "waits for a master")
			id, _ := s.nodes[0].register.Identity()
			require.EqualValues(t, 1, id)

			s.start(1)
			s.awaitTicket()
			first, second := s.leader(), s.follower()
			awaitKind(t, s.nodes[first], health.WitnessSharesHost)
			s.root().send("T", 0, "paired")
			slave := connectAs(t, s.nodes[second], "root", "r")
			forced := slave.call(request(codec.RequestPromoteReplica, "acceptLoss", "true"))
			require.Contains(t, slave.require(forced, protocol.ResponseSystemError), "mqadmin electMaster")
			s.root().ask(request(codec.RequestTransferLeader, "peer", s.nodes[second].Config().ClientAddr()), nil)
			awaitRole(t, s.nodes[first], false)
			s.awaitTicket()

			s.stop(second)
			awaitKind(t, s.nodes[first], health.OneCopy)
			s.settle()
			require.Regexp(t, `rmq_failover_phase{.*phase="alone"} 1`, scraped(s.nodes[first]))
			p := s.root()
			p.send("T", 0, "alone")
			p.dispatched()
			require.Equal(t, []string{"paired", "alone"}, p.pull("G", "T", 0, 0, "*", 0).bodies())

			s.stop(first)
			awaitUnready(t, s.start(second), "waits for its partner "+p.b.Config().ClientAddr())
		})
	}
}

// Proves that a running pair turns automatic failover on and off, and that a node which restarts meanwhile is not missed
// under its former id.
func TestFailoverOnAndOff(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair", "namesrvAddr="+startWitness(t))
	turn := func(i int, on bool) {
		connectAs(t, s.nodes[i], "root", "r").change("enableControllerMode=" + strconv.FormatBool(on))
	}
	turn(1, true)
	until(t, "the difference is found", func() bool { return len(s.nodes[0].reconfig.CompareConfig(t.Context())) == 1 })
	turn(0, true)
	s.awaitTicket()
	s.restart(0, "enableControllerMode=true")
	s.awaitTicket()
	require.Equal(t, 1, s.leader())
	require.Len(t, s.nodes[1].Replication().Peers, 1)
	s.root().change("fileReservedTime=1")
	require.Equal(t, time.Hour, s.nodes[0].Config().FileReservedTime)

	turn(1, false)
	turn(0, false)
	until(t, "the pair is synchronous again", func() bool {
		return s.nodes[0].Replication().Mode == replication.Sync && s.nodes[1].Replication().Mode == replication.Sync
	})

	// The shared value returns neither at a restart nor at a new slave.
	s.root().change("fileReservedTime=72")
	s.stopAll()
	s.start(1)
	s.keys[0] = append(s.keys[0], "enableControllerMode=false", "brokerRole=SLAVE", "brokerId=2")
	s.replaceDisk(0)
	s.settle()
	for _, b := range s.nodes {
		require.Equal(t, 72*time.Hour, b.Config().FileReservedTime)
	}
}

// Proves that no switch-over chooses a slave whose file lacks access control, and that it admits nobody after a takeover.
func TestFailoverKeepsAccessControl(t *testing.T) {
	t.Parallel()
	s := failoverPair(t, protected...)
	s.start(0)
	s.start(1)
	s.awaitTicket()
	master, slave := s.leader(), s.follower()
	open := s.restart(slave, "authenticationEnabled=false", "authorizationEnabled=false")
	awaitKind(t, open, health.AccessControlOff)
	until(t, "they are paired", func() bool { return open.lead.Failover().Partner != "" })
	p := s.root()
	require.Contains(t, p.require(p.call(request(codec.RequestTransferLeader)), protocol.ResponseSystemError), "access control is off")

	s.stop(master)
	awaitRole(t, open, true)
	s.stop(slave)
	open = s.start(slave)
	awaitRole(t, open, true)
	labtest.Never(t, 200*time.Millisecond, "it is fit to lead", func() bool { return open.reconfig.Unfit() == nil })
}

// Proves that a broker claims over TLS, and that a name server with another node secret is no witness and hides no other.
func TestWitnessClient(t *testing.T) {
	t.Parallel()
	ca := certtest.NewCA(t)
	addr := startWitness(t, secured(t, ca, "namesrv")...)
	stranger := startWitness(t, append(secured(t, ca, "stranger"), secrets("another", "")...)...)
	keys := slices.Concat(secured(t, ca, "broker"), secrets("s0", ""), []string{"namesrvAddr=" + stranger + ";" + addr})
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), keys...)})
	w := b.register.Witnesses()

	var all []witness.Info
	until(t, "the witness lists the node", func() bool {
		all = w.Poll(t.Context())
		return len(all) == 1 && len(all[0].Replicas) == 1
	})
	require.Equal(t, addr, all[0].Addr)
	require.Equal(t, fmt.Sprint("127.0.0.1:", b.Config().HAListenPort), all[0].Replicas[0])

	ticket := witness.Ticket{Number: "1", Run: all[0].Run}
	for _, node := range []string{"first", "second", "first"} {
		granted, err := w.Claim(t.Context(), addr, ticket, node)
		require.NoError(t, err)
		require.Equal(t, node == "first", granted)
	}
	_, err := w.Claim(t.Context(), stranger, ticket, "first")
	require.ErrorContains(t, err, "only brokers send this request")
}
