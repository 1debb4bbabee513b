package migration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/engine/storetool"
	"rmq/internal/broker"
	"rmq/internal/broker/ops/convert"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that a store of this broker becomes a raft group with its state in the log: after a stop, and as a kill leaves
// it. Users and lite topics come along, and the waiting messages of a deleted topic stay deleted.
func TestConvertOurs(t *testing.T) {
	t.Parallel()
	ns := Namesrv(t)
	old := NewNode(t, ns, t.TempDir(), "flushDelayOffsetInterval=1")
	old.Ahead = 0
	old.Start(t)
	want := Write(t, ns, old.Addr(), true)

	s := connect(t, ns, old.Addr())
	p := s.producer(client.Unknown)
	s.create("Dropped")
	s.send(p, &client.Message{Topic: "Dropped", Body: []byte("deleted"), DeliverAt: time.Now().Add(time.Hour)})
	require.NoError(t, s.c.Admin().DeleteTopicAt(t.Context(), s.addr, "Dropped"))
	s.create("Dropped")
	s.send(p, &client.Message{Topic: "Dropped", Body: []byte("new"), DeliverAt: time.Now().Add(2 * time.Hour)})
	require.NoError(t, s.c.Admin().CreateTopic(t.Context(), s.addr, protocol.NewTopicConfig("Chats", 1), "+message.type=LITE"))
	s.send(p, &client.Message{Topic: "Chats", LiteTopic: "session", Body: []byte("hello")})
	user := struct {
		Name string `ext:"username"`
	}{"alice"}
	resp, err := codec.Invoke(t.Context(), s.c.Admin(), s.addr, codec.RequestAuthCreateUser, &user,
		[]byte(`{"username":"alice","password":"12345678","userType":"Normal"}`))
	require.NoError(t, err)
	require.NoError(t, resp.Err())

	_, err = broker.Convert(t.Context(), convert.ConvertOptions{Source: storeAt(old.Dir), Member: NewGroup(t, ns)[0].Config(t)})
	require.ErrorIs(t, err, storetool.ErrInUse)
	require.NoError(t, old.Clients().Offsets.Save())
	killed := t.TempDir()
	labtest.Eventually(t, patience, "a copy during which no file was replaced", func() bool {
		return os.RemoveAll(killed) == nil && os.CopyFS(killed, os.DirFS(old.Dir)) == nil
	})
	old.Stop(t)

	for name, dir := range map[string]string{"stopped": old.Dir, "killed": killed} {
		t.Run(name, func(t *testing.T) {
			ns := Namesrv(t)
			g := NewGroup(t, ns)
			g.Convert(t, storeAt(dir))
			want.CheckGroup(t, ns, g, 0)

			s := connect(t, ns, g.Leader(t).Addr())
			require.Equal(t, []string{"new"}, s.await("Dropped", 1))
			require.NoError(t, s.call(codec.RequestAuthGetUser, &user).Err())
			lite := struct {
				Parent string `ext:"parentTopic"`
				Name   string `ext:"liteTopic"`
			}{"Chats", "session"}
			labtest.Eventually(t, patience, "the lite topic", func() bool {
				return s.call(codec.RequestGetLiteTopicInfo, &lite).Err() == nil
			})
		})
	}
}

// Proves that a retry whose original cannot be found reaches its group through the ordinary retry topic, under the name
// of its own topic.
func TestRetryWithoutOriginal(t *testing.T) {
	t.Parallel()
	dir, _ := recorded(t, "5.5-plain")
	ns := Namesrv(t)
	n := NewNode(t, ns, dir, "messageIndexEnable=false")
	n.Start(t)
	s := connect(t, ns, n.Addr())
	labtest.Eventually(t, patience, "the take-over", func() bool {
		return strings.Contains(n.Log.String(), "messages=4 throughRetryTopics=2")
	})
	for _, m := range s.pop("%RETRY%Workers", 2, time.Minute) {
		require.Contains(t, string(m.Body), "retry")
		require.Equal(t, "Jobs", m.Property("RETRY_TOPIC"))
	}
}

// Proves that a slave of a broker on Apache's directory gets the progress of delays although nothing was delivered since.
func TestSlaveOfTakenOverStore(t *testing.T) {
	t.Parallel()
	dir, _ := recorded(t, "4.9-plain")
	ns := Namesrv(t)
	master := NewNode(t, ns, dir)
	master.Keys["messageDelayLevel"] = "1s" + strings.Repeat(" 10000d", 17)
	master.Ahead = -10000 * 24 * time.Hour
	master.Start(t)
	slave := NewNode(t, ns, t.TempDir(), "brokerRole=SLAVE", "brokerId=1")
	slave.Start(t)
	s := connect(t, ns, master.Addr())
	labtest.Eventually(t, patience, "the progress at the slave", func() bool {
		resp, err := codec.Invoke(t.Context(), s.c.Admin(), slave.Addr(), codec.RequestGetAllDelayOffset, nil, nil)
		return err == nil && strings.Contains(string(resp.Body), `"1": 1`)
	})
}

