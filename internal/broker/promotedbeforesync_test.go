package broker

import (
	"fmt"
	"path"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Proves that a slave is not promoted while its disk has not synced the end of its log, also not later, and that it then gives out
// no timed message and no committed one a second time.
func TestPromotedBeforeSync(t *testing.T) {
	t.Parallel()
	dir, ha := t.TempDir(), strconv.Itoa(ports(t))
	master := startBroker(t, Options{Settings: settings(t, path.Join(dir, "m"), "brokerRole=ASYNC_MASTER", "flushDiskType=SYNC_FLUSH", "haListenPort="+ha)})
	disk, gate := vfstest.NewFaulty(vfs.OS), vfstest.NewGate()
	defer gate.Open()
	slave := startBroker(t, Options{FS: disk, Settings: settings(t, path.Join(dir, "s"), "brokerRole=SLAVE", "brokerId=1", "flushDiskType=SYNC_FLUSH", "haMasterAddress=127.0.0.1:"+ha)})
	m, s := connect(t, master), connect(t, slave)
	m.send("T", 1, "timed", "TIMER_DELAY_MS", "3000")
	require.Eventually(t, func() bool { return slave.store.Stats().Flushed == master.store.Max() }, eventually, time.Millisecond)

	for _, dir := range []string{"prepared", "commitlog"} { // where segments are made, and where they are
		disk.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/" + dir + "/*", Stall: gate})
	}
	sent := m.call(half("T", "paid"))
	m.call(ended(t, sent, message.FlagCommit))
	require.Equal(t, "paid", string(m.await("T", 0, 0).Body))
	require.Equal(t, "timed", string(m.await("T", 1, 0).Body))
	require.Eventually(t, func() bool { return slave.store.Stats().Written == master.store.Max() }, eventually, time.Millisecond)
	require.NoError(t, stopBroker(master))
	first := s.ask(request(codec.RequestPromoteReplica, "prepare", "true"), nil)
	clock, err := strconv.ParseInt(first.GetString("clock"), 10, 64)
	require.NoError(t, err)
	promote := func(deadline int64) *codec.Command {
		return request(codec.RequestPromoteReplica, "acceptLoss", "true", "replaces", first.GetString("epoch"), "deadline", fmt.Sprint(deadline))
	}
	require.Contains(t, s.refused(promote(clock+500), protocol.ResponseSystemError), "not promoted")
	gate.Open()
	require.Contains(t, s.refused(promote(clock), protocol.ResponseSystemError), "after its deadline")
	labtest.Never(t, 300*time.Millisecond, "it leads", slave.IsMaster)

	s.ask(promote(clock+time.Hour.Milliseconds()), nil)
	awaitRole(t, slave, true)
	s.call(ended(t, sent, message.FlagCommit)) // its producer has not got the answer, or is asked
	s.send("T", 1, "later", "TIMER_DELAY_MS", "100")
	require.Equal(t, "later", string(s.await("T", 1, 1).Body))
	_, paid, _ := slave.store.QueueRange("T", 0)
	require.EqualValues(t, 1, paid)
}
