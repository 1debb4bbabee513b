package broker

import (
	"context"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/broker/brokertest"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Proves that a slave has every change of a table that its master does not write whole for each: those from before it came,
// and those after.
func TestSlaveOfLargeTable(t *testing.T) {
	dir, ha := t.TempDir(), strconv.Itoa(ports(t))
	master := startBroker(t, Options{Settings: settings(t, path.Join(dir, "m"), "brokerRole=ASYNC_MASTER", "haListenPort="+ha)})
	require.NoError(t, master.meta.Topics.Put(t.Context(), brokertest.ManyTopics(600)...))
	for i := range 3 { // the first is written with the whole table, as so much has changed
		require.NoError(t, master.meta.Topics.Put(t.Context(), protocol.NewTopicConfig(fmt.Sprint("early", i), 4)))
	}
	require.NoError(t, master.store.WaitDispatchedPos(t.Context(), master.store.Max()))
	low, high, _ := master.store.QueueRange(tablelog.Topic, 0)
	entries, err := master.store.Entries(tablelog.Topic, 0, low, int(high-low))
	require.NoError(t, err)
	require.Less(t, entries[len(entries)-1].Size, int32(1000), "the change is written on its own")
	slave := startBroker(t, Options{Settings: settings(t, path.Join(dir, "s"), "brokerRole=SLAVE", "brokerId=1", "haMasterAddress=127.0.0.1:"+ha)})
	same := func() {
		require.Eventually(t, func() bool { return string(slave.meta.Topics.Encode()) == string(master.meta.Topics.Encode()) }, eventually, 5*time.Millisecond)
	}
	same()
	require.NoError(t, master.meta.Topics.Put(t.Context(), protocol.NewTopicConfig("late", 4)))
	_, err = master.meta.Topics.DeleteAll(t.Context(), []string{"other7"}, func() error { return nil })
	require.NoError(t, err)
	same()
	require.NotNil(t, slave.meta.Topics.Get("late"))
	require.Nil(t, slave.meta.Topics.Get("other7"))
}

// Proves on a master and its slave that offsets committed at the slave come back to the master, and that a
// slave is promoted on request: not while messages may be lost, unless that is accepted; that it tells what
// it did, and takes messages then.
func TestPairChanges(t *testing.T) {
	t.Parallel()
	dir, ha := t.TempDir(), strconv.Itoa(ports(t))
	master := startBroker(t, Options{Settings: settings(t, path.Join(dir, "m"), "brokerRole=SYNC_MASTER", "haListenPort="+ha)})
	slave := startBroker(t, Options{Settings: settings(t, path.Join(dir, "s"), "brokerRole=SLAVE", "brokerId=1", "haMasterAddress=127.0.0.1:"+ha)})
	require.Eventually(t, func() bool {
		peers := master.lead.Peers()
		return len(peers) == 1 && peers[0].InSync
	}, eventually, 5*time.Millisecond)
	m, s := connect(t, master), connect(t, slave)
	m.require(m.call(topicRequest("T")), protocol.ResponseSuccess)
	for i := range 3 {
		m.require(m.send("T", 0, strconv.Itoa(i)), protocol.ResponseSuccess)
	}
	require.Eventually(t, func() bool {
		return slave.meta.Topics.Get("T") != nil && slave.store.Dispatched() == master.store.Max()
	}, eventually, 5*time.Millisecond)
	slave.clients.Offsets.Commit([]byte("g"), []byte("T"), 0, 2)
	require.Eventually(t, func() bool {
		at, ok := master.clients.Offsets.Query([]byte("g"), []byte("T"), 0)
		return ok && at == 2 && len(slave.clients.Offsets.Locals()) == 0
	}, eventually, 5*time.Millisecond)

	// The master may write a table into its log at any moment, so the two answers can differ for a while.
	var mine, copied codec.EpochEntryCache
	for deadline := time.Now().Add(eventually); ; {
		mine, copied = m.epochs(), s.epochs()
		require.EqualValues(t, 1, copied.BrokerID)
		copied.BrokerID = 0
		settled := reflect.DeepEqual(mine, copied) && mine.MaxOffset == master.store.Max()
		if settled || time.Now().After(deadline) {
			break
		}
	}
	require.Equal(t, []codec.EpochEntry{{Epoch: 1, EndOffset: mine.MaxOffset}}, mine.EpochList)
	require.Equal(t, mine, copied)

	text := scraped(master)
	require.Contains(t, text, `mode="sync",node_id="broker-a",node_type="broker",role="leader"} 1`)
	for _, name := range []string{"rmq_replication_lag_bytes", "rmq_replication_quiet_seconds", "rmq_replication_sent_bytes_total"} {
		require.Regexp(t, `\n`+name+`{[^}]*peer="broker-a:1"`, text)
	}
	require.Contains(t, scraped(slave), `role="follower"} 0`)

	require.Contains(t, m.require(m.call(request(codec.RequestPromoteReplica)), protocol.ResponseSystemError), "leads already")
	require.Contains(t, m.require(m.call(request(codec.RequestTransferLeader, "peer", "n7")), protocol.ResponseSystemError), "not a connected slave")
	s.require(s.call(request(codec.RequestMergeOffsets)), protocol.ResponseServiceNotAvailable)
	require.NoError(t, stopBroker(master))
	var resp *codec.Command
	require.Eventually(t, func() bool { // its master's bye may still be on its way
		resp = s.call(request(codec.RequestPromoteReplica))
		return resp.Code == int32(protocol.ResponseSuccess)
	}, eventually, time.Millisecond)
	var did protocol.PromoteResponse
	require.NoError(t, codec.DecodeExt(resp, &did))
	require.Positive(t, did.Epoch)
	require.GreaterOrEqual(t, did.End, mine.MaxOffset)
	require.Zero(t, did.MayLose)
	awaitRole(t, slave, true)
	after := s.epochs()
	require.GreaterOrEqual(t, after.MaxOffset, did.End)
	require.Equal(t, codec.EpochEntryCache{
		ClusterName: "DefaultCluster", BrokerName: "broker-a", BrokerID: 0, MaxOffset: after.MaxOffset,
		EpochList: []codec.EpochEntry{{Epoch: 1, EndOffset: did.End}, {Epoch: did.Epoch, StartOffset: did.End, EndOffset: after.MaxOffset}},
	}, after)
	s.require(s.call(sendRequest("T", 0, "after")), protocol.ResponseSlaveNotAvailable) // it leads in the mode of its master
}

// Proves that a broker whose log is kept without replication says that it has no epochs.
func TestNoEpochs(t *testing.T) {
	open := func(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error) {
		s, err := engine.Open(ctx, o)
		if err != nil {
			return nil, err
		}
		return replication.NewPlain(s, events), nil
	}
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir()), Open: open}))
	require.Equal(t, "broker-a 0 has no epochs: its log is kept without replication", p.require(p.call(request(codec.RequestGetBrokerEpochCache)), protocol.ResponseSystemError))
}

