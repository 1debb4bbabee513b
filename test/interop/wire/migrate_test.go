//go:build interop

package wire

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/engine/storetool"
	"rmq/internal/front/diagnose"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/migration"
)

// scenarioKeys are the properties of a broker that plays the scenario of package migration.
func scenarioKeys(more ...string) (all []string) {
	for key, value := range migration.Keys {
		all = append(all, key+"="+value)
	}
	return append(all, more...)
}

// controller starts Apache's name server with a controller inside.
func controller(t *testing.T) *node {
	t.Helper()
	port, dir := ports(t, 2), home(t)
	conf := write(t, "namesrv.properties", "listenPort="+strconv.Itoa(port), "enableControllerInNamesrv=true",
		"controllerDLegerGroup=c", "controllerDLegerSelfId=n0", "controllerDLegerPeers=n0-127.0.0.1:"+strconv.Itoa(port+1),
		"controllerStorePath="+dir+"/controller")
	cmd := proxy55.java(t, "256m", []string{"-Drocketmq.home.dir=" + dir}, "org.apache.rocketmq.namesrv.NamesrvStartup", "-c", conf)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+dir)
	n := &node{start(t, "apache-controller", cmd), "127.0.0.1:" + strconv.Itoa(port+1), dir}
	n.awaitPort(t, n.addr, 5*time.Minute)
	return n
}

// TestConvertApache proves that a store which Apache has just written becomes a raft group with all its unfinished work.
// -regenerate keeps the stores for the tests of package migration.
func TestConvertApache(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: internal/lab/migration has recordings of these stores")
	}
	for name, by := range map[string]line{
		"4.9-plain": server49, "4.9-dledger": server49, "5.5-plain": proxy55, "5.5-dledger": proxy55, "5.5-controller": proxy55,
	} {
		t.Run(name, func(t *testing.T) {
			ns, store := ourNamesrv(t).addr, t.TempDir()
			var mode []string
			switch {
			case strings.HasSuffix(name, "dledger"):
				peers := "dLegerPeers=n0-127.0.0.1:" + strconv.Itoa(ports(t, 1))
				mode = []string{"enableDLegerCommitLog=true", "dLegerGroup=broker-a", "dLegerSelfId=n0", peers}
			case strings.HasSuffix(name, "controller"):
				mode = []string{"enableControllerMode=true", "controllerAddr=" + controller(t).addr}
			}
			b := by.broker(t, ns, store, scenarioKeys(mode...)...)
			want := migration.Write(t, ns, b.addr, by == proxy55)
			_ = b.Stop(time.Minute) // Java reports the signal as its exit code
			if *regenerate {
				want.Pack(t, store, filepath.Join("..", "..", "..", "internal", "lab", "migration", "testdata", "apache-"+name+".tar.gz"))
			}
			g := migration.NewGroup(t, ns)
			g.Convert(t, storetool.Options{Dir: store, MaxHashSlots: 50, MaxIndexEntries: 1000})
			want.CheckGroup(t, ns, g, 0)
		})
	}
}

// TestPromoteSlaveOfApache proves that a slave of ours finishes the work of its Apache master, after a promotion and after
// a conversion of its store. The master keeps topics, groups and offsets in RocksDB, for which this is the way out.
func TestPromoteSlaveOfApache(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: it starts Apache's broker")
	}
	ns := ourNamesrv(t).addr
	master := proxy55.broker(t, ns, t.TempDir(), scenarioKeys("configManagerVersion=v2", "brokerIP2=127.0.0.1")...)
	awaitRoute(t, ns, master.addr)
	var slaves [2]*migration.Node
	for i := range slaves {
		slaves[i] = migration.NewNode(t, ns, t.TempDir(), "brokerRole=SLAVE", "brokerId="+strconv.Itoa(i+1))
		slaves[i].Start(t)
	}
	admin := newClient(t, ns).Admin()
	labtest.Eventually(t, time.Minute, "the slaves are attached", func() bool {
		st, err := diagnose.HAStatus(t.Context(), admin, master.addr)
		return err == nil && len(st.HAConnectionInfo) == len(slaves)
	})
	require.NoError(t, cluster.Pause(t.Context(), 6*time.Second)) // Apache fixes the start of a stream with the first report
	want := migration.Write(t, ns, master.addr, true)
	settled := time.Now().Add(5 * time.Second) // Apache's checkpoints, and the requests of the slaves, come every second
	labtest.Eventually(t, time.Minute, "the slaves have the last offset", func() bool {
		offset, _ := slaves[1].Clients().Offsets.Query([]byte("Workers"), []byte("Steps"), 0)
		return offset == 1 && time.Now().After(settled)
	})
	master.Kill()
	slaves[1].Stop(t)

	_, err := admin.Promote(t.Context(), slaves[0].Addr(), true)
	require.NoError(t, err)
	want.Check(t, ns, slaves[0].Addr(), 0)
	slaves[0].Stop(t)

	g := migration.NewGroup(t, ns)
	g.Convert(t, storetool.Options{Dir: slaves[1].Dir})
	want.CheckGroup(t, ns, g, 0)
}

