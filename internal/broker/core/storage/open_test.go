package storage

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/config"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/core/conf"
	"rmq/internal/replica/ha"
	"rmq/internal/replica/raftlog"
	"rmq/replication"
)

// load reads the lines of a broker.conf.
func load(text string) (*conf.Settings, []config.Notice, error) {
	env := map[string]string{"HOME": "/h"}
	return conf.LoadConfig(conf.LoadOptions{
		File:    "broker.conf",
		Text:    []byte(text),
		Getenv:  func(name string) string { return env[name] },
		LocalIP: func() string { return "10.0.0.1" },
	})
}

// Proves that every key about slaves reaches the replication, the rate only where it is asked for.
func TestPairOptions(t *testing.T) {
	s, _, err := load(`
brokerClusterName=c
brokerName=b
brokerRole=SYNC_MASTER
haListenPort=20912
haMasterAddress=10.0.0.2:10912
haSendHeartbeatInterval=11
haHousekeepingInterval=12
haTransferBatchSize=8K
haMaxGapNotInSync=13M
haFlowControlEnable=true
maxHaTransferByteInSecond=14M
inSyncReplicas=3
minInSyncReplicas=2
haStrict=true
haStockPeers=10.0.0.7;10.1.0.0/16
slaveTimeout=15
`)
	require.NoError(t, err)
	want := ha.Options{
		Mode: replication.Sync, ID: "b:0", Cluster: "c/b", Listen: ":20912", Advertise: "10.0.0.1:20912", Client: "10.0.0.1:10911", Master: "10.0.0.2:10912",
		InSyncReplicas: 3, MinInSyncReplicas: 2, Strict: true, SlaveTimeout: 15 * time.Millisecond, MaxLag: 13 << 20, StockBeat: 11 * time.Millisecond,
		Housekeeping: 12 * time.Millisecond, StockPeers: []string{"10.0.0.7", "10.1.0.0/16"}, StockBatch: 8 << 10, RateLimit: 14 << 20,
		FailoverTimeout: time.Second,
	}
	require.Equal(t, want, pairOptions(s.Get(), engine.Options{}))

	s, _, err = load("brokerRole=SLAVE\nbrokerId=1\nmaxHaTransferByteInSecond=14M")
	require.NoError(t, err)
	o := pairOptions(s.Get(), engine.Options{})
	require.True(t, o.Slave)
	require.Equal(t, replication.Async, o.Mode)
	require.Zero(t, o.RateLimit)
}

// Proves that every key about groups reaches the log of one, and what happens where nothing is said.
func TestGroupOptions(t *testing.T) {
	const group = "brokerName=g\nenableDLegerCommitLog=true\ndLegerGroup=g\ndLegerPeers=n0-a:1;n1-b:2;n2-c:3\ndLegerSelfId=n1\n"
	want := raftlog.Options{
		Engine: engine.Options{Dir: "/h/store"}, Group: "g", SelfID: "n1", Peers: map[string]string{"n0": "a:1", "n1": "b:2", "n2": "c:3"}, Client: "10.0.0.1:10911",
		HeartbeatTimeout: 300 * time.Millisecond, AfterTotalPowerLoss: raftlog.LongestLog,
	}
	s, _, err := load(group)
	require.NoError(t, err)
	require.Equal(t, want, GroupOptions(s.Get(), engine.Options{}))

	s, _, err = load(group + "preferredLeaderId=n2\nraftHeartbeatTimeout=1000\nafterTotalPowerLoss=wait\n")
	require.NoError(t, err)
	want.Preferred, want.HeartbeatTimeout, want.AfterTotalPowerLoss = "n2", time.Second, raftlog.Wait
	require.Equal(t, want, GroupOptions(s.Get(), engine.Options{}))
}

// Proves that a directory which holds a store of another kind is refused with what to do, and stays as it is.
func TestStoreKind(t *testing.T) {
	const group = "brokerName=g\nenableDLegerCommitLog=true\ndLegerGroup=g\ndLegerPeers=n0-a:1\ndLegerSelfId=n0\n"
	for _, tc := range []struct{ dirs, conf, want string }{
		{"", "", ""},
		{"commitlog config", "", ""},
		{"raft-n0", "brokerName=b", "b 0: /h/store holds raft-n0, the log of a member of a raft group, and a store of its own (enableDLegerCommitLog=false) was to be opened: " +
			"set enableDLegerCommitLog=true with dLegerSelfId=n0 and the raft group's dLegerGroup and dLegerPeers, or name another storePathRootDir"},
		{"dledger-n1 commitlog", "brokerName=b", "holds dledger-n1, a log of Apache's DLedger, which is not read here"},
		{"dledger-n0", group, "holds dledger-n0, a log of Apache's DLedger, which is not read here"},
		{"commitlog", group, "g n0: /h/store holds commitlog, a store that belongs to no raft group, and the log of a raft group (enableDLegerCommitLog=true) was to be opened: " +
			"set enableDLegerCommitLog=false to continue with this store, or name another storePathRootDir in the file of a member"},
		{"checkpoint consumequeue", group, "g n0: /h/store holds checkpoint, a store that belongs to no raft group"},
		{"../g/raft-n0/rmq/raft", "brokerName=b\nstorePathCommitLog=/h/g/raft-n0/commitlog", "b 0: /h/g/raft-n0/commitlog holds the log of a member of a raft group, and a store of its own"},
		{"raft-n0 commitlog", group, ""},
		{"raft-n1", group, ""},
	} {
		fsys := vfstest.NewHeap()
		for _, dir := range strings.Fields(tc.dirs) {
			require.NoError(t, fsys.MkdirAll("/h/store/"+dir, 0o755))
		}
		s, _, err := load(tc.conf)
		require.NoError(t, err)
		err = checkStoreKind(s.Get(), fsys)
		if tc.want == "" {
			require.NoError(t, err, tc)
			continue
		}
		var kind *StoreKindError
		require.ErrorAs(t, err, &kind)
		require.ErrorContains(t, err, tc.want)
	}
}