// epochs asks who led when.
func (p *peer) epochs() (c codec.EpochEntryCache) {
	p.tb.Helper()
	resp := p.call(request(codec.RequestGetBrokerEpochCache))
	p.require(resp, protocol.ResponseSuccess)
	require.NoError(p.tb, codec.DecodeBody(resp.Body, &c))
	return c
}

// Proves on a group of three that leadership goes where an operator wants it, that a node that does not lead
// says who does, and that a member is taken out.
func TestGroupChanges(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var peers string
	for i := range 3 {
		peers += "n" + strconv.Itoa(i) + "-127.0.0.1:" + strconv.Itoa(ports(t)) + ";"
	}
	nodes := make([]*Broker, 3)
	for i := range nodes {
		id := "n" + strconv.Itoa(i)
		nodes[i] = startBroker(t, Options{Settings: settings(t, path.Join(dir, id), "raftHeartbeatTimeout=2000", "enableDLegerCommitLog=true", "dLegerGroup=g", "dLegerSelfId="+id, "dLegerPeers="+peers[:len(peers)-1])})
	}
	leader := func() (at int) {
		require.Eventually(t, func() bool {
			for at = range nodes {
				if nodes[at].lead.Leads() {
					return true
				}
			}
			return false
		}, eventually, 5*time.Millisecond)
		return at
	}
	old := leader()
	next := (old + 1) % 3
	p := connect(t, nodes[old])
	p.require(p.call(request(codec.RequestTransferLeader, "peer", "n"+strconv.Itoa(next))), protocol.ResponseSuccess)
	require.Eventually(t, func() bool {
		return nodes[next].lead.Leads() && nodes[old].Replication().Role == replication.Follower
	}, eventually, 5*time.Millisecond)
	remark := p.require(p.call(request(codec.RequestTransferLeader)), protocol.ResponseServiceNotAvailable)
	require.Contains(t, remark, nodes[next].env.Conf().ClientAddr())
	require.Contains(t, p.require(p.call(request(codec.RequestPromoteReplica)), protocol.ResponseSystemError), "transferLeader")

	// What a client commits at a node that led before goes to the leader, and does not outlive what it has committed there since.
	read := func(n *Broker) int64 {
		at, _ := n.clients.Offsets.Query([]byte("g"), []byte("T"), 0)
		return at
	}
	commit := func(n *Broker, offset int64) { n.clients.Offsets.Commit([]byte("g"), []byte("T"), 0, offset) }
	commit(nodes[old], 2)
	require.Eventually(t, func() bool { return read(nodes[next]) == 2 && read(nodes[3-old-next]) == 2 }, eventually, 5*time.Millisecond)
	require.Eventually(t, func() bool {
		commit(nodes[next], 7) // again, as a client does: an election would take what has not reached the others
		return read(nodes[old]) == 7
	}, eventually, 5*time.Millisecond)
	commit(nodes[old], 5)
	require.EqualValues(t, 7, read(nodes[old]), "it was on its way when the client went to the leader")

	// Tools ask every node of a name to delete a topic: a follower has the leader do it.
	p = connect(t, nodes[old])
	leads := connect(t, nodes[next])
	leads.require(leads.call(topicRequest("Gone")), protocol.ResponseSuccess)
	p.require(p.call(request(codec.RequestDeleteTopicInBroker, "topic", "Gone")), protocol.ResponseSuccess)
	require.Nil(t, nodes[next].meta.Topics.Get("Gone"))
	require.Eventually(t, func() bool { return nodes[old].meta.Topics.Get("Gone") == nil }, eventually, 5*time.Millisecond)
	p.require(p.call(request(codec.RequestDeleteTopicInBroker, "topic", "Gone", rpc.ExtRelayed, "true")), protocol.ResponseServiceNotAvailable)

	p = connect(t, nodes[next])
	change := func(pairs ...string) *codec.Command {
		return p.call(request(codec.RequestChangeMember, pairs...))
	}
	require.Contains(t, p.require(change("action", "burn", "peer", "n1"), protocol.ResponseInvalidParameter), "add, promote or remove")
	require.Contains(t, p.require(change("action", "add", "peer", "n7", "addr", "nowhere"), protocol.ResponseInvalidParameter), "host:port")
	p.require(change("action", "promote", "peer", "n9"), protocol.ResponseSystemError)
	p.require(change("action", "remove", "peer", "n"+strconv.Itoa(old)), protocol.ResponseSuccess)
	require.Eventually(t, func() bool { return len(nodes[next].lead.Peers()) == 1 }, eventually, 5*time.Millisecond)
	p.require(p.call(topicRequest("T")), protocol.ResponseSuccess)
	p.require(p.send("T", 0, "goes on"), protocol.ResponseSuccess)

	// What operators see of it: the first message, though the log begins otherwise, and whom a node follows.
	var kv codec.KVTable
	require.Eventually(t, func() bool {
		require.NoError(t, codec.DecodeBody(p.call(request(codec.RequestGetBrokerRuntimeInfo)).Body, &kv))
		at, err := strconv.ParseInt(kv.Table["earliestMessageTimeStamp"], 10, 64)
		return err == nil && at > time.Now().Add(-time.Hour).UnixMilli()
	}, eventually, 5*time.Millisecond)
	var state codec.HARuntimeInfo
	f := connect(t, nodes[3-old-next])
	require.NoError(t, codec.DecodeBody(f.call(request(codec.RequestGetBrokerHAStatus)).Body, &state))
	require.Equal(t, nodes[next].env.Conf().ClientAddr(), state.HAClientRuntimeInfo.MasterAddr)
	var lead, follows codec.EpochEntryCache
	require.Eventually(t, func() bool { // the group saves documents in its log at any time
		lead, follows = p.epochs(), f.epochs()
		return slices.Equal(lead.EpochList, follows.EpochList)
	}, eventually, 5*time.Millisecond)
	require.GreaterOrEqual(t, len(lead.EpochList), 2, "two have led")
	require.Zero(t, lead.EpochList[0].StartOffset)
	for i, e := range lead.EpochList[1:] {
		require.Greater(t, e.Epoch, lead.EpochList[i].Epoch)
		require.Equal(t, lead.EpochList[i].EndOffset, e.StartOffset)
		require.Greater(t, e.EndOffset, e.StartOffset)
	}
	require.Zero(t, lead.BrokerID)
	require.EqualValues(t, 3-old-next+1, follows.BrokerID)
}

// Proves that the promotion of a slave whose master runs is a switch-over, which needs no flag and loses nothing.
func TestPromoteSwitchesOver(t *testing.T) {
	t.Parallel()
	nameServer := startWitness(t)
	s := startReplicaSet(t, "pair", "namesrvAddr="+nameServer)
	master, slave := s.nodes[0], s.nodes[1]
	s.root().send("T", 0, "x")
	r, err := adminAt(t, nameServer).Promote(t.Context(), slave.Config().ClientAddr(), false)
	require.NoError(t, err)
	require.Equal(t, master.Config().ClientAddr(), r.Master)
	require.Equal(t, slave.Replication().Epoch, r.Epoch)
	require.Zero(t, r.MayLose)
	awaitRole(t, slave, true)
	require.False(t, master.IsMaster())
	require.Equal(t, "x", string(s.root().await("T", 0, 0).Body))
}