// TestOutOfRocksDB proves the ways out that the broker names for pops, transactions and timers in RocksDB.
func TestOutOfRocksDB(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: it starts Apache's broker")
	}
	ns, store := ourNamesrv(t).addr, t.TempDir()
	keys := scenarioKeys("popConsumerKVServiceInit=true", "popConsumerKVServiceEnable=true", "timerRocksDBEnable=true", "timerStopEnqueue=true",
		"transRocksDBEnable=true")
	b := proxy55.broker(t, ns, store, append(keys, "transWriteOriginTransHalfEnable=false")...)
	want := migration.Write(t, ns, b.addr, true)
	// With RocksDB, Apache commits the start of its last pop. It would repeat the acknowledged retry too.
	retries := client.MessageQueue{Topic: "%RETRY%Workers_Jobs", BrokerName: "broker-a"}
	c := newClient(t, ns)
	var offset int64
	labtest.Eventually(t, time.Minute, "Apache has registered the retry topic", func() bool {
		var err error
		offset, err = c.CommittedOffset(t.Context(), "Workers", retries)
		return err == nil
	})
	if offset == 0 {
		want.Unfinished = append(want.Unfinished, "retry 1")
	}
	require.NoError(t, cluster.Pause(t.Context(), 10*time.Second)) // the wheel falls behind
	_ = b.Stop(time.Minute)

	// Each part is found by what is on the disk.
	pops, halves, aside := store+"/kvStore", store+"/consumequeue/RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC", t.TempDir()
	require.ErrorContains(t, migration.NewNode(t, ns, store).TryStart(), "exportPopRecord")
	require.NoError(t, os.Rename(pops, aside+"/pops"))
	require.ErrorContains(t, migration.NewNode(t, ns, store).TryStart(), "transWriteOriginTransHalfEnable")
	require.NoError(t, os.Rename(halves, aside+"/halves"))
	require.ErrorContains(t, migration.NewNode(t, ns, store).TryStart(), "switchTimerEngine")
	require.NoError(t, errors.Join(os.Rename(aside+"/pops", pops), os.Rename(aside+"/halves", halves)))

	b = proxy55.broker(t, ns, store, append(keys, "transWriteOriginTransHalfEnable=true", "transactionTimeOut=1000", "transactionCheckMax=100")...)
	migration.CommitOpen(t, ns, b.addr)
	proxy55.admin(t, ns, "switchTimerEngine", "-e", "F", "-b", b.addr)
	proxy55.admin(t, ns, "updateBrokerConfig", "-k", "popConsumerKVServiceEnable", "-v", "false", "-b", b.addr)
	proxy55.admin(t, ns, "exportPopRecord", "-b", b.addr)
	require.NoError(t, cluster.Pause(t.Context(), 3*time.Second))
	_ = b.Stop(time.Minute)
	require.NoError(t, errors.Join(os.RemoveAll(pops), os.RemoveAll(halves)))

	n := migration.NewNode(t, ns, store)
	n.Start(t)
	want.Check(t, ns, n.Addr(), 0)
}