// Proves that no broker starts on the directory of a conversion that has not ended, and that it can be repeated.
func TestInterruptedConversion(t *testing.T) {
	t.Parallel()
	dir, _ := recorded(t, "4.9-dledger")
	g := NewGroup(t, Namesrv(t))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := broker.Convert(ctx, convert.ConvertOptions{Source: storeAt(dir), Member: g[0].Config(t)})
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, os.MkdirAll(g[0].Dir+"/converting/raft-n0/commitlog/left-by-a-kill", 0o755))
	require.ErrorContains(t, g[0].TryStart(), "run 'mqadmin store convert' again")

	g.Convert(t, storeAt(dir))
	g.Leader(t)
}

// Proves that a store which would be read incompletely is rejected with the way out, by a broker and by a conversion,
// and stays as it is.
func TestRejectedStores(t *testing.T) {
	t.Parallel()
	ns := Namesrv(t)
	stall := func(dir string) {
		check, err := os.ReadFile(dir + "/config/timercheck")
		require.NoError(t, err)
		check[5]++ // the wheel has turned for a minute
		clear(check[16:24])
		require.NoError(t, os.WriteFile(dir+"/config/timercheck", check, 0o644))
	}
	for part, want := range map[string]string{
		"config/rdb":   "as a slave of Apache's, on a copy of the store without config/rdb",
		"kvStore":      "mqadmin exportPopRecord",
		"rocksdbstore": "mqadmin switchTimerEngine -e F",
		"consumequeue/RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC": "transWriteOriginTransHalfEnable=true",
	} {
		dir, _ := recorded(t, "5.5-plain")
		require.NoError(t, os.MkdirAll(filepath.Join(dir, part), 0o755))
		if part == "rocksdbstore" {
			stall(dir)
		}
		before := contents(t, dir)
		require.ErrorContains(t, NewNode(t, ns, dir).TryStart(), want)
		_, err := broker.Convert(t.Context(), convert.ConvertOptions{Source: storeAt(dir), Member: NewGroup(t, ns)[0].Config(t)})
		require.ErrorContains(t, err, want)
		require.Equal(t, before, contents(t, dir))
	}

	for _, key := range []string{
		"configManagerVersion=v2", "popConsumerKVServiceEnable=true", "transRocksDBEnable=true", "timerRocksDBEnable=true",
	} {
		require.ErrorContains(t, NewNode(t, ns, t.TempDir(), key).TryStart(), "from RocksDB: remove the key; to take over")
	}
	for _, name := range []string{"4.9-dledger", "4.9-plain"} {
		member := NewGroup(t, ns)[0]
		member.Dir, _ = recorded(t, name)
		require.ErrorContains(t, member.TryStart(), "'mqadmin store convert "+member.Dir+" -c FILE'")
	}
}

// Proves that a storePathCommitLog without the log is named as the cause, for Apache's store and for ours, and that the
// store opens once the files are there.
func TestMovedLog(t *testing.T) {
	t.Parallel()
	dir, _ := recorded(t, "4.9-plain")
	ns := Namesrv(t)
	disks := t.TempDir()
	at := func(log string) *Node { return NewNode(t, ns, dir, "storePathCommitLog="+log) }

	require.ErrorContains(t, at(disks+"/a").TryStart(), "the log of this store is in "+dir+"/commitlog")
	require.ErrorContains(t, at(fmt.Sprintf("%s/a:%s/b", disks, disks)).TryStart(), "a list of directories")
	require.NoError(t, os.Rename(dir+"/commitlog", disks+"/a"))
	require.ErrorContains(t, at(disks+"/b").TryStart(), "name the directory that has the log")

	n := at(disks + "/a")
	n.Start(t)
	require.Len(t, connect(t, ns, n.Addr()).messages("Orders"), 43)
	n.Stop(t)
	require.ErrorContains(t, at(disks+"/b").TryStart(), "if storePathCommitLog has changed")
}

// Proves that a master whose slave is away completes the take-over. Each repetition would bring back acknowledged messages.
func TestTakeOverWithoutSlave(t *testing.T) {
	t.Parallel()
	dir, _ := recorded(t, "5.5-plain")
	n := NewNode(t, Namesrv(t), dir, "brokerRole=SYNC_MASTER")
	n.Start(t)
	labtest.Eventually(t, patience, "the take-over", func() bool {
		return strings.Contains(n.Log.String(), "messages=4 throughRetryTopics=0")
	})
}
